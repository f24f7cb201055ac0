//! Downloads from a server on loopback that fails in several ways.

use std::collections::HashSet;
use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::Receiver;

use isopod_testkit::mock::{Request, serve_requests};

use crate::fixture::Fixture;

#[test]
fn downloads_are_retried_fall_back_to_mirrors_and_are_cached() {
    let fixture = Fixture::new();
    fixture.run("package a 1 usr/a; package b 1 usr/b");
    let repository = fixture.0.path().join("repo");
    let listener = TcpListener::bind("127.0.0.1:0").expect("listens");
    let address = listener.local_addr().expect("has an address");
    // /empty has only the index. /flaky fails the first request for each file.
    std::thread::spawn(move || {
        let mut seen = HashSet::new();
        for mut stream in listener.incoming().map_while(Result::ok) {
            let request = Request::read(BufReader::new(&stream)).expect("a request");
            let path = request.target.as_str();
            let body = std::fs::read(repository.join(path.rsplit('/').next().expect("a name")))
                .expect("reads");
            let (status, sent) = match (path, seen.insert(path.to_owned())) {
                ("/empty/a-1.apk" | "/empty/b-1.apk", _) => (404, body.len()),
                ("/flaky/index.adb" | "/flaky/a-1.apk", true) => (503, body.len()),
                ("/flaky/b-1.apk", true) => (200, body.len() / 2),
                _ => (200, body.len()),
            };
            let head = format!(
                "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            let _ = stream.write_all(&[head.as_bytes(), &body[..sent]].concat());
        }
    });
    fixture.check(
        &format!(
            "printf 'http://{address}/%s/index.adb\\n' empty flaky >root/etc/apk/repositories; mkdir root/etc/apk/cache
            apk add -q a b; apk del -q a b; apk add --no-network a b; apk cache purge; ls root/etc/apk/cache | cut -c1-8"
        ),
        "(1/2) Installing a (1)
        (2/2) Installing b (1)
        OK: 8 B in 2 packages
        APKINDEX
        APKINDEX",
    );
}

#[test]
fn del_leaves_no_index_behind() {
    Fixture::new().check(
        r#"package a 1 usr/a; echo "test:$PWD/repo/index.adb" >root/etc/apk/repositories
        apk add -q --no-cache a; apk del -qq a; find root/var/cache/apk root/usr -type f 2>/dev/null; apk update"#,
        "[test:./repo/index.adb]
        OK: 1 distinct packages available",
    );
}

/// Serves the repository to anyone below `/public`, and elsewhere to `build:se:cret`, which a proxy
/// request gives as its proxy login. Returns the address, and the path of each request with a login.
fn serve_with_login(fixture: &Fixture) -> (String, Receiver<String>) {
    let repository = fixture.0.path().join("repo");
    let (sender, authorized) = std::sync::mpsc::channel();
    let url = serve_requests(move |request| {
        let path = &request.target;
        let header = if path.starts_with('/') { "authorization" } else { "proxy-authorization" };
        let has_login = request.header(header) == "Basic YnVpbGQ6c2U6Y3JldA==";
        if has_login {
            sender.send(path.clone()).ok();
        }

        let status = if has_login || path.starts_with("/public") { 200 } else { 401 };
        let name = path.rsplit('/').next().expect("a name");
        (status, std::fs::read(repository.join(name)).expect("reads"))
    });
    (url.replace("http://", ""), authorized)
}

#[test]
fn a_password_goes_only_to_a_server_that_asks_for_it() {
    let fixture = Fixture::new();
    fixture.run("package a 1 usr/a; : >root/etc/apk/repositories");
    let (address, authorized) = serve_with_login(&fixture);

    fixture.check(
        &format!(
            "try() {{ path=$1; shift; env \"$@\" $APK --root root --no-cache -X $path/index.adb search a 2>&1 | grep -o '^a-1\\|HTTP 401'; }}
            echo 'machine other login x password y machine 127.0.0.1 login build password se:cret' >netrc
            try http://{address}/public 'HTTP_AUTH=basic:*:build:se:cret'
            try http://{address}/variable 'HTTP_AUTH=BASIC:*:build:se:cret'
            try http://{address}/netrc NETRC=netrc
            try http://{address}/wrong 'HTTP_AUTH=basic:*:build:wrong'
            try http://mirror.test/proxied no_proxy= NO_PROXY= HTTP_PROXY={address} 'HTTP_PROXY_AUTH=basic:*:build:se:cret'"
        ),
        "a-1
        a-1
        a-1
        HTTP 401
        a-1",
    );
    assert_eq!(
        Vec::from_iter(authorized.try_iter()),
        ["/variable/index.adb", "/netrc/index.adb", "http://mirror.test/proxied/index.adb"]
    );
}
