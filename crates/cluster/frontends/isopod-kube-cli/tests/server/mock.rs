//! An HTTPS server on a loopback port that stands in for a webhook, an extension or a provider.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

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
}

impl Mock {
    pub(crate) fn start(
        answer: impl Fn(Received) -> Value + Send + Sync + 'static,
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
        let (listener, answer) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(answer));
        let address = listener.local_addr()?;
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (connection, answer) =
                    (ServerConnection::new(tls.clone()).expect("valid settings"), answer.clone());
                std::thread::spawn(move || serve(StreamOwned::new(connection, stream), &*answer));
            }
        });
        Ok(Self {
            url: format!("https://{address}"),
            port: address.port(),
            certificate: identity.cert.pem(),
        })
    }

    pub(crate) fn ca_bundle(&self) -> String {
        BASE64_STANDARD.encode(&self.certificate)
    }
}

fn serve(stream: impl Read + Write, answer: &dyn Fn(Received) -> Value) -> Result<()> {
    let mut stream = BufReader::new(stream);
    let headers: Vec<_> =
        stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut body = vec![
        0;
        headers
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "))
            .unwrap_or("0")
            .parse()?
    ];
    stream.read_exact(&mut body)?;
    let path =
        headers.first().and_then(|line| line.split(' ').nth(1)).context("no path")?.to_owned();
    let body =
        answer(Received { path, headers, body: serde_json::from_slice(&body).unwrap_or_default() })
            .to_string();
    write!(
        stream.get_mut(),
        "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )?;
    stream.get_mut().flush()?;
    // Like a real server, it keeps the connection until the client closes it.
    Ok(stream.read_to_end(&mut Vec::new()).map(drop)?)
}
