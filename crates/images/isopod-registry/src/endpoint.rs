//! A registry server's protocol and authentication scheme.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::{HeaderMap, Method, StatusCode};
use isopod_base::lock;
use isopod_http::{Request, RequestError, Scheme, Trust, Url};

use crate::auth::Scope;
use crate::call::{Call, Target};
use crate::challenge::{self, Challenge};
use crate::client::Shared;
use crate::config::{Mirror, is_loopback};
use crate::credentials::Credentials;
use crate::error::Error;
use crate::reference::DEFAULT_DOMAIN;

/// The cache lifetime of what is known about a server.
const FRESH: Duration = Duration::from_secs(300);
/// The time for which an unresponsive mirror is skipped.
const DOWN: Duration = Duration::from_secs(30);
const MAX_SERVERS: usize = 256;

/// A registry or a mirror to send requests to.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    /// The registry's name in references; credentials are looked up by it.
    pub(crate) domain: String,
    /// The server's address: `host[:port]`.
    pub(crate) authority: String,
    /// The protocol, where it is not to be found out.
    pub(crate) scheme: Option<Scheme>,
    /// The path that `/v2/` is below; empty but for some mirrors.
    pub(crate) prefix: String,
    /// Credentials that the caller gave.
    pub(crate) credentials: Option<Arc<Credentials>>,
    /// Whether this is a mirror, whose failures are passed over.
    pub(crate) mirror: bool,
    /// The repository's path in references, and its path on this server.
    pub(crate) rename: Option<(String, String)>,
    /// The mirrored registry, which containerd's clients name in the parameter `ns`.
    pub(crate) namespace: Option<String>,
    /// TLS settings for this host alone.
    pub(crate) tls: Option<Arc<HostTls>>,
}

/// The way to a host that has its own CA or client certificate.
pub(crate) struct HostTls {
    pub(crate) transport: isopod_http::Client,
    pub(crate) skips_verification: bool,
}

impl std::fmt::Debug for HostTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostTls").finish_non_exhaustive()
    }
}

impl Endpoint {
    pub(crate) fn of_registry(domain: &str, credentials: Option<Credentials>) -> Self {
        Self {
            domain: domain.to_owned(),
            authority: server_of(domain).to_owned(),
            scheme: None,
            prefix: String::new(),
            credentials: credentials.map(Arc::new),
            mirror: false,
            rename: None,
            namespace: None,
            tls: None,
        }
    }

    pub(crate) fn of_mirror(mirror: &Mirror) -> Self {
        let authority = mirror.url.authority();
        Self {
            scheme: Some(mirror.url.scheme()),
            prefix: mirror.prefix().to_owned(),
            mirror: true,
            authority: authority.clone(),
            ..Self::of_registry(&authority, None)
        }
    }

    /// Returns a reading call with the names that this server uses.
    pub(crate) fn adapt(&self, call: &Call) -> Call {
        let mut call = call.clone();
        let Target::Path(path) = &mut call.target else { return call };

        if let Some((old, new)) = &self.rename
            && let Some(rest) = path.strip_prefix(&format!("/v2/{old}/"))
        {
            *path = format!("/v2/{new}/{rest}");
            call.scopes = vec![Scope::Pull(new.clone())];
        }
        if let Some(registry) = &self.namespace {
            let separator = if path.contains('?') { '&' } else { '?' };
            *path = format!("{path}{separator}ns={}", isopod_http::encode(registry));
        }
        call
    }

    fn key(&self) -> (String, Option<Scheme>) {
        (format!("{}{}", self.authority, self.prefix), self.scheme)
    }
}

/// The host that serves a registry's API.
pub(crate) fn server_of(domain: &str) -> &str {
    if domain == DEFAULT_DOMAIN { "registry-1.docker.io" } else { domain }
}

/// A server as it showed itself.
#[derive(Debug)]
pub(crate) struct Server {
    /// The URL of `/v2/`.
    pub(crate) base: Url,
    /// TLS rules for this server, its token server and the hosts that it redirects to.
    pub(crate) trust: Trust,
    tls: Option<Arc<HostTls>>,
    challenges: Mutex<Arc<[Challenge]>>,
}

impl Server {
    /// Returns the HTTP client for this server and for the hosts that it sends to.
    pub(crate) fn transport<'a>(&'a self, shared: &'a Shared) -> &'a isopod_http::Client {
        self.tls.as_ref().map_or(&shared.transport, |tls| &tls.transport)
    }

    /// The server's authentication challenges; empty when it requires none.
    pub(crate) fn challenges(&self) -> Arc<[Challenge]> {
        lock(&self.challenges).clone()
    }

