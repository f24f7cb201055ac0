//! A task's `/etc/resolv.conf` and `/etc/hosts`, in Docker's form rather than the agent's.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};

use isopod_cri::Status;
use isopod_engine::{CreateContainer, Engine, Mount, OverlayLink};
use isopod_pods::{Dns, EmbeddedDns, Sandbox, Upstream};

use super::Assignment;
use crate::service::Result;

const NETWORK_ZONE: &str = ".isopod.internal";
const STANDARD_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::\tip6-localnet\nff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";

/// Corrects the agent's resolver settings. Returns the resolver of a task on overlay networks.
pub(super) fn configure(dns: &mut Dns, task: Option<&Assignment>) -> Result<Option<EmbeddedDns>> {
    // Kubernetes' three search domains would resolve the services of other networks.
    if let Some(first) = dns.searches.iter().position(|domain| domain.starts_with("swarm.svc.")) {
        dns.searches.drain(first..dns.searches.len().min(first + 3));
    }
    let Some(task) = task else { return Ok(None) };

    // As in Docker, each of the spec's lists replaces the node's.
    dns.searches.retain(|domain| !domain.ends_with(NETWORK_ZONE));
    if !task.dns_searches.is_empty() {
        dns.searches = task.dns_searches.iter().filter(|domain| *domain != ".").cloned().collect();
    }
    dns.options.retain(|option| option != "ndots:5");
    if !task.dns_options.is_empty() {
        dns.options.clone_from(&task.dns_options);
    }

    // The ingress network has no names, and gives no route to the outside.
    let networks = Vec::from_iter(task.networks.iter().filter(|it| !it.domain.is_empty()));
    if networks.is_empty() {
        if !task.dns_servers.is_empty() {
            dns.servers = task.dns_servers.iter().map(IpAddr::to_string).collect();
        }
        return Ok(None);
    }

    let cluster = dns.servers.first().and_then(|server| server.parse().ok());
    let cluster = cluster.ok_or_else(|| Status::failed_precondition("the cluster has no DNS"))?;
    let upstream = if networks.iter().all(|network| network.internal) {
        // A forwarded question could carry data out.
        Upstream::Servers(Vec::new())
    } else if task.dns_servers.is_empty() {
        Upstream::Engine
    } else {
        Upstream::Servers(task.dns_servers.clone())
    };

    dns.servers = vec![isopod_network::dns::ADDRESS.to_string()];
    if !dns.options.iter().any(|option| option.starts_with("ndots:")) {
        dns.options.push("ndots:0".to_owned());
    }
    let domains = networks.iter().map(|network| network.domain.clone()).collect();
    Ok(Some(EmbeddedDns { cluster, domains, upstream }))
}

/// Rewrites the `/etc/hosts` that the agent wrote without knowing the host name. `lines` are the
/// spec's; without them, the agent's entries stay.
pub(super) fn write_hosts(
    engine: &Engine,
    create: &CreateContainer,
    sandbox: &Sandbox,
    link: Option<&OverlayLink>,
    lines: Option<&[String]>,
) -> Result<()> {
    let is_managed =
        |mount: &&Mount| mount.target == "/etc/hosts" && mount.source.ends_with("/etc-hosts");
    let Some(Mount { source: path, .. }) = create.host.mounts.iter().find(is_managed) else {
        return Ok(());
    };
    let failed = |error| Status::unknown(format!("write {path}: {error}"));

    let mut hosts = match lines {
        None => std::fs::read_to_string(path).map_err(failed)?,
        Some(_) if sandbox.config.host_network => {
            std::fs::read_to_string("/etc/hosts").unwrap_or_default()
        }
        Some(_) => STANDARD_HOSTS.to_owned(),
    };
    if !hosts.is_empty() && !hosts.ends_with('\n') {
        hosts.push('\n');
    }

    // The default bridge, whose gateway Docker gives, exists only once a container has used it.
    let mut gateways = engine.config().network.host_gateways.clone();
    if gateways.is_empty() {
        let own = link.map(|link| link.interface.gateways.clone());
        gateways = own.unwrap_or(vec![Ipv4Addr::LOCALHOST.into()]);
    }
    hosts += &entries(lines.unwrap_or_default(), &gateways);

    for address in link.map(OverlayLink::own_addresses).unwrap_or_default() {
        // Writing to a `String` cannot fail, here or below.
        let _ = writeln!(hosts, "{}\t{}", address.address(), sandbox.config.hostname);
    }
    std::fs::write(path, hosts).map_err(failed)
}

/// Formats the spec's lines, with `gateways` in place of `host-gateway`.
fn entries(lines: &[String], gateways: &[IpAddr]) -> String {
    let mut text = String::new();
    for line in lines {
        let words = Vec::from_iter(line.split_whitespace());
        let Some((first, names @ [_, ..])) = words.split_first() else { continue };
        let addresses = match *first {
            "host-gateway" => gateways.iter().map(IpAddr::to_string).collect(),
            address => vec![address.to_owned()],
        };
        for address in addresses {
            let _ = writeln!(text, "{address}\t{}", names.join(" "));
        }
    }
    text
}
