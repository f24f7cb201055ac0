//! `isopod server`: a cluster that needs no configuration, with k3s's flags.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Parsed, boolean, list, text, typed};
use isopod_kube_apiserver::{Config, Hardening, Server};
use isopod_kube_client::Client;
use isopod_kube_join::ca::{self, ClusterCa, Rotation};
use isopod_kube_join::state;
use isopod_kube_join::{CA, JoinError, Member, Role};
use isopod_kube_storage::{Embedded, Storage, StorageError};

use crate::access_flags::AccessFlags;
use crate::credentials::{Credentials, FOREIGN_DATASTORE, OWN_KUBECONFIG};
use crate::identity::{self, Evidence};
use crate::machine::{self, Machine};
use crate::membership::{self, Membership};
use crate::operations::service;
use crate::pki::{self, Pki};
use crate::process::{self, addresses, split};
use crate::renewal::Renewal;
use crate::supervisor::{self, Supervisor};
use crate::{
    Action, agent, children, component, control, host, join, joined_agent, k3s, kubeconfig,
    network, outage,
};

/// The file in the data directory that a server locks while it supervises its children.
pub(crate) const PID_FILE: &str = "server/supervisor.pid";

pub(crate) const FLAGS: &[&[Flag]] = &[
    OWN_FLAGS,
    join::FLAGS,
    membership::FLAGS,
    component::NODE_FLAGS,
    control::CLUSTER_CIDR,
    control::FLAGS,
    agent::FLAGS,
    network::FLAGS,
    network::ACME_FLAGS,
    crate::floating_address::FLAGS,
    crate::offers::FLAGS,
    service::FLAGS,
    k3s::NODE_FLAGS,
    k3s::SERVER_FLAGS,
];

const OWN_FLAGS: &[Flag] = &[
    list(
        "advertise-address",
        ' ',
        "IP address that the cluster uses to reach the API (default: the node IP)",
    )
    .named("ip"),
    list("bind-address", ' ', "IP address to listen on").named("ip").default("0.0.0.0"),
    typed(
        "certificate-lifetime",
        ' ',
        "duration",
        "Lifetime of certificates, which renew by themselves",
    )
    .default("8760h"),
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
        "kube-apiserver flag for authentication, audit or admission, as NAME=VALUE",
    ),
    boolean("secrets-encryption", ' ', "Encrypt Secrets at rest, which is always done"),
    text("service-node-port-range", ' ', "Range of node ports").default("30000-32767"),
    list("tls-san", ' ', "Additional host names or IP addresses for the serving certificate"),
    text(
        "write-kubeconfig",
        'o',
        "File for the administrator's kubeconfig (default: DATA-DIR/kubeconfig)",
    ),
    text("write-kubeconfig-group", ' ', "Group of that file, by name or number"),
    text("write-kubeconfig-mode", ' ', "Permissions of that file, in octal").default("600"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["server"],
    summary: "Run a Kubernetes cluster on this machine",
    details: "It creates its CA, embeds its store and writes a kubeconfig. It runs the controllers, the scheduler and, as root, a node. Pods keep running when it stops, and after SIGTERM so do cluster DNS and Ingress.",
    examples: &[
        ("server", "Start with the defaults"),
        ("server -d ./cluster -o ./kubeconfig --bind-address 127.0.0.1", "Keep everything local"),
        ("server --server https://192.0.2.1:6443 --token TOKEN", "Join as a further server"),
        ("server --datastore-endpoint http://127.0.0.1:2379", "Store objects in etcd"),
    ],
    flags: FLAGS,
    run: |(), flags| process::run_api_server(flags.on("debug"), run(&flags)),
    ..Action::DEFAULT
};

async fn run(flags: &Parsed) -> Result<()> {
    let flags = &identity::with_node_name(flags, FLAGS)?;
    let outcome = start(flags).await;
    let is_removed =
        |error: &anyhow::Error| matches!(error.downcast_ref(), Some(JoinError::Removed(_)));
    if outcome.as_ref().is_err_and(is_removed)
        && let Err(error) = service::stop_pods_if_replaced(flags).await
    {
        tracing::warn!("this machine's pods may still run, on old data: {error:#}");
    }
    outcome
}

