//! One request, one answer: no retries, no redirects, no authentication.

use std::sync::Arc;

use http::Uri;
use http::header::{HOST, HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use tokio::time::timeout;

use crate::body::ResponseBody;
use crate::dial::dial;
use crate::error::{CONNECTING, ConfigError, RequestError};
use crate::http1;
use crate::message::{Request, Response};
use crate::meter::Meter;
use crate::options::{Options, Timeouts};
use crate::pool::{Connection, Key, Lease, Pool};
use crate::proxy::ProxySettings;
use crate::tls::{TlsSettings, TlsSupport, Trust, Verification};
use crate::url::{Scheme, Url};

/// The number of times that an upload's progress is checked within the limit on silence.
const PROGRESS_CHECKS: u32 = 16;

/// Sends requests over pooled HTTP/1.1 connections. Needs a tokio runtime with timers and IO.
#[derive(Debug)]
pub struct Client {
    user_agent: HeaderValue,
    timeouts: Timeouts,
    proxies: ProxySettings,
    tls: TlsSettings,
    pool: Arc<Pool>,
}

impl Client {
    /// Checks the options. Connects to nothing.
    pub fn new(config: &Options) -> Result<Self, ConfigError> {
        Self::with_tls(config, TlsSupport::FULL)
    }

    pub(crate) fn with_tls(config: &Options, tls: TlsSupport) -> Result<Self, ConfigError> {
        let user_agent = HeaderValue::from_str(&config.user_agent).map_err(|_| ConfigError {
            what: format!("user agent {:?}", config.user_agent),
            reason: "expected visible ASCII characters".to_owned(),
        })?;
        Ok(Self {
            user_agent,
            timeouts: config.timeouts.clone(),
            proxies: config.proxies.clone(),
            tls: TlsSettings::new(config, tls),
            pool: Arc::default(),
        })
    }

    /// Sets the rules for verifying servers. Call it before the first request.
    #[must_use]
    pub fn with_verification(mut self, verification: Verification) -> Self {
        self.tls.verification = verification;
        self
    }

    /// Sends a request and waits for the head of its response. Follows no redirect.
    pub async fn send(&self, request: &Request) -> Result<Response, RequestError> {
        let url = &request.url;
        let proxy = self.proxies.proxy_for(url).transpose()?;
        // A proxy takes plain requests for any server over one connection.
        let plain_proxy = proxy.filter(|proxy| !proxy.socks && url.scheme() == Scheme::Http);
        let server = plain_proxy.map_or(url, |proxy| &proxy.url);
        let key = Key {
            scheme: server.scheme(),
            host: server.host().to_ascii_lowercase(),
            port: server.port(),
            trust: request.trust.clone(),
            proxied: proxy.is_some(),
        };
        let mut headers = request.headers.clone();
        let target: Uri = match plain_proxy {
            Some(proxy) => {
                if let Some(value) = proxy.authorization().and_then(|v| v.parse().ok()) {
                    headers.insert(PROXY_AUTHORIZATION, value);
                }
                url.to_string().parse()
            }
            None => url.target().parse(),
        }
        .map_err(|_| RequestError::Redirect(format!("malformed address {url}")))?;
        let host = HeaderValue::from_str(&url.authority()).expect("a URL is ASCII");
        headers.entry(HOST).or_insert(host);
        headers.entry(USER_AGENT).or_insert_with(|| self.user_agent.clone());
        let mut message = http::Request::new(request.payload.body());
        *message.method_mut() = request.method.clone();
        *message.uri_mut() = target;
        *message.headers_mut() = headers;

        loop {
            let (mut connection, reused) = match self.pool.take(&key).await {
                Some(connection) => (connection, true),
                None => (self.connect(url, proxy, &request.trust).await?, false),
            };
            let answer = connection.sender.try_send_request(message);
            match self.wait(answer, &connection.meter).await? {
                Ok(response) => {
                    let (head, incoming) = response.into_parts();
                    let lease = Lease::new(&self.pool, key, connection);
                    let body = ResponseBody::new(incoming, lease, self.timeouts.idle);
                    let status = head.status;
                    let headers = head.headers;
                    return Ok(Response { status, headers, body, url: url.clone() });
                }
                Err(mut failed) => match failed.take_message() {
                    // The server closed an idle connection before anything was sent.
                    Some(unsent) if reused => message = unsent,
                    _ => return Err(RequestError::Connection(failed.into_error())),
                },
            }
        }
    }

    /// Waits for an answer, for as long as bytes of the request keep arriving at the server.
    async fn wait<T>(
        &self,
        answer: impl Future<Output = T>,
        meter: &Meter,
    ) -> Result<T, RequestError> {
        let after = self.timeouts.response;
        let mut answer = std::pin::pin!(answer);
        let mut delivered = None;
        let mut silent_checks = 0;
        while silent_checks < PROGRESS_CHECKS {
            if let Ok(answer) = timeout(after / PROGRESS_CHECKS, &mut answer).await {
                return Ok(answer);
            }
            // The first check only takes the reading, so that a short request gets no extra time.
            let earlier = std::mem::replace(&mut delivered, meter.delivered_bytes());
            let has_progressed = earlier.is_some() && delivered > earlier;
            silent_checks = if has_progressed { 0 } else { silent_checks + 1 };
        }
        Err(RequestError::Timeout { phase: "awaiting response headers", after })
    }

    async fn connect(
        &self,
        url: &Url,
        proxy: Option<&crate::proxy::Proxy>,
        trust: &Trust,
    ) -> Result<Connection, RequestError> {
        let after = self.timeouts.connect;
        let dialed = timeout(after, dial(url, proxy, &self.tls, trust)).await;
        let (stream, meter) =
            dialed.map_err(|_| RequestError::Timeout { phase: CONNECTING, after })??;

        let sender = http1::handshake(stream).await.map_err(RequestError::Connection)?;
        Ok(Connection { sender, meter })
    }
}
