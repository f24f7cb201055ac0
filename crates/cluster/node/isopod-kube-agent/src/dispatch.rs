//! The dispatcher: admits pods, gives each a worker, and finds what deleted pods left behind.

use std::collections::{BTreeMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_client::Resource;
use isopod_kube_pods::resources::{Amounts, Qos, to_amounts};
use isopod_kube_pods::{Admission, Pod, Reason, is_terminal, to_time};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{self, EventType};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_volumes::PodDirectory;
use tokio::time::{Instant, timeout_at};
use tracing::Instrument;

use crate::agent::Agent;
use crate::runtime::CallError;
use crate::worker::{Worker, span_of};
use crate::{describe, node, static_pods};

/// The time between two searches for the leftovers of deleted pods.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The longest wait at the start for the API's list of pods, which has the mirror pods.
const MIRROR_PATIENCE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The grace period for the containers of a deleted pod, whose own period is no longer known.
const ORPHAN_GRACE_S: i64 = 2;

pub(crate) async fn run(agent: Arc<Agent>) -> Infallible {
    // A static pod that already runs takes its status from its mirror pod. The wait is short,
    // because static pods must also start without the API.
    timeout_at(Instant::now() + MIRROR_PATIENCE, agent.pods.synced()).await.ok();
    let mut next_sweep = Instant::now();
    let mut classes = QosCgroups::default();
    loop {
        // A missing pod counts as deleted only once the API's pods and the static pods are known.
        let knows_pods = agent.pods.is_synced() || agent.is_revoked.load(Ordering::Relaxed);
        let is_complete = knows_pods && lock(&agent.static_pods).is_some();
        dispatch(&agent, is_complete).await;
        if is_complete {
            static_pods::mirror(&agent).await;
        }

        classes.update(&agent).await;

        if Instant::now() >= next_sweep {
            let swept = is_complete && sweep(&agent).await;
            next_sweep = Instant::now() + if swept { SWEEP_INTERVAL } else { RETRY_PAUSE };
        }
        // The next round is due after a change or for the next sweep, so a timeout is no error.
        timeout_at(next_sweep, agent.pods_changed.notified()).await.ok();
    }
}

fn desired_pods(agent: &Agent) -> Vec<Pod> {
    let mut pods = lock(&agent.static_pods).clone().unwrap_or_default();
    if agent.is_revoked.load(Ordering::Relaxed) {
        return pods;
    }

    let bound = agent.pods.list().into_iter().map(Arc::unwrap_or_clone);
    pods.extend(bound.filter(|pod| pod.annotation(Pod::MIRROR_ANNOTATION).is_none()));
    pods
}

/// Starts or updates the worker of each pod. If the list of pods `is_complete`, it also removes the
/// pods that are not in that list.
async fn dispatch(agent: &Arc<Agent>, is_complete: bool) {
    let pods = desired_pods(agent);
    let uids: HashSet<_> = pods.iter().map(Pod::uid).collect();
    let workers = agent.all_workers();
    if is_complete {
        for worker in workers.iter().filter(|worker| !uids.contains(worker.uid())) {
            worker.remove();
        }
    }

    let mut new = Vec::new();
    for pod in &pods {
        match agent.worker(pod.uid()) {
            Some(worker) => {
                worker.update(pod, |pod| with_admission(agent, pod, |node| node.admit_resize(pod)))
            }
            // A changed static pod waits for its predecessor, which has the same name and ports.
            None if pod.is_static()
                && workers.iter().any(|worker| worker.pod().key() == pod.key()) => {}
            None => new.push(pod),
        }
    }

    // Pods that have already started keep their resources; the others are served by age.
    new.sort_by_key(|pod| (pod.status().start_time.is_none(), pod.meta().creation_timestamp));
    for pod in new {
        let rejection = admit(agent, pod).instrument(span_of(pod)).await.err();
        Worker::spawn(agent, pod.clone(), rejection);
    }
}

async fn admit(agent: &Agent, pod: &Pod) -> Result<(), Reason> {
    // A pod is judged once, so that neither a restart nor an upgrade fails one that has started.
    if pod.status().start_time.is_some() || is_terminal(pod.status()) || pod.is_terminating() {
        return Ok(());
    }
    if agent.is_shutting_down.load(Ordering::Relaxed) {
        return Err(Reason::new("NodeShutdown", "Pod was rejected as the node is shutting down."));
    }

    let check = || with_admission(agent, pod, |node| node.admit(pod));
    let mut verdict = check();
    // The scheduler may have seen a newer Node than the informer has.
    if verdict.is_err() {
        match agent.client.get(&Resource::NODES, &agent.node_key()).await {
            Ok(node) => {
                agent.nodes.observe(node);
                verdict = check();
            }
            Err(error) => {
                tracing::warn!("cannot read the Node before rejecting a pod: {}", describe(&error));
            }
        }
    }
    if let Err(why) = verdict {
        agent.pod_event(pod, "", EventType::Warning, &why.reason, &why.message);
        return Err(Reason::new(why.reason, format!("Pod was rejected: {}", why.message)));
    }

    tracing::debug!(qos = ?pod.qos(), "admitted the pod");
    let ignored = pod.unsupported().ignored;
    if !ignored.is_empty() {
        let message = format!("This node runs the pod without: {}", ignored.join(", "));
        agent.pod_event(pod, "", EventType::Warning, "IgnoredFields", &message);
    }
    Ok(())
}

/// Runs an admission check of `pod` against the node's resources and its other pods.
fn with_admission(
    agent: &Agent,
    pod: &Pod,
    check: impl FnOnce(&Admission<'_>) -> Result<(), Reason>,
) -> Result<(), Reason> {
    let node = node::known_or_initial(agent);
    let mut allocatable = to_amounts(&node.status.capacity);
    allocatable.extend(agent.machine.facts().allocatable.clone());
    agent.devices.adjust(&mut allocatable);

    let others = agent.all_workers().into_iter().filter(|worker| worker.uid() != pod.uid());
    let others: Vec<_> = others.filter_map(|worker| worker.allocation()).collect();
    let pressure = lock(&agent.pressure).clone();
    let unsafe_sysctls = &agent.options.unsafe_sysctls;
    check(&Admission {
        node: &node.metadata,
        allocatable: &allocatable,
        others: &others,
        pressure: &pressure,
        unsafe_sysctls,
    })
}

/// The cgroups of the QoS classes, which follow the pods' requests and the node's capacity.
#[derive(Default)]
struct QosCgroups {
    /// The settings that the cgroups are known to have.
    applied: Option<QosSettings>,
    /// The last attempt failed. Each round tries again, but only the first failure is a warning.
    has_failed: bool,
}

#[derive(PartialEq)]
struct QosSettings {
    /// This changes if a part of the capacity could not be read at the start.
    allocatable: Amounts,
    burstable_millicores: i64,
}

impl QosCgroups {
    async fn update(&mut self, agent: &Agent) {
        let wanted = QosSettings {
            allocatable: agent.machine.facts().allocatable.clone(),
            burstable_millicores: burstable_request(agent),
        };
        if self.applied.as_ref() == Some(&wanted) {
            return;
        }

        let result =
            agent.cgroups.apply_classes(&wanted.allocatable, wanted.burstable_millicores).await;
        match result {
            Ok(()) => *self = Self { applied: Some(wanted), has_failed: false },
            Err(error) => {
                if !self.has_failed {
                    tracing::warn!("cannot set up the QoS cgroups: {}", describe(&error));
                }
                *self = Self { applied: None, has_failed: true };
            }
        }
    }
}

fn burstable_request(agent: &Agent) -> i64 {
    let pods = agent.all_workers().into_iter().filter_map(|worker| worker.allocation());
    let burstable = pods.filter(|pod| pod.qos() == Qos::Burstable);
    burstable.filter_map(|pod| pod.requests().remove("cpu")).fold(0, i64::saturating_add)
}

/// Looks for the leftovers of deleted pods, and returns whether the runtime has answered.
async fn sweep(agent: &Arc<Agent>) -> bool {
    let result = adopt_orphans(agent).await;
    if let Err(error) = &result {
        tracing::debug!("cannot look for the leftovers of deleted pods: {error}");
    }
    result.is_ok()
}

/// Starts workers that remove the sandboxes and directories of pods that no longer exist.
async fn adopt_orphans(agent: &Arc<Agent>) -> Result<(), CallError> {
    let mut found = BTreeMap::new();
    for uid in PodDirectory::list(&agent.options.root_directory) {
        found.insert(uid.clone(), ObjectMeta { uid, ..ObjectMeta::default() });
    }
    for sandbox in agent.runtime.sandboxes(None).await? {
        let Some(pod) = sandbox.metadata else { continue };
        let metadata = ObjectMeta {
            uid: pod.uid.clone(),
            // They name the application in whose archive its logs are kept.
            labels: sandbox.labels.into_iter().collect(),
            ..ObjectMeta::named(&pod.namespace, &pod.name)
        };
        found.insert(pod.uid, metadata);
    }
    for pod in desired_pods(agent) {
        found.remove(pod.uid());
    }

    // A UID becomes a directory's name, and another client of the runtime may have chosen it.
    let is_name = |uid: &str| !uid.is_empty() && !uid.contains(['/', '.']);
    found.retain(|uid, _| is_name(uid) && agent.worker(uid).is_none());

    for metadata in found.into_values() {
        tracing::debug!(
            uid = metadata.uid,
            "removing the leftovers of a pod that no longer exists"
        );
        let mut orphan = core::Pod { metadata, ..core::Pod::default() };
        orphan.metadata.deletion_timestamp = Some(to_time(Timestamp::now()));
        orphan.spec.termination_grace_period_seconds = Some(ORPHAN_GRACE_S);
        Worker::spawn(agent, orphan.into(), None).remove();
    }
    Ok(())
}
