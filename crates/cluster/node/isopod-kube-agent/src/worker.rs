//! The worker of one pod, from admission to deletion.
//!
//! A [`Worker`] is the handle that the rest of the agent holds. Its task runs three loops:
//!
//! | loop | job |
//! | --- | --- |
//! | [`Syncer`], then [`Teardown`] | takes the planner's steps, and removes the pod at its end |
//! | [`Observer`] | follows the runtime, also while a step takes long, and starts the probes |
//! | [`StatusWriter`] | writes the pod's status to the API |
//!
//! Each owns the state that only it needs. They share the [`PodState`], which does no IO.

mod conceal;
mod error;
mod observer;
mod probes;
mod reachability;
mod resize;
mod run_once;
mod signals;
mod start;
mod state;
mod status_writer;
mod stop;
mod sync;
mod teardown;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::{Backoff, lock};
use isopod_kube_pods::{Health, Observation, Pod, Reason, is_terminal};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{EventType, PodStatus};
use isopod_kube_volumes::PodDirectory;
use tracing::{Instrument, Span};

use self::observer::Observer;
use self::probes::ProbeCounts;
use self::signals::{Termination, Trigger};
use self::state::PodState;
use self::status_writer::StatusWriter;
use self::sync::Syncer;
use self::teardown::Teardown;
use crate::agent::Agent;
use crate::sources::Subscriptions;
use crate::stats::Meter;
use crate::volumes::PublishedClaim;

const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Worker {
    pub(crate) agent: Arc<Agent>,
    pub(crate) directory: PodDirectory,
    pub(crate) log_directory: PathBuf,
    /// The span of all work on the pod, in whichever task.
    pub(crate) span: Span,
    pub(crate) subscriptions: Subscriptions,
    /// The volumes whose use is measured, by name.
    pub(crate) meters: Mutex<BTreeMap<String, Arc<Meter>>>,
    /// The CSI volumes that may be expanded, by name.
    pub(crate) published_claims: Mutex<BTreeMap<String, Arc<PublishedClaim>>>,
    /// Whether the pod follows its volumes to another node if this one is lost.
    pub(crate) has_replicated_volume: AtomicBool,
    pub(crate) probe_counts: ProbeCounts,
    uid: String,
    state: Mutex<PodState>,
    termination: Termination,
    /// Wakes the life cycle. It is pending if the pod, or an object that it refers to, has changed.
    life_cycle: Trigger,
    observer: Observer,
    writer: StatusWriter,
}

/// Returns a span that names a pod.
pub(crate) fn span_of(pod: &Pod) -> Span {
    tracing::info_span!(parent: None, "pod", pod = %pod.key(), uid = pod.uid())
}

impl Worker {
    /// Starts a worker. With `rejection`, it fails the pod and starts nothing.
    pub(crate) fn spawn(agent: &Arc<Agent>, pod: Pod, rejection: Option<Reason>) -> Arc<Self> {
        let must_stop = rejection.is_some() || pod.is_terminating() || is_terminal(pod.status());
        let logs = format!("{}_{}_{}", pod.namespace(), pod.name(), pod.uid());
        let reported =
            status_writer::counterpart(agent, &pod).map(|stored| stored.status().clone());

        let worker = Arc::new(Self {
            agent: agent.clone(),
            directory: PodDirectory::new(&agent.options.root_directory, pod.uid()),
            log_directory: agent.options.log_directory.join(logs.replace('/', "_")),
            span: span_of(&pod),
            subscriptions: Subscriptions::default(),
            meters: Mutex::default(),
            published_claims: Mutex::default(),
            has_replicated_volume: AtomicBool::new(false),
            probe_counts: ProbeCounts::default(),
            uid: pod.uid().to_owned(),
            termination: Termination::new(must_stop.then(|| pod.grace_period_s())),
            state: Mutex::new(PodState::new(pod, reported.unwrap_or_default(), rejection)),
            life_cycle: Trigger::pending(),
            observer: Observer::new(),
            writer: StatusWriter::default(),
        });

        lock(&agent.workers).insert(worker.uid.clone(), worker.clone());
        // A resize may have been requested while the agent was down.
        agent.pods_changed.notify_one();
        tokio::spawn(worker.clone().run().instrument(worker.span.clone()));
        worker
    }

    async fn run(self: Arc<Self>) {
        let life_cycle = async {
            Box::pin(Syncer::new(&self).run()).await;
            Box::pin(Teardown::new(&self).run()).await;
        };
        tokio::select! {
            () = life_cycle => {}
            () = self.observer.follow(&self) => {}
            () = self.writer.follow(&self) => {}
        }

        self.observer.stop_probes().await;
        tracing::debug!("the pod is gone from the node");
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
        self.state().allocated().clone()
    }

    /// Returns the pod if it holds resources of the node.
    pub(crate) fn allocation(&self) -> Option<Pod> {
        let state = self.state();
        state.holds_resources().then(|| state.allocated().clone())
    }

