//! Options of a client.

use std::path::PathBuf;
use std::time::Duration;

use crate::proxy::ProxySettings;

/// Options of a [`crate::Client`]. The default trusts the system's CAs and uses no proxy.
#[derive(Debug, Clone)]
pub struct Options {
    /// Sent as `User-Agent`, unless the request has its own.
    pub user_agent: String,
    /// Directories with a subdirectory per `host[:port]` that holds `*.crt` (CAs to trust) and
    /// `*.cert` with `*.key` (a client certificate), as Docker's `certs.d`.
    pub certificate_directories: Vec<PathBuf>,
    /// PEM files of CAs to trust for every host, besides the system's.
    pub authority_files: Vec<PathBuf>,
    /// PEM files of a client certificate and its key, for hosts without one of their own.
    pub client_certificate: Option<(PathBuf, PathBuf)>,
    /// Proxies to use.
    pub proxies: ProxySettings,
    /// Limits on waiting.
    pub timeouts: Timeouts,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            user_agent: concat!("isopod/", env!("CARGO_PKG_VERSION")).to_owned(),
            certificate_directories: Vec::new(),
            authority_files: Vec::new(),
            client_certificate: None,
            proxies: ProxySettings::default(),
            timeouts: Timeouts::default(),
        }
    }
}

impl Options {
    /// Returns the defaults, with proxies from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    pub fn from_environment() -> Self {
        Self { proxies: ProxySettings::lenient_from_environment(), ..Self::default() }
    }
}

/// Limits on waiting.
#[derive(Debug, Clone)]
pub struct Timeouts {
    /// For a connection, TLS included.
    pub connect: Duration,
    /// Without an answer, while no byte of the request is delivered either.
    pub response: Duration,
    /// Without a single byte of a body.
    pub idle: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(30),
            response: Duration::from_secs(60),
            idle: Duration::from_secs(60),
        }
    }
}
