//! The server under the name `kube-apiserver`, with the flags that envtest passes.
//!
//! Any other flag is refused, because most of them promise some protection.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Parsed, list, switch_on, text, typed};
use isopod_kube_apiserver::{Config, Server, Tls};
use isopod_kube_join::state;
use isopod_kube_storage::Storage;

use crate::access_flags::{self, AccessFlags};
use crate::pki::Pki;
use crate::process::{self, split};
use crate::{Action, host};

const FLAGS: &[Flag] = &[
    list("advertise-address", ' ', "IP address that the cluster uses to reach the API").named("ip"),
    switch_on("allow-privileged", ' ', "Allow privileged containers; it cannot be turned off"),
    list("authorization-mode", ' ', "Authorizers: Node, RBAC, AlwaysAllow").default("Node,RBAC"),
    list("bind-address", ' ', "IP address to listen on").named("ip").default("0.0.0.0"),
    text(
        "cert-dir",
        ' ',
        "Directory of apiserver.crt and apiserver.key, which are created if missing",
    )
    .default("/var/run/kubernetes"),
    text("client-ca-file", ' ', "CAs of client certificates"),
    text("etcd-cafile", ' ', "CA certificate of etcd"),
    text("etcd-certfile", ' ', "Client certificate for etcd"),
    typed("etcd-compaction-interval", ' ', "duration", "Time between compactions; 0 disables them")
        .default("5m"),
    text("etcd-keyfile", ' ', "Client key for etcd"),
    list("etcd-servers", ' ', "URLs of the etcd cluster"),
    typed("event-ttl", ' ', "duration", "Time for which Events are kept").default("1h"),
    typed("secure-port", ' ', "uint16", "Port to listen on").default("6443"),
    list(
        "service-account-key-file",
        ' ',
        "Keys or certificates that verify service account tokens",
    ),
    text("service-account-signing-key-file", ' ', "Private key that signs service account tokens"),
    list("service-cluster-ip-range", ' ', "Range of Service IPs, or one for each IP family")
        .default("10.0.0.0/24"),
    text("service-node-port-range", ' ', "Range of node ports").default("30000-32767"),
    text("tls-cert-file", ' ', "Serving certificate, in place of the one in --cert-dir"),
    text("tls-private-key-file", ' ', "Key of --tls-cert-file"),
    typed("v", 'v', "int", "Log level; from 3 on, every request is logged"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["kube-apiserver"],
    usage: "--etcd-servers URL [OPTIONS]",
    summary: "Run the API server with kube-apiserver's flags",
    details: "Start it through a link named kube-apiserver. Secrets are not encrypted in this mode.",
    flags: &[FLAGS, access_flags::FLAGS],
    run: |(), flags| process::run_api_server(flags.int("v") >= Some(3), start(&flags)),
    ..Action::DEFAULT
};

async fn start(flags: &Parsed) -> Result<()> {
    let (bind, endpoints) =
        (process::bind_address(flags, "secure-port", 6443)?, split(flags, "etcd-servers"));
    ensure!(!endpoints.is_empty(), "--etcd-servers must be specified");
    ensure!(!flags.off("allow-privileged"), "--allow-privileged=false is not supported");
    let mut config = config(flags, bind.ip())?;
    let access = AccessFlags::from_flags(flags);
    access.apply(&mut config)?;
    let hardening = access.hardening()?;
    let (certificate, key) = match (flags.get("tls-cert-file"), flags.get("tls-private-key-file")) {
        (Some(certificate), Some(key)) => (certificate.into(), key.into()),
        (None, None) => {
            serving_files(flags.get("cert-dir").unwrap_or("/var/run/kubernetes").as_ref(), &config)?
        }
        _ => bail!("--tls-cert-file and --tls-private-key-file must be given together"),
    };
    let client_ca = flags.get("client-ca-file").map(Path::new);
    let tls = Tls::from_files(&certificate, &key, client_ca)?;
    config.client_ca = client_ca
        .map(isopod_base::text::read)
        .transpose()
        .context("--client-ca-file")?
        .unwrap_or_default();
    let listener = process::listen(bind)?;
    config.port = listener.address().port();
    let storage =
        Storage::open(Box::new(process::connect(flags, "etcd", endpoints).await?), Vec::new())
            .await?;
    let end = process::until_signal(std::future::pending())?;
    let server = Server::start(config, hardening, storage)
        .await
        .context("cannot create the system objects")?;
    process::serve(server, listener, tls, end).await
}

fn config(flags: &Parsed, bind: std::net::IpAddr) -> Result<Config> {
    let defaults = Config::default();
    let duration = |name, default| match flags.given(name) {
        true => Duration::from_nanos(flags.duration_ns(name).max(0) as u64),
        false => default,
    };
    let modes = split(flags, "authorization-mode");
    if let Some(mode) =
        modes.iter().find(|mode| !["Node", "RBAC", "AlwaysAllow"].contains(&mode.as_str()))
    {
        bail!("--authorization-mode: {mode} is not supported; use Node, RBAC or AlwaysAllow");
    }
    Ok(Config {
        advertise_address: process::addresses(flags, "advertise-address")?
            .pop()
            .unwrap_or_else(|| host::advertise_address(bind)),
        service_ranges: process::ranges(flags, "service-cluster-ip-range", "10.0.0.0/24")?,
        node_ports: process::node_ports(flags)?,
        event_ttl: duration("event-ttl", defaults.event_ttl),
        compaction_interval: duration("etcd-compaction-interval", defaults.compaction_interval),
        authorization_modes: if modes.is_empty() {
            defaults.authorization_modes.clone()
        } else {
            modes
        },

        service_account_signing_key: flags
            .get("service-account-signing-key-file")
            .map(PathBuf::from),
        service_account_keys: flags
            .list("service-account-key-file")
            .iter()
            .map(PathBuf::from)
            .collect(),
        ..defaults
    })
}

fn serving_files(directory: &Path, config: &Config) -> Result<(PathBuf, PathBuf)> {
    let certificate = directory.join("apiserver.crt");
    if !state::exists(&certificate)? {
        Pki::open(directory)?.issue_server(
            "apiserver",
            "kube-apiserver",
            process::serving_names(config, "cluster.local"),
        )?;
    }
    Ok((certificate, directory.join("apiserver.key")))
}
