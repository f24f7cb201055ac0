//! Requests as bytes, and what a backend receives of them.

use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use isopod_http::basic_authorization;
use isopod_http::listener::Listener;
use isopod_proxy::settings::RouteOptions;
use isopod_proxy::{Config, Middleware, PathMatch, Pattern, Proxy, Route};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn listen() -> Listener {
    Listener::bind(([127, 0, 0, 1], 0).into(), None).unwrap()
}

/// Starts a backend that answers with its port, and the request's target, headers and body.
fn start_echo() -> SocketAddr {
    let listener = listen();
    let address = listener.address();
    let echo = move |request: http::Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let text = format!("port={} uri={} {:?} {body:?}", address.port(), head.uri, head.headers);
        Ok::<_, hyper::Error>(http::Response::new(text))
    };
    tokio::spawn(async move {
        while let Ok(incoming) = listener.accept().await {
            let mut server = hyper::server::conn::http1::Builder::new();
            tokio::spawn(
                server
                    .max_headers(999)
                    .serve_connection(TokioIo::new(incoming.stream), service_fn(echo)),
            );
        }
    });
    address
}

/// Returns a route to a new backend, with options of the form `NAME=VALUE`.
pub(crate) fn route(prefix: &str, options: &str) -> Route {
    let mut route = Route::new(prefix, "a.test", PathMatch::Prefix(prefix.into()));
    route.endpoints.push(start_echo());
    let mut parsed = RouteOptions::default();
    for option in options.split_whitespace() {
        let (name, value) = option.split_once('=').unwrap();
        parsed.set(name, value).unwrap();
    }
    parsed.apply(&mut route, 8443);
    route
}

pub(crate) struct Running {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) address: SocketAddr,
}

impl Running {
    pub(crate) fn start(routes: Vec<Route>) -> Self {
        let listener = listen();
        let running = Self { proxy: Proxy::new(), address: listener.address() };
        running.configure(routes);
        tokio::spawn(Arc::clone(&running.proxy).serve(listener));
        running
    }

    pub(crate) fn configure(&self, routes: Vec<Route>) {
        self.proxy.configure(Config { routes, ..Config::default() });
    }

    /// Sends `METHOD TARGET`, more header lines and a body, and returns the whole response.
    pub(crate) async fn ask(&self, line: &str, headers: &str, body: &str) -> String {
        exchange(
            self.address,
            &format!("{line} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n{headers}\r\n{body}"),
        )
        .await
    }

    pub(crate) async fn metrics(&self) -> String {
        let listener = listen();
        let address = listener.address();
        let server = tokio::spawn(Arc::clone(&self.proxy).serve_metrics(listener));
        let page = exchange(address, "GET /metrics HTTP/1.0\r\n\r\n").await;
        server.abort();
        page
    }

    pub(crate) async fn expect(&self, line: &str, headers: &str, body: &str, expected: &str) {
        let response = self.ask(line, headers, body).await;
        assert!(response.contains(expected), "{line} {headers}: no {expected:?} in {response}");
    }
}

async fn exchange(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    // A reset may follow a response that comes before the whole request was read.
    stream.read_to_end(&mut response).await.ok();
    String::from_utf8(response).unwrap()
}