async fn start(flags: &Parsed) -> Result<()> {
    let bind = process::bind_address(flags, "https-listen-port", 6443)?;
    // This is read first, so that an address which arrives during the start causes a restart.
    let node_ips = component::node_ips(flags)?;
    let Checked { address, mode, group, mut hardening } = check_flags(flags, bind)?;
    let data = prepare_data_directory(flags)?;
    let directory = data.join("server");

    let mut membership = Membership { flags, data: &data, address, api_port: 0 };
    if flags.on("witness") && !flags.given("datastore-endpoint") {
        return membership.run_witness(&node_ips).await;
    }
    let listener = process::listen(bind)?;
    membership.api_port = listener.address().port();
    let (storage, member) =
        machine::following_address(flags, &node_ips, open_storage(&membership)).await?;
    let has_peers = member.as_ref().is_some_and(|member| member.store().members().len() > 1);
    let evidence = if has_peers { Evidence::Contact } else { Evidence::Alone };
    identity::confirm(flags, &node_ips, evidence);

    let flags = &membership.inherited_flags()?;
    // Planned before any certificate is issued, so that no step of the clock goes unnoticed.
    let renewal = Renewal::of_new_certificates(pki::lifetime(flags)?);
    if member.is_some() {
        membership.issue_peer_certificate()?;
    }
    let mut config = Config { port: membership.api_port, ..config(flags, bind)? };
    let local = if bind.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bind.ip() };
    Pki::create(&directory.join("pki"))?;
    let ca = Arc::new(ClusterCa::open(&directory, Rotation::read(&storage)?)?);
    let credentials = Credentials {
        flags,
        membership: &membership,
        ca: Arc::clone(&ca),
        lifetime: pki::lifetime(flags)?,
        names: serving_names(flags, &config),
        url: format!("https://{}", SocketAddr::new(local, config.port)),
        kubeconfig: component::path(flags, "write-kubeconfig")
            .unwrap_or_else(|| data.join(kubeconfig::FILE_NAME)),
        mode,
        group,
        has_member: member.is_some(),
    };
    // The certificate names both addresses.
    config.advertise_address = network::api_address(flags, config.advertise_address)?;
    // Joining servers and snapshots get all CAs, also where an external datastore leaves this one unused.
    Pki::open(&directory.join("pki/peer"))?;

    let authorities = ca.current();
    // Running pods keep their tokens when `service-account-issuer` names another issuer.
    hardening.other_issuers.push(config.service_account_issuer.clone());
    let tls = credentials.configure(&mut config, &authorities)?;
    let server = Server::start(config, hardening, storage)
        .await
        .context("cannot create the system objects")?;
    let enrollment = credentials.accept_joins(&server, member.clone()).await?;
    let store = member.as_deref().map(Member::store);
    service::serve(&server, store, Arc::clone(&ca), flags, &data)?;
    if let Some(member) = &member {
        machine::following_address(flags, &node_ips, membership.promote(member, renewal)).await?;
    }

    if !children::has_node(flags) && !flags.on("disable-agent") {
        tracing::warn!("a node needs root, so this server runs no pods");
    }
    let children =
        credentials.write_kubeconfigs(&server.server_urls().borrow().clone(), &authorities)?;
    ca.set_installed(&authorities.trust);
    let path = credentials.kubeconfig.display();
    tracing::info!("wrote the kubeconfig; use it with: export KUBECONFIG={path}");

    let own = isopod_kube_client::Config::load(Some(&directory.join(OWN_KUBECONFIG)), None)?;
    let client = Client::new(&own, "isopod-server")?;
    let transfers = service::transfers(&client, flags, &data)?;
    let machine = Machine {
        client: &client,
        flags,
        data: &data,
        role: Role::Server,
        store,
        addresses: node_ips,
    };
    let end = process::until_signal(async {
        tokio::select! {
            Some(error) = async { Some(member.as_ref()?.failed().await) } => error.into(),
            Some(never) = async { Some(member.as_ref()?.stay_reachable().await) } => match never {},
            error = credentials.maintain(&server, &enrollment, renewal) => error,
            error = machine.run() => error,
            never = transfers => match never {},
        }
    })?;

    let _lock = supervisor::lock_pid_file(&data.join(PID_FILE))?;
    let supervisor = Supervisor::start(children)?;
    let served = process::serve(Arc::clone(&server), listener, tls, machine.leave_after(end)).await;
    if let Some(member) = &member {
        member.stop().await;
    }
    supervisor.stop().await;
    served
}

/// The results of [`check_flags`].
struct Checked {
    /// The address at which other machines reach the server.
    address: IpAddr,
    /// The permissions and the group of the administrator's kubeconfig.
    mode: u32,
    group: Option<u32>,
    hardening: Hardening,
}

