//! The worker of one pod, from admission to deletion.
//!
//! Its task runs three loops: the life cycle, which takes the planner's steps; the observer, which
//! follows the runtime while a step takes long; and the writer of the pod's status.

mod observe;
mod probes;
mod report;
mod run_once;
mod start;
mod stop;
mod sync;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_client::Object;
use isopod_kube_pods::{
    Fields, Health, Observation, Pod, Progress, Reason, Role, State, StatusInput, is_terminal,
    pod_status, resources,
};
use isopod_kube_volumes::PodDirectory;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tracing::Instrument;

use crate::agent::Agent;
use crate::lock;
use crate::sources::Subscriptions;
use crate::stats::Meter;
use crate::volumes::PublishedClaim;

const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Worker {
    pub(crate) agent: Arc<Agent>,
    pub(crate) directory: PodDirectory,
    pub(crate) log_directory: PathBuf,
    pub(crate) subscriptions: Subscriptions,
    /// The volumes whose use is measured, by name.
    pub(crate) meters: Mutex<BTreeMap<String, Arc<Meter>>>,
    /// The CSI volumes that may be expanded, by name.
    pub(crate) published_claims: Mutex<BTreeMap<String, Arc<PublishedClaim>>>,
    /// The number of probes by container, kind and result.
    pub(crate) probe_counts: Mutex<BTreeMap<[String; 3], u64>>,
    uid: String,
    state: Mutex<PodState>,
    /// The grace period in seconds, once the pod must stop. It can only get shorter.
    termination: watch::Sender<Option<i64>>,
    /// The runtime has changed since the last observation.
    is_stale: AtomicBool,
    /// The pod, or an object that it refers to, has changed since the last sync.
    inputs_changed: AtomicBool,
    wake_life_cycle: Notify,
    wake_observer: Notify,
    wake_writer: Notify,
    /// Held during an observation, so that an older one never replaces a newer one.
    observing: tokio::sync::Mutex<()>,
    /// Held during a write of the status.
    writing: tokio::sync::Mutex<()>,
}

struct PodState {
    /// The pod as it was last seen.
    desired: Pod,
    /// The same with the resources that the node has granted.
    allocated: Pod,
    /// The pod is gone from the API, or from the static pod directory.
    is_removed: bool,
    /// The runtime's state; `None` until it has answered.
    observed: Option<Observation>,
    progress: Progress,
    status: Value,
    /// The state of each container that the runtime does not keep, by ID.
    tracked: HashMap<String, Tracked>,
}

#[derive(Default)]
struct Tracked {
    health: Health,
    /// The resources after an in-place resize.
    resized: Option<Value>,
    prober: Option<probes::Prober>,
}

impl Worker {
    /// Starts a worker. With `rejection`, it fails the pod and starts nothing.
    pub(crate) fn spawn(agent: &Arc<Agent>, pod: Pod, rejection: Option<Reason>) -> Arc<Self> {
        let reported = |role: Role, name: &str| {
            pod.status().find(role.status_field(), "name", name)?.get("resources")
        };
        let must_stop = rejection.is_some() || pod.is_deleting() || is_terminal(pod.status());
        let logs = format!("{}_{}_{}", pod.namespace(), pod.name(), pod.uid());
        let worker = Arc::new(Self {
            agent: agent.clone(),
            directory: PodDirectory::new(&agent.options.root_directory, pod.uid()),
            log_directory: agent.options.log_directory.join(logs.replace('/', "_")),
            subscriptions: Subscriptions::default(),
            meters: Mutex::default(),
            probe_counts: Mutex::default(),
            published_claims: Mutex::default(),
            uid: pod.uid().to_owned(),
            state: Mutex::new(PodState {
                desired: pod.clone(),
                allocated: resources::with_resources(&pod, reported),
                is_removed: false,
                observed: None,
                progress: Progress {
                    rejected: rejection.is_some(),
                    failure: rejection,
                    ..Progress::default()
                },
                status: report::counterpart(agent, &pod)
                    .map_or(Value::Null, |it| it["status"].clone()),
                tracked: HashMap::new(),
            }),
            termination: watch::Sender::new(must_stop.then(|| pod.grace_period_s())),
            is_stale: AtomicBool::new(true),
            inputs_changed: AtomicBool::new(true),
            wake_life_cycle: Notify::new(),
            wake_observer: Notify::new(),
            wake_writer: Notify::new(),
            observing: tokio::sync::Mutex::default(),
            writing: tokio::sync::Mutex::default(),
        });
        lock(&agent.workers).insert(worker.uid.clone(), worker.clone());
        // A resize may have been requested while the agent was down.
        agent.pods_changed.notify_one();
        tokio::spawn(
            worker.clone().run().instrument(tracing::info_span!("pod", name = %pod.0.key())),
        );
        worker
    }