    /// Asks `/v2/` again, and returns whether its challenges differ from `known`. A registry may
    /// have been given another token server, or no authentication at all, since they were cached.
    pub(crate) async fn refresh_challenges(&self, known: &[Challenge], shared: &Shared) -> bool {
        match ping(&self.base, &self.trust, self.transport(shared)).await {
            Ok(current) if current != known => {
                tracing::debug!(server = %self.base, "the registry's authentication has changed");
                *lock(&self.challenges) = current.into();
                true
            }
            // The caller has an error of its own to report.
            Ok(_) | Err(_) => false,
        }
    }

    /// Learns from an answer with status 401.
    pub(crate) fn learn(&self, headers: &HeaderMap) {
        let challenges = challenge::from_headers(headers);
        if !challenges.is_empty() {
            *lock(&self.challenges) = challenges.into();
        }
    }
}

/// All servers met so far.
#[derive(Debug, Default)]
pub(crate) struct Servers {
    known: Mutex<HashMap<(String, Option<Scheme>), Known>>,
}

#[derive(Debug, Clone)]
enum Known {
    Up(Arc<Server>, Instant),
    Down(Instant),
}

impl Servers {
    /// The server of an endpoint; asks `/v2/` when it is not known.
    pub(crate) async fn find(
        &self,
        endpoint: &Endpoint,
        shared: &Shared,
    ) -> Result<Arc<Server>, Error> {
        let key = endpoint.key();
        let known = self.lock().get(&key).cloned();
        if let Some(Known::Up(server, since)) = known
            && since.elapsed() < FRESH
        {
            return Ok(server);
        }
        match discover(endpoint, shared).await {
            Ok(server) => {
                let server = Arc::new(server);
                self.remember(key, Known::Up(server.clone(), Instant::now()));
                Ok(server)
            }
            Err(error) => {
                self.remember(key, Known::Down(Instant::now()));
                Err(error)
            }
        }
    }

    /// Whether the endpoint did not answer a moment ago.
    pub(crate) fn is_down(&self, endpoint: &Endpoint) -> bool {
        let key = endpoint.key();
        matches!(self.lock().get(&key), Some(Known::Down(since)) if since.elapsed() < DOWN)
    }

    fn remember(&self, key: (String, Option<Scheme>), known: Known) {
        let mut all = self.lock();
        if all.len() >= MAX_SERVERS {
            all.clear();
        }
        all.insert(key, known);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<(String, Option<Scheme>), Known>> {
        lock(&self.known)
    }
}

/// Asks `/v2/`: by HTTPS, and where that is optional then by HTTP, as docker does. The error is
/// the last one.
async fn discover(endpoint: &Endpoint, shared: &Shared) -> Result<Server, Error> {
    let tls = endpoint.tls.clone();
    let transport = tls.as_ref().map_or(&shared.transport, |tls| &tls.transport);
    let insecure = match &tls {
        Some(tls) => tls.skips_verification,
        None => shared.config.resolves_to_insecure(&endpoint.authority).await,
    };
    let on_behalf_of = Some(endpoint.authority.clone());
    let trust = Trust { insecure, on_behalf_of, ..Trust::default() };

    // To skip the verification of a certificate does not mean to do without TLS.
    let allows_http = insecure && (tls.is_none() || is_loopback(&endpoint.authority));
    let schemes: &[Scheme] = match (endpoint.scheme, allows_http) {
        (Some(Scheme::Http), _) => &[Scheme::Http],
        (Some(Scheme::Https), _) | (None, false) => &[Scheme::Https],
        (None, true) => &[Scheme::Https, Scheme::Http],
    };
    let mut last = None;
    for &scheme in schemes {
        let base =
            Url::from_authority(scheme, &endpoint.authority, &format!("{}/v2/", endpoint.prefix))?;
        match ping(&base, &trust, transport).await {
            Ok(challenges) => {
                let challenges = Mutex::new(challenges.into());
                return Ok(Server { base, trust, tls: tls.clone(), challenges });
            }
            Err(source) => last = Some((base, source)),
        }
    }
    let (base, source) = last.expect("there is at least one scheme");
    Err(Error::Request { method: "Get", url: base.to_string(), source })
}

async fn ping(
    base: &Url,
    trust: &Trust,
    transport: &isopod_http::Client,
) -> Result<Vec<Challenge>, RequestError> {
    let request = Request { trust: trust.clone(), ..Request::to(Method::GET, base.clone()) };
    let mut response = transport.send(&request).await?;
    // Read, so that the connection can be used again.
    response.body.read_beginning(crate::answer::MAX_BYTES).await;
    // Other statuses say nothing of authentication; the request itself will meet the fault.
    Ok(match response.status {
        StatusCode::UNAUTHORIZED => challenge::from_headers(&response.headers),
        _ => Vec::new(),
    })
}
