//! Stops the pods that must never run twice, while the node cannot renew its Lease.
//!
//! The controllers start such a pod, a singleton, elsewhere 45 s after they have seen the last
//! renewal. This node counts from the time at which it sent that renewal: it waits 25 s, notices
//! that within 1 s, and gives the pod 10 s to stop. That leaves a margin of 9 s.

mod watchdog;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use isopod_base::lock;
use isopod_cri::v1;
use isopod_kube_pods::{Pod, Reason};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{NodeSelectorOperator, PodSpec};
use tokio::time::{sleep, timeout};

pub use self::watchdog::watch_singletons;
use self::watchdog::{Handover, Standing};
use crate::agent::Agent;
use crate::peers::Peers;
use crate::runtime::{CallError, Runtime};
use crate::worker::Worker;

/// The annotation that marks a singleton: see `isopod_kube_workload::extension`.
const SINGLETON: &str = "isopod.io/singleton";
/// The directory in which `isopod-kube-replicas` mounts replicated volumes.
const REPLICAS_DIRECTORY: &str = "/run/isopod-replicas";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time without a renewal after which singletons are stopped. It is longer than a leader
/// election or the restart of a server.
const PATIENCE: Duration = Duration::from_secs(25);
/// The least time that a new agent gets for its first renewal, even if [`PATIENCE`] has run out.
const PATIENCE_AT_START: Duration = Duration::from_secs(10);
/// The pause after the runtime has failed to stop the singletons.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const GRACE_MAX_S: i64 = 10;

/// Stops the singletons whenever the Lease is overdue, unless this is the cluster's only node.
pub(crate) async fn fence_singletons(agent: Arc<Agent>) {
    let mut handover = Handover::new(&agent.options);
    let mut deadline = Instant::now() + handover.patience_left().max(PATIENCE_AT_START);
    let mut is_alone = handover.was_alone();
    loop {
        sleep(POLL_INTERVAL).await;
        if let Some(nodes) = agent.peers.as_ref().and_then(Peers::count) {
            is_alone = nodes == 1;
        }
        let renewed = *lock(&agent.lease_renewed);
        if let Some(renewed) = renewed {
            deadline = renewed + PATIENCE;
            handover.publish(if is_alone { Standing::Alone } else { Standing::Renewed(renewed) });
        }
        if is_alone || Instant::now() < deadline {
            continue;
        }

        // An eviction returns only after a status write, which hangs without the API. The workers
        // go on stopping their pods after the timeout.
        let workers = agent.all_workers();
        timeout(POLL_INTERVAL, join_all(workers.iter().map(|worker| stop(worker)))).await.ok();

        // An agent that has started without the API has no worker for the pods from before, or one
        // that has not yet read the pod's volumes.
        let is_unattended =
            |uid: &str| agent.worker(uid).is_none_or(|worker| !is_fenced(&worker, &worker.pod()));
        if let Err(error) = stop_sandboxes(&agent.runtime, is_unattended).await {
            tracing::warn!("cannot stop the pods that must not run twice: {error}");
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn stop(worker: &Worker) {
    let pod = worker.pod();
    let is_running = || worker.observation().containers.iter().any(|it| it.is_active());
    // A pod that waits for a restart or an image would start beside its successor.
    let may_start = || worker.allocation().is_some();
    if is_fenced(worker, &pod) && (is_running() || may_start()) {
        let why = Reason::new(
            "NodeIsolated",
            "The node could not reach the cluster, which may start the pod elsewhere.",
        );
        worker.evict(why, pod.grace_period_s().min(GRACE_MAX_S), true).await;
    }
}

/// Returns a pod's annotations for its sandbox. [`SINGLETON`] stays only if the pod must be fenced,
/// since [`stop_sandboxes`] has no spec and goes by that annotation alone.
pub(crate) fn sandbox_annotations(worker: &Worker, pod: &Pod) -> BTreeMap<String, String> {
    let mut annotations = BTreeMap::from_iter(pod.meta().annotations.clone());
    if !is_fenced(worker, pod) {
        annotations.remove(SINGLETON);
    }
    annotations
}

/// Notes a local volume that a pod has mounted. A replicated one takes the pod along when it fails
/// over, and only the volume tells: the pod's spec is the same with one copy and with two.
pub(crate) fn note_local_volume(worker: &Worker, path: &Path) {
    if path.starts_with(REPLICAS_DIRECTORY) {
        worker.has_replicated_volume.store(true, Ordering::Relaxed);
    }
}

fn is_fenced(worker: &Worker, pod: &Pod) -> bool {
    let can_move =
        worker.has_replicated_volume.load(Ordering::Relaxed) || !is_tied_to_node(pod.spec());
    pod.annotation(SINGLETON) == Some("true") && !pod.is_static() && can_move
}

/// Returns whether a pod is pinned to a host name or uses a claim.
///
/// Without a replicated volume, no such pod leaves a silent node, so stopping it would only take a
/// database down with each outage of the API. `cluster replace` demands that the old machine is off.
fn is_tied_to_node(pod: &PodSpec) -> bool {
    let required =
        pod.affinity.as_ref().and_then(|it| it.node_affinity.as_ref()?.required.as_ref());
    let terms = required.into_iter().flat_map(|selector| &selector.node_selector_terms);
    let is_pinned = terms.flat_map(|term| &term.match_expressions).any(|rule| {
        rule.key == "kubernetes.io/hostname" && rule.operator == Some(NodeSelectorOperator::In)
    });
    is_pinned || pod.volumes.iter().any(|volume| volume.persistent_volume_claim.is_some())
}

/// Stops the running singletons whose UIDs are chosen, all at once, so that none waits for another.
async fn stop_sandboxes(
    runtime: &Runtime,
    is_chosen: impl Fn(&str) -> bool,
) -> Result<(), CallError> {
    let sandboxes = runtime.sandboxes(None).await?;
    let mut stops = Vec::new();
    for sandbox in &sandboxes {
        let Some(pod) = &sandbox.metadata else { continue };
        let is_singleton = sandbox.annotations.get(SINGLETON).is_some_and(|it| it == "true");
        if is_singleton
            && is_chosen(&pod.uid)
            && sandbox.state() == v1::PodSandboxState::SandboxReady
        {
            tracing::warn!(
                pod = pod.name,
                "stopping a singleton, which the cluster may start elsewhere"
            );
            stops.push(stop_sandbox(runtime, &sandbox.id, &pod.uid));
        }
    }
    join_all(stops).await.into_iter().collect()
}

async fn stop_sandbox(runtime: &Runtime, id: &str, uid: &str) -> Result<(), CallError> {
    let containers = runtime.containers(Some(uid)).await?;
    // The sandbox's stop kills whichever of them fails to stop.
    join_all(containers.iter().map(|it| runtime.stop_container(&it.id, GRACE_MAX_S))).await;
    runtime.stop_sandbox(id).await
}
