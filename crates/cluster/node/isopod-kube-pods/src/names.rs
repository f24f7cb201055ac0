//! A pod's host name, `/etc/hosts` and resolver settings.

use isopod_kube_types::Meta;
use isopod_kube_types::core::{DnsPolicy, HostAlias, PodDNSConfig, PodDNSConfigOption};

use crate::pod::Pod;

/// Kubernetes' limits on the name servers and the search domains of a pod.
const NAMESERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
/// The longest DNS label, to which a short host name is cut.
const LABEL_MAX_BYTES: usize = 63;
/// The kernel's limit on a host name.
const HOST_NAME_MAX: usize = 64;
/// The end of the search domains that stand for a pod's Docker-style networks.
const NETWORK_DOMAIN_SUFFIX: &str = ".isopod.internal";
const STANDARD_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::0\tip6-localnet\nfe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\nfe00::2\tip6-allrouters\n";

/// A fully qualified name that exceeds the kernel's limit on a host name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "failed to construct FQDN from pod hostname and cluster domain, FQDN {0} is too long \
     (64 characters is the max, {length} characters requested)",
    length = .0.len()
)]
pub struct HostnameTooLong(String);

/// The content of a `resolv.conf`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolver {
    /// The name servers.
    pub servers: Vec<String>,
    /// The search domains.
    pub searches: Vec<String>,
    /// The options, each `NAME` or `NAME:VALUE`.
    pub options: Vec<String>,
}

impl Resolver {
    /// Parses a `resolv.conf`.
    pub fn parse(text: &str) -> Self {
        let mut resolver = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace().map(str::to_owned);
            match words.next().as_deref() {
                Some("nameserver") => resolver.servers.extend(words.next()),
                Some("search") => {
                    let domains = words.map(|domain| domain.trim_end_matches('.').to_owned());
                    resolver.searches = domains.filter(|domain| !domain.is_empty()).collect();
                }
                Some("options") => words.for_each(|option| resolver.set_option(option)),
                _ => {}
            }
        }
        resolver
    }

    /// Adds an option in place of any earlier option of the same name.
    fn set_option(&mut self, option: String) {
        self.options.retain(|known| known.split(':').next() != option.split(':').next());
        self.options.push(option);
    }
}

impl Pod {
    /// Returns the pod's resolver settings, given the node's. Without `cluster_dns`, every policy
    /// but `None` uses the node's.
    pub fn resolver(&self, node: Resolver, cluster_dns: &[String], domain: &str) -> Resolver {
        let mut resolver = node;
        if self.spec().dns_policy == Some(DnsPolicy::None) {
            resolver = Resolver::default();
        } else if self.uses_cluster_dns() && !cluster_dns.is_empty() {
            let own = [
                format!("{}.svc.{domain}", self.namespace()),
                format!("svc.{domain}"),
                domain.into(),
            ];
            resolver.searches.splice(0..0, own);
            resolver.servers = cluster_dns.to_vec();
            resolver.options = vec!["ndots:5".into()];
        }

        let PodDNSConfig { nameservers, searches, options, other: _ } =
            self.spec().dns_config.as_deref().cloned().unwrap_or_default();
        resolver.servers = distinct(resolver.servers, nameservers, NAMESERVERS_MAX);
        resolver.searches = distinct(resolver.searches, searches, SEARCHES_MAX);
        // The domains of the pod's networks come first. The sort is stable, and `false` sorts first.
        resolver.searches.sort_by_key(|domain| !domain.ends_with(NETWORK_DOMAIN_SUFFIX));

        for PodDNSConfigOption { name, value, other: _ } in options {
            resolver.set_option(match value.filter(|value| !value.is_empty()) {
                Some(value) => format!("{name}:{value}"),
                None => name,
            });
        }
        resolver
    }

    /// Returns whether the pod's DNS policy asks for the cluster's DNS.
    pub fn uses_cluster_dns(&self) -> bool {
        match self.spec().dns_policy {
            Some(DnsPolicy::ClusterFirstWithHostNet) => true,
            Some(DnsPolicy::ClusterFirst) => !self.spec().host_network,
            Some(DnsPolicy::Default | DnsPolicy::None | DnsPolicy::Other(_)) | None => false,
        }
    }

    /// Returns the name for the pod's UTS namespace.
    pub fn hostname(&self, domain: &str) -> Result<String, HostnameTooLong> {
        let (short, full) = self.host_names(domain);
        let wants_full = self.spec().set_hostname_as_fqdn == Some(true);
        match full {
            Some(full) if wants_full && full.len() > HOST_NAME_MAX => Err(HostnameTooLong(full)),
            Some(full) if wants_full => Ok(full),
            _ => Ok(short),
        }
    }

    /// Returns the pod's `/etc/hosts`. `node_hosts` is the node's file, used on the host network.
    pub fn hosts_file(&self, ips: &[String], domain: &str, node_hosts: &str) -> String {
        let mut file = if self.spec().host_network {
            format!("# Kubernetes-managed hosts file (host network).\n{node_hosts}")
        } else {
            let (short, full) = self.host_names(domain);
            let names = full.map_or(short.clone(), |full| format!("{full}\t{short}"));
            let own: String = ips.iter().map(|ip| format!("{ip}\t{names}\n")).collect();
            format!("# Kubernetes-managed hosts file.\n{STANDARD_HOSTS}{own}")
        };

        let aliases = &self.spec().host_aliases;
        if !aliases.is_empty() {
            file.push_str("\n# Entries added by HostAliases.\n");
        }
        for HostAlias { ip, hostnames, other: _ } in aliases {
            file.push_str(&format!("{ip}\t{}\n", hostnames.join("\t")));
        }
        file
    }

    /// Returns the short host name and, with a subdomain, the fully qualified one.
    /// `hostnameOverride` replaces both.
    fn host_names(&self, domain: &str) -> (String, Option<String>) {
        let spec = self.spec();
        let name = if spec.hostname.is_empty() { self.name() } else { &spec.hostname };
        let name = spec.hostname_override.as_deref().unwrap_or(name);
        let short =
            name.get(..LABEL_MAX_BYTES).unwrap_or(name).trim_end_matches(['-', '.']).to_owned();

        let full = (!spec.subdomain.is_empty() && spec.hostname_override.is_none())
            .then(|| format!("{short}.{}.{}.svc.{domain}", spec.subdomain, self.namespace()));
        (short, full)
    }
}

/// Joins two lists, drops duplicates, and keeps the first `limit` entries.
fn distinct(first: Vec<String>, more: Vec<String>, limit: usize) -> Vec<String> {
    let mut seen = std::collections::HashSet::new();
    first.into_iter().chain(more).filter(|it| seen.insert(it.clone())).take(limit).collect()
}