    async fn run(self: Arc<Self>) {
        let life_cycle = async {
            Box::pin(self.sync_until_done()).await;
            Box::pin(self.shut_down()).await;
        };
        tokio::select! {
            () = life_cycle => {}
            () = self.follow_runtime() => {}
            () = self.write_statuses() => {}
        }
        self.state().tracked.clear();
        lock(&self.agent.workers).remove(&self.uid);
        self.agent.pods_changed.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, PodState> {
        lock(&self.state)
    }

    pub(crate) fn uid(&self) -> &str {
        &self.uid
    }

    /// Returns the pod with its allocated resources.
    pub(crate) fn pod(&self) -> Pod {
        self.state().allocated.clone()
    }

    /// Returns the pod if it holds resources of the node.
    pub(crate) fn allocation(&self) -> Option<Pod> {
        let state = self.state();

        let is_over = state.is_removed || state.progress.stopped || is_terminal(&state.status);
        (!is_over && !state.progress.rejected).then(|| state.allocated.clone())
    }

    pub(crate) fn status(&self) -> Value {
        self.state().status.clone()
    }

    /// Returns the last observation, with the results of probes.
    pub(crate) fn observation(&self) -> Observation {
        self.state().observation()
    }

    pub(crate) fn pod_ips(&self) -> Vec<String> {
        let state = self.state();
        if state.allocated.spec().flag("hostNetwork") {
            return self.agent.host_ips.clone();
        }
        let sandbox = state.observed.as_ref().and_then(Observation::ready_sandbox);
        sandbox.map(|sandbox| sandbox.ips.clone()).unwrap_or_default()
    }

    /// Returns whether a sandbox or container belongs to the pod.
    pub(crate) fn owns(&self, id: &str) -> bool {
        let state = self.state();
        state.tracked.contains_key(id)
            || state.observed.iter().flat_map(|it| &it.sandboxes).any(|it| it.id == id)
    }

    /// Takes the current pod. `admit_resize` decides on resources that differ from the allocated.
    pub(crate) fn update(&self, pod: &Pod, admit_resize: impl FnOnce(&Pod) -> Result<(), Reason>) {
        let (old, allocated) = {
            let state = self.state();
            (state.desired.clone(), state.allocated.clone())
        };
        if pod.is_static() {
            // Its mirror pod may be new.
            return self.wake_writer.notify_one();
        }
        if Arc::ptr_eq(&old.0, &pod.0) && Arc::ptr_eq(&allocated.0, &pod.0) {
            return;
        }
        let mut granted = resources::with_resources(pod, |_, name| {
            Some(&allocated.container(name)?.1["resources"])
        });
        let mut pending = None;
        if !Arc::ptr_eq(&granted.0, &pod.0) {
            pending = admit_resize(pod).err();
            if pending.is_none() {
                granted = pod.clone();
            }
        }
        let inputs_changed = granted.spec() != allocated.spec()
            || ["labels", "annotations"]
                .iter()
                .any(|map| pod.metadata()[map] != old.metadata()[map]);
        let mut state = self.state();
        if let Some(why) = pending.as_ref().filter(|_| pending != state.progress.resize_pending) {
            self.agent.recorder.warning(&pod.0, &format!("Resize{}", why.reason), &why.message);
        }
        (state.desired, state.allocated, state.progress.resize_pending) =
            (pod.clone(), granted, pending);
        drop(state);
        if pod.is_deleting() || is_terminal(pod.status()) {
            self.terminate(pod.grace_period_s());
        }
        if inputs_changed {
            self.refresh_inputs();
        }
        self.publish();
    }

    /// Stops and forgets the pod, which no longer exists.
    pub(crate) fn remove(&self) {
        self.state().is_removed = true;
        self.terminate(self.pod().grace_period_s());
    }

    /// Fails a running pod. Returns once its containers have stopped.
    pub(crate) async fn evict(&self, why: Reason, grace_s: i64, disrupted: bool) {
        self.fail(why, grace_s, disrupted);
        while !self.state().progress.stopped {
            tokio::time::sleep(RETRY_FIRST).await;
        }
        self.write_status().await.ok();
    }

    fn fail(&self, why: Reason, grace_s: i64, disrupted: bool) {
        let mut state = self.state();
        if state.progress.failure.is_none() && !state.progress.stopping {
            (state.progress.failure, state.progress.disrupted) = (Some(why), disrupted);
        }
        drop(state);
        self.terminate(grace_s);
    }

    fn terminate(&self, grace_s: i64) {
        self.termination.send_if_modified(|current| {
            let is_shorter = current.is_none_or(|current| grace_s < current);
            *current = if is_shorter { Some(grace_s) } else { *current };
            is_shorter
        });
        self.wake_life_cycle.notify_one();
    }

    /// Notes that the pod has changed in the runtime.
    pub(crate) fn invalidate(&self) {
        self.is_stale.store(true, Ordering::Release);
        self.wake_observer.notify_one();
    }

    /// Notes a change of an object that volumes, environments or pulls depend on.
    pub(crate) fn refresh_inputs(&self) {
        self.inputs_changed.store(true, Ordering::Release);
        self.wake_life_cycle.notify_one();
    }

    /// Runs `work`, unless the pod must stop first.
    async fn unless_terminating<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut termination = self.termination.subscribe();
        tokio::select! {
            result = Box::pin(work) => Some(result),
            _ = termination.wait_for(Option::is_some) => None,
        }
    }

