//! A visitor's request to one node. DNS may point elsewhere, and the certificate may be a private CA's.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const HTTPS_PORT: u16 = 443;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The start of a page that is searched for a refusal of the host name.
const PAGE_BYTES_MAX: u64 = 16 << 10;
/// A response without a length ends when its connection does, which may never come.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of a request.
pub(super) enum Visit {
    Status(u16),
    /// The program does not accept the domain as its own, and answers with this status.
    RefusedHost(u16),
    /// The proxy took the request, and sent no status in time.
    NoAnswer,
    /// There was no TLS connection to the proxy.
    NoEntry(anyhow::Error),
}

/// Asks the proxy at `address` for `https://HOST/PATH`.
pub(super) async fn get(address: &str, host: &str, path: &str) -> Visit {
    let connected = timeout(CONNECT_TIMEOUT, connect(address, host)).await;
    let stream = match connected.context("cannot connect").flatten() {
        Ok(stream) => stream,
        Err(error) => return Visit::NoEntry(error),
    };

    match timeout(isopod_proxy::PROBE_TIMEOUT, exchange(stream, host, path)).await {
        Ok(Ok(visit)) => visit,
        Ok(Err(_)) | Err(_) => Visit::NoAnswer,
    }
}

async fn connect(address: &str, host: &str) -> Result<TlsStream<TcpStream>> {
    let connector = TlsConnector::from(Arc::new(isopod_tls::client_of_any(None)?));
    let socket = TcpStream::connect((address, HTTPS_PORT)).await?;
    Ok(connector.connect(ServerName::try_from(host.to_owned())?, socket).await?)
}

async fn exchange(mut stream: TlsStream<TcpStream>, host: &str, path: &str) -> Result<Visit> {
    let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;

    let mut line = [0; b"HTTP/1.1 200".len()];
    stream.read_exact(&mut line).await?;
    let status = str::from_utf8(&line[b"HTTP/1.1 ".len()..])?.parse()?;
    if !isopod_diagnosis::may_refuse_host(status) {
        return Ok(Visit::Status(status));
    }

    // The part that has arrived is judged, however the rest ends.
    let mut page = Vec::new();
    timeout(PAGE_TIMEOUT, stream.take(PAGE_BYTES_MAX).read_to_end(&mut page)).await.ok();
    let is_refused = isopod_diagnosis::refuses_host(status, &String::from_utf8_lossy(&page));
    Ok(if is_refused { Visit::RefusedHost(status) } else { Visit::Status(status) })
}
