//! `isopod kube-network`: Services, DNS, Ingress and the other add-ons of one node.

use anyhow::Result;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_kube_addons::Options;

use crate::component::{self, path};
use crate::process::{self, split};
use crate::{Action, control};

/// The flags that `isopod server` passes on.
pub(crate) const FLAGS: &[Flag] = &[
    text("default-local-storage-path", ' ', "Directory for volumes (default: DATA-DIR/storage)"),
    list(
        "disable",
        ' ',
        "Add-ons to turn off: coredns, servicelb, traefik, local-storage, metrics-server",
    ),
    boolean("disable-agent", ' ', "Do not run a node on this machine"),
    boolean("disable-kube-proxy", ' ', "Do not route Services"),
    boolean("disable-network-policy", ' ', "Do not enforce NetworkPolicy"),
    list("service-cidr", ' ', "Range of Service IPs, or one for each IP family")
        .default("10.43.0.0/16"),
];

const OWN_FLAGS: &[Flag] =
    &[text("data-dir", 'd', "Directory for state (default: /var/lib/isopod/cluster)")];

pub(crate) static COMMAND: Action = Action {
    names: &["kube-network"],
    usage: "[OPTIONS]",
    summary: "Run the Services, DNS, Ingress and other add-ons of one node",
    flags: &[component::FLAGS, component::NODE_FLAGS, control::CLUSTER_CIDR, FLAGS, OWN_FLAGS],
    operands: Operands::None,
    run: |(), flags| {
        component::run(&flags, "isopod-addons", |client, _| {
            Ok(isopod_kube_addons::run(client, options(&flags)?))
        })
    },
    ..Action::DEFAULT
};

fn options(flags: &Parsed) -> Result<Options> {
    let data = path(flags, "data-dir").unwrap_or_else(isopod_kube_client::default_data_directory);
    let data = std::path::absolute(data)?;
    let on_server = |name: &str| {
        Some(data.join("server")).filter(|server| server.is_dir()).map(|server| server.join(name))
    };
    let mut disabled = split(flags, "disable");
    let switches = ["kube-proxy", "network-policy"].into_iter();
    disabled.extend(switches.filter(|name| flags.on(&format!("disable-{name}"))).map(String::from));
    Ok(Options {
        node_name: (!flags.on("disable-agent")).then(|| component::node_name(flags)).transpose()?,
        node_ips: component::node_ips(flags)?,
        disabled,
        cluster_cidrs: process::cluster_cidrs(flags)?,
        service_cidrs: process::cidrs(flags, "service-cidr", "10.43.0.0/16")?,
        cluster_dns: component::cluster_dns(flags)?,
        cluster_domain: component::cluster_domain(flags),
        resolv_conf: path(flags, "resolv-conf"),
        manifests: on_server("manifests"),
        storage_directory: path(flags, "default-local-storage-path")
            .unwrap_or_else(|| data.join("storage")),
        pki_directory: on_server("pki"),
    })
}
