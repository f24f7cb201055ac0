//! `isopod kube-offers`, the Mesos master, and the part of the Mesos API that runs in each node agent.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use isopod_command::{Flag, Operands, Parsed, text};
use isopod_kube_client::Client;
use isopod_offers_server::{NodeOptions, Options};

use crate::Action;
use crate::component::{self, path};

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
    usage: "[OPTIONS]",
    summary: "Run the Mesos master",
    flags: &[component::FLAGS, super::FLAGS, OWN_FLAGS],
    operands: Operands::None,
    run: |(), flags| {
        let options = options(&flags)?;
        component::run(&flags, "isopod-offers", |client, _| {
            Ok(async { Ok(isopod_offers_server::run_master(client, options).await?) })
        })
    },
    ..Action::DEFAULT
};

fn options(flags: &Parsed) -> Result<Options> {
    let required = |name: &str| flags.get(name).with_context(|| format!("--{name} is required"));
    let relay_port = flags.int("offers-relay-port").unwrap_or(5052) as u16;
    Ok(Options {
        listen: super::listen_address(flags)?.context("--offers-listen is required")?,
        relay_listen: SocketAddr::new(required("bind-address")?.parse()?, relay_port),
        advertise_address: required("advertise-address")?.parse()?,
        identity: required("identity")?.into(),
        certificate: required("tls-cert-file")?.into(),
        key: required("tls-private-key-file")?.into(),
        client_ca: required("client-ca-file")?.into(),
        default_image: flags.get("offers-image").map(str::to_owned),
        host_paths: super::host_paths(flags)?,
    })
}

/// Returns the future that serves a node's executors.
pub(crate) fn node(
    client: Client,
    flags: &Parsed,
    engine: Option<isopod_client::Client>,
) -> Result<impl Future<Output = std::convert::Infallible> + use<>> {
    let (name, address) = (component::node_name(flags)?, component::node_ips(flags)?[0]);
    Ok(isopod_offers_server::run_node(
        client,
        NodeOptions { name, address, kubeconfig: path(flags, "kubeconfig"), engine },
    ))
}
