//! A pod's host name, `/etc/hosts` and resolver settings.

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::{Fields, Pod};

const NAMESERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const STANDARD_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::0\tip6-localnet\nfe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\nfe00::2\tip6-allrouters\n";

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

    /// Returns a pod's settings, given the node's in `self`. Without `cluster_dns`, every policy
    /// but `None` uses the node's.
    #[must_use]
    pub fn for_pod(mut self, pod: &Pod, cluster_dns: &[String], domain: &str) -> Self {
        if pod.spec()["dnsPolicy"] == "None" {
            self = Self::default();
        } else if uses_cluster_dns(pod) && !cluster_dns.is_empty() {
            let own = [
                format!("{}.svc.{domain}", pod.namespace()),
                format!("svc.{domain}"),
                domain.into(),
            ];
            self.searches.splice(0..0, own);
            self.servers = cluster_dns.to_vec();
            self.options = vec!["ndots:5".into()];
        }
        let config = &pod.spec()["dnsConfig"];
        self.servers = distinct(self.servers, config.strings("nameservers"), NAMESERVERS_MAX);
        self.searches = distinct(self.searches, config.strings("searches"), SEARCHES_MAX);
        // The names of a pod's Docker-style networks come before all others.
        self.searches.sort_by_key(|domain| !domain.ends_with(".isopod.internal"));
        for option in config["options"].items() {
            self.set_option(match option["value"].text() {
                "" => option["name"].text().to_owned(),
                value => format!("{}:{value}", option["name"].text()),
            });
        }
        self
    }

    fn set_option(&mut self, option: String) {
        self.options.retain(|known| known.split(':').next() != option.split(':').next());
        self.options.push(option);
    }
}

/// Returns whether the pod's DNS policy asks for the cluster's DNS.
pub fn uses_cluster_dns(pod: &Pod) -> bool {
    match pod.spec()["dnsPolicy"].text() {
        "ClusterFirstWithHostNet" => true,
        "ClusterFirst" => !pod.spec().flag("hostNetwork"),
        _ => false,
    }
}

fn distinct(first: Vec<String>, more: Vec<String>, limit: usize) -> Vec<String> {
    let mut seen = std::collections::HashSet::new();
    first.into_iter().chain(more).filter(|it| seen.insert(it.clone())).take(limit).collect()
}

/// Returns the short host name and, with a subdomain, the fully qualified one.
fn host_names(pod: &Pod, domain: &str) -> (String, Option<String>) {
    let name = pod.spec()["hostname"].as_str().unwrap_or(pod.name());
    let short = name.get(..63).unwrap_or(name).trim_end_matches(['-', '.']).to_owned();
    let subdomain = pod.spec()["subdomain"].as_str();
    let full =
        subdomain.map(|subdomain| format!("{short}.{subdomain}.{}.svc.{domain}", pod.namespace()));
    (short, full)
}

/// Returns the name for the pod's UTS namespace.
pub fn hostname(pod: &Pod, domain: &str) -> Result<String, String> {
    match host_names(pod, domain) {
        (_, Some(full)) if pod.spec().flag("setHostnameAsFQDN") => match full.len() {
            0..=64 => Ok(full),
            length => Err(format!(
                "failed to construct FQDN from pod hostname and cluster domain, FQDN {full} is too \
                 long (64 characters is the max, {length} characters requested)"
            )),
        },
        (short, _) => Ok(short),
    }
}

/// Returns the pod's `/etc/hosts`. `node_hosts` is the node's file, used on the host network.
pub fn hosts_file(pod: &Pod, ips: &[String], domain: &str, node_hosts: &str) -> String {
    let mut file = if pod.spec().flag("hostNetwork") {
        format!("# Kubernetes-managed hosts file (host network).\n{node_hosts}")
    } else {
        let (short, full) = host_names(pod, domain);
        let names = full.map_or(short.clone(), |full| format!("{full}\t{short}"));
        let own: String = ips.iter().map(|ip| format!("{ip}\t{names}\n")).collect();
        format!("# Kubernetes-managed hosts file.\n{STANDARD_HOSTS}{own}")
    };
    let line = |alias: &Value| {
        format!("{}\t{}\n", alias["ip"].text(), alias.strings("hostnames").join("\t"))
    };
    if let aliases @ [_, ..] = pod.spec()["hostAliases"].items() {
        file.push_str("\n# Entries added by HostAliases.\n");
        file.extend(aliases.iter().map(line));
    }
    file
}
