//! The proxy under restarts, slow visitors and limits, and what it says about them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use isopod_proxy::{Config, Fault, Limit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::backends::{Fixture, GET, HANG, POST, Peer};
use crate::requests::{Running, route};

/// Waits until a page of metrics has a line.
async fn await_metric(running: &Running, line: &str) {
    let shown = async {
        while !running.metrics().await.contains(line) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(HANG, shown).await.unwrap();
}

#[tokio::test]
async fn a_request_waits_for_the_successor_of_its_backend() {
    let mut only = route("/", "hold=10m");
    let successor = route("/", "").endpoints;
    let running = Running::start(vec![only.clone()]);
    only.endpoints.clear();
    only.is_restarting = true;
    running.configure(vec![only.clone()]);

    let restart = async {
        await_metric(&running, "held_requests{route=\"/\",host=\"a.test\",path=\"/\"} 1").await;
        only.endpoints.clone_from(&successor);
        running.configure(vec![only]);
    };
    let (response, ()) =
        tokio::join!(running.ask("POST /", "Content-Length: 3\r\n", "row"), restart);
    assert!(response.contains(&format!("port={} ", successor[0].port())), "{response}");
    assert!(response.ends_with("b\"row\""), "{response}");
}

#[tokio::test]
async fn every_failure_is_logged_with_its_cause_and_counted() {
    // A socket that is bound and does not listen refuses connections.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut routes = [("/up", ""), ("/none", ""), ("/closed", ""), ("/slow", "timeout=10ms")]
        .map(|(path, options)| route(path, options));
    routes[1].endpoints.clear();
    routes[2].endpoints = vec![closed.local_addr().unwrap()];
    routes[3].endpoints = vec![silent.local_addr().unwrap()];

    let running = Running::start(routes.to_vec());
    let directory = isopod_testkit::temp_dir("proxy").unwrap();
    let path = directory.path().join("log");
    running.proxy.set_access_log(std::fs::File::create(&path).unwrap());
    for (path, status) in [("/up", 200), ("/none", 503), ("/closed", 502), ("/slow", 504)] {
        let response = running.ask(&format!("GET {path}?secret"), "", "").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
    }

    let faults = Vec::from_iter(running.proxy.health().routes.iter().map(|it| it.last_fault));
    assert_eq!(faults, [None, Some(Fault::NoBackend), Some(Fault::Refused), Some(Fault::Timeout)]);
    let log = std::fs::read_to_string(&path).unwrap();
    let refused = format!("{}: Connection refused", routes[2].endpoints[0]).to_lowercase();
    for cause in ["no backend is ready", &refused, "no response within 10ms"] {
        assert!(log.to_lowercase().contains(cause), "{log}");
    }
    assert!(!log.contains("/up") && !log.contains("secret"), "{log}");
}

#[tokio::test]
async fn the_access_log_has_sizes_and_requests_that_were_given_up() {
    let fixture = Fixture::start().await;
    let mut config = Config::default();
    config.routes.push(fixture.route.clone());
    config.logs_requests = true;
    fixture.proxy.proxy.configure(config);
    let directory = isopod_testkit::temp_dir("proxy").unwrap();
    let path = directory.path().join("log");
    fixture.proxy.proxy.set_access_log(std::fs::File::create(&path).unwrap());

    let request =
        "GET / HTTP/1.1|Host: a.test|User-Agent: me|Referer: http://b.test/?s|Connection: close||";
    let (mut client, mut server, _) = fixture.open(request).await;
    server.send("HTTP/1.0 200 OK|Content-Length: 5||hello").await;
    client.rest().await;
    let (client, mut server, _) = fixture.open(GET).await;
    drop(client);
    server.rest().await;

    let log = std::fs::read_to_string(&path).unwrap();
    let lines: Vec<serde_json::Value> =
        log.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
    let fields =
        ["status", "bytes", "user_agent", "referrer", "backend"].map(|it| lines[0][it].to_string());
    let backend = format!("\"{}\"", fixture.route.endpoints[0]);
    assert_eq!(fields, ["200", "5", "\"me\"", "\"http://b.test/\"", &backend]);
    assert_eq!(lines[1]["status"], 499);
}

#[tokio::test]
async fn slow_visitors_of_an_http2_backend_delay_nobody_else() {
    let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut only = route("/", "protocol=h2c");
    only.endpoints = vec![backend.local_addr().unwrap()];
    let big = Bytes::from(vec![0; 64 << 20]);
    let answer = move |request: http::Request<Incoming>| {
        let body = if request.uri().path() == "/big" { big.clone() } else { "small".into() };
        std::future::ready(Ok::<_, Infallible>(http::Response::new(Full::new(body))))
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = backend.accept().await {
            let mut server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            server.max_concurrent_streams(2);
            tokio::spawn(server.serve_connection(TokioIo::new(stream), service_fn(answer.clone())));
        }
    });

    let running = Running::start(vec![only]);
    let mut paused = Vec::new();
    for _ in 0..4 {
        let mut visitor = Peer(TcpStream::connect(running.address).await.unwrap());
        visitor.send("GET /big HTTP/1.1|Host: a.test||").await;
        visitor.until("||").await;
        paused.push(visitor);
    }
    for _ in 0..3 {
        let response = tokio::time::timeout(HANG, running.ask("GET /", "", "")).await.unwrap();
        assert!(response.ends_with("small"), "{response}");
    }
}

