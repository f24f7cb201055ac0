//! The request by which a deployment learns whether a backend or a route answers, on the engine
//! and in a cluster.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::{HOST, USER_AGENT};
use http::{HeaderName, Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use isopod_diagnosis::{may_refuse_host, refuses_host};
use isopod_http::{Scheme, Url};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::health::Fault;
use crate::middleware::MAINTENANCE_HEADER;
use crate::upstream::Target;
use crate::visitor::X_FORWARDED_PROTO;
use crate::{Cause, Protocol, Proxy, Redirect, Redirects};

/// The time that a page gets to answer. A slow one is awaited, since asking again would only add to
/// its load.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes at the start of a page that are searched for a refusal of the host name.
const PAGE_BYTES_MAX: usize = 16 << 10;
/// The time that those bytes may take.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// A WebSocket handshake (RFC 6455, section 4.1). Brokers refuse one without their subprotocol, and
/// other servers ignore the offer.
const WEBSOCKET_HEADERS: &[(&str, &str)] = &[
    ("connection", "Upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "aXNvcG9kJ3MgcHJvYmUuLg=="),
    ("sec-websocket-protocol", "mqtt"),
];
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(2);
/// The header with the proxy's secret. A request that has it is neither held, counted nor logged.
/// Like any untrusted `X-Forwarded-*` header, it is removed before the backend.
pub(crate) const MARK: HeaderName = HeaderName::from_static("x-forwarded-probe");

/// A GET request to an address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Probe {
    /// A backend, or one of the proxy's own ports.
    pub address: SocketAddr,
    /// The protocol there.
    pub protocol: Protocol,
    /// The request's host.
    pub host: String,
    /// The request's path and query, percent-encoded.
    pub path: String,
    /// Whether visitors use TLS.
    pub is_tls: bool,
    /// Whether the address is the proxy's.
    pub is_through_proxy: bool,
}

impl Proxy {
    /// Runs a probe with the proxy's own dialer.
    pub(crate) async fn probe(&self, probe: &Probe) -> Result<StatusCode, Fault> {
        let target = Target::new(probe.address, probe.protocol, &probe.host);
        let connect = || async {
            self.dialer.dial(&target).await.map_err(|cause| {
                tracing::debug!(address = %probe.address, host = probe.host, "a probe cannot connect: {cause}");
                Fault::of_dial(&cause)
            })
        };

        // A backend's redirect names a public path, which only the proxy can route. On a shared domain
        // it may lead to another service, whose faults are not this one's.
        let follows_redirects = probe.is_through_proxy && !self.table().is_shared(&probe.host);
        probe
            .run(probe.is_through_proxy.then(|| self.probe_secret()), follows_redirects, connect)
            .await
    }
}

impl Probe {
    /// Returns the status of the last response. The maintenance page and a WebSocket count as 200.
    ///
    /// `secret` marks the request as a probe for the proxy. `connect` is called for each request.
    ///
    /// # Errors
    /// No response has come in time, the program refuses the host name, or its redirects loop.
    pub async fn run<S, F>(
        &self,
        secret: Option<&str>,
        follows_redirects: bool,
        mut connect: impl FnMut() -> F,
    ) -> Result<StatusCode, Fault>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
        F: Future<Output = Result<S, Fault>>,
    {
        let scheme = if self.is_tls { Scheme::Https } else { Scheme::Http };
        let Ok(first) = Url::from_authority(scheme, &self.host, &self.path) else {
            tracing::debug!(host = self.host, "a probe's host or path is invalid");
            return Err(Fault::Unreachable);
        };
        let mut redirects = Redirects::new(first.clone());
        let mut path = self.path.clone();

        let visit = async {
            loop {
                let stream = connect().await?;
                let response = self.send(&path, secret, &[], stream).await.map_err(|cause| {
                    tracing::debug!(address = %self.address, "a probe failed: {cause}");
                    Fault::BadResponse
                })?;
                if !follows_redirects {
                    return Ok(response);
                }

                match redirects.follow(response.status(), response.headers()) {
                    // `connect` leads to one port, so another origin cannot be requested.
                    Redirect::To(next) if next.same_origin(&first) => {
                        next.target().clone_into(&mut path)
                    }
                    Redirect::To(_) | Redirect::End => return Ok(response),
                    Redirect::Loop => return Err(Fault::RedirectLoop),
                }
            }
        };
        let response = tokio::time::timeout(PROBE_TIMEOUT, visit).await.or(Err(Fault::Timeout))?;

        // A program that speaks only WebSocket, as MQTT brokers do, hangs up on a plain request.
        let has_hung_up = match &response {
            Ok(response) => self.is_through_proxy && response.status() == StatusCode::BAD_GATEWAY,
            Err(fault) => *fault == Fault::BadResponse,
        };
        if has_hung_up && !self.protocol.is_http2() {
            let upgrade = async {
                let stream = connect().await.ok()?;
                Some(self.send(&path, secret, WEBSOCKET_HEADERS, stream).await.ok()?.status())
            };
            // If this fails too, the first failure is the one to report.
            let status = tokio::time::timeout(UPGRADE_TIMEOUT, upgrade).await.ok().flatten();
            if status == Some(StatusCode::SWITCHING_PROTOCOLS) {
                return Ok(StatusCode::OK);
            }
        }
        self.judge(response?).await
    }

    /// Returns the status that the last response counts as.
    async fn judge(&self, response: Response<Incoming>) -> Result<StatusCode, Fault> {
        let status = response.status().as_u16();
        tracing::debug!(address = %self.address, host = self.host, status, "a probe was answered");

        if response.headers().contains_key(MAINTENANCE_HEADER) {
            return Ok(StatusCode::OK);
        }
        let (head, body) = response.into_parts();
        if may_refuse_host(status) && refuses_host(status, &read_beginning(body).await) {
            return Err(Fault::RefusedHost);
        }
        Ok(head.status)
    }

    async fn send(
        &self,
        path: &str,
        secret: Option<&str>,
        headers: &[(&str, &str)],
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Response<Incoming>, Cause> {
        let mut request = Request::builder()
            .header(USER_AGENT, "isopod-probe")
            .header(X_FORWARDED_PROTO, if self.is_tls { "https" } else { "http" });
        if let Some(secret) = secret {
            request = request.header(MARK, secret);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let stream = TokioIo::new(stream);

        if self.protocol.is_http2() {
            let uri = format!("{}://{}{path}", self.protocol.scheme(), self.host);
            let request = request.uri(uri).body(Empty::<Bytes>::new())?;
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(connection);
            return Ok(sender.send_request(request).await?);
        }

        let request = request.uri(path).header(HOST, &self.host).body(Empty::<Bytes>::new())?;
        let mut builder = http1::Builder::new();
        builder.title_case_headers(true).allow_obsolete_multiline_headers_in_responses(true);
        builder.allow_spaces_after_header_name_in_responses(true).max_headers(crate::HEADERS_MAX);
        let (mut sender, connection) = builder.handshake(stream).await?;
        tokio::spawn(connection);
        Ok(sender.send_request(request).await?)
    }
}

/// Returns the part of a page that arrives soon, however the rest ends.
async fn read_beginning(mut body: Incoming) -> String {
    let mut page = Vec::new();
    let read = async {
        while page.len() < PAGE_BYTES_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            page.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    };
    tokio::time::timeout(PAGE_TIMEOUT, read).await.ok();
    String::from_utf8_lossy(&page).into_owned()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Probes a server with one answer to a plain request, and another to an upgrade.
    async fn probe(is_through_proxy: bool, answers: [&'static str; 2]) -> Result<u16, Fault> {
        let probe = Probe {
            address: ([127, 0, 0, 1], 80).into(),
            protocol: Protocol::default(),
            host: "a.test".into(),
            path: "/".into(),
            is_tls: false,
            is_through_proxy,
        };
        let connect = || async {
            let (near, mut far) = tokio::io::duplex(4096);
            tokio::spawn(async move {
                let mut head = Vec::with_capacity(4096);
                far.read_buf(&mut head).await.unwrap();
                let is_upgrade = String::from_utf8_lossy(&head).contains("Upgrade: websocket");
                let status = answers[usize::from(is_upgrade)];
                if !status.is_empty() {
                    far.write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes()).await.unwrap();
                }
            });
            Ok(near)
        };
        probe.run(None, false, connect).await.map(|status| status.as_u16())
    }

    #[tokio::test]
    async fn a_program_that_speaks_only_websocket_answers() {
        assert_eq!(probe(false, ["", "101"]).await, Ok(200));
        assert_eq!(probe(true, ["502", "101"]).await, Ok(200));

        assert_eq!(probe(false, ["", ""]).await, Err(Fault::BadResponse));
        assert_eq!(probe(true, ["502", "200"]).await, Ok(502));
        assert_eq!(probe(true, ["500", "101"]).await, Ok(500));
    }
}
