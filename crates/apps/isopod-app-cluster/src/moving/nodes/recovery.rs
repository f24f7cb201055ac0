//! Waits for the services that a lost node has disturbed, though they did not move with its data.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_app_move::transfer::Transfer;
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::WORKLOAD_LABEL;
use tokio::time::sleep;

use super::{POLL_INTERVAL, Request, keeps_running, list_pods, say};

/// The time for a pod to get a node. The cluster has one node less, so it may never get one.
const SCHEDULING_PATIENCE: Duration = Duration::from_secs(5);

/// Waits for the pods of the compose projects that use a transfer's data, or have a pod among those
/// that have `left`. It fails if one stays unready, although the node has been replaced.
pub(super) async fn await_projects(
    client: &Client,
    request: &Request,
    transfer: &Transfer,
    left: &[Pod],
) -> Result<()> {
    let began = Instant::now();
    let mut announced = BTreeSet::new();
    loop {
        let pods = match list_pods(client, &Query::default()).await {
            // The store may still be choosing a leader.
            Err(_) if began.elapsed() < request.wait_timeout => {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            pods => pods.context("the node is replaced, but its services cannot be checked")?,
        };
        let users = pods.iter().filter(|pod| transfer.is_used_by(pod));
        let projects = BTreeSet::from_iter(users.chain(left).filter_map(project));
        let is_affected = |pod: &Pod| project(pod).is_some_and(|it| projects.contains(&it));
        let unready = Vec::from_iter(pods.iter().filter(|it| is_affected(it) && is_unready(it)));

        let waited = began.elapsed();
        if unready.iter().all(|pod| waited >= patience(pod, request.wait_timeout)) {
            let problems = Vec::from_iter(unready.into_iter().map(describe));
            ensure!(problems.is_empty(), "the node is replaced, but {}", problems.join(", and "));
            return Ok(());
        }

        for pod in unready {
            let name = service(pod);
            if announced.insert(name.clone()) {
                say(&format!("Waiting for {name}"))?;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the namespace and the name of a pod's compose project.
fn project(pod: &Pod) -> Option<(&str, &str)> {
    Some((pod.namespace(), pod.label(PROJECT_LABEL)?))
}

fn is_unready(pod: &Pod) -> bool {
    pod.is_active() && keeps_running(pod) && !pod.is_ready()
}

fn patience(pod: &Pod, limit: Duration) -> Duration {
    if pod.spec.node_name.is_empty() { SCHEDULING_PATIENCE.min(limit) } else { limit }
}

/// Returns `NAMESPACE/SERVICE`.
fn service(pod: &Pod) -> String {
    format!("{}/{}", pod.namespace(), pod.label(WORKLOAD_LABEL).unwrap_or(pod.name()))
}

fn describe(pod: &Pod) -> String {
    let problem = if pod.spec.node_name.is_empty() { "has no node" } else { "is not ready" };
    format!(
        "a pod of {} {problem}; see `isopod explain -n {} pod/{}`",
        service(pod),
        pod.namespace(),
        pod.name()
    )
}