#[tokio::test]
async fn idle_connections_make_room_and_one_route_cannot_take_all() {
    let fixture = Fixture::start().await;
    let routes = vec![fixture.route.clone(), route("/other", "")];
    let config = Config { routes, connections_max: Some(4), ..Config::default() };
    fixture.proxy.proxy.configure(config);

    let mut idle = Vec::new();
    for _ in 0..6 {
        idle.push(Peer(TcpStream::connect(fixture.proxy.address).await.unwrap()));
    }
    let mut busy = Vec::new();
    for _ in 0..3 {
        busy.push(fixture.open(GET).await);
    }
    assert!(fixture.proxy.ask("GET /", "", "").await.starts_with("HTTP/1.1 503 "));
    assert!(fixture.proxy.ask("GET /other", "", "").await.starts_with("HTTP/1.1 200 "));
    assert_eq!(idle[0].rest().await, "");
    assert_eq!(fixture.proxy.proxy.health().limits, [Limit::Connections, Limit::Requests]);

    // No request was cut off for that.
    for (mut client, mut server, _) in busy {
        server.send("HTTP/1.1 204 None||").await;
        assert!(client.until("||").await.starts_with("HTTP/1.1 204 "));
    }
}

#[tokio::test]
async fn a_client_that_is_still_uploading_gets_its_refusal() {
    let running = Running::start(vec![route("/", "max_body=1k")]);
    let body = vec![b'x'; 16 << 20];
    let mut client = Peer(TcpStream::connect(running.address).await.unwrap());
    client.send(&format!("POST / HTTP/1.1|Host: a.test|Content-Length: {}||", body.len())).await;
    client.0.write_all(&body).await.unwrap();
    let head = client.until("||").await;
    assert!(head.starts_with("HTTP/1.1 413 ") && head.contains("|Connection: close|"), "{head}");

    // A refusal by the backend closes the connection too, and the response announces that.
    let fixture = Fixture::start().await;
    let (mut client, mut server, _) = fixture.open(&format!("{POST}12")).await;
    server.send("HTTP/1.1 401 Who|Content-Length: 0||").await;
    assert!(client.until("||").await.contains("|Connection: close|"));
}

