//! `isopod agent`: joins a cluster with a token, or with a kubeconfig is only the node agent.

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, ensure};
use http::Method;
use isopod_client::{ClientError, Endpoint, PLAIN_PORT, Payload};
use isopod_command::{Flag, Parsed, boolean, list, text, typed};
use isopod_kube_agent::Options;
use isopod_kube_client::Client;
use isopod_registry::Registries;

use crate::component::{self, Outcome, path};
use crate::{Action, joined_agent, k3s, process};

/// The flags that `isopod server` passes on.
pub(crate) const FLAGS: &[Flag] = &[
    text("container-runtime-endpoint", ' ', "CRI socket of another runtime, such as containerd"),
    boolean(
        "disable-default-registry-endpoint",
        ' ',
        "Pull only from the mirrors of --private-registry",
    ),
    list("kubelet-arg", ' ', "A kubelet flag, as NAME=VALUE"),
    typed("kubelet-port", ' ', "uint16", "Port of the kubelet API").default("10250"),
    list("node-external-dns", ' ', "DNS names of this node outside the cluster"),
    list(
        "node-external-ip",
        ' ',
        "IP addresses of this node outside the cluster, as behind 1:1 NAT",
    )
    .named("ip"),
    list("node-internal-dns", ' ', "DNS names of this node inside the cluster"),
    list("node-label", ' ', "Label to register the node with, as KEY=VALUE"),
    list("node-taint", ' ', "Taint to register the node with, as KEY[=VALUE]:EFFECT"),
    text("private-registry", ' ', "Mirrors and logins of registries, in k3s's format")
        .default(REGISTRIES_FILE),
    boolean(
        "protect-kernel-defaults",
        ' ',
        "Refuse to start unless the kernel has the kubelet's sysctls",
    ),
];

const REGISTRIES_FILE: &str = "/etc/isopod/registries.yaml";
const K3S_REGISTRIES_FILE: &str = "/etc/rancher/k3s/registries.yaml";

const OWN_FLAGS: &[Flag] = &[
    text("client-ca-file", ' ', "CA of the kubelet API's clients"),
    text("config", 'c', "YAML file of flags, in k3s's format (default: /etc/isopod/agent.yaml)"),
    text("data-dir", 'd', "Directory for state (default: /var/lib/isopod/cluster)"),
    text("peer-kubeconfig", ' ', "Credentials for copying images from other nodes"),
    text("tls-cert-file", ' ', "Certificate of the kubelet API"),
    text("tls-private-key-file", ' ', "Key of that certificate"),
];

pub(crate) const ALL_FLAGS: &[&[Flag]] = &[
    component::FLAGS,
    crate::join::FLAGS,
    component::NODE_FLAGS,
    crate::control::CLUSTER_CIDR,
    crate::network::FLAGS,
    FLAGS,
    OWN_FLAGS,
    k3s::NODE_FLAGS,
];

pub(crate) static COMMAND: Action = Action {
    names: &["agent"],
    summary: "Run the pods of one Kubernetes node",
    details: "With a token it joins an isopod cluster, and also runs the node's network. With --kubeconfig it takes the kubelet's place in any cluster. `isopod server` runs a node by itself.",
    examples: &[
        ("agent --server https://192.0.2.1:6443 --token TOKEN", "Join an isopod cluster"),
        ("agent --kubeconfig node.yaml --cluster-dns 10.96.0.10", "Replace the kubelet"),
    ],
    flags: ALL_FLAGS,
    run: |(), flags| match joined_agent::is_selected(&flags) {
        true => process::run(flags.on("debug"), joined_agent::run(&flags)),
        false => component::run(&flags, "kubelet", |client, _| start(client, &flags)),
    },
    ..Action::DEFAULT
};

/// Reports a mistake in the node's flags, which would otherwise make its process fail for ever.
pub(crate) fn check_flags(flags: &Parsed) -> Result<()> {
    let options = options(flags)?;
    let missing = options.missing_kernel_defaults();
    ensure!(
        missing.is_empty(),
        "--protect-kernel-defaults: the kernel lacks {}; set that in /etc/sysctl.d, and run: sysctl --system",
        missing.join(", ")
    );
    component::warn_if_unpaired(flags, "tls-cert-file", "tls-private-key-file");
    check_registries(flags)
}

fn check_registries(flags: &Parsed) -> Result<()> {
    let file = registries_file(flags)?;
    let shown = file.display();
    for key in Registries::load(&file)?.unknown_keys() {
        tracing::warn!("{shown}: ignoring the unknown key {key}");
    }

    if file.exists() && flags.given("container-runtime-endpoint") {
        tracing::warn!(
            "{shown} applies only to isopod's engine; other runtimes have their own settings"
        );
    } else if !file.exists() && flags.given("private-registry") {
        tracing::warn!("--private-registry: {shown} does not exist, so no mirror is used");
    } else if !file.exists() && Path::new(K3S_REGISTRIES_FILE).exists() {
        tracing::warn!("{K3S_REGISTRIES_FILE} is read only if --private-registry names it");
    }
    Ok(())
}

fn registries_file(flags: &Parsed) -> Result<PathBuf> {
    let path = std::path::absolute(flags.get("private-registry").unwrap_or(REGISTRIES_FILE))?;
    ensure!(
        path.exists() || !flags.on("disable-default-registry-endpoint"),
        "--disable-default-registry-endpoint needs mirrors, but {} does not exist; \
         create it, or name another file with --private-registry",
        path.display()
    );
    Ok(path)
}