    /// Computes the status, and has it written.
    fn publish(&self) {
        let mut state = self.state();
        if state.observed.is_none() {
            return;
        }
        let input = StatusInput {
            pod: &state.allocated,
            observed: &state.observation(),
            progress: &state.progress,
            previous: &state.status,
            runtime: &self.agent.runtime.version.runtime_name,
            host_ips: &self.agent.host_ips,
            now: Timestamp::now(),
        };
        state.status = pod_status(&input);
        self.wake_writer.notify_one();
    }

    /// Changes the health of a container, and acts on the change.
    fn set_health(&self, id: &str, change: impl FnOnce(&mut Health)) {
        if let Some(tracked) = self.state().tracked.get_mut(id) {
            change(&mut tracked.health);
        }
        self.publish();
        self.wake_life_cycle.notify_one();
    }

    /// Records an Event about the pod or, if `container` names one, about that container.
    pub(crate) fn event(&self, container: &str, kind: &str, reason: &str, message: &str) {
        let pod = self.pod();
        if pod.0["kind"].is_null() {
            return;
        }
        let path = pod
            .container(container)
            .map(|(role, _)| format!("spec.{}{{{container}}}", role.spec_field()));
        self.agent.recorder.record(&pod.0, &path.unwrap_or_default(), kind, reason, message);
    }
}

impl PodState {
    fn observation(&self) -> Observation {
        let mut observed = self.observed.clone().unwrap_or_default();
        for container in &mut observed.containers {
            let Some(tracked) = self.tracked.get(&container.id) else { continue };
            container.health = tracked.health;
            if let Some(resources) = &tracked.resized {
                container.resources = resources.clone();
            }
            // The agent has stopped it, so it can be replaced even if the runtime stays unsure.
            if container.state == State::Unknown && tracked.health.replace {
                container.state = State::Exited;
            }
        }
        observed
    }
}

/// Returns the pause after a number of consecutive failures.
fn retry_pause(failures: u32) -> Duration {
    (RETRY_FIRST * (1 << failures.min(10))).min(RETRY_MAX)
}