#[tokio::test]
async fn a_draining_proxy_announces_its_close_and_finishes_a_download() {
    let fixture = Fixture::start().await;
    let (mut reader, mut source, _) = fixture.open(GET).await;
    source.send("HTTP/1.1 200 OK|Content-Length: 4||ab").await;
    reader.until("ab").await;
    let (mut client, mut server, _) = fixture.open(GET).await;

    let proxy = Arc::clone(&fixture.proxy.proxy);
    let drained = tokio::spawn(async move { proxy.drain().await });
    tokio::task::yield_now().await;
    server.send("HTTP/1.1 204 None||").await;
    assert!(client.rest().await.contains("|Connection: close|"));

    source.send("cd").await;
    assert_eq!(reader.rest().await, "cd");
    tokio::time::timeout(HANG, drained).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_backend_over_tls_gets_the_host_by_sni_and_grpc_by_http2() {
    let made = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
    let key = made.signing_key.serialize_der().try_into().unwrap();
    let builder = rustls::ServerConfig::builder_with_provider(isopod_tls::provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let mut tls = builder.with_single_cert(vec![made.cert.der().clone()], key).unwrap();
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));

    let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut only = route("/", "protocol=https");
    only.endpoints = vec![backend.local_addr().unwrap()];
    tokio::spawn(async move {
        while let Ok((stream, _)) = backend.accept().await {
            let stream = acceptor.accept(stream).await.unwrap();
            let name = stream.get_ref().1.server_name().unwrap_or_default().to_owned();
            let answer = service_fn(move |request: http::Request<Incoming>| {
                let text = Full::<Bytes>::from(format!("{name} {:?}", request.version()));
                std::future::ready(Ok::<_, Infallible>(http::Response::new(text.boxed())))
            });
            tokio::spawn(async move {
                let server = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
                server.serve_connection(TokioIo::new(stream), answer).await.ok();
            });
        }
    });

    let running = Running::start(vec![only]);
    running.expect("GET /", "", "", "a.test HTTP/1.1").await;
    running.expect("POST /", "Content-Type: application/grpc\r\n", "", "a.test HTTP/2.0").await;
}

#[tokio::test]
async fn text_is_compressed_as_it_streams() {
    let fixture = Fixture::with_options("compress=true").await;
    let request = "GET / HTTP/1.0|Host: a.test|Accept-Encoding: br, GZIP;q=0.5||";
    let (mut client, mut server, _) = fixture.open(request).await;
    server.send("HTTP/1.0 200 OK|Content-Type: text/html; charset=utf-8|ETag: \"1\"||first ").await;
    let head = client.until("||").await;
    for field in ["Content-Encoding: gzip", "Vary: Accept-Encoding", "Etag: \"1-isopod-gzip\""] {
        assert!(head.contains(field), "{head}");
    }

    // The first part can be read while the backend keeps the rest back.
    let mut decoder = flate2::write::GzDecoder::new(Vec::new());
    while decoder.get_ref() != b"first " {
        let byte = tokio::time::timeout(HANG, client.0.read_u8()).await.unwrap().unwrap();
        std::io::Write::write_all(&mut decoder, &[byte]).unwrap();
        std::io::Write::flush(&mut decoder).unwrap();
    }
    server.send("second").await;
    drop(server);
    let mut rest = Vec::new();
    client.0.read_to_end(&mut rest).await.unwrap();
    std::io::Write::write_all(&mut decoder, &rest).unwrap();
    assert_eq!(decoder.finish().unwrap(), b"first second");

    for (accepted, response) in [
        ("gzip;q=0", "200 OK|Content-Type: text/html"),
        ("gzip", "200 OK|Content-Type: image/png"),
        ("gzip", "200 OK|Content-Type: text/event-stream"),
        ("gzip", "200 OK|Content-Type: text/html|Content-Length: 5"),
        ("gzip", "200 OK|Content-Type: text/html|Cache-Control: private, no-transform"),
        ("gzip", "200 OK|Content-Type: text/html|Content-Encoding: br"),
        ("gzip", "206 Part|Content-Type: text/html"),
    ] {
        let request = format!("GET / HTTP/1.0|Host: a.test|Accept-Encoding: {accepted}||");
        let (mut client, mut server, _) = fixture.open(&request).await;
        server.send(&format!("HTTP/1.0 {response}||plain")).await;
        drop(server);
        assert!(client.rest().await.ends_with("||plain"), "{accepted} {response}");
    }
}