    pub(crate) fn status(&self) -> PodStatus {
        self.state().status().clone()
    }

    /// Returns the last observation, with the results of probes.
    pub(crate) fn observation(&self) -> Observation {
        self.state().observation()
    }

    pub(crate) fn pod_ips(&self) -> Vec<String> {
        let state = self.state();
        if state.allocated().spec().host_network {
            return self.agent.host_ips.clone();
        }
        let sandbox = state.observed().and_then(Observation::ready_sandbox);
        sandbox.map(|sandbox| sandbox.ips.clone()).unwrap_or_default()
    }

    /// Returns whether a sandbox or container belongs to the pod.
    pub(crate) fn owns(&self, id: &str) -> bool {
        self.state().owns(id)
    }

    /// Takes the current pod. `admit_resize` decides on resources that differ from the allocated.
    pub(crate) fn update(&self, pod: &Pod, admit_resize: impl FnOnce(&Pod) -> Result<(), Reason>) {
        if pod.is_static() {
            // Its mirror pod may be new.
            return self.writer.wake();
        }
        if self.state().is_current(pod) {
            return;
        }

        // Admission looks at all workers, so the state must not be locked meanwhile.
        let unresized = pod.with_resources_of(&self.pod());
        let is_resize = !unresized.is_clone_of(pod);
        let refusal = if is_resize { admit_resize(pod).err() } else { None };
        let granted = if refusal.is_some() { unresized } else { pod.clone() };

        let is_new_refusal = self.state().progress.resize_pending != refusal;
        if is_new_refusal && let Some(why) = &refusal {
            let message = resize::event_message(pod, &why.reason, &why.message);
            self.warning("", &format!("Resize{}", why.reason), &message);
        } else if is_resize && refusal.is_none() {
            self.normal("", "ResizeStarted", &resize::event_message(pod, "started", ""));
        }

        let inputs_changed = self.state().accept(pod.clone(), granted, refusal);
        if pod.is_terminating() || is_terminal(pod.status()) {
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
        self.span.in_scope(|| tracing::info!(reason = why.reason, "evicting: {}", why.message));
        self.fail(why, grace_s, disrupted);

        while !self.state().progress.stopped {
            tokio::time::sleep(RETRY_FIRST).await;
        }
        if let Err(error) = self.writer.write(self).await {
            // The writer's own loop tries again.
            tracing::debug!(parent: &self.span, %error, "cannot write the evicted pod's status yet");
        }
    }

    /// Fails the pod, without waiting for its containers to stop. With `disrupted`, the pod gets
    /// the condition `DisruptionTarget`.
    pub(crate) fn fail(&self, why: Reason, grace_s: i64, disrupted: bool) {
        self.state().fail(why, disrupted);
        self.terminate(grace_s);
    }

    fn terminate(&self, grace_s: i64) {
        self.termination.request(grace_s);
        self.life_cycle.wake();
    }

    /// Notes that the pod has changed in the runtime.
    pub(crate) fn invalidate(&self) {
        self.observer.invalidate();
    }

    /// Notes a change of an object that volumes, environments or pulls depend on.
    pub(crate) fn refresh_inputs(&self) {
        self.life_cycle.raise();
    }

    /// Computes the status, and has it written.
    pub(crate) fn publish(&self) {
        let runtime = &self.agent.runtime;
        let name = &runtime.version.runtime_name;
        let is_recursive = runtime.has_recursive_read_only();
        let devices = self.agent.devices.health(&self.uid);

        let mut state = self.state();
        let before = state.status().phase.clone();
        if state.refresh_status(name, is_recursive, &self.agent.host_ips, Timestamp::now()) {
            state.add_devices(devices);
            let phase = state.status().phase.clone();
            if let Some(phase) = phase.filter(|phase| before.as_ref() != Some(phase)) {
                tracing::debug!(parent: &self.span, ?phase, "the pod's phase has changed");
            }
            self.writer.wake();
        }
    }

    /// Changes the health of a container, and acts on the change.
    fn set_health(&self, id: &str, change: impl FnOnce(&mut Health)) {
        self.state().set_health(id, change);
        self.publish();
        self.life_cycle.wake();
    }

    /// Records a Normal Event about the pod or, if `container` names one, about that container.
    pub(crate) fn normal(&self, container: &str, reason: &str, message: &str) {
        self.agent.pod_event(&self.pod(), container, EventType::Normal, reason, message);
    }

    /// Like [`Self::normal`], for a Warning.
    pub(crate) fn warning(&self, container: &str, reason: &str, message: &str) {
        self.agent.pod_event(&self.pod(), container, EventType::Warning, reason, message);
    }
}

/// Returns the pause after a number of consecutive failures.
fn retry_pause(failures: u32) -> Duration {
    Backoff::doubled(RETRY_FIRST, RETRY_MAX, failures)
}

#[cfg(test)]
mod tests;