fn start(client: Client, flags: &Parsed) -> Result<impl Future<Output = Outcome> + use<>> {
    let (options, own_engine) = (options(flags)?, !flags.given("container-runtime-endpoint"));
    let engine = own_engine.then(engine_client).transpose()?;
    #[cfg(feature = "offers")]
    let executors = crate::offers::process::node(
        client.clone(),
        flags,
        &options,
        own_engine.then(engine_client).transpose()?,
    )?;
    // A supervisor has checked the flags of its child, which gets a pid file.
    let unchecked = (!flags.given("pid-file")).then(|| Parsed::with_operands(flags, Vec::new()));
    Ok(async move {
        if let Some(flags) = unchecked {
            k3s::check(&flags).and_then(|()| check_flags(&flags))?;
        }
        // The first call starts the engine. From then on, its watchdog or systemd restarts it.
        if let Some(engine) = engine {
            engine.call(Method::GET, "/_ping", Payload::Empty).await?;
        }
        #[cfg(feature = "offers")]
        let _executors = executors.map(tokio::spawn);
        tokio::spawn(isopod_kube_replicas::announce(client.clone(), options.node_name.clone()));
        let Err(error) = isopod_kube_agent::run(client, options).await;
        Err(error.into())
    })
}

/// Returns a client of isopod's engine, which starts the engine unless it runs.
fn engine_client() -> Result<isopod_client::Client, ClientError> {
    Ok(isopod_client::Client::new(engine_endpoint()?, true, None))
}

/// Returns the socket of the engine that a node on this machine uses.
pub(crate) fn engine_endpoint() -> Result<Endpoint, ClientError> {
    let host = std::env::var("ISOPOD_HOST").ok().filter(|host| !host.is_empty());
    host.map_or_else(|| Ok(Endpoint::default_socket()), |host| Endpoint::parse(&host, PLAIN_PORT))
}

pub(crate) fn engine_exec_root() -> PathBuf {
    std::env::var_os("ISOPOD_EXEC_ROOT").map_or("/run/isopod".into(), PathBuf::from)
}

/// Returns the data root of this machine's engine, which need not run yet.
pub(crate) fn engine_data_root() -> PathBuf {
    // The engine reports a file of settings that it cannot read.
    let configured = || {
        let json = std::fs::read("/etc/isopod/daemon.json").ok()?;
        let settings: serde_json::Value = serde_json::from_slice(&json).ok()?;
        settings["data-root"].as_str().map(Into::into)
    };
    let named = std::env::var_os("ISOPOD_DATA_ROOT").or_else(configured);
    named.filter(|path| !path.is_empty()).map_or("/var/lib/isopod".into(), PathBuf::from)
}

/// Returns the file through which `kube-network` sees that the agent has stopped.
pub(crate) fn renewal_file() -> PathBuf {
    engine_exec_root().join("node-lease.json")
}

pub(crate) fn options(flags: &Parsed) -> Result<Options> {
    let endpoint = path(flags, "container-runtime-endpoint")
        .unwrap_or_else(|| engine_exec_root().join("cri.sock"));
    let node_ips = component::node_ips(flags)?;
    let mut options = Options::new(&component::node_name(flags)?, node_ips[0], endpoint);
    let default_data = isopod_kube_client::default_data_directory();
    let data = std::path::absolute(path(flags, "data-dir").unwrap_or(default_data.clone()))?;
    // CSI drivers and log collectors expect the kubelet's directories, which only one cluster can have.
    if data != default_data {
        options.root_directory = data.join("agent/kubelet");
        options.log_directory = data.join("agent/log/pods");
    }
    options.static_pod_directory = Some(data.join("agent/pod-manifests"));
    options.renewal_file = Some(renewal_file());
    options.ingress_socket =
        Some(data.join(crate::network::INGRESS_DIRECTORY).join(isopod_kube_addons::INGRESS_SOCKET));
    options.engine_data_root = Some(engine_data_root());
    options.engine_endpoint =
        engine_endpoint().ok().filter(|_| !flags.given("container-runtime-endpoint"));
    options.node_ips = node_ips;
    options.external_ips = process::addresses(flags, "node-external-ip")?;
    options.internal_names = process::split(flags, "node-internal-dns");
    options.external_names = process::split(flags, "node-external-dns");
    options.protect_kernel_defaults = flags.on("protect-kernel-defaults");
    options.registries_file = Some(registries_file(flags)?);
    options.disable_default_endpoint = flags.on("disable-default-registry-endpoint");
    options.cluster_dns = component::cluster_dns(flags)?;
    options.cluster_domain = component::cluster_domain(flags);
    options.cluster_cidrs = crate::process::cluster_cidrs(flags)?;
    options.network_backend =
        flags.given("flannel-backend").then(|| crate::network::backend(flags)).transpose()?;
    options.peer_kubeconfig = path(flags, "peer-kubeconfig");
    options.resolv_conf = path(flags, "resolv-conf");
    options.listen.set_port(flags.int("kubelet-port").unwrap_or(10250) as u16);
    options.tls_identity = path(flags, "tls-cert-file").zip(path(flags, "tls-private-key-file"));
    options.client_ca = path(flags, "client-ca-file");
    for (flag, prefix) in [
        ("kubelet-arg", ""),
        ("node-label", "node-labels="),
        ("node-taint", "register-with-taints="),
    ] {
        for value in flags.list(flag) {
            let argument = format!("{prefix}{value}");
            if k3s::Rule::find(k3s::KUBELET, k3s::split_argument(&argument).0).is_some() {
                continue;
            }
            let applied = options.apply_kubelet_flag(&argument);
            applied.map_err(|error| anyhow!("invalid --{flag} {value:?}: {error}"))?;
        }
    }
    Ok(options)
}
