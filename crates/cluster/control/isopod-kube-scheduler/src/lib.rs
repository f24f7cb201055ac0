//! The Kubernetes scheduler: runs the planner against the API.
//!
//! This crate decides nothing. It feeds watches to the planner and carries out its decisions.

mod driver;
mod metrics;
mod requests;

use std::sync::Arc;

use isopod_kube_client::{Client, Key, Leadership, LeaseTerm, Recorder, SharedReflector};
use isopod_kube_planner::WatchedPod;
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
/// `pods` is shared with the controllers.
pub async fn run(
    client: Client,
    options: Options,
    pods: &SharedReflector<WatchedPod>,
    metrics: Arc<Metrics>,
) -> std::convert::Infallible {
    let recorder = Recorder::start(&client, NAME, "");
    let lease = Key::new("kube-system", "kube-scheduler");
    let mut term = LeaseTerm::default();
    loop {
        let leadership =
            Leadership::acquire_watching(&client, &lease, &options.identity, term).await;
        let executor =
            requests::Executor { client: leadership.fence(&client), recorder: recorder.clone() };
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
