//! Finds the cluster for `up` and `down`, and starts the local one.

use std::io::{ErrorKind, Write};
use std::net::UdpSocket;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_app_move::transfer::plan::HOSTNAME_LABEL;
use isopod_cli_extension::engine;
use isopod_client::Endpoint;
use isopod_command::Parsed;
use isopod_kube_client::{
    Client, Config, Query, Resource, SERVERS_EXTENSION, default_data_directory,
};
use isopod_kube_join::state;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, NodeAddressType};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::tunnel;
use crate::Address;
use crate::lifecycle::view;

const START_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for an answer when the user has not asked for the cluster.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

/// The clusters that a command accepts.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Policy {
    /// The one that the address names, if it runs.
    Running,
    /// The same, but the machine's own server is started if necessary.
    Start,
    /// As `Start`, and a server that was just started must have its node.
    StartNode,
    /// Only a running one of which the machine is a node. Having none is no error.
    OwnOnly,
}

/// The context of an error of a server that runs, and cannot read its store.
#[derive(Debug, thiserror::Error)]
#[error("the server cannot read the cluster's state, as when it has lost its quorum")]
struct NoStore;

/// A cluster that has answered.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) config: Config,
    /// The `kubernetes.io/hostname` of the machine that has the kubeconfig, if that is a node.
    pub(super) node: Option<String>,
    /// That machine, if it is behind SSH.
    pub(super) host: Option<Endpoint>,
}

impl Connection {
    /// Returns the cluster's address as the user knows it.
    pub(super) fn address(&self) -> String {
        self.host.as_ref().map_or_else(|| self.client.server().to_owned(), Endpoint::to_string)
    }

    /// Returns the node that has the project's files, which is this machine.
    pub(super) fn local_node(&self) -> Option<String> {
        if self.host.is_some() { None } else { self.node.clone() }
    }
}

/// Connects to the cluster that the address names.
pub(super) async fn connect(address: &Address, policy: Policy) -> Result<Connection> {
    find(address, policy).await?.context("the machine is no node of a running cluster")
}

/// As [`connect`], but returns `None` if [`Policy::OwnOnly`] finds nothing.
pub(super) async fn find(address: &Address, policy: Policy) -> Result<Option<Connection>> {
    match address.ssh_host()? {
        Some(host) => tunnel::open(host, address, policy).await,
        None => {
            if policy != Policy::OwnOnly {
                refuse_unused_host(address)?;
            }
            connect_here(address, policy).await
        }
    }
}

/// Fails if the default engine is another machine's, while the command would use this machine's cluster.
fn refuse_unused_host(address: &Address) -> Result<()> {
    if address.host.is_some() || address.kubeconfig.is_some() || !address.is_local() {
        return Ok(());
    }
    // A faulty engine setting names no machine, and must not fail a command for the cluster.
    match engine::client("isopod", &Parsed::default()).map(|engine| engine.endpoint) {
        Ok(endpoint @ Endpoint::Tcp(_)) => bail!(
            "your environment names the engine {endpoint}, so it is unclear which cluster is meant: \
             add --host ssh://USER@HOST for the server's, or unset that for this machine's"
        ),
        _ => Ok(()),
    }
}

