//! Services, DNS, Ingress and the other built-in add-ons of a cluster.
//!
//! Each add-on is a task that follows the Kubernetes API and drives a part of the host. The
//! decisions are made by `isopod-kube-network` and `isopod-kube-ingress`.
//!
//! ```no_run
//! # async fn example(options: isopod_kube_addons::Options) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! use isopod_kube_client::{Client, Config};
//!
//! isopod_kube_addons::run(Client::new(&Config::load(None, None)?, "example")?, options, Default::default()).await
//! # }
//! ```

mod balancer;
mod builtin;
mod certificates;
mod context;
mod dns;
mod error;
mod events;
mod health;
mod host;
mod http;
mod informers;
mod ingress;
mod manifests;
mod metrics;
mod overlay;
mod policy;
mod services;
mod status;
mod storage;
mod table;
mod wireguard;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use isopod_confine::Launch;
use isopod_kube_client::{Client, Recorder};
use isopod_kube_overlay::Backend;
use isopod_netfilter::Subnet;
use isopod_proxy::issuer::AcmeOptions;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::Instrument;

pub use isopod_kube_ingress::gateway::{Gateway, HttpRoute};

pub use crate::certificates::orders;
use crate::context::Context;
use crate::error::Error;
use crate::events::Events;
use crate::informers::Informers;
pub use crate::ingress::{INGRESS_SOCKET, IngressQuestion};

/// The result of the public functions.
type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;
type Addon = Pin<Box<dyn Future<Output = error::Result<()>> + Send>>;

/// The settings of the add-ons.
#[derive(Clone)]
pub struct Options {
    /// This machine's node. Without one, only the part of [`Self::server`] runs.
    pub node_name: Option<String>,
    /// The node's addresses, the primary one first.
    pub node_ips: Vec<IpAddr>,
    /// The add-ons that are turned off: k3s's names, `kube-proxy` and `network-policy`.
    pub disabled: Vec<String>,
    /// The ranges of pod addresses.
    pub cluster_cidrs: Vec<Subnet>,
    /// The way in which pod traffic crosses nodes.
    pub backend: Backend,
    /// The ranges of Service addresses.
    pub service_cidrs: Vec<String>,
    /// The addresses of cluster DNS.
    pub cluster_dns: Vec<IpAddr>,
    /// The cluster's DNS domain.
    pub cluster_domain: String,
    /// The resolver configuration to forward to, in place of the host's.
    pub resolv_conf: Option<PathBuf>,
    /// The directory of the default storage class's volumes.
    pub storage_directory: PathBuf,
    /// The part that serves the whole cluster, which only servers run.
    pub server: Option<ServerOptions>,
}

/// The settings and credentials of the add-ons that serve the whole cluster.
#[derive(Clone)]
pub struct ServerOptions {
    /// The client that writes the built-in objects and lists pods for the metrics API.
    pub client: Client,
    /// That client's kubeconfig, whose credentials also read the kubelets' statistics.
    pub kubeconfig: PathBuf,
    /// The certificate and key of the metrics API, from the kubeconfig's CA.
    pub metrics_identity: (PathBuf, PathBuf),
    /// The folder of manifests to apply.
    pub manifests: PathBuf,
    /// The client that applies them, which must be allowed to write any object.
    pub manifests_client: Client,
}

/// The settings of the add-ons that parse what the network sends.
#[derive(Clone, Debug, Default)]
pub struct EdgeOptions {
    /// Whether the Ingress proxy and DNS run in confined processes of this binary. Its parts
    /// `kube-ingress` and `kube-dns` must then call [`ingress_worker`] and [`dns_worker`].
    pub confines: bool,
    /// Whether the proxy logs each request.
    pub logs_requests: bool,
    /// The address of the proxy's metrics.
    pub metrics_address: Option<SocketAddr>,
    /// The CA from which a server gets the certificates of public names.
    pub acme: Option<AcmeOptions>,
    /// Whether WireGuard goes to the nodes' external addresses, and carries the kubelet API.
    pub uses_external_ips: bool,
    /// The directory for the proxy's access log and its unix sockets. Without it, there is no such
    /// log, and the ports close while the add-ons are replaced.
    pub directory: Option<PathBuf>,
    /// The exec root of this machine's engine, whose proxy then shares ports 80 and 443.
    pub engine_exec_root: Option<PathBuf>,
    /// Its data root, whose timelines get the requests to compose projects.
    pub engine_data_root: Option<PathBuf>,
    /// The ID of a process that may hold the DNS sockets of earlier add-ons, with waiting queries.
    pub dns_holder: Option<u32>,
}

