//! The creation, the deletion and the release of a workload's pod.
//!
//! A task runs at most once because its pod's name is stored before the pod is created, and a
//! finalizer keeps the pod until its result is stored. Creating it again is therefore harmless.

use isopod_kube_types::core::Pod;
use isopod_kube_types::meta::DeleteOptions;
use isopod_kube_types::{Json, Key, Meta};

use super::Supervisor;
use super::outcomes::first_container_end;
use crate::cluster::{PodProgress, delete_options};
use crate::manifest::shutdown_ms;
use crate::messages::{Capability, ExecutorEvent, Id, Reason, SchedulerEvent, TaskState};
use crate::tasks::Outcome;
use crate::workloads::{Progress, Stop};
use crate::{Creation, Request};

/// The time within which a created pod must appear in the watch.
const APPEARANCE_MS: i64 = 60_000;
const CREATE_PAUSE_MS: i64 = 500;

impl Supervisor<'_> {
    /// Compares a workload with its pod, and takes the next step.
    pub(crate) fn sync(&mut self, name: &str) {
        let Some(workload) = self.workloads.get(name) else {
            return;
        };
        if !self.agents.exists(&workload.agent) {
            let outcome =
                Outcome::new(TaskState::Gone, Reason::AgentRemoved, "the node was deleted");
            return self.finish(name, &outcome);
        }
        let Some(pod) = self.pods.get(&workload.pod) else {
            return self.await_pod(name);
        };

        if workload.manifest.is_some() {
            self.workloads.edit(name).manifest = None;
        }
        self.follow_pod(name, pod);
        self.delete_if_stopped(name, pod);
    }

    fn await_pod(&mut self, name: &str) {
        let now = self.context.now;
        let workload = &self.workloads[name];
        match (&workload.manifest, workload.progress) {
            (Some(manifest), Progress::DueAt(time)) if time <= now => {
                self.context.request(Request::CreatePod {
                    user: self.frameworks[&workload.framework].user.clone(),
                    pod: manifest.pod.clone(),
                    claims: manifest.claims.clone(),
                });
                self.workloads.transient(name).progress = Progress::Running;
            }
            (Some(_), Progress::DoneAt(time)) if now < time + APPEARANCE_MS => {}
            (Some(_), Progress::DueAt(_) | Progress::Running) => {}
            _ => {
                let gone = || Outcome::because(TaskState::Gone, "the task's pod was removed");
                let outcome = workload.stop.clone().map_or_else(gone, |stop| stop.outcome);
                self.finish(name, &outcome);
            }
        }
    }

    /// Takes the result of [`Request::CreatePod`].
    pub(crate) fn created(&mut self, pod: &Key, result: Creation) {
        let name = &pod.name;
        if !self.workloads.contains_key(name) {
            return;
        }
        let now = self.context.now;
        self.context.queue_workload(name);
        self.workloads.transient(name).progress = match result {
            Creation::Unknown => Progress::DueAt(now + CREATE_PAUSE_MS),
            _ => Progress::DoneAt(now),
        };

        let (reason, message) = match result {
            Creation::Done | Creation::Unknown => return,
            Creation::Forbidden(message) => (Reason::TaskUnauthorized, message),
            Creation::Invalid(message) => (Reason::TaskInvalid, message),
        };
        // Once the pod has been seen, the refusal is only that of a repeated request.
        if self.workloads[name].manifest.is_some() {
            self.finish(name, &Outcome::new(TaskState::Error, reason, message));
        }
    }

    /// Begins to end a workload. A second call can only shorten the grace period.
    pub(super) fn stop(&mut self, name: &str, outcome: Outcome, grace_ms: Option<i64>) {
        self.context.queue_workload(name);
        if let Some(stop) = &self.workloads[name].stop {
            if grace_ms.is_some_and(|new| stop.grace_ms.is_none_or(|old| new < old)) {
                let shortened = Stop { grace_ms, ..stop.clone() };
                self.workloads.edit(name).stop = Some(shortened);
            }
            return;
        }

        let mut delete_at = self.context.now;
        if self.context.outbox.has_executor(name) {
            self.context.outbox.tell_executor(name, &ExecutorEvent::Shutdown);
            let own_ms = shutdown_ms(self.workloads[name].executor.as_deref());
            delete_at += grace_ms.map_or(own_ms, |grace_ms| grace_ms.min(own_ms));
        }
        self.workloads.edit(name).stop = Some(Stop { outcome, grace_ms, delete_at });

        // A custom executor reports TASK_KILLING itself.
        let workload = &self.workloads[name];
        let info = &self.frameworks[&workload.framework].info;
        if workload.is_custom || !info.has(Capability::TaskKillingState) {
            return;
        }
        for key in self.workloads.live_tasks(name) {
            if self.tasks[&key].state == TaskState::Running {
                self.transition(&key, &Outcome::plain(TaskState::Killing));
            }
        }
    }

    fn delete_if_stopped(&mut self, name: &str, pod: &Pod) {
        let stop = self.workloads.get(name).and_then(|workload| workload.stop.as_ref());
        let Some(stop) = stop.filter(|stop| stop.delete_at <= self.context.now) else {
            return;
        };

        // A grace period of zero would remove the pod while its processes may still run.
        let grace_period_seconds = stop.grace_ms.map(|grace_ms| ((grace_ms + 999) / 1000).max(1));
        let current = pod.metadata.deletion_grace_period_seconds.unwrap_or(0);
        let is_shorter = grace_period_seconds.is_some_and(|seconds| seconds < current);
        if !pod.has_ended() && (!pod.is_terminating() || is_shorter) {
            let options = DeleteOptions { grace_period_seconds, ..delete_options(pod) };
            self.context.request(Request::DeletePod(pod.key(), options.to_json()));
        }
    }

    /// Ends a workload's tasks at once, without waiting for its node, and deletes its pod.
    pub(super) fn abandon(&mut self, name: &str, outcome: Outcome) {
        self.end_tasks(name, &outcome);
        self.stop(name, outcome, None);
    }

    /// Ends the remaining tasks, and forgets the workload.
    pub(super) fn finish(&mut self, name: &str, outcome: &Outcome) {
        self.end_tasks(name, outcome);
        let workload = &self.workloads[name];
        // If the pod were released now, a request that is under way could create it a second time.
        if workload.progress == Progress::Running {
            return;
        }

        let pod = workload.pod.clone();
        if workload.is_custom {
            let ended = self.pods.get(&pod).and_then(first_container_end);
            let failure = SchedulerEvent::Failure {
                agent_id: Id::new(&workload.agent),
                executor_id: workload.executor.as_ref().map(|executor| &executor.executor_id),
                status: ended.map(|ended| (ended.exit_code & 0xff) << 8),
            };
            self.context.outbox.tell_scheduler(&workload.framework, &failure);
        }
        self.workloads.remove(name, self.context);
        self.pods.release(&pod, self.context);
    }

    fn end_tasks(&mut self, name: &str, outcome: &Outcome) {
        for key in self.workloads.live_tasks(name) {
            self.transition(&key, outcome);
        }
    }
}
