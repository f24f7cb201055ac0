//! The proxy's whole configuration, as data. Front ends build it and a worker receives it.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use isopod_netfilter::Subnet;
use serde::{Deserialize, Serialize};

use crate::health_path::{HealthPath, ProbeTargets};
use crate::middleware::Middleware;
use crate::path::{self, Pattern};
use crate::selector::Selector;
use crate::sticky::StickyCookie;

const DEFAULT_HOLD: Duration = Duration::from_secs(30);

/// Everything that a proxy serves.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The routes. Among equally specific ones, the first wins.
    pub routes: Vec<Route>,
    /// The certificates. Among those for one host, the first wins.
    pub certificates: Vec<Certificate>,
    /// The ACME challenges to answer.
    pub challenges: Vec<Challenge>,
    /// The local address for connections to an endpoint, where the kernel must not choose.
    pub sources: BTreeMap<IpAddr, IpAddr>,
    /// Whether each request is logged.
    pub logs_requests: bool,
    /// The most connections of clients. The default fits the process's limit of descriptors.
    pub connections_max: Option<usize>,
    /// Whether clients connect to ports 80 and 443 of a Service, whichever ports the listeners have.
    #[serde(default)]
    pub is_behind_service: bool,
}

/// A class of requests, and their way to a backend.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Route {
    /// The name in logs and metrics.
    pub name: String,
    /// A lowercase host, a wildcard such as `*.example.com`, or empty for any host.
    pub host: String,
    /// The paths that it takes.
    pub path: PathMatch,
    /// Its further tests of a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<Box<Selector>>,
    /// Its rank among the routes of its host, as in Traefik: the highest wins, and the default is
    /// the length of the rule ``Host(`HOST`) && PathPrefix(`PATH`)``.
    pub priority: Option<i64>,
    /// Whether it takes requests without TLS.
    pub serves_http: bool,
    /// Whether it takes requests with TLS.
    pub serves_https: bool,
    /// The steps before the backend, in order.
    pub middlewares: Vec<Middleware>,
    /// The protocol of the endpoints.
    pub protocol: Protocol,
    /// The servers, which are used in turn.
    pub endpoints: Vec<SocketAddr>,
    /// The cookie that keeps a client with one endpoint.
    pub sticky: Option<StickyCookie>,
    /// The peers whose `X-Forwarded-*` headers are believed.
    pub trusted_proxies: Vec<Subnet>,
    /// The peers whose PROXY header is believed.
    pub proxy_protocol: Vec<Subnet>,
    /// Whether text is compressed for clients that accept it.
    pub compresses: bool,
    /// The time that a backend has until the head of its response.
    pub timeout: Option<Duration>,
    /// The longest time that a request waits for a backend that restarts.
    pub hold: Duration,
    /// Whether a backend is on its way, and not yet among the endpoints.
    pub is_restarting: bool,
    /// The most open requests and tunnels. The default is three quarters of the connections.
    pub requests_max: Option<usize>,
    /// The name that tells this route from the other routes of its service. Routes that differ
    /// only in their host share a rate limit.
    #[serde(default)]
    pub part: String,
    /// The path that is probed during a deployment, to learn whether the route works.
    #[serde(default)]
    pub health_path: HealthPath,
    /// The lowercase headers that the backend must not get, in any spelling.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) reserved_headers: Vec<String>,
}

impl Route {
    /// Creates a route for HTTP and HTTPS, without endpoints.
    pub fn new(name: impl Into<String>, host: &str, path: PathMatch) -> Self {
        Self {
            name: name.into(),
            host: host.trim_end_matches('.').to_ascii_lowercase(),
            path,
            selector: None,
            priority: None,
            serves_http: true,
            serves_https: true,
            middlewares: Vec::new(),
            protocol: Protocol::Http,
            endpoints: Vec::new(),
            sticky: None,
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            compresses: false,
            timeout: None,
            hold: DEFAULT_HOLD,
            is_restarting: false,
            requests_max: None,
            part: String::new(),
            health_path: HealthPath::Route,
            reserved_headers: Vec::new(),
        }
    }

    /// Returns whether it keeps some clients out.
    pub fn is_guarded(&self) -> bool {
        self.middlewares.iter().any(Middleware::is_guard)
    }