#[tokio::test]
async fn requests_that_go_accepts_are_forwarded() {
    let running = Running::start(vec![route("/", "")]);
    let many = String::from_iter((0..500).map(|number| format!("X-{number}: a\r\n")));
    for (line, headers, expected) in [
        ("GET /?a={\"b\":\"<é>\"}", "", "uri=/?a={%22b%22:%22%3C%C3%A9%3E%22} "),
        ("GET //a/./%62%2fc?d=%zz/../", "", "uri=//a/./%62%2fc?d=%zz/../ "),
        ("GET /", "X-Folded: a\r\n b\r\n", r#""x-folded": "a b""#),
        ("GET /", &many, r#""x-499": "a""#),
        ("GET a.test", "", "400 Bad Request"),
        ("GET *", "", "400 Bad Request"),
        ("PUT /", "Transfer-Encoding: gzip, chunked\r\n", "501 Not Implemented"),
        ("GET /a/%2e./b", "", "400 Bad Request"),
        ("GET /", "Via: 1.0 cdn\r\n", r#""via": "1.0 cdn", "via": "1.1 isopod""#),
        ("GET /", "TE: deflate, trailers\r\n", r#""te": "trailers""#),
        ("OPTIONS /", "Max-Forwards: 2\r\n", r#""max-forwards": "1""#),
        ("OPTIONS /", "Max-Forwards: 0\r\n", "\r\n\r\nOK"),
        ("GET /", "Max-Forwards: 0\r\n", r#""max-forwards": "0""#),
    ] {
        running.expect(line, headers, "", expected).await;
    }

    let nameless = exchange(running.address, "GET / HTTP/1.1\r\nConnection: close\r\n\r\n").await;
    assert!(nameless.starts_with("HTTP/1.1 400 "), "{nameless}");

    let forged =
        "X-Forwarded-For: evil\r\nX_Real_Ip: evil\r\nX-Scheme: evil\r\nForwarded: evil\r\n";
    let response = running.ask("GET /", forged, "").await;
    assert!(
        response.contains(r#""x-forwarded-for": "127.0.0.1""#) && !response.contains("evil"),
        "{response}"
    );

    let post = "POST /?\" HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3\r\n";
    let both =
        exchange(running.address, &format!("{post}\r\n<\">{post}Connection: close\r\n\r\n<\">"))
            .await;
    assert_eq!(both.matches(r#"b"<\">""#).count(), 2, "{both}");
}

#[tokio::test]
async fn responses_that_go_accepts_are_relayed() {
    let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut only = route("/", "");
    only.endpoints = vec![backend.local_addr().unwrap()];
    tokio::spawn(async move {
        let (mut stream, _) = backend.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        let many = "Set-Cookie: a=b\r\n".repeat(500);
        let response =
            format!("HTTP/1.0 200 OK\r\nA: b\r\n  c\r\nD : e\r\n{many}Content-Length: 2\r\n\r\nhi");
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.ok();
    });

    let response = Running::start(vec![only]).ask("GET /", "", "").await;
    assert!(response.contains("A: b c\r\nD: e\r\n") && response.ends_with("hi"), "{response}");
    assert_eq!(response.matches("Set-Cookie").count(), 500);
}

#[tokio::test]
async fn middlewares_guard_and_change_requests() {
    let pattern = Pattern::try_from("/old(/|$)(.*)".to_owned()).unwrap();
    let mut rewritten = route("/old", "");
    rewritten.middlewares.push(Middleware::Rewrite { pattern, target: "/new/$2".into() });
    let mut text = route("/text", "strip_prefix=true");
    text.path = PathMatch::Text("/text".into());
    let mut moved = route("/moved", "");
    let location = "$scheme://b.$host$request_uri#$uri$is_args$args".into();
    moved.middlewares.push(Middleware::Redirect { status: 307, location });
    let running = Running::start(vec![
        route("/", ""),
        moved,
        route("/admin", "basic_auth=me:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="),
        route("/near", "allow=127.0.0.1"),
        route("/far", "allow=10.0.0.0/8,::1"),
        route("/small", "max_body=4"),
        route("/secure", "tls=auto basic_auth=me:{SHA}x"),
        route("/api", "strip_prefix=true"),
        rewritten,
        text,
    ]);

    let login = |password| format!("Authorization: {}\r\n", basic_authorization("me", password));
    let chunked = "Transfer-Encoding: chunked\r\n";
    for (line, headers, body, expected) in [
        ("GET /admin", "", "", "Www-Authenticate: Basic realm=\"restricted\""),
        ("GET /admin", &*login("wrong"), "", "401 "),
        ("GET /admin", &*login("secret"), "", "200 OK"),
        ("GET //./%61dmin/x", "", "", "401 "),
        ("GET http://A.test./admin", "", "", "401 "),
        ("GET /admin%2Fx", "", "", "400 "),
        ("GET /admin;a/x", "", "", "400 "),
        ("GET /other%2Fx;a", "", "", "200 OK"),
        ("GET /near", "", "", "200 OK"),
        ("GET /far", "X-Forwarded-For: 10.0.0.1\r\n", "", "403 "),
        ("PUT /small", "Content-Length: 4\r\n", "1234", "b\"1234\""),
        ("PUT /small", "Content-Length: 5\r\n", "12345", "413 "),
        ("PUT /small", chunked, "4\r\n1234\r\n0\r\n\r\n", "b\"1234\""),
        ("PUT /small", chunked, "4\r\n1234\r\n1\r\n5\r\n0\r\n\r\n", "413 "),
        ("GET /", chunked, "4\r\n1234\r\n0\r\n\r\n", "b\"1234\""),
        ("POST /secure?a", "", "", "Location: https://a.test:8443/secure?a"),
        ("GET /moved", "", "", "HTTP/1.1 307 "),
        ("GET /moved", "", "", "Location: http://b.a.test/moved#/moved\r\n"),
        ("PUT /%6doved/%0a?b", "", "", "Location: http://b.a.test/%6doved/%0a?b#/moved/%0A?b\r\n"),
        ("GET /moved%2Fx", "", "", "400 "),
        ("GET /near/%2e%2e/admin", "", "", "400 "),
        ("GET /", "X-Forwarded-For: 10.0.0.1\r\n", "", r#""x-forwarded-for": "127.0.0.1""#),
        ("GET /api/x?y", "", "", "uri=/x?y "),
        ("GET /api", "Connection: x-forwarded-prefix\r\n", "", r#""x-forwarded-prefix": "/api""#),
        ("GET /text../x", "", "", "400 "),
        ("GET /old/a/b?c", "", "", "uri=/new/a/b?c "),
    ] {
        running.expect(line, headers, body, expected).await;
    }
    assert!(!running.ask("GET /admin", &login("secret"), "").await.contains("authorization"));

    let page = running.metrics().await;
    assert!(
        page.contains("isopod_proxy_requests_total{route=\"/small\",code=\"4xx\"} 2\n"),
        "{page}"
    );
}

#[tokio::test]
async fn a_cookie_keeps_its_endpoint_while_that_exists() {
    let mut sticky = route("/", "sticky=true");
    sticky.endpoints.push(start_echo());
    let running = Running::start(vec![sticky.clone()]);

    let first = running.ask("GET /", "", "").await;
    let cookie = first.split("Set-Cookie: ").nth(1).unwrap().split(';').next().unwrap();
    let headers = format!("Cookie: a=b; {cookie}\r\n");
    let [chosen, other] = [0, 1].map(|index| format!("port={} ", sticky.endpoints[index].port()));
    for _ in 0..3 {
        let response = running.ask("GET /", &headers, "").await;
        assert!(response.contains(&chosen) && !response.contains("Set-Cookie"), "{response}");
    }

    sticky.endpoints.remove(0);
    running.configure(vec![sticky]);
    let response = running.ask("GET /", &headers, "").await;
    assert!(response.contains(&other) && response.contains("Set-Cookie"), "{response}");
}

#[tokio::test]
async fn a_path_keeps_its_spelling_where_no_guard_depends_on_it() {
    let open =
        Running::start(vec![route("/", "allow=127.0.0.1"), route("/api", "allow=127.0.0.1")]);
    let guarded = Running::start(vec![
        route("/", ""),
        route("/admin", "allow=10.0.0.1"),
        route("/img", "strip_prefix=true"),
    ]);
    for (running, path, expected) in [
        (&open, "/a/https://b//c%2fd", "uri=/a/https://b//c%2fd "),
        (&open, "/a%2F..%2Fb", "uri=/a%2F..%2Fb "),
        (&open, "/api/a//b", "uri=/api/a//b "),
        // A backend could read these as paths outside the route.
        (&open, "//api/a", "uri=/api/a "),
        (&open, "/api/..%2Fb", "HTTP/1.1 400 "),
        (&open, "/api/%252e%252e/b", "HTTP/1.1 400 "),
        (&guarded, "//x/admin", "uri=/x/admin "),
        (&guarded, "/x%2F..%2Fadmin", "HTTP/1.1 400 "),
        (&guarded, "//%61dmin", "HTTP/1.1 403 "),
        (&guarded, "/img/https://b/c", "uri=/https://b/c "),
    ] {
        running.expect(&format!("GET {path}"), "", "", expected).await;
    }
}

#[tokio::test]
async fn guards_and_backends_see_the_visitor_behind_a_trusted_proxy() {
    let running = Running::start(vec![
        route("/", "allow=192.0.2.1"),
        route("/cdn", "allow=192.0.2.1 trusted_proxies=private_ranges tls=auto"),
        route("/tcp", "allow=192.0.2.1 proxy_protocol=127.0.0.1"),
        route("/rate", "rate_limit=1/h trusted_proxies=127.0.0.1"),
    ]);
    let from = |address| format!("X-Forwarded-For: {address}\r\nX-Forwarded-Proto: https\r\n");
    for (line, headers, expected) in [
        ("GET /", &*from("192.0.2.1"), "HTTP/1.1 403 "),
        ("GET /tcp", &*from("192.0.2.1"), "HTTP/1.1 403 "),
        ("GET /cdn", &*from("192.0.2.1"), r#""x-real-ip": "192.0.2.1""#),
        ("GET /cdn", &*from("192.0.2.1"), r#""x-forwarded-port": "443""#),
        ("GET /cdn", &*from("192.0.2.1, 192.0.2.2"), "HTTP/1.1 403 "),
        ("GET /cdn", "X-Forwarded-For: 192.0.2.1\r\n", "HTTP/1.1 308 "),
        ("GET /rate", &*from("192.0.2.1"), "HTTP/1.1 200 "),
        ("GET /rate", &*from("192.0.2.1"), "Retry-After: "),
        ("GET /rate", &*from("192.0.2.2"), "HTTP/1.1 200 "),
    ] {
        running.expect(line, headers, "", expected).await;
    }

    let header = "PROXY TCP4 192.0.2.1 127.0.0.1 9 80\r\n";
    for (path, expected) in [("/tcp", r#""x-forwarded-for": "192.0.2.1""#), ("/", "HTTP/1.1 403 ")]
    {
        let request =
            format!("{header}GET {path} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n");
        let response = exchange(running.address, &request).await;
        assert!(response.contains(expected), "{response}");
    }
    running.configure(vec![route("/", "")]);
    let response = exchange(running.address, &format!("{header}GET / HTTP/1.0\r\n\r\n")).await;
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
}

#[tokio::test]
async fn a_route_can_redirect_or_show_a_maintenance_page() {
    let running = Running::start(vec![
        route("/www", "tls=auto redirect_to=b.test"),
        route("/url", "redirect_to=http://b.test/base/"),
        route("/closed", "maintenance=Q&A"),
    ]);
    running.expect("POST /www/a?b", "", "", "Location: https://b.test:8443/www/a?b\r\n").await;
    running.expect("GET /url", "", "", "Location: http://b.test/base/url\r\n").await;
    running.expect("GET /closed", "", "", "HTTP/1.1 503 ").await;
    running.expect("GET /closed", "", "", ">Q&amp;A</p>").await;
    assert_eq!(running.proxy.health().routes[2].errors, 0);
}

#[tokio::test]
async fn a_trusted_proxys_forwarded_headers_are_kept() {
    let trusting = "trusted_proxies=127.0.0.1";
    let stripping = route("/app", &format!("{trusting} strip_prefix=true"));
    let running = Running::start(vec![route("/", trusting), route("/direct", ""), stripping]);

    for (path, sent, name, expected) in [
        ("/", "X-Forwarded-Host: www.test", "x-forwarded-host", "www.test"),
        ("/", "X-Forwarded-Host: www.test:81", "x-forwarded-port", "81"),
        ("/", "X-Forwarded-Host: www.test|X-Forwarded-Proto: https", "x-forwarded-port", "443"),
        ("/", "X-Forwarded-Host:", "x-forwarded-host", "a.test"),
        ("/", "X-Forwarded-Port: 8443", "x-forwarded-port", "8443"),
        ("/", "X-Forwarded-User: ann", "x-forwarded-user", "ann"),
        ("/", "X_Forwarded_User: ann", "x_forwarded_user", ""),
        ("/", "X-Forwarded-For: 192.0.2.9, 192.0.2.1", "x-forwarded-for", "192.0.2.1"),
        ("/", "X-Forwarded-For: 192.0.2.1|Forwarded: for=192.0.2.1", "forwarded", "for=192.0.2.1"),
        ("/", "X-Forwarded-For: 192.0.2.1|Forwarded: by=a;For=192.0.2.9", "forwarded", ""),
        ("/app", "X-Forwarded-Prefix: /outer/", "x-forwarded-prefix", "/outer/app"),
        ("/direct", "X-Forwarded-Host: www.test", "x-forwarded-host", "a.test"),
        ("/direct", "X-Forwarded-User: ann", "x-forwarded-user", ""),
    ] {
        let headers = format!("{}\r\n", sent.replace('|', "\r\n"));
        let response = running.ask(&format!("GET {path}"), &headers, "").await;
        let start = format!("\"{name}\": \"");
        let values = response.split(&start).skip(1).filter_map(|rest| rest.split('"').next());
        assert_eq!(Vec::from_iter(values).join(" and "), expected, "{path} {sent}");
    }
}

#[tokio::test]
async fn the_domains_of_a_route_share_its_rate_limit() {
    let first = route("/", "rate_limit=1/h");
    let with_host = |host: &str, part: &str| {
        let mut route = first.clone();
        route.host = host.into();
        route.part = part.into();
        route
    };
    let routes = vec![with_host("a.test", ""), with_host("b.test", ""), with_host("c.test", "api")];
    let running = Running::start(routes.clone());

    for (host, status) in [("a.test", "200"), ("b.test", "429"), ("c.test", "200")] {
        let request = format!("GET / HTTP/1.0\r\nHost: {host}\r\n\r\n");
        let response = exchange(running.address, &request).await;
        assert_eq!(response.split(' ').nth(1), Some(status), "{host}");
        running.configure(routes.clone());
    }
}
