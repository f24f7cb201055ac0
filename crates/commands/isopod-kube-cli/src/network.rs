//! `isopod kube-network`: Services, DNS, Ingress and the other add-ons of one node.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use isopod_command::{Flag, Parsed, boolean, list, text};
use isopod_kube_addons::{EdgeOptions, Options, ServerOptions};
use isopod_kube_client::{Client, Config};
use isopod_kube_overlay::Backend;
use isopod_proxy::issuer::AcmeOptions;
pub(crate) use isopod_proxy::issuer::FLAGS as ACME_FLAGS;

use crate::component::{self, path};
use crate::process::{self, split};
use crate::{Action, control};

/// The place of the Ingress proxy's log and sockets in the data directory.
pub(crate) const INGRESS_DIRECTORY: &str = "agent/ingress";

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
    text(
        "flannel-backend",
        ' ',
        "Pod network between nodes: vxlan, wireguard-native, host-gw, or none for a CNI plugin",
    )
    .default("vxlan"),
    boolean(
        "flannel-external-ip",
        ' ',
        "Send WireGuard to each --node-external-ip, and reach kubelets through it",
    ),
    boolean("ingress-access-log", ' ', "Log each request to an Ingress"),
    text("ingress-metrics-address", ' ', "IP:PORT on which the Ingress proxy serves /metrics")
        .check(|text| metrics_address(text).map(drop)),
    list("service-cidr", ' ', "Range of Service IPs, or one for each IP family")
        .default("10.43.0.0/16"),
];

const OWN_FLAGS: &[Flag] = &[
    text(
        "cluster-kubeconfig",
        ' ',
        "On a server: credentials for the built-in objects and metrics",
    ),
    text("data-dir", 'd', "Directory for state (default: /var/lib/isopod/cluster)"),
    text("manifests-kubeconfig", ' ', "On a server: credentials for the manifests folder"),
    text("metrics-cert-file", ' ', "On a server: certificate of the metrics API"),
    text("metrics-key-file", ' ', "Key of that certificate"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["kube-network"],
    summary: "Run the Services, DNS, Ingress and other add-ons of one node",
    flags: &[
        component::FLAGS,
        component::NODE_FLAGS,
        control::CLUSTER_CIDR,
        FLAGS,
        ACME_FLAGS,
        OWN_FLAGS,
    ],
    run: |(), flags| {
        component::run(&flags, "isopod-addons", |client, _| {
            let addons = isopod_kube_addons::run(client, options(&flags)?, edge_options(&flags)?);
            let has_node = !flags.on("disable-agent");
            Ok(async move {
                // Of the node's processes, only this one outlives a stopped server as the pods do.
                if has_node {
                    tokio::spawn(isopod_kube_agent::watch_singletons(crate::agent::renewal_file()));
                }
                addons.await
            })
        })
    },
    ..Action::DEFAULT
};

pub(crate) static INGRESS_WORKER: Action = Action {
    names: &["kube-ingress"],
    summary: "Run the Ingress proxy without privileges; kube-network starts it",
    run: |(), _| Ok(isopod_kube_addons::ingress_worker()?),
    ..Action::DEFAULT
};

pub(crate) static DNS_WORKER: Action = Action {
    names: &["kube-dns"],
    summary: "Run cluster DNS without privileges; kube-network starts it",
    run: |(), _| Ok(isopod_kube_addons::dns_worker()?),
    ..Action::DEFAULT
};

pub(crate) fn edge_options(flags: &Parsed) -> Result<EdgeOptions> {
    let address = flags.get("ingress-metrics-address").map(metrics_address).transpose();
    Ok(EdgeOptions {
        confines: true,
        logs_requests: flags.on("ingress-access-log"),
        metrics_address: address.map_err(|error| anyhow!("--ingress-metrics-address: {error}"))?,
        acme: AcmeOptions::from_flags(flags)?,
        uses_external_ips: flags.on("flannel-external-ip"),
        directory: Some(data_directory(flags)?.join(INGRESS_DIRECTORY)),
        engine_exec_root: Some(crate::agent::engine_exec_root()),
        engine_data_root: Some(crate::agent::engine_data_root()),
        // Only a server or an agent, which supervises this process, passes a pid file.
        dns_holder: flags.given("pid-file").then(std::os::unix::process::parent_id),
    })
}

fn metrics_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| "expected IP:PORT, such as 127.0.0.1:9100".to_owned())
}

fn data_directory(flags: &Parsed) -> Result<PathBuf> {
    let data = path(flags, "data-dir").unwrap_or_else(isopod_kube_client::default_data_directory);
    Ok(std::path::absolute(data)?)
}