/// Connects with a kubeconfig of this machine.
pub(super) async fn connect_here(address: &Address, policy: Policy) -> Result<Option<Connection>> {
    if policy == Policy::OwnOnly {
        return probe(address).await;
    }
    let first = attempt(address).await;
    // A server without a quorum runs too, and a second one must not be started beside it.
    let is_running = match &first {
        Ok(_) => true,
        Err(error) => error.is::<NoStore>(),
    };
    let may_start = policy != Policy::Running && address.is_local() && address.context.is_none();
    if is_running || !may_start {
        return first.map(Some);
    }

    let log = default_data_directory().join("server.log");
    let mut server = start(&log)?;
    let began = Instant::now();
    let mut problem = "did not start";
    while server.try_wait()?.is_none() && began.elapsed() < START_TIMEOUT {
        match attempt(address).await {
            Ok(found) if found.node.is_some() || policy == Policy::Start => return Ok(Some(found)),
            Ok(_) => problem = "has no node",
            // It is still starting.
            Err(_) => {}
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    bail!("the local cluster {problem}; see {}", log.display())
}

/// Connects if this machine is a node. Only a server contacts another machine, and no foreign kubeconfig is
/// loaded, since its credential plugin may ask the user to log in.
async fn probe(address: &Address) -> Result<Option<Connection>> {
    let path = address.kubeconfig_path();
    match is_of_isopod(&path) {
        Ok(true) => {}
        // The caller would take a project of this cluster for a new one, and start an empty copy.
        Err(error) if address.is_local() => {
            return Err(error).with_context(|| format!("cannot read {}", path.display()));
        }
        Ok(false) | Err(_) => return Ok(None),
    }

    // A merged kubeconfig may choose another kind of cluster, or none. Neither makes this machine
    // a node, so neither may fail a `down`.
    let config = match address.load_config() {
        Ok(config) if config.source.is_none() => return Ok(None),
        Err(error) if !address.is_local() => {
            super::compose::warn(format!("the project may also be on the cluster: {error:#}"));
            return Ok(None);
        }
        loaded => loaded?,
    };

    let url = isopod_http::Url::parse(&config.server)?;
    let is_here = is_own_address(url.host().trim_matches(['[', ']']));
    // On a server, $KUBECONFIG may name the same cluster by another server's address.
    // A user who may not look into the data directory is treated as a remote one.
    let is_server = default_data_directory().join(state::KUBECONFIG_FILE).exists();
    if !is_here && !is_server {
        return Ok(None);
    }

    let answer = tokio::time::timeout(PROBE_TIMEOUT, attempt(address)).await;
    Ok(Some(answer.context("it does not answer")??).filter(|found| found.node.is_some()))
}

/// Reports whether the user may read a kubeconfig, and an isopod server has written it.
fn is_of_isopod(kubeconfig: &Path) -> std::io::Result<bool> {
    match std::fs::read_to_string(kubeconfig) {
        Ok(text) => Ok(text.contains(SERVERS_EXTENSION)),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied => {
                Ok(false)
            }
            _ => Err(error),
        },
    }
}

async fn attempt(address: &Address) -> Result<Connection> {
    let config = address.load_config()?;
    let client = Client::new(&config, super::MANAGER)?;
    client.send(Method::GET, "/version", &Value::Null).await?;
    let nodes = nodes(&client).await.context(NoStore)?;
    let node = own_node(&nodes).map(|it| it.label(HOSTNAME_LABEL).unwrap_or(it.name()).to_owned());
    Ok(Connection { client, config, node, host: None })
}

/// Lists the nodes. A user who may not is treated as a remote one.
pub(super) async fn nodes(client: &Client) -> Result<Vec<Node>> {
    match client.list(&Resource::NODES, &Query::default()).await {
        Err(error) if error.code() == 403 => Ok(Vec::new()),
        listed => Ok(listed?.iter().map(view).collect()),
    }
}

/// Returns the node that this machine is.
pub(super) fn own_node(nodes: &[Node]) -> Option<&Node> {
    // A machine without a readable boot ID matches no node that reports one, so it counts as remote.
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .inspect_err(|error| tracing::warn!("cannot read the boot ID: {error}"))
        .unwrap_or_default();
    // Containers share the boot ID, and `ip_nonlocal_bind` lets any address be bound.
    nodes.iter().find(|node| {
        let addresses = node.status.addresses.iter();
        let mut internal = addresses.filter(|it| it.r#type == Some(NodeAddressType::InternalIp));
        node.status.node_info.boot_id == boot.trim()
            && internal.any(|it| is_own_address(&it.address))
    })
}

fn is_own_address(text: &str) -> bool {
    text.parse::<std::net::IpAddr>().is_ok_and(|ip| UdpSocket::bind((ip, 0)).is_ok())
}

/// Starts `isopod server` in the background, with its errors in `log`.
fn start(log: &Path) -> Result<std::process::Child> {
    anyhow::ensure!(
        rustix::process::geteuid().is_root(),
        "no cluster runs here, and a node needs root: use sudo, or set KUBECONFIG"
    );
    let data = default_data_directory();
    let has = |name: &str| {
        let path = data.join(name);
        path.try_exists().with_context(|| format!("cannot examine {}", path.display()))
    };
    let is_agent_only = has("agent/cred")? && !has(state::KUBECONFIG_FILE)?;
    anyhow::ensure!(
        !is_agent_only,
        "this machine has joined a cluster as an agent: pass a server's kubeconfig with --kubeconfig"
    );
    state::create_directory(&data)?;
    let file = std::fs::File::options().create(true).append(true).open(log);
    let file = file.with_context(|| format!("cannot open {}", log.display()))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("server").current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
    let server = command.process_group(0).spawn()?;
    writeln!(
        std::io::stderr(),
        "Started isopod server as process {}; its log is {}",
        server.id(),
        log.display()
    )?;

    // `systemctl enable` starts nothing, so the unit takes over only after a reboot.
    let mut enable = Command::new("systemctl");
    enable.args(["enable", "--quiet", "isopod-server"]);
    if !enable.output().is_ok_and(|output| output.status.success()) {
        super::compose::warn("cannot enable isopod-server.service, so a reboot ends the cluster");
    }
    Ok(server)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kubeconfig_that_fails_to_read_is_not_a_missing_one() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("kubeconfig");
        assert!(!is_of_isopod(&path).unwrap());

        std::os::unix::fs::symlink(&path, &path).unwrap();
        assert!(is_of_isopod(&path).is_err());
    }
}
