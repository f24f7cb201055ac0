//! How a client behaves. Parsed and checked once, before anything is sent.

use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use isopod_base::Cidr;
use isopod_http::{
    ConfigError, Options, ProxySettings, RetryPolicy, Scheme, Timeouts, Url, split_authority,
};

use crate::docker_config::DockerConfig;
use crate::reference::DEFAULT_DOMAIN;

/// Settings of a [`crate::Client`].
#[derive(Debug, Clone)]
pub struct Config {
    /// Sent as `User-Agent`.
    pub user_agent: String,
    /// Asked before the registry itself when something is pulled; in order.
    pub mirrors: Vec<Mirror>,
    /// Registries that may be spoken to without verified TLS, besides loopback addresses.
    pub insecure: Vec<InsecureRegistry>,
    /// Directories with a subdirectory per registry holding `*.crt` (authorities to trust)
    /// and `*.cert` with `*.key` (to authenticate by).
    pub certificate_directories: Vec<PathBuf>,
    /// Further authorities to trust for every registry, in PEM.
    pub authority_files: Vec<PathBuf>,
    /// Proxies to use.
    pub proxies: ProxySettings,
    /// The source of credentials that the caller does not give.
    pub docker_config: Option<DockerConfig>,
    /// Limits on waiting.
    pub timeouts: Timeouts,
    /// The policy for transient failures.
    pub retry: RetryPolicy,
    /// Options for downloading large blobs.
    pub parallel_download: ParallelDownload,
    /// Upload blobs in chunks of this size instead of in one request.
    pub upload_chunk_bytes: Option<u64>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            user_agent: concat!("isopod/", env!("CARGO_PKG_VERSION")).to_owned(),
            mirrors: Vec::new(),
            insecure: Vec::new(),
            certificate_directories: vec![PathBuf::from("/etc/docker/certs.d")],
            authority_files: Vec::new(),
            proxies: ProxySettings::default(),
            docker_config: None,
            timeouts: Timeouts::default(),
            retry: RetryPolicy::USUAL,
            parallel_download: ParallelDownload::default(),
            upload_chunk_bytes: None,
        }
    }
}

impl Config {
    /// The defaults, with proxies from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    pub fn from_environment() -> Result<Self, ConfigError> {
        Ok(Self { proxies: ProxySettings::from_environment()?, ..Self::default() })
    }

    /// Whether `authority` (`host[:port]`) may be spoken to without verified TLS.
    pub(crate) fn is_insecure(&self, authority: &str) -> bool {
        is_loopback(authority) || self.insecure.iter().any(|entry| entry.covers(authority))
    }

    /// Like [`Self::is_insecure`], but also true for a name whose addresses are all on loopback or
    /// in an insecure network. dockerd is content with one such address.
    pub(crate) async fn resolves_to_insecure(&self, authority: &str) -> bool {
        if self.is_insecure(authority) {
            return true;
        }
        let Ok(url) = Url::from_authority(Scheme::Https, authority, "/") else { return false };
        let has_networks =
            self.insecure.iter().any(|it| matches!(it, InsecureRegistry::Network(_)));
        // Behind a proxy the local resolver says nothing of where a request ends up.
        if self.proxies.is_proxied(&url) && !has_networks {
            return false;
        }
        let insecure = |address: &IpAddr| {
            let local = address.is_loopback() && !self.proxies.is_proxied(&url);
            local || self.insecure.iter().any(|entry| entry.contains(*address))
        };
        isopod_http::lookup(url.host()).await.is_ok_and(|found| found.iter().all(insecure))
    }

    /// Returns the options of the HTTP client.
    pub(crate) fn http_options(&self) -> Options {
        Options {
            user_agent: self.user_agent.clone(),
            certificate_directories: self.certificate_directories.clone(),
            authority_files: self.authority_files.clone(),
            proxies: self.proxies.clone(),
            timeouts: self.timeouts.clone(),
            ..Options::default()
        }
    }
}

/// Whether the host is this machine; such registries need no TLS.
pub(crate) fn is_loopback(authority: &str) -> bool {
    let Some((host, _)) = split_authority(authority) else { return false };
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// A server that holds copies of what a registry has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    /// The registry that is mirrored: `docker.io`.
    pub registry: String,
    /// The base URL: scheme, host, port, and the path that `/v2/` is below.
    pub url: Url,
}

impl Mirror {
    /// A mirror of Docker Hub from an address, as dockerd's `--registry-mirror` takes it.
    pub fn of_docker_hub(url: &str) -> Result<Self, ConfigError> {
        Self::new(DEFAULT_DOMAIN, url)
    }

