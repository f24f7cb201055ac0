//! The blocking client: downloads, redirects and proxies.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use isopod_http::blocking::Client;
use isopod_http::{Method, Options, ProxySettings, Request, StatusCode, Timeouts};

/// Serves each connection on a thread until the test's process ends.
fn listen(handle: impl Fn(TcpStream) + Send + Sync + Copy + 'static) -> SocketAddr {
    listen_on(TcpListener::bind("127.0.0.1:0").unwrap(), handle)
}

fn listen_on(
    listener: TcpListener,
    handle: impl Fn(TcpStream) + Send + Sync + Copy + 'static,
) -> SocketAddr {
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || handle(stream));
        }
    });
    address
}

/// Answers one request and closes the connection without announcing it.
/// `/STATUS/LOCATION` redirects; other paths echo the head of the request.
fn respond(mut stream: TcpStream) {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { return };
    let response = match path[1..].split_once('/') {
        Some((status @ ("301" | "302" | "303" | "307"), to)) => {
            format!("{status} X\r\nLocation: {to}\r\n\r\n")
        }
        _ if path == "/loop" => "302 X\r\nLocation: /loop\r\n\r\n".to_owned(),
        _ if path == "/cut" => "200 X\r\nContent-Length: 9\r\n\r\nabc".to_owned(),
        _ if path.starts_with("/missing") => "404 X\r\nContent-Length: 0\r\n\r\n".to_owned(),
        _ => {
            let body = head.join("\n");
            format!("200 X\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        }
    };
    let _ = stream.write_all(format!("HTTP/1.1 {response}").as_bytes());
}

fn client() -> Client {
    Client::new(&Options::default()).unwrap()
}

fn text(client: &Client, request: Request) -> String {
    let mut text = String::new();
    client.send(request).unwrap().read_to_string(&mut text).unwrap();
    text
}

#[test]
fn downloads_survive_connections_that_the_server_closed() {
    let address = listen(respond);
    let client = client();
    for _ in 0..20 {
        let body = client.get(&format!("http://{address}/a b")).unwrap().bytes(4096).unwrap();
        assert!(body.starts_with(b"GET /a%20b HTTP/1.1"));
    }
}

#[test]
fn failures_name_the_url_without_secrets() {
    let address = listen(respond);
    let client = client();
    let get = |path: &str| client.get(&format!("http://ann:secret@{address}{path}"));
    let missing = get("/missing?signature=secret").unwrap_err();
    assert_eq!(missing.status(), Some(StatusCode::NOT_FOUND));
    assert_eq!(missing.to_string(), format!("http://{address}/missing: HTTP 404 Not Found"));
    let endless = isopod_base::chain(&get("/loop").unwrap_err()).to_string();
    assert!(endless.ends_with("stopped after 10 redirects"), "{endless}");
    assert!(get("/cut").unwrap().read_to_end(&mut Vec::new()).is_err());
    assert!(get("/").unwrap().bytes(5).unwrap_err().to_string().contains("larger than 5 bytes"));
}

#[test]
fn credentials_follow_redirects_only_within_an_origin() {
    let first = listen(respond);
    let second = listen(respond);
    for (target, kept) in [(first, true), (second, false)] {
        let url = format!("http://ann:secret@{first}/302/http://{target}/echo");
        let head = text(&client(), Request::get(&url).unwrap());
        assert_eq!(head.contains("authorization: Basic YW5uOnNlY3JldA=="), kept, "{head}");
    }
}

#[test]
fn a_write_is_never_redirected_into_a_read() {
    let address = listen(respond);
    for method in [Method::POST, Method::PUT, Method::DELETE] {
        let request =
            |status| Request::new(method.clone(), &format!("http://{address}/{status}//echo"));
        assert!(text(&client(), request(307).unwrap()).starts_with(&format!("{method} /echo")));

        for status in [301, 302, 303] {
            let error = client().send(request(status).unwrap()).unwrap_err();
            let message = isopod_base::chain(&error).to_string();
            assert!(message.contains(&format!("redirects to http://{address}/echo")), "{message}");
        }
    }
}

/// Reads an upload of 400,000 bytes in about two seconds. At `/stall` it stops halfway.
fn read_slowly(stream: TcpStream) {
    let mut input = BufReader::new(&stream);
    let lines = (&mut input).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    for piece in 0..100 {
        let is_stalled = piece == 50 && head[0].contains("/stall");
        thread::sleep(if is_stalled { isopod_testkit::HANG } else { Duration::from_millis(20) });
        input.read_exact(&mut [0; 4000]).unwrap();
    }
    // Without the header, the next upload could take this connection just as it is closed.
    (&stream).write_all(b"HTTP/1.1 204 X\r\nConnection: close\r\n\r\n").unwrap();
}

#[test]
fn an_upload_is_limited_by_silence_and_not_by_its_length() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    // As on a real link, the receiver's kernel must not acknowledge everything at once.
    rustix::net::sockopt::set_socket_recv_buffer_size(&listener, 4096).unwrap();
    let address = listen_on(listener, read_slowly);
    let timeouts = Timeouts { response: Duration::from_secs(1), ..Timeouts::default() };
    let client = Client::new(&Options { timeouts, ..Options::default() }).unwrap();
    let upload = |path| {
        let request = Request::new(Method::PUT, &format!("http://{address}/{path}")).unwrap();
        client
            .send(request.body(vec![0; 400_000]))
            .map_err(|it| isopod_base::chain(&it).to_string())
    };

    assert_eq!(upload("slow").unwrap().status(), StatusCode::NO_CONTENT);
    let failure = upload("stall").unwrap_err();
    assert!(failure.contains("timeout after 1 s"), "{failure}");
}

/// Sends three bytes of `0123456789` on each connection. The path names the server's habit.
fn send_in_pieces(mut stream: TcpStream) {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let habit = head[0].split(' ').nth(1).unwrap();
    let range = head.iter().find_map(|line| line.strip_prefix("range: bytes=")?.strip_suffix('-'));
    let start = range.filter(|_| habit != "/no-ranges").map_or(0, |start| start.parse().unwrap());

    let validator = match habit {
        "/dated" => "Last-Modified: Sun, 06 Nov 1994 08:49:37 GMT".to_owned(),
        "/changing" => format!("ETag: \"{start}\""),
        "/weak" => "ETag: W/\"1\"".to_owned(),
        _ => "ETag: \"1\"".to_owned(),
    };
    let status = if start == 0 {
        "200 X".into()
    } else {
        format!("206 X\r\nContent-Range: bytes {start}-9/10")
    };
    let piece = &"0123456789"[start..10.min(start + 3)];
    let length = 10 - start;
    write!(stream, "HTTP/1.1 {status}\r\n{validator}\r\nContent-Length: {length}\r\n\r\n{piece}")
        .unwrap();
}

#[test]
fn a_download_resumes_only_within_one_version_of_its_file() {
    let address = listen(send_in_pieces);
    for (habit, is_whole) in [
        ("tagged", true),
        ("dated", true),
        ("changing", false),
        ("weak", false),
        ("no-ranges", false),
    ] {
        let body = client().get(&format!("http://{address}/{habit}")).unwrap().bytes(99);
        assert_eq!(body.ok(), is_whole.then(|| b"0123456789".to_vec()), "{habit}");
    }
}

/// A SOCKS5 proxy for `ann:secret` that plays `files.test:81` itself.
fn socks_proxy(mut stream: TcpStream) {
    let dialogue: [(&[u8], &[u8], &[u8]); 3] = [
        (b"\x05\x01\x02", b"\x05\x02", b"\x05\xff"),
        (b"\x01\x03ann\x06secret", b"\x01\x00", b"\x01\x01"),
        (
            b"\x05\x01\x00\x03\x0afiles.test\x00\x51",
            b"\x05\0\0\x01\0\0\0\0\0\0",
            b"\x05\x04\0\x01\0\0\0\0\0\0",
        ),
    ];
    for (expected, accept, refuse) in dialogue {
        let mut buffer = [0; 512];
        let length = stream.read(&mut buffer).unwrap();
        if &buffer[..length] != expected {
            return stream.write_all(refuse).unwrap();
        }
        stream.write_all(accept).unwrap();
    }
    respond(stream);
}

#[test]
fn socks5_proxies_resolve_names_and_check_passwords() {
    let proxy = listen(socks_proxy);
    for (login, host, expected) in [
        ("ann:secret@", "files.test", "GET /echo HTTP/1.1\nhost: files.test:81"),
        ("ann:secret@", "other.test", "host unreachable"),
        ("ann:wrong@", "files.test", "credentials not accepted"),
        ("", "files.test", "server does not support"),
    ] {
        let proxy = format!("socks5://{login}{proxy}");
        let proxies = ProxySettings::new(Some(&proxy), None, None).unwrap();
        let client = Client::new(&Options { proxies, ..Options::default() }).unwrap();
        let outcome = match client.get(&format!("http://{host}:81/echo")) {
            Ok(response) => String::from_utf8(response.bytes(4096).unwrap()).unwrap(),
            Err(error) => isopod_base::chain(&error).to_string(),
        };
        assert!(outcome.contains(expected), "{outcome}");
    }
}

#[test]
fn a_socks5_proxy_that_hangs_up_may_work_later() {
    let proxy = format!("socks5://{}", listen(drop));
    let proxies = ProxySettings::new(Some(&proxy), None, None).unwrap();
    let client = Client::new(&Options { proxies, ..Options::default() }).unwrap();
    assert!(client.get("http://files.test/").unwrap_err().is_transient());
}

#[test]
fn a_host_header_follows_redirects_only_within_an_origin() {
    let first = listen(respond);
    let second = listen(respond);
    for (target, kept) in [(first, true), (second, false)] {
        let mut request =
            Request::get(&format!("http://{first}/302/http://{target}/echo")).unwrap();
        request.headers.insert("host", "site.test".parse().unwrap());
        let head = text(&client(), request);
        assert_eq!(head.contains("host: site.test"), kept, "{head}");
    }
}
