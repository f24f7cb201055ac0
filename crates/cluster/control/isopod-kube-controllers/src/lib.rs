//! The Kubernetes controllers: runs `isopod-kube-reconcile` against the API.
//!
//! This crate decides nothing. It feeds watches to the manager and executes its requests.

mod driver;
mod metrics;
mod requests;
mod signer;

use std::path::PathBuf;
use std::sync::Arc;

use isopod_kube_client::{Client, Key, Leadership, LeaseTerm, Recorder, Resource, SharedReflector};
use isopod_kube_planner::WatchedPod;
use isopod_kube_reconcile::{HelmOptions, Limits, Manager, Settings};
pub use metrics::Metrics;

/// The settings of the controllers.
#[derive(Debug, Default)]
pub struct Options {
    /// This process's identity in leader election. It is stable across restarts.
    pub identity: String,
    /// The ranges that nodes' pod CIDRs are allocated from.
    pub cluster_cidrs: Vec<String>,
    /// The PEM that every namespace gets as `kube-root-ca.crt`.
    pub root_ca: String,
    /// The CA certificate and key that sign CSRs.
    pub signing_ca: Option<(PathBuf, PathBuf)>,
    /// The periods of the controllers.
    pub periods: Settings,
    /// Their limits.
    pub limits: Limits,
    /// Turns the Helm controller on.
    pub helm: Option<HelmOptions>,
    /// Receives the metrics of the queues.
    pub metrics: Option<Arc<Metrics>>,
    /// The source of pods, if a scheduler in this process shares it.
    pub pods: Option<Arc<SharedReflector<WatchedPod>>>,
}

/// Runs the controllers whenever this process holds their Lease. Returns only a fatal error.
pub async fn run(
    client: Client,
    options: Options,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let Options {
        identity,
        cluster_cidrs,
        root_ca,
        signing_ca,
        periods,
        limits,
        helm,
        metrics,
        pods,
    } = options;
    let pods = pods.unwrap_or_else(|| Arc::new(SharedReflector::new(&client, Resource::PODS)));
    let signer = signing_ca
        .map(|(certificate, key)| signer::Signer::load(&certificate, &key))
        .transpose()?
        .map(Arc::new);
    let settings =
        Settings { cluster_cidrs, root_ca, signs_certificates: signer.is_some(), ..periods };
    let recorder = Recorder::start(&client, "kube-controller-manager", "");
    let lease = Key::new("kube-system", "kube-controller-manager");
    let mut term = LeaseTerm::default();
    loop {
        let leadership = Leadership::acquire_watching(&client, &lease, &identity, term).await;
        let fenced = leadership.fence(&client);
        let executor = Arc::new(requests::Executor::new(fenced.clone(), signer.clone()));
        // A task of its own, so that a long computation here cannot delay a renewal.
        let mut holding = tokio::task::JoinSet::new();
        holding.spawn(leadership.hold());
        let manager =
            Manager::new(settings.clone()).with_limits(limits.clone()).with_helm(helm.clone());
        if let Some(metrics) = &metrics {
            metrics.set_leading(true);
        }

        tokio::select! {
            biased;
            next = holding.join_next() => {
                if let Some(Err(error)) = &next {
                    tracing::error!(%error, "the task that renews the controllers' lease failed");
                }
                term = next.and_then(Result::ok).unwrap_or_default();
                tracing::warn!("the controllers lost their lease and wait for it");
            }
            never = isopod_kube_replicas::run_controller(&fenced, &recorder) => match never {},
            () = driver::drive(manager, &pods, &executor, &recorder, metrics.as_deref()) => {}
        }
        if let Some(metrics) = &metrics {
            metrics.set_leading(false);
        }
    }
}
