//! The blocking client: downloads, redirects and proxies.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use isopod_http::blocking::Client;
use isopod_http::{Method, Options, ProxySettings, Request, StatusCode};

/// Serves each connection on a thread until the test's process ends.
fn listen(handle: impl Fn(TcpStream) + Send + Sync + Copy + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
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
        Some((status @ ("302" | "307"), to)) => format!("{status} X\r\nLocation: {to}\r\n\r\n"),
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
fn only_307_keeps_the_method() {
    let address = listen(respond);
    for (status, line) in [(302, "GET /echo"), (307, "POST /echo")] {
        let url = format!("http://{address}/{status}//echo");
        let head = text(&client(), Request::new(Method::POST, &url).unwrap());
        assert!(head.starts_with(line), "{head}");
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