    /// A mirror of any registry.
    pub fn new(registry: &str, url: &str) -> Result<Self, ConfigError> {
        let fail =
            |reason: String| ConfigError { what: format!("registry mirror {url:?}"), reason };
        let parsed = Url::parse(url).map_err(|error| fail(error.reason.to_owned()))?;
        if parsed.target().contains('?') {
            return Err(fail("expected a URL without a query".to_owned()));
        }
        Ok(Self { registry: registry.to_owned(), url: parsed })
    }

    /// Returns the path that `/v2/` is below, without a final slash.
    pub(crate) fn prefix(&self) -> &str {
        let path = self.url.target().trim_end_matches('/');
        path.strip_suffix("/v2").unwrap_or(path)
    }
}

/// An entry of dockerd's `insecure-registries`: a host, a host with a port, or a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InsecureRegistry {
    /// `host:port`, or `host` for each of its ports.
    Host(String),
    /// All addresses of a network, and the names that resolve to them.
    Network(Cidr),
}

impl InsecureRegistry {
    fn covers(&self, authority: &str) -> bool {
        let Some((host, _)) = split_authority(authority) else { return false };
        match self {
            Self::Host(entry) => {
                entry.eq_ignore_ascii_case(authority) || entry.eq_ignore_ascii_case(&host)
            }
            Self::Network(_) => host.parse().is_ok_and(|address| self.contains(address)),
        }
    }

    fn contains(&self, address: IpAddr) -> bool {
        matches!(self, Self::Network(network) if network.contains(address))
    }
}

impl FromStr for InsecureRegistry {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let fail = |reason: &str| ConfigError {
            what: format!("insecure registry {text:?}"),
            reason: reason.to_owned(),
        };
        let text = match text.split_once("://") {
            None => text,
            Some((scheme, rest)) if ["http", "https"].contains(&&*scheme.to_ascii_lowercase()) => {
                tracing::warn!(
                    registry = text,
                    "an insecure registry needs no scheme; ignoring it"
                );
                rest.trim_end_matches('/')
            }
            Some(_) => return Err(fail("expected host, host:port or a network without a scheme")),
        };
        if text.contains('/') {
            return text.parse().map(Self::Network).map_err(|_| fail("expected address/length"));
        }
        Url::from_authority(Scheme::Http, text, "/")
            .map_err(|_| fail("expected host or host:port"))?;
        Ok(Self::Host(text.to_owned()))
    }
}

/// Options for downloading large blobs as ranges over several connections, delivered in order.
/// Memory is bounded by `connections * part_bytes` for each blob.
#[derive(Debug, Clone)]
pub struct ParallelDownload {
    /// Connections for one blob; 1 switches ranges off.
    pub connections: usize,
    /// Use ranges for registries on loopback too, where they gain nothing.
    pub on_loopback: bool,
    /// Size of a range.
    pub part_bytes: u64,
    /// Blobs below this size come over one connection.
    pub threshold_bytes: u64,
}

impl Default for ParallelDownload {
    fn default() -> Self {
        Self { connections: 4, on_loopback: false, part_bytes: 4 << 20, threshold_bytes: 16 << 20 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_insecure_registries() {
        let config = Config {
            insecure: ["HTTP://reg.example:5000/", "plain.example", "10.1.0.0/16"]
                .map(|text| text.parse().unwrap())
                .to_vec(),
            ..Config::default()
        };
        for authority in [
            "localhost",
            "localhost:5000",
            "127.8.9.1:80",
            "[::1]:5000",
            "reg.example:5000",
            "plain.example",
            "plain.example:81",
            "10.1.2.3:5000",
        ] {
            assert!(config.is_insecure(authority), "{authority}");
        }
        for authority in
            ["reg.example", "reg.example:5001", "10.2.0.1", "docker.io", "a.plain.example"]
        {
            assert!(!config.is_insecure(authority), "{authority}");
        }
        assert!("ftp://a".parse::<InsecureRegistry>().is_err());
        assert!("10.1.0.0/33".parse::<InsecureRegistry>().is_err());
    }

    #[test]
    fn mirrors_may_have_a_path() {
        for (url, prefix) in [
            ("https://m.example:5000/", ""),
            ("https://m.example/v2/", ""),
            ("https://m.example/repository/hub/", "/repository/hub"),
        ] {
            assert_eq!(Mirror::of_docker_hub(url).unwrap().prefix(), prefix, "{url}");
        }
        assert!(Mirror::of_docker_hub("https://m.example/?a=b").is_err());
    }
}
