//! The listener and WebSocket streams.

use std::path::Path;

use http::HeaderMap;
use isopod_http::listener::{Established, Listener, ServerTls};
use isopod_http::{Client, Options, Request, websocket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Writes a new self-signed certificate with its key.
fn renew(path: &Path) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(path, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
}

pub(crate) async fn serve(listener: Listener) {
    while let Ok(incoming) = listener.accept().await {
        if let Ok(Established::Tls(mut stream)) = incoming.establish().await {
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream.write_all(b"HTTP/1.1 204 X\r\n\r\n").await;
            let _ = stream.shutdown().await;
        }
    }
}

#[tokio::test]
async fn certificates_are_renewed_and_plain_http_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let pem = directory.path().join("server.pem");
    renew(&pem);
    let own = pem.clone();
    let read = move || isopod_tls::server(isopod_tls::read_identity(&own, &own)?, None);
    let tls = ServerTls::reloading(vec![pem.clone()], read).unwrap();
    let listener = Listener::bind(([127, 0, 0, 1], 0).into(), Some(tls)).unwrap();
    let address = listener.address();
    tokio::spawn(serve(listener));
    let status = async |scheme: &str| {
        let options = Options { authority_files: vec![pem.clone()], ..Options::default() };
        let request = Request::get(&format!("{scheme}://{address}/")).unwrap();
        Client::new(&options).unwrap().send(&request).await.unwrap().status
    };
    assert_eq!(status("https").await, 204);
    renew(&pem);
    let file = std::fs::File::options().write(true).open(&pem).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(status("https").await, 204, "only the new certificate is trusted now");
    assert_eq!(status("http").await, 400);
}

#[tokio::test]
async fn the_unspecified_address_serves_both_families() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return isopod_testkit::skip("the_unspecified_address", "the host has no IPv6");
    }
    let listener = Listener::bind(([0, 0, 0, 0], 0).into(), None).unwrap();
    for host in ["127.0.0.1", "::1"] {
        let _client = TcpStream::connect((host, listener.address().port())).await.unwrap();
        assert_eq!(listener.accept().await.unwrap().peer.ip().to_string(), host);
    }
}

#[test]
fn the_handshake_of_rfc_6455() {
    let mut headers = HeaderMap::new();
    headers.insert("upgrade", "websocket".parse().unwrap());
    headers.insert("sec-websocket-version", "13".parse().unwrap());
    assert!(websocket::accept_key(&headers).is_err());
    headers.insert("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==".parse().unwrap());
    assert_eq!(websocket::accept_key(&headers).unwrap(), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
}

#[tokio::test]
async fn websocket_streams_carry_messages_and_answer_pings() {
    let (mut client, server) = tokio::io::duplex(1024);
    // A ping and the start of a text message arrive with the request; the mask is zero.
    let ahead = b"\x89\x81\0\0\0\0p\x81\x82\0\0\0\0h";
    let (mut receiver, mut sender) = websocket::split(server, ahead).await;
    client.write_all(b"i").await.unwrap();
    assert_eq!(receiver.next().await.unwrap(), "hi");
    sender.send("out".into()).await.unwrap();
    sender.close().await.unwrap();
    let mut wire = [0; 12];
    client.read_exact(&mut wire).await.unwrap();
    assert_eq!(&wire, b"\x8a\x01p\x82\x03out\x88\x02\x03\xe8");
    client.write_all(b"\x82\x01x").await.unwrap();
    assert_eq!(receiver.next().await, None, "an unmasked frame ends the stream");
}
