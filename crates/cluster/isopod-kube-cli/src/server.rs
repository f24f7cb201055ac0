//! `isopod server`: a cluster that needs no configuration, with k3s's flags.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use isopod_command::{Flag, Operands, Parsed, boolean, list, text, typed};
use isopod_kube_apiserver::{Config, Tls};
use isopod_kube_storage::{Backend, Embedded, Storage};

use crate::children::Parent;
use crate::pki::{self, MASTERS, Pki};
use crate::process::{self, addresses, split};
use crate::supervisor::Supervisor;
use crate::{Action, agent, component, control, host, kubeconfig, network};

pub(crate) const FLAGS: &[&[Flag]] = &[
    OWN_FLAGS,
    component::NODE_FLAGS,
    control::CLUSTER_CIDR,
    control::FLAGS,
    agent::FLAGS,
    network::FLAGS,
];

const OWN_FLAGS: &[Flag] = &[
    list(
        "advertise-address",
        ' ',
        "IP address that the cluster uses to reach the API (default: the node IP)",
    )
    .named("ip"),
    list("bind-address", ' ', "IP address to listen on").named("ip").default("0.0.0.0"),
    text("config", 'c', "YAML file of flags, in k3s's format (default: /etc/isopod/server.yaml)"),
    text("data-dir", 'd', "Directory for state (default: /var/lib/isopod/cluster for root)"),
    text("datastore-cafile", ' ', "CA certificate of the external datastore"),
    text("datastore-certfile", ' ', "Client certificate for the external datastore"),
    list(
        "datastore-endpoint",
        ' ',
        "URLs of an etcd v3 cluster to use in place of the embedded store",
    ),
    text("datastore-keyfile", ' ', "Client key for the external datastore"),
    boolean("debug", ' ', "Log every request"),
    typed("https-listen-port", ' ', "uint16", "Port to listen on; 0 picks a free one")
        .default("6443"),
    list(
        "kube-apiserver-arg",
        ' ',
        "kube-apiserver flag for OIDC, audit or admission, as NAME=VALUE",
    ),
    boolean("secrets-encryption", ' ', "Encrypt Secrets at rest, which is always done"),
    text("service-node-port-range", ' ', "Range of node ports").default("30000-32767"),
    list("tls-san", ' ', "Additional host names or IP addresses for the serving certificate"),
    text(
        "write-kubeconfig",
        'o',
        "File for the administrator's kubeconfig (default: DATA-DIR/kubeconfig)",
    ),
    text("write-kubeconfig-mode", ' ', "Permissions of that file, in octal").default("600"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["server"],
    usage: "[OPTIONS]",
    summary: "Run a Kubernetes cluster on this machine",
    details: "It creates its CA, embeds its store and writes a kubeconfig. It runs the controllers, the scheduler and, as root, a node. Pods keep running when it stops.",
    examples: &[
        ("server", "Start with the defaults"),
        ("server -d ./cluster -o ./kubeconfig --bind-address 127.0.0.1", "Keep everything local"),
        ("server --datastore-endpoint http://127.0.0.1:2379", "Store objects in etcd"),
    ],
    flags: FLAGS,
    operands: Operands::None,
    run: |(), flags| process::run(flags.on("debug"), start(&flags)),
    ..Action::DEFAULT
};

async fn start(flags: &Parsed) -> Result<()> {
    let bind = process::bind_address(flags, "https-listen-port")?;
    let domain = flags.get("cluster-domain").unwrap_or("cluster.local");
    let mut config = config(flags, bind, domain)?;
    let mode = u32::from_str_radix(flags.get("write-kubeconfig-mode").unwrap_or("600"), 8)
        .ok()
        .filter(|mode| *mode <= 0o777);
    let mode = mode.context("--write-kubeconfig-mode: expected octal permissions such as 644")?;
    let data = flags
        .get("data-dir")
        .map_or_else(isopod_kube_client::default_data_directory, PathBuf::from);
    let data = std::path::absolute(data)?;
    let directory = data.join("server");
    ensure!(
        !directory.join("db").exists(),
        "{} is a data directory of k3s, which isopod cannot read; use another --data-dir",
        data.display()
    );

    let listener = process::listen(bind)?;
    config.port = listener.address().port();
    pki::create_private_directory(&directory)?;
    let backend: Box<dyn Backend> = match split(flags, "datastore-endpoint") {
        endpoints if endpoints.is_empty() => {
            Box::new(Embedded::open(&directory.join("store")).await?)
        }
        endpoints => Box::new(process::connect(flags, "datastore", endpoints).await?),
    };
    let storage =
        Storage::open(backend, Some(pki::encryption_key(&directory.join("cred"))?)).await?;

    let pki = Pki::open(&directory.join("pki"))?;
    let mut names = process::serving_names(&config, domain);
    names.extend(["tls-san", "node-ip", "bind-address"].iter().flat_map(|name| split(flags, name)));
    names.extend(Some(host::hostname()).filter(|name| host::is_host_name(name)));
    pki.issue_server("apiserver", "kube-apiserver", names)?;
    pki.issue_client("kubelet-client", "system:apiserver", MASTERS)?;
    let tls = Tls::from_files(
        &pki.path("apiserver.crt"),
        &pki.path("apiserver.key"),
        Some(&pki.path("ca.crt")),
    )?;
    config.client_ca = pki.ca.certificate().to_owned();
    config.service_account_signing_key = Some(pki.service_account_key()?);
    crate::access_flags::AccessFlags::for_server(flags, &pki)?.apply(&mut config)?;

    let local = if bind.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bind.ip() };
    let url = format!("https://{}", SocketAddr::new(local, config.port));
    let path = flags
        .get("write-kubeconfig")
        .map_or_else(|| data.join(kubeconfig::FILE_NAME), PathBuf::from);
    let children =
        Parent { flags, config: &config, pki: &pki, data: &data, url: &url }.children()?;
    let mut supervisor = None;
    let ready = || {
        let admin = pki.issue_client("admin", "system:admin", MASTERS)?;
        kubeconfig::write(&path, mode, &url, pki.ca.certificate(), &admin)?;
        tracing::info!("wrote the kubeconfig; use it with: export KUBECONFIG={}", path.display());
        supervisor = Some(Supervisor::start(children));
        Ok(())
    };
    let served = process::serve(config, storage, listener, tls, ready).await;
    if let Some(supervisor) = supervisor {
        supervisor.stop().await;
    }
    served
}

fn config(flags: &Parsed, bind: SocketAddr, domain: &str) -> Result<Config> {
    process::cluster_cidrs(flags)?;
    let given = [addresses(flags, "advertise-address")?, addresses(flags, "node-ip")?].concat();
    Ok(Config {
        advertise_address: given
            .first()
            .copied()
            .unwrap_or_else(|| host::advertise_address(bind.ip())),
        service_ranges: process::ranges(flags, "service-cidr", "10.43.0.0/16")?,
        node_ports: process::node_ports(flags)?,
        service_account_issuer: format!("https://kubernetes.default.svc.{domain}"),
        ..Config::default()
    })
}
