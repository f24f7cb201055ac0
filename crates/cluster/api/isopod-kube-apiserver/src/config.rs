//! The server's settings.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

/// The validated settings of a server.
#[derive(Debug, Clone)]
pub struct Config {
    /// The address at which the cluster reaches this server: the endpoint of Service `kubernetes`.
    pub advertise_address: IpAddr,
    /// The port at that address.
    pub port: u16,
    /// The name of this server's Lease, by which several servers share the Service `kubernetes`.
    /// Without one, this server makes itself the only endpoint.
    pub server_name: Option<String>,
    /// The ranges of Service IPs: one, or one for each IP family. The first is the default.
    pub service_ranges: Vec<ServiceRange>,
    /// The range of node ports.
    pub node_ports: RangeInclusive<u16>,
    /// The CA bundle for client certificates, in PEM, as published to extension servers.
    pub client_ca: String,
    /// The time after its last write at which an Event is deleted.
    pub event_ttl: Duration,
    /// The time between compactions; zero disables them.
    pub compaction_interval: Duration,
    /// The most requests of one user that run at once. Eight times as many may wait.
    pub seats_per_user: usize,
    /// The authorizers, in order: `Node`, `RBAC`, `AlwaysAllow`.
    pub authorization_modes: Vec<String>,
    /// Admission plugins to run besides the default ones.
    pub enabled_admission_plugins: Vec<String>,
    /// Default admission plugins to leave out.
    pub disabled_admission_plugins: Vec<String>,
    /// The issuer of service account tokens.
    pub service_account_issuer: String,
    /// The private key, in PEM, that signs service account tokens.
    pub service_account_signing_key: Option<PathBuf>,
    /// Further keys or certificates, in PEM, that verify service account tokens.
    pub service_account_keys: Vec<PathBuf>,
    /// Whether bootstrap tokens are accepted.
    pub accepts_bootstrap_tokens: bool,
    /// The provider whose ID tokens are accepted.
    pub oidc: Option<Oidc>,
    /// The settings of request-header authentication, which are published to extension servers.
    pub front_proxy: Option<FrontProxy>,
    /// The certificate and the key, in PEM, that this server presents to extension servers.
    pub proxy_client: Option<(PathBuf, PathBuf)>,
    /// The certificate and the key, in PEM, that this server presents to kubelets.
    pub kubelet_client: Option<(PathBuf, PathBuf)>,
    /// The CA of kubelets' certificates, in PEM. Without it they are not verified.
    pub kubelet_ca: Option<String>,
    /// The audit log.
    pub audit: Option<crate::Audit>,
}

impl Config {
    /// Returns the address at which the cluster reaches this server.
    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.advertise_address, self.port)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            advertise_address: Ipv4Addr::LOCALHOST.into(),
            port: 6443,
            server_name: None,
            service_ranges: vec!["10.43.0.0/16".parse().expect("a valid range")],
            node_ports: 30000..=32767,
            client_ca: String::new(),
            event_ttl: Duration::from_secs(3600),
            compaction_interval: Duration::from_secs(300),
            seats_per_user: 64,
            authorization_modes: vec!["Node".into(), "RBAC".into()],
            enabled_admission_plugins: Vec::new(),
            disabled_admission_plugins: Vec::new(),
            service_account_issuer: "https://kubernetes.default.svc.cluster.local".into(),
            service_account_signing_key: None,
            service_account_keys: Vec::new(),
            accepts_bootstrap_tokens: false,
            oidc: None,
            front_proxy: None,
            proxy_client: None,
            kubelet_client: None,
            kubelet_ca: None,
            audit: None,
        }
    }
}