    /// Returns the request targets of the route's health probe, or `None` if the probe is off.
    pub fn probe_targets(&self) -> Option<ProbeTargets> {
        let strips_prefix =
            self.middlewares.iter().any(|step| matches!(step, Middleware::StripPrefix(_)));
        self.health_path.targets(self.path.text(), strips_prefix)
    }

    /// Sets the endpoints of each [`Middleware::ForwardAuth`], once the front end has resolved them.
    pub fn set_authenticator_endpoints(&mut self, endpoints: &[SocketAddr]) {
        for middleware in &mut self.middlewares {
            if let Middleware::ForwardAuth(auth) = middleware {
                auth.endpoints = endpoints.to_vec();
            }
        }
    }

    /// Returns the endpoints of the backend and of each [`Middleware::ForwardAuth`].
    pub fn all_endpoints(&self) -> impl Iterator<Item = SocketAddr> {
        let authenticators = self.middlewares.iter().flat_map(|middleware| match middleware {
            Middleware::ForwardAuth(auth) => &auth.endpoints[..],
            _ => &[],
        });
        self.endpoints.iter().chain(authenticators).copied()
    }
}

/// A test of a request's path. The variants are in order of precedence among paths of one length.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PathMatch {
    /// The whole path.
    Exact(String),
    /// A prefix of whole segments.
    Prefix(String),
    /// A prefix of the text, as with Traefik's `PathPrefix`.
    Text(String),
    /// A regular expression for the start of the path.
    Pattern(Pattern),
    /// Any path that no other route takes.
    Fallback,
}

impl PathMatch {
    /// Returns the path or the expression as it was given.
    pub fn text(&self) -> &str {
        match self {
            Self::Exact(text) | Self::Prefix(text) | Self::Text(text) => text,
            Self::Pattern(pattern) => pattern.as_str(),
            Self::Fallback => "",
        }
    }

    /// Returns the same test in the spelling of normalized requests.
    pub(crate) fn normalized(&self) -> Self {
        match self {
            Self::Exact(text) => Self::Exact(path::normalize_rule(text)),
            Self::Prefix(text) => {
                Self::Prefix(path::normalize_rule(text).trim_end_matches('/').to_owned())
            }
            Self::Text(text) if text.is_empty() || text == "/" => Self::Text(String::new()),
            Self::Text(text) => Self::Text(path::normalize_rule(text)),
            Self::Pattern(_) | Self::Fallback => self.clone(),
        }
    }
}

/// The protocol that a backend speaks.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Protocol {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2 without TLS.
    H2c,
    /// HTTP/1.1 over TLS. The backend's certificate is not verified.
    Https,
    /// HTTP/2 over TLS. The backend's certificate is not verified.
    H2,
}

impl Protocol {
    pub(crate) fn is_http2(self) -> bool {
        matches!(self, Self::H2c | Self::H2)
    }

    pub(crate) fn is_tls(self) -> bool {
        matches!(self, Self::Https | Self::H2)
    }

    pub(crate) fn scheme(self) -> &'static str {
        if self.is_tls() { "https" } else { "http" }
    }
}

/// A server certificate with its key. Besides `hosts`, it serves those of its subject names for
/// which no other certificate is configured.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificate {
    /// The hosts that it was configured for. An empty one stands for any.
    pub hosts: Vec<String>,
    /// The chain, in PEM.
    pub chain: String,
    /// The private key, in PEM.
    pub key: String,
    /// Whether it serves only `hosts`, whatever other names it has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_only_for_hosts: bool,
}

impl Certificate {
    /// Creates a certificate from PEM.
    pub fn new(hosts: Vec<String>, chain: String, key: String) -> Self {
        Self { hosts, chain, key, is_only_for_hosts: false }
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Certificate").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

/// A pending ACME challenge. The proxy answers it both by HTTP-01 and by TLS-ALPN-01.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Challenge {
    /// The name whose control is to be proven.
    pub host: String,
    /// The CA's token.
    pub token: String,
    /// The answer (RFC 8555, section 8.1).
    pub key_authorization: String,
}

impl Challenge {
    pub(crate) const PATH_PREFIX: &str = "/.well-known/acme-challenge/";

    /// Returns the path at which HTTP-01 asks for it.
    pub fn path(&self) -> String {
        format!("{}{}", Self::PATH_PREFIX, self.token)
    }
}
