//! The start-up that the cluster's components share. They reach the API by a kubeconfig.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use isopod_command::{Flag, Parsed, boolean, list, text};
use isopod_daemon::signals;
use isopod_kube_client::{Client, Config};

use crate::process::{self, addresses};
use crate::{host, identity, supervisor};

/// A component's result.
pub(crate) type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

pub(crate) const FLAGS: &[Flag] = &[
    boolean("debug", ' ', "Log in detail"),
    text("kubeconfig", ' ', "Path of the kubeconfig (default: $KUBECONFIG or ~/.kube/config)"),
    text("pid-file", ' ', "File to lock and write the process ID to"),
    text("server", 's', "URL of a server to join, or to use in place of the kubeconfig's"),
];

/// The flags that describe a node. `isopod server` passes them on.
pub(crate) const NODE_FLAGS: &[Flag] = &[
    list("cluster-dns", ' ', "IP of cluster DNS (default: the tenth of each Service range)")
        .named("ip"),
    text("cluster-domain", ' ', "Cluster DNS domain").default("cluster.local"),
    text("flannel-iface", ' ', "Interface for traffic between nodes; sets the default --node-ip"),
    list("node-ip", 'i', "IP addresses of this host (default: that of the default route)")
        .named("ip"),
    text("node-name", ' ', "Name of this node (default: its earlier name, or the host name)"),
    text("resolv-conf", ' ', "Resolver configuration to use in place of the host's"),
];

/// Runs a component until it fails or loses its pid file, or until SIGTERM or SIGINT.
pub(crate) fn run<F: Future<Output = Outcome>>(
    flags: &Parsed,
    agent: &str,
    start: impl FnOnce(Client, &Config) -> Result<F>,
) -> Result<()> {
    let mut config = Config::load(flags.get("kubeconfig").map(Path::new), None)?;
    if let Some(server) = flags.get("server") {
        server.trim_end_matches('/').clone_into(&mut config.server);
    }
    let component = start(Client::new(&config, agent)?, &config)?;
    let pid_file = path(flags, "pid-file");
    let lock = pid_file.as_deref().map(supervisor::lock_pid_file).transpose()?;
    let orphaned = async {
        match pid_file.as_deref().zip(lock.as_ref()) {
            Some((path, locked)) => supervisor::await_loss(path, locked).await,
            None => std::future::pending().await,
        }
    };

    process::run(flags.on("debug"), async {
        tokio::select! {
            () = orphaned => Err(anyhow!("stopping, since the pid file was deleted or replaced")),
            outcome = component => outcome.map_err(|error| anyhow!("{}", isopod_base::chain(error.as_ref()))),
            _ = signals::stop()? => Ok(()),
        }
    })
}

pub(crate) fn path(flags: &Parsed, name: &str) -> Option<PathBuf> {
    flags.get(name).map(PathBuf::from)
}

/// Warns of a certificate that is given without its key, or the reverse. It is then not used.
pub(crate) fn warn_if_unpaired(flags: &Parsed, certificate: &str, key: &str) {
    if flags.given(certificate) != flags.given(key) {
        tracing::warn!("--{certificate} and --{key} have no effect unless both are given");
    }
}

pub(crate) fn node_name(flags: &Parsed) -> Result<String> {
    let name = flags.get("node-name").map_or_else(host::hostname, str::to_lowercase);
    anyhow::ensure!(
        host::is_host_name(&name),
        "{name:?} is not a valid node name; set --node-name"
    );
    Ok(name)
}

/// Returns the name of a server, which needs no valid host name while it runs no node.
pub(crate) fn machine_name(flags: &Parsed) -> Result<String> {
    node_name(flags)
        .or_else(|error| if flags.given("node-name") { Err(error) } else { Ok("server".into()) })
}

pub(crate) fn node_ips(flags: &Parsed) -> Result<Vec<IpAddr>> {
    let given = addresses(flags, "node-ip")?;
    if let Some(interface) = flags.get("flannel-iface") {
        return crate::network::addresses_on(interface, given);
    }
    if !given.is_empty() {
        return Ok(given);
    }
    let confirmed = identity::confirmed_address(flags)?;
    Ok(vec![isopod_kube_join::choose_address(confirmed, host::address_of_default_route())])
}

pub(crate) fn cluster_dns(flags: &Parsed) -> Result<Vec<IpAddr>> {
    let given = addresses(flags, "cluster-dns")?;
    Ok(if given.is_empty() { vec![[10, 43, 0, 10].into()] } else { given })
}

pub(crate) fn cluster_domain(flags: &Parsed) -> String {
    flags.get("cluster-domain").unwrap_or("cluster.local").to_owned()
}