/// The settings that came after [`Config`]. Most make a server stricter than Kubernetes' defaults.
#[derive(Debug, Clone, Default)]
pub struct Hardening {
    /// Whether a request without credentials gets 401, also for health and the version.
    pub refuses_anonymous: bool,
    /// Whether a pod's token expires at the time that it states, and not after a year.
    pub keeps_token_expiration: bool,
    /// The longest lifetime of a requested service account token.
    pub max_token_lifetime: Option<Duration>,
    /// The configuration of the PodSecurity plugin.
    pub pod_security: crate::PodSecurityConfig,
    /// The limits of the EventRateLimit plugin, which must be enabled too.
    pub event_limits: Vec<crate::EventLimit>,
    /// Further issuers whose service account tokens are accepted, such as an earlier one.
    pub other_issuers: Vec<String>,
    /// The seconds for which a pod stays on a node that is not ready, in place of 300.
    pub not_ready_toleration_s: Option<i64>,
    /// The same for a node that is unreachable.
    pub unreachable_toleration_s: Option<i64>,
}

/// The settings of OpenID Connect authentication.
#[derive(Debug, Clone)]
pub struct Oidc {
    /// The provider.
    pub provider: crate::OidcProvider,
    /// The CAs of its certificate, in PEM; empty for the system's.
    pub ca: String,
}

/// A proxy that authenticates users itself, and names them in headers.
#[derive(Debug, Clone)]
pub struct FrontProxy {
    /// The CAs of its client certificate, in PEM.
    pub ca: String,
    /// The common names that this certificate may have; empty for any.
    pub allowed_names: Vec<String>,
    /// The headers with the user's name. The first with a value counts.
    pub username_headers: Vec<String>,
    /// The headers with the user's groups.
    pub group_headers: Vec<String>,
    /// The prefixes of the headers with the user's `extra`.
    pub extra_prefixes: Vec<String>,
}

impl FrontProxy {
    /// Whether a header, in lower case, is part of the identity.
    pub(crate) fn reads(&self, header: &str) -> bool {
        self.username_headers
            .iter()
            .chain(&self.group_headers)
            .any(|name| name.eq_ignore_ascii_case(header))
            || self
                .extra_prefixes
                .iter()
                .any(|prefix| header.starts_with(&prefix.to_ascii_lowercase()))
    }
}

/// A CIDR block of Service IPs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceRange {
    network: u128,
    host_bits: u32,
    is_ipv6: bool,
}

impl ServiceRange {
    /// Returns the address at an offset. Offset 1 belongs to the Service `kubernetes`.
    pub fn address(&self, offset: u128) -> IpAddr {
        match self.is_ipv6 {
            true => Ipv6Addr::from_bits(self.network + offset).into(),
            false => Ipv4Addr::from_bits((self.network + offset) as u32).into(),
        }
    }

    /// Returns `IPv4` or `IPv6`.
    pub fn family(&self) -> &'static str {
        if self.is_ipv6 { "IPv6" } else { "IPv4" }
    }

    /// Returns the offsets that can be allocated: not the network's, nor IPv4's broadcast.
    pub(crate) fn offsets(&self) -> RangeInclusive<u128> {
        1..=(1 << self.host_bits) - if self.is_ipv6 { 1 } else { 2 }
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        let offset = bits(address).checked_sub(self.network);
        address.is_ipv6() == self.is_ipv6
            && offset.is_some_and(|offset| self.offsets().contains(&offset))
    }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl FromStr for ServiceRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (address, prefix) = text.split_once('/')?;
            let address: IpAddr = address.parse().ok()?;
            let width: u32 = if address.is_ipv6() { 128 } else { 32 };
            let host_bits =
                width.checked_sub(prefix.parse().ok()?).filter(|bits| (2..=64).contains(bits))?;
            Some(Self {
                network: bits(address) >> host_bits << host_bits,
                host_bits,
                is_ipv6: address.is_ipv6(),
            })
        };
        parse().ok_or_else(|| {
            format!("{text:?} is not a CIDR block of 4 to 2^64 addresses, such as 10.43.0.0/16")
        })
    }
}

impl fmt::Display for ServiceRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address(0), if self.is_ipv6 { 128 } else { 32 } - self.host_bits)
    }
}
