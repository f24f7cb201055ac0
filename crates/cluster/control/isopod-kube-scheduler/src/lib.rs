//! The Kubernetes scheduler: runs the planner against the API.
//!
//! This crate decides nothing. It feeds watches to the planner and carries out its decisions.

mod driver;
mod metrics;
mod requests;

use std::sync::Arc;

use isopod_kube_client::{Client, Key, Leadership, LeaseTerm, Recorder, Resource, SharedReflector};
pub use isopod_kube_planner::WatchedPod;
pub use metrics::Metrics;

/// The `schedulerName` of the pods that this scheduler places.
const NAME: &str = "default-scheduler";

/// The settings of the scheduler.
#[derive(Debug, Clone)]
pub struct Options {
    /// This process's identity in leader election. It is stable across restarts.
    pub identity: String,
}

/// Schedules pods whenever this process holds the scheduler's Lease. The future is not `Send`.
pub async fn run(
    client: Client,
    options: Options,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    match run_with_metrics(client, options, Arc::default()).await {}
}

/// The same as [`run`], and records its work in `metrics`.
pub async fn run_with_metrics(
    client: Client,
    options: Options,
    metrics: Arc<Metrics>,
) -> std::convert::Infallible {
    let pods = SharedReflector::new(&client, Resource::PODS);
    run_extended(client, options, &pods, metrics).await
}

/// The same as [`run`], but shares `pods` with the controllers, and records its work in `metrics`.
pub async fn run_extended(
    client: Client,
    options: Options,
    pods: &SharedReflector<WatchedPod>,
    metrics: Arc<Metrics>,
) -> std::convert::Infallible {
    let executor =
        requests::Executor { client: client.clone(), recorder: Recorder::start(&client, NAME, "") };
    let lease = Key::new("kube-system", "kube-scheduler");
    let mut term = LeaseTerm::default();
    loop {
        let leadership = Leadership::acquire_for(&client, &lease, &options.identity, term).await;
        // A task of its own, so that a long computation here cannot delay a renewal.
        let mut holding = tokio::task::JoinSet::new();
        holding.spawn(leadership.hold());
        metrics.set_leading(true);
        tokio::select! {
            biased;
            next = holding.join_next() => {
                // The task fails only by a panic, which has printed its message. The election then
                // starts afresh, as after a restart.
                term = next.and_then(Result::ok).unwrap_or_default();
                tracing::warn!("the scheduler lost its lease and waits for it");
            }
            () = driver::drive(&executor, pods, &metrics) => {}
        }
        metrics.set_leading(false);
    }
}