impl EdgeOptions {
    fn launch(&self, part: &'static [&'static str]) -> Launch {
        if self.confines { Launch::Process(part) } else { Launch::Task }
    }
}

/// Runs the process of the Ingress proxy. Call it before the process starts a second thread.
pub fn ingress_worker() -> std::io::Result<()> {
    isopod_proxy::run_worker()
}

/// Runs the process of cluster DNS. Call it before the process starts a second thread.
pub fn dns_worker() -> std::io::Result<()> {
    dns::run_worker()
}

/// Removes the rules and routes of add-ons that no longer run, for a node that leaves its cluster.
pub fn reset_host(service_range: Subnet, dns: IpAddr) -> Result<()> {
    use isopod_kube_network::{overlay, policy, services};

    for name in [services::TABLE, policy::TABLE, overlay::TABLE] {
        table::Table::new(name).delete()?;
    }
    host::Route::Services(service_range).remove();
    host::Route::Local(dns).remove();
    isopod_kube_overlay::disconnect()?;
    Ok(host::exempt_services(false)?)
}

/// Runs the add-ons in this process. `client` is that of the node's part. An add-on that fails is
/// logged and does not stop the others, so this returns only after a panic.
pub async fn run(client: Client, options: Options, edge: EdgeOptions) -> Result<()> {
    let recorder = Recorder::start_unlimited(
        &client,
        "isopod-addons",
        options.node_name.as_deref().unwrap_or_default(),
    );
    let informers = Informers::new(&client);
    let context = Arc::new(Context { client, informers, events: Events(recorder), options });

    let dns_sockets = dns::bind(&context, edge.dns_holder);
    let dns_slices = dns_sockets.iter().flatten().flat_map(dns::Sockets::slice).collect();
    let (policy_sender, policies) = watch::channel(None);
    let uses_wireguard = context.options.backend == Backend::WireGuard;
    let pod_network: Addon = match uses_wireguard {
        true => Box::pin(wireguard::run(context.clone(), edge.uses_external_ips)),
        false => Box::pin(overlay::run(context.clone())),
    };
    let addons: [(&str, Addon); _] = [
        ("builtin", Box::pin(builtin::run(context.clone()))),
        ("replicas", Box::pin(storage::replicate(context.clone(), uses_wireguard))),
        ("flannel", pod_network),
        ("kube-proxy", Box::pin(services::run(context.clone(), dns_slices))),
        ("kube-proxy", Box::pin(health::run(context.clone()))),
        ("network-policy", Box::pin(policy::run(context.clone(), policy_sender))),
        ("coredns", Box::pin(dns::run(context.clone(), dns_sockets, edge.launch(&["kube-dns"])))),
        ("servicelb", Box::pin(balancer::run(context.clone()))),
        ("traefik", Box::pin(certificates::run(context.clone(), edge.acme.clone()))),
        ("traefik", Box::pin(ingress::run(context.clone(), edge, policies))),
        ("traefik", Box::pin(ingress::publish_service(context.clone()))),
        ("traefik", Box::pin(ingress::install_gateway_api(context.clone()))),
        ("traefik", Box::pin(ingress::publish_gateway_services(context.clone()))),
        ("metrics-server", Box::pin(metrics::run(context.clone()))),
        ("local-storage", Box::pin(storage::run(context.clone()))),
        ("manifests", Box::pin(manifests::run(context.clone()))),
    ];

    let mut tasks = JoinSet::new();
    for (name, addon) in addons {
        let span = tracing::info_span!("addon", name);
        tasks.spawn(async move { (name, addon.instrument(span).await) });
    }
    while let Some(ended) = tasks.join_next().await {
        match ended? {
            (_, Err(Error::Panic(error))) => return Err(error.into()),
            (addon, Err(error)) => {
                tracing::error!(addon, "stopped: {}", isopod_base::chain(&error))
            }
            (_, Ok(())) => {}
        }
    }
    std::future::pending().await
}
