//! Sends an HTTP request to the proxy of one node, as a visitor would.
//!
//! The node is addressed directly, because DNS may point elsewhere. Its certificate is not
//! verified, because a private CA may have issued it.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::TryFutureExt;
use futures_util::future::Either;
use http::StatusCode;
use isopod_proxy::{Fault, Probe, Protocol};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a request.
pub(super) enum Visit {
    Status(u16),
    /// The TLS connection was made, but no valid status line arrived in time.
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
        Ok(Err(error)) => {
            tracing::debug!(address, host, "the proxy has sent no status: {error:#}");
            Visit::NoAnswer
        }
        Err(_elapsed) => Visit::NoAnswer,
    }
}

/// Sends a release's probe to the proxy at `address`.
///
/// The outer error means that the proxy cannot be reached, which says nothing about the release.
/// The inner result is the outcome of the probe.
pub(super) async fn probe(
    address: &str,
    host: &str,
    path: &str,
    is_tls: bool,
    follows_redirects: bool,
) -> Result<Result<StatusCode, Fault>> {
    let (port, protocol) =
        if is_tls { (HTTPS_PORT, Protocol::Https) } else { (HTTP_PORT, Protocol::Http) };
    let probe = Probe {
        address: SocketAddr::new(address.parse::<IpAddr>()?, port),
        protocol,
        host: host.to_owned(),
        path: path.to_owned(),
        is_tls,
        is_through_proxy: true,
    };
    match is_tls {
        true => run(&probe, follows_redirects, || connect(address, host)).await,
        false => {
            run(&probe, follows_redirects, || async {
                Ok(TcpStream::connect(probe.address).await?)
            })
            .await
        }
    }
}

/// Runs a probe. The first connection is made beforehand, so that its failure is the outer error.
/// A later connection, which follows a redirect, fails as a [`Fault`] of the probe.
async fn run<S, F>(
    probe: &Probe,
    follows_redirects: bool,
    connect: impl Fn() -> F,
) -> Result<Result<StatusCode, Fault>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    F: Future<Output = Result<S>>,
{
    let mut first = Some(timeout(CONNECT_TIMEOUT, connect()).await.context("cannot connect")??);
    let next = || match first.take() {
        Some(stream) => Either::Left(std::future::ready(Ok(stream))),
        None => Either::Right(connect().map_err(|_| Fault::Unreachable)),
    };
    Ok(probe.run(None, follows_redirects, next).await)
}

async fn connect(address: &str, host: &str) -> Result<TlsStream<TcpStream>> {
    let connector = TlsConnector::from(Arc::new(isopod_tls::client_of_any(None)?));
    let name = address.to_owned();
    let found = tokio::task::spawn_blocking(move || isopod_dns::lookup(&name)).await??;
    let addresses =
        Vec::from_iter(found.into_iter().map(|ip| std::net::SocketAddr::new(ip, HTTPS_PORT)));
    let socket = TcpStream::connect(&addresses[..]).await?;
    Ok(connector.connect(ServerName::try_from(host.to_owned())?, socket).await?)
}

/// Sends a GET request, and reads the response only as far as its status code.
async fn exchange(mut stream: TlsStream<TcpStream>, host: &str, path: &str) -> Result<Visit> {
    let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;

    let mut line = [0; b"HTTP/1.1 200".len()];
    stream.read_exact(&mut line).await?;
    let status = str::from_utf8(&line[b"HTTP/1.1 ".len()..])?.parse()?;
    Ok(Visit::Status(status))
}
