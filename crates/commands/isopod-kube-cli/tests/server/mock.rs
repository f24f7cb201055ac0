//! An HTTPS server on a loopback port that stands in for a webhook, an extension or a provider.

use std::io::{BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConnection, StreamOwned};
use serde_json::Value;

/// A request. Its headers are lines such as `host: a`.
pub(crate) struct Received {
    pub(crate) path: String,
    pub(crate) headers: Vec<String>,
    pub(crate) body: Value,
}

pub(crate) struct Mock {
    pub(crate) url: String,
    pub(crate) port: u16,
    /// Its certificate in PEM, for 127.0.0.1, an API server, and the Service `hook` in `default`.
    pub(crate) certificate: String,
    connections: Arc<AtomicUsize>,
}

impl Mock {
    pub(crate) fn start(
        answer: impl Fn(Received) -> Value + Send + Sync + 'static,
    ) -> Result<Self> {
        Self::listen(move |stream| serve(stream, &answer))
    }

    /// Starts a server that leaves the protocol above TLS to `serve`.
    pub(crate) fn listen(
        serve: impl Fn(StreamOwned<ServerConnection, TcpStream>) -> Result<()> + Send + Sync + 'static,
    ) -> Result<Self> {
        let identity = rcgen::generate_simple_self_signed(
            ["127.0.0.1", "hook.default.svc", "kubernetes"].map(String::from),
        )?;
        let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let builder = rustls::ServerConfig::builder_with_provider(isopod_tls::provider())
            .with_safe_default_protocol_versions()?;
        let tls = Arc::new(
            builder
                .with_no_client_auth()
                .with_single_cert(vec![identity.cert.der().clone()], key.into())?,
        );
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let serve = Arc::new(serve);
        let address = listener.local_addr()?;
        let connections = Arc::<AtomicUsize>::default();
        let accepted = Arc::clone(&connections);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                accepted.fetch_add(1, Ordering::Relaxed);
                stream.set_nodelay(true).ok();
                let connection = ServerConnection::new(tls.clone()).expect("valid settings");
                let serve = serve.clone();
                std::thread::spawn(move || serve(StreamOwned::new(connection, stream)));
            }
        });
        Ok(Self {
            url: format!("https://{address}"),
            port: address.port(),
            certificate: identity.cert.pem(),
            connections,
        })
    }

    /// Returns the number of connections so far.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn ca_bundle(&self) -> String {
        BASE64_STANDARD.encode(&self.certificate)
    }
}

/// Answers a connection's requests until the client closes it. A null answer closes it too.
fn serve(stream: impl Read + Write, answer: &dyn Fn(Received) -> Value) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = isopod_testkit::mock::Request::read(&mut stream).context("no request")?;
        let body = serde_json::from_slice(&request.body).unwrap_or_default();
        let body = answer(Received { path: request.target, headers: request.head, body });
        if body.is_null() {
            return Ok(());
        }
        let body = body.to_string();
        let response = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.get_mut().write_all(response.as_bytes())?;
        stream.get_mut().flush()?;
    }
}
