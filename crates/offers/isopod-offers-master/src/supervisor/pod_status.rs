//! Turns the status of a pod into the states of its tasks.

use isopod_kube_types::core::Pod;
use isopod_kube_types::{Json, Meta};

use super::Supervisor;
use super::outcomes::{
    START_ERROR, disruption, exit_outcome, has_run, launch_failure, pod_outcome,
};
use crate::Request;
use crate::cluster::{PodProgress, delete_options, unschedulable};
use crate::manifest::HealthCheck;
use crate::messages::{Reason, TaskState};
use crate::tasks::{Outcome, TaskKey};

/// The time for which a pod may be unschedulable. It covers the scheduler's lag behind the master.
const UNSCHEDULABLE_MS: i64 = 3000;
/// The time that the last updates of an exited executor get to arrive from its node.
const LAST_UPDATES_MS: i64 = 3000;
/// Changes of health are not queued beyond this many updates.
const PENDING_MAX: usize = 8;

impl Supervisor<'_> {
    pub(super) fn follow_pod(&mut self, name: &str, pod: &Pod) {
        let has_ended = pod.has_ended();
        if !pod.is_bound() && !has_ended {
            self.await_binding(name, pod);
        } else if !has_ended && self.workloads[name].stop.is_none() {
            if pod.is_terminating() {
                self.stop(name, disruption(pod), None);
            } else if let Some(outcome) = launch_failure(pod) {
                self.stop(name, outcome, Some(0));
            }
        }

        if self.workloads[name].is_custom && !has_ended {
            self.follow_executor(name, pod);
        } else if pod.is_bound() {
            for key in self.workloads.live_tasks(name) {
                self.follow_container(&key, pod);
            }
        }

        let workload = &self.workloads[name];
        let awaits_updates = workload.has_subscribed
            && !workload.tasks.is_empty()
            && self.context.now < self.pods.changed_at(&workload.pod) + LAST_UPDATES_MS;
        if has_ended && !awaits_updates {
            let outcome = workload.stop.clone().map_or_else(|| pod_outcome(pod), |it| it.outcome);
            self.finish(name, &outcome);
        }
    }

    /// Deletes a pod that has lost its room to another, unless it is bound first.
    fn await_binding(&mut self, name: &str, pod: &Pod) {
        if unschedulable(&pod.status.conditions).is_none() {
            return;
        }
        let now = self.context.now;
        let since = *self.workloads.transient(name).unschedulable_since.get_or_insert(now);
        if now < since + UNSCHEDULABLE_MS {
            return;
        }

        // A binding changes the version, and so makes this request fail.
        let mut options = delete_options(pod);
        options.preconditions.get_or_insert_default().resource_version =
            Some(pod.metadata.resource_version.clone());
        self.context.request(Request::DeletePod(pod.key(), options.to_json()));
    }

    fn follow_container(&mut self, key: &TaskKey, pod: &Pod) {
        let task = &self.tasks[key];
        let Some(container) = &task.container else {
            return;
        };
        let name = task.workload.clone();
        let status = pod.status.container_statuses.iter().find(|own| own.name == *container);
        let is_running = status.is_some_and(|status| status.state.running.is_some());
        let ended = status.and_then(|status| status.state.terminated.as_deref());
        let has_started = is_running || ended.is_some_and(has_run);
        let stop = self.workloads[&name].stop.clone();

        // A short task passes through every state, even if the watch shows only its end.
        if stop.is_none() && task.state == TaskState::Staging && (has_started || !pod.has_ended()) {
            let notice = self.workloads[&name].notice();
            self.transition(key, &Outcome::because(TaskState::Starting, notice));
        }
        if stop.is_none() && has_started && self.tasks[key].state == TaskState::Starting {
            self.transition(key, &Outcome::plain(TaskState::Running));
        }

        if is_running && stop.is_none() {
            self.check_health(key, status.is_some_and(|status| status.ready));
            self.check_completion_time(key);
        } else if let Some(ended) = ended.filter(|it| has_run(it) || it.reason == START_ERROR) {
            let outcome = stop.map_or_else(|| exit_outcome(pod, ended), |stop| stop.outcome);
            self.transition(key, &outcome);

            // As with Mesos' default executor, a group does not outlive a task that fails.
            if outcome.state != TaskState::Finished && !self.workloads[&name].tasks.is_empty() {
                let message = format!("the task {} of its group has ended", key.task);
                self.stop(&name, Outcome::because(TaskState::Killed, message), None);
            }
        }
    }

    /// Follows the readiness probe that stands for a task's health check.
    fn check_health(&mut self, key: &TaskKey, is_ready: bool) {
        let task = &self.tasks[key];
        let Some(check) = task.info.health_check.as_ref().map(HealthCheck::new) else {
            return;
        };

        // A container is not ready before its first probe, which does not make it unhealthy.
        let verdict_at = task.running_since.map(|since| since + check.first_verdict_ms());
        let is_overdue = verdict_at.is_some_and(|time| self.context.now >= time);
        let is_known = is_ready || task.healthy.is_some() || is_overdue;
        if !is_known || task.healthy == Some(is_ready) {
            return;
        }

        let name = task.workload.clone();
        let must_kill = !is_ready && check.failures > 0;
        if task.pending.len() < PENDING_MAX || must_kill {
            self.tasks.edit(key).healthy = Some(is_ready);
            let outcome =
                Outcome::new(TaskState::Running, Reason::TaskHealthCheckStatusUpdated, "");
            self.transition(key, &outcome);
        }
        if must_kill {
            self.stop(&name, Outcome::because(TaskState::Killed, "the health check failed"), None);
        }
    }

    fn check_completion_time(&mut self, key: &TaskKey) {
        let task = &self.tasks[key];
        if let Some(since) = task.running_since
            && let Some(limit) = task.info.max_completion_time
            && self.context.now >= since + limit.milliseconds()
        {
            let message = "the task ran longer than its max_completion_time";
            let outcome =
                Outcome::new(TaskState::Failed, Reason::MaxCompletionTimeReached, message);
            self.stop(&task.workload.clone(), outcome, Some(0));
        }
    }
}
