//! Services, DNS, Ingress and the other built-in add-ons of a cluster.
//!
//! Each add-on is a task that follows the Kubernetes API and drives a part of the host. The
//! decisions are made by `isopod-kube-network` and `isopod-kube-ingress`.
//!
//! ```no_run
//! # async fn example(options: isopod_kube_addons::Options) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! use isopod_kube_client::{Client, Config};
//!
//! isopod_kube_addons::run(Client::new(&Config::load(None, None)?, "example")?, options).await
//! # }
//! ```

mod balancer;
mod builtin;
mod context;
mod dns;
mod health;
mod host;
mod http;
mod ingress;
mod manifests;
mod metrics;
mod overlay;
mod policy;
mod services;
mod storage;
mod table;

use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use isopod_kube_client::{Client, Informers, Recorder};
use isopod_kube_overlay::Backend;
use isopod_netfilter::Subnet;
use tokio::task::JoinSet;

use crate::context::Context;

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;
type Addon = Pin<Box<dyn Future<Output = Result<()>> + Send>>;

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

/// Removes the rules and routes of add-ons that no longer run, for a node that leaves its cluster.
pub fn reset_host(service_range: Subnet, dns: IpAddr) -> Result<()> {
    use isopod_kube_network::{overlay, policy, services};

    for name in [services::TABLE, policy::TABLE, overlay::TABLE] {
        table::Table::new(name).delete()?;
    }
    host::Route::Services(service_range).remove();
    host::Route::Local(dns).remove();
    isopod_kube_overlay::disconnect()?;
    host::exempt_services(false)
}

/// Runs the add-ons. `client` is that of the node's part. An add-on that fails is logged and does
/// not stop the others, so this returns only after a panic.
pub async fn run(client: Client, options: Options) -> Result<()> {
    let recorder =
        Recorder::start(&client, "isopod-addons", options.node_name.as_deref().unwrap_or_default());
    let context =
        Arc::new(Context { informers: Informers::new(&client), client, recorder, options });
    let dns_sockets = dns::bind(&context);
    let dns_slices = dns_sockets.iter().flatten().flat_map(dns::Sockets::slice).collect();
    let addons: [(&str, Addon); 11] = [
        ("builtin", Box::pin(builtin::run(context.clone()))),
        ("flannel", Box::pin(overlay::run(context.clone()))),
        ("kube-proxy", Box::pin(services::run(context.clone(), dns_slices))),
        ("kube-proxy", Box::pin(health::run(context.clone()))),
        ("network-policy", Box::pin(policy::run(context.clone()))),
        ("coredns", Box::pin(dns::run(context.clone(), dns_sockets))),
        ("servicelb", Box::pin(balancer::run(context.clone()))),
        ("traefik", Box::pin(ingress::run(context.clone()))),
        ("metrics-server", Box::pin(metrics::run(context.clone()))),
        ("local-storage", Box::pin(storage::run(context.clone()))),
        ("manifests", Box::pin(manifests::run(context.clone()))),
    ];
    let mut tasks = JoinSet::new();
    for (name, addon) in addons {
        tasks.spawn(async move { (name, addon.await) });
    }
    while let Some(ended) = tasks.join_next().await {
        match ended? {
            (_, Err(error)) if error.is::<tokio::task::JoinError>() => return Err(error),
            (addon, Err(error)) => {
                tracing::error!(addon, "stopped: {}", isopod_base::chain(&*error))
            }
            (_, Ok(())) => {}
        }
    }
    std::future::pending().await
}
