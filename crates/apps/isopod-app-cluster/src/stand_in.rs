//! A server that stands in for a cluster's API in tests.

use std::net::TcpListener;
use std::sync::Arc;

use isopod_kube_client::{Client, Config};
use isopod_testkit::mock::{Request, answer_one};
use serde_json::{Value, json};

/// Returns the client of a server that answers each request with a status and a list of objects.
pub(crate) fn client(answer: impl Fn(Request) -> (u16, Vec<Value>) + Send + 'static) -> Client {
    let ca = isopod_kube_join::ca::generate().expect("a certificate");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), format!("{}{}", ca.certificate(), ca.key())).expect("a write");
    let identity = isopod_tls::read_identity(file.path(), file.path()).expect("an identity");
    let tls = Arc::new(isopod_tls::server(identity, None).expect("settings"));

    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let server = format!("https://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let session = rustls::ServerConnection::new(Arc::clone(&tls)).expect("a session");
            let list = |request| {
                let (status, items) = answer(request);
                let body = json!({"metadata": {"resourceVersion": "1"}, "items": items});
                (status, body.to_string().into())
            };
            // The test notices a client that has left.
            answer_one(rustls::StreamOwned::new(session, stream), list).ok();
        }
    });
    Client::new(&Config { server, is_insecure: true, ..Config::default() }, "test")
        .expect("a client")
}