/// Returns the directory of local volumes. It is absolute, because PersistentVolumes record it.
pub(crate) fn storage_directory(flags: &Parsed, data: &Path) -> Result<PathBuf> {
    let given = path(flags, "default-local-storage-path");
    std::path::absolute(given.unwrap_or_else(|| data.join("storage")))
        .context("invalid --default-local-storage-path")
}

fn options(flags: &Parsed) -> Result<Options> {
    let data = data_directory(flags)?;
    let cluster_cidrs = process::cluster_cidrs(flags)?;
    let mut disabled = split(flags, "disable");
    let switches = ["kube-proxy", "network-policy"].into_iter();
    disabled.extend(switches.filter(|name| flags.on(&format!("disable-{name}"))).map(String::from));
    Ok(Options {
        node_name: (!flags.on("disable-agent")).then(|| component::node_name(flags)).transpose()?,
        node_ips: component::node_ips(flags)?,
        disabled,
        cluster_cidrs: cluster_cidrs.iter().map(|cidr| cidr.parse()).collect::<Result<_, _>>()?,
        backend: backend(flags)?,
        service_cidrs: process::cidrs(flags, "service-cidr", "10.43.0.0/16")?,
        cluster_dns: component::cluster_dns(flags)?,
        cluster_domain: component::cluster_domain(flags),
        resolv_conf: path(flags, "resolv-conf"),
        storage_directory: storage_directory(flags, &data)?,
        server: server_options(flags, &data)?,
    })
}

fn server_options(flags: &Parsed, data: &Path) -> Result<Option<ServerOptions>> {
    let Some(kubeconfig) = path(flags, "cluster-kubeconfig") else { return Ok(None) };
    let required =
        |name| path(flags, name).with_context(|| format!("--cluster-kubeconfig needs --{name}"));
    let connect =
        |file: &Path| anyhow::Ok(Client::new(&Config::load(Some(file), None)?, "isopod-addons")?);
    Ok(Some(ServerOptions {
        client: connect(&kubeconfig)?,
        kubeconfig,
        metrics_identity: (required("metrics-cert-file")?, required("metrics-key-file")?),
        manifests: data.join("server/manifests"),
        manifests_client: connect(&required("manifests-kubeconfig")?)?,
    }))
}

pub(crate) fn backend(flags: &Parsed) -> Result<Backend> {
    let name = flags.get("flannel-backend").unwrap_or("vxlan");
    // A machine that joins may inherit the backend.
    ensure!(
        !flags.on("flannel-external-ip")
            || is_wireguard(flags)
            || flags.given("server") && !flags.given("flannel-backend"),
        "--flannel-external-ip needs --flannel-backend wireguard-native"
    );
    name.parse().map_err(|expected| anyhow!("invalid --flannel-backend {name:?}: {expected}"))
}

pub(crate) fn is_wireguard(flags: &Parsed) -> bool {
    flags.get("flannel-backend") == Some("wireguard-native")
}

/// Returns the address at which nodes and pods reach this server's API. As in k3s, nodes that use
/// external addresses get that one by default. The store's members keep using `own`.
pub(crate) fn api_address(flags: &Parsed, own: IpAddr) -> Result<IpAddr> {
    if !flags.on("flannel-external-ip") || flags.given("advertise-address") {
        return Ok(own);
    }
    let mut external = process::addresses(flags, "node-external-ip")?.into_iter();
    Ok(external.find(|address| address.is_ipv6() == own.is_ipv6()).unwrap_or(own))
}

/// Returns the node's addresses: those that were given, or else the interface's first.
pub(crate) fn addresses_on(interface: &str, given: Vec<IpAddr>) -> Result<Vec<IpAddr>> {
    let context = || format!("invalid --flannel-iface {interface:?}");
    let own = isopod_kube_overlay::interface_addresses(interface).with_context(context)?;
    let first =
        *given.first().or(own.first()).context("it has no address").with_context(context)?;
    ensure!(
        own.contains(&first),
        "--node-ip {first} is not an address of --flannel-iface {interface}"
    );
    Ok(if given.is_empty() { vec![first] } else { given })
}

#[cfg(test)]
mod tests {
    use isopod_command::{Dialect, Syntax};

    use super::*;

    #[test]
    fn a_relative_storage_path_becomes_absolute() -> Result<()> {
        let words =
            ["--default-local-storage-path=volumes", "--node-ip=192.0.2.1", "--node-name=a"];
        let words = words.map(String::from);
        let flags = isopod_command::parse(Syntax::new(Dialect::Pflag), COMMAND.flags, &words, true);

        let options = options(&flags.expect("the flags are valid"))?;
        assert_eq!(options.storage_directory, std::env::current_dir()?.join("volumes"));
        Ok(())
    }
}