/// Reports mistakes in the flags, before anything is joined or written.
fn check_flags(flags: &Parsed, bind: SocketAddr) -> Result<Checked> {
    let address = config(flags, bind)?.advertise_address;
    let mode = kubeconfig_mode(flags)?;
    pki::lifetime(flags)?;
    network::backend(flags)?;
    network::edge_options(flags)?;
    k3s::check(flags)?;
    crate::floating_address::check(flags)?;
    addresses(flags, "node-external-ip")?;
    let group = flags.get("write-kubeconfig-group").map(kubeconfig::group_id).transpose()?;
    let hardening = AccessFlags::from_arguments(flags)?.hardening()?;
    if children::has_node(flags) && !flags.on("witness") {
        agent::check_flags(flags)?;
    }
    Ok(Checked { address, mode, group, hardening })
}

/// Returns the data directory, after creating the server's in it. Refuses that of k3s or an agent.
fn prepare_data_directory(flags: &Parsed) -> Result<PathBuf> {
    let data = process::data_directory(flags)?;
    let directory = data.join("server");
    refuse_k3s_directory(&data)?;
    joined_agent::check_absent(&data, flags.given("server"))?;
    state::create_directory(&directory)?;
    Ok(data)
}

pub(crate) fn refuse_k3s_directory(data: &Path) -> Result<()> {
    ensure!(
        !state::exists(&data.join("server/db"))?,
        "{} is a data directory of k3s, which isopod cannot read; use another --data-dir",
        data.display()
    );
    Ok(())
}

/// Joins the cluster if that is asked for, and loads its objects.
async fn open_storage(membership: &Membership<'_>) -> Result<(Storage, Option<Arc<Member>>)> {
    let directory = membership.data.join("server");
    let keys = || pki::encryption_keys(&directory);
    let endpoints = split(membership.flags, "datastore-endpoint");
    if endpoints.is_empty() {
        let member = membership.open_member().await?;
        let backend = Embedded::new(member.store().clone());
        let open = async || anyhow::Ok(Storage::open(Box::new(backend.clone()), keys()?).await?);
        return Ok((outage::outlast(open).await?, Some(Arc::new(member))));
    }
    let backend = process::connect(membership.flags, "datastore", endpoints).await?;
    membership.join_external().await?;
    let own_ca = state::read_bytes(&directory.join(CA))?;
    let storage = match Storage::open(Box::new(backend), keys()?).await {
        Err(StorageError::Unreadable { .. }) if own_ca.is_none() => {
            bail!(FOREIGN_DATASTORE)
        }
        opened => opened?,
    };
    match isopod_kube_join::stored_ca(&storage) {
        None if membership.has_joined()? => {
            bail!(
                "--datastore-endpoint is not the datastore of the cluster that this server joined"
            )
        }
        None => membership.check_is_new()?,
        Some(_) => {
            let own_ca = own_ca.unwrap_or_default();
            let is_own = ca::is_of_datastore(&storage, &String::from_utf8_lossy(&own_ca))?;
            ensure!(is_own, FOREIGN_DATASTORE);
        }
    }
    Ok((storage, None))
}

fn config(flags: &Parsed, bind: SocketAddr) -> Result<Config> {
    process::cluster_cidrs(flags)?;
    crate::offers::listen_address(flags)?;
    let mut given = [addresses(flags, "advertise-address")?, addresses(flags, "node-ip")?].concat();
    given.extend(Some(bind.ip()).filter(|ip| !ip.is_unspecified()));
    given.extend(component::node_ips(flags)?);
    let domain = component::cluster_domain(flags);
    Ok(Config {
        advertise_address: given[0],
        server_name: Some(component::machine_name(flags)?),
        service_ranges: process::ranges(flags, "service-cidr", "10.43.0.0/16")?,
        node_ports: process::node_ports(flags)?,
        service_account_issuer: format!("https://kubernetes.default.svc.{domain}"),
        ..Config::default()
    })
}

fn kubeconfig_mode(flags: &Parsed) -> Result<u32> {
    let mode = u32::from_str_radix(flags.get("write-kubeconfig-mode").unwrap_or("600"), 8);
    let mode = mode.ok().filter(|mode| *mode <= 0o777);
    mode.context("--write-kubeconfig-mode: expected octal permissions such as 644")
}

fn serving_names(flags: &Parsed, config: &Config) -> Vec<String> {
    let mut names = process::serving_names(config, &component::cluster_domain(flags));
    let sources = ["tls-san", "node-ip", "node-external-ip", "bind-address", "floating-address"];
    names.extend(sources.iter().flat_map(|name| split(flags, name)));
    names.extend(Some(host::hostname()).filter(|name| host::is_host_name(name)));
    names
}