#[tokio::test]
async fn an_open_route_drops_each_spelling_of_the_authenticators_headers() {
    let fixture = Fixture::start().await;
    let mut open = route("/", "forward_auth=off forward_auth_headers=X-Auth-User");
    open.endpoints.clone_from(&fixture.route.endpoints);
    fixture.proxy.configure(vec![open]);

    let request = "GET / HTTP/1.0|Host: a.test|X-Auth-User: evil|X-Auth_User: evil|Other: kept||";
    let (_client, _server, head) = fixture.open(request).await;
    assert!(head.contains("kept") && !head.contains("evil"), "{head}");
}

#[tokio::test]
async fn another_service_decides_about_each_request() {
    let fixture = Fixture::start().await;
    let mut guarded =
        route("/", "forward_auth=http://sso:9/check?a forward_auth_headers=Remote-User");
    let mut relayed = guarded.clone();
    let unresolved = guarded.clone();
    guarded.set_authenticator_endpoints(&fixture.route.endpoints);
    fixture.proxy.configure(vec![guarded]);

    let request = "POST //x?y HTTP/1.0|Host: a.test|Cookie: c|Remote-User: evil|Remote_User: evil|\
                   X-Forwarded-Uri: evil|Content-Length: 1||z";
    let (mut client, mut sso, head) = fixture.open(request).await;
    assert!(
        head.starts_with("GET /check?a HTTP/1.1|Host: a.test|") && !head.contains("evil"),
        "{head}"
    );
    for field in [
        "Cookie: c",
        "X-Forwarded-Method: POST",
        "X-Forwarded-Uri: /x?y",
        "X-Forwarded-Host: a.test",
    ] {
        assert!(head.contains(field), "{head}");
    }
    sso.send("HTTP/1.0 200 OK|Remote-User: ann|Other: evil|Content-Length: 0||").await;
    let seen = client.rest().await;
    assert!(seen.contains(r#""remote-user": "ann""#) && seen.ends_with("b\"z\""), "{seen}");
    assert!(!seen.contains("evil"), "{seen}");

    let (mut client, mut sso, _) = fixture.open(request).await;
    sso.send("HTTP/1.0 302 Found|Location: /login|Content-Length: 2||go").await;
    let seen = client.rest().await;
    assert!(seen.contains("|Location: /login|") && seen.ends_with("||go"), "{seen}");

    // A CDN passes a visitor's own headers on, so the authenticator gets none of the
    // `X-Forwarded-*` headers that the CDN has sent. The backend still gets them.
    relayed.set_authenticator_endpoints(&fixture.route.endpoints);
    relayed.trusted_proxies = isopod_proxy::settings::ranges("127.0.0.1").unwrap();
    fixture.proxy.configure(vec![relayed]);
    let request =
        "GET / HTTP/1.0|Host: a.test|X-Forwarded-Host: b.test|X-Forwarded-Server: b.test||";
    let (mut client, mut sso, head) = fixture.open(request).await;
    assert!(head.contains("X-Forwarded-Host: a.test") && !head.contains("b.test"), "{head}");
    sso.send("HTTP/1.0 200 OK|Content-Length: 0||").await;
    let seen = client.rest().await;
    assert!(seen.contains(r#""x-forwarded-host": "b.test""#), "{seen}");

    fixture.proxy.configure(vec![unresolved]);
    fixture.proxy.expect("GET /", "", "", "HTTP/1.1 502 ").await;
}

#[tokio::test]
async fn the_etag_of_a_compressed_response_meets_the_backends_preconditions() {
    let fixture = Fixture::with_options("compress=true").await;
    let tag = "\"1-isopod-gzip\"";
    for (header, sent, response, returned) in [
        ("If-Match", "\"1\"", "204 Stored", "\"1\""),
        ("If-None-Match", "\"1\"", "304 Same", tag),
        ("If-Range", tag, "200 OK", "\"1\""),
    ] {
        let request = format!("GET / HTTP/1.0|Host: a.test|{header}: {tag}||");
        let (mut client, mut server, head) = fixture.open(&request).await;
        assert!(head.contains(&format!("|{header}: {sent}|")), "{head}");

        server.send(&format!("HTTP/1.0 {response}|ETag: \"1\"|Content-Length: 0||")).await;
        let seen = client.rest().await;
        assert!(seen.contains(&format!("|Etag: {returned}|")), "{seen}");
    }
}
