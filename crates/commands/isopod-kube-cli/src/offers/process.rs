//! `isopod kube-offers`, the Mesos master, and the part of the Mesos API that runs in each node agent.
//!
//! This crate has their flags and starts them. The binary supplies their code as a [`Mesos`], so
//! that the cluster does not depend on the offers area, which depends on the cluster.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::OnceLock;

use anyhow::{Context, Result};
use isopod_base::Cidr;
use isopod_command::{Flag, Parsed, text};
use isopod_kube_client::Client;

use crate::Action;
use crate::component::{self, Outcome, path};

type Foreground = Pin<Box<dyn Future<Output = Outcome>>>;
type Background = Pin<Box<dyn Future<Output = Infallible> + Send>>;

static MESOS: OnceLock<Mesos> = OnceLock::new();

/// The implementation of the Mesos API.
pub struct Mesos {
    /// Runs the master.
    pub master: fn(Client, MesosMaster) -> Foreground,
    /// Serves a node's executors and sandboxes.
    pub node: fn(Client, MesosNode) -> Background,
}

/// The flags of `isopod kube-offers`.
pub struct MesosMaster {
    /// The address of the scheduler and operator APIs.
    pub listen: SocketAddr,
    /// The address at which nodes relay executors' calls.
    pub relay_listen: SocketAddr,
    /// The address under which others reach the listeners.
    pub advertise_address: IpAddr,
    /// The identity in leader election.
    pub identity: String,
    /// The serving certificate.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// The CA of client certificates.
    pub client_ca: PathBuf,
    /// The image of tasks that name none.
    pub default_image: Option<String>,
    /// The host's directories that tasks see.
    pub host_paths: Vec<String>,
    /// Whether tasks get their node's network by default.
    pub host_network: bool,
    /// Whether the APIs are plain HTTP even off loopback.
    pub plain_http: bool,
    /// The local users that count as authenticated.
    pub trusted_users: Vec<String>,
    /// The networks from which a call needs no credentials.
    pub anonymous_networks: Vec<Cidr>,
}

/// The node that an agent runs.
pub struct MesosNode {
    /// Its name.
    pub name: String,
    /// Its primary address.
    pub address: IpAddr,
    /// The credentials with which it relays calls.
    pub kubeconfig: Option<PathBuf>,
    /// Its engine, unless it has another runtime.
    pub engine: Option<isopod_client::Client>,
    /// The agent's directory.
    pub root_directory: PathBuf,
    /// The directory of pods' logs.
    pub log_directory: PathBuf,
}

impl Mesos {
    /// Runs `agent` or `kube-offers` with this implementation.
    pub fn command_main(self, arguments: Vec<std::ffi::OsString>) -> i32 {
        MESOS.get_or_init(|| self);
        crate::command_main(arguments)
    }
}

const OWN_FLAGS: &[Flag] = &[
    text("advertise-address", ' ', "IP address under which others reach this machine"),
    text("bind-address", ' ', "IP address of the port for nodes"),
    text("client-ca-file", ' ', "CA of client certificates"),
    text("identity", ' ', "Name in leader election, which must never run twice"),
    text("tls-cert-file", ' ', "Serving certificate"),
    text("tls-private-key-file", ' ', "Key of that certificate"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["kube-offers"],
    summary: "Run the Mesos master",
    flags: &[component::FLAGS, super::FLAGS, OWN_FLAGS],
    run: |(), flags| {
        let mesos = MESOS.get().context("this program has no Mesos master")?;
        let options = options(&flags)?;
        component::run(&flags, "isopod-offers", |client, _| Ok((mesos.master)(client, options)))
    },
    ..Action::DEFAULT
};

fn options(flags: &Parsed) -> Result<MesosMaster> {
    let required = |name: &str| flags.get(name).with_context(|| format!("--{name} is required"));
    let relay_port = flags.int("offers-relay-port").unwrap_or(5052) as u16;
    Ok(MesosMaster {
        listen: super::listen_address(flags)?.context("--offers-listen is required")?,
        relay_listen: SocketAddr::new(required("bind-address")?.parse()?, relay_port),
        advertise_address: required("advertise-address")?.parse()?,
        identity: required("identity")?.into(),
        certificate: required("tls-cert-file")?.into(),
        key: required("tls-private-key-file")?.into(),
        client_ca: required("client-ca-file")?.into(),
        default_image: flags.get("offers-image").map(str::to_owned),
        host_paths: super::host_paths(flags)?,
        host_network: flags.on("offers-host-network"),
        plain_http: flags.on("offers-plain-http"),
        trusted_users: crate::process::split(flags, "offers-trust-user"),
        anonymous_networks: super::anonymous_networks(flags)?,
    })
}

/// Returns the future that serves a node's executors, if this program has the Mesos API.
pub(crate) fn node(
    client: Client,
    flags: &Parsed,
    agent: &isopod_kube_agent::Options,
    engine: Option<isopod_client::Client>,
) -> Result<Option<Background>> {
    let node = MesosNode {
        name: component::node_name(flags)?,
        address: component::node_ips(flags)?[0],
        kubeconfig: path(flags, "kubeconfig"),
        engine,
        root_directory: agent.root_directory.clone(),
        log_directory: agent.log_directory.clone(),
    };
    Ok(MESOS.get().map(|mesos| (mesos.node)(client, node)))
}
