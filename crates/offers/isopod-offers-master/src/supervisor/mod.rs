//! Drives each workload from the creation of its pod to its end, and with it its tasks.
//!
//! The supervisor changes only workloads and tasks. It knows nothing of offers.

mod calls;
mod executor;
mod lifecycle;
mod outcomes;
mod pod_status;
mod resize;
mod restore;

use crate::agents::Agents;
use crate::cluster::TaskPods;
use crate::context::Context;
use crate::frameworks::Frameworks;
use crate::messages::{Id, Reason, SchedulerEvent, Source, TaskState, TaskStatus};
use crate::state::State;
use crate::tasks::{Outcome, TaskKey, Tasks};
use crate::workloads::Workloads;

pub(crate) struct Supervisor<'a> {
    workloads: &'a mut Workloads,
    tasks: &'a mut Tasks,
    frameworks: &'a Frameworks,
    agents: &'a Agents,
    pods: &'a TaskPods,
    context: &'a mut Context,
}

impl<'a> Supervisor<'a> {
    pub(crate) fn new(state: &'a mut State, context: &'a mut Context) -> Self {
        let State { workloads, tasks, frameworks, agents, pods, .. } = state;
        Self { workloads, tasks, frameworks, agents, pods, context }
    }

    /// Returns the status that reports an outcome of a task that the master keeps.
    fn status(&self, key: &TaskKey, outcome: &Outcome) -> TaskStatus {
        let agent_id = self.tasks[key].info.agent_id.clone();
        outcome.status(key, Some(agent_id), &self.frameworks[&key.framework], self.context.now)
    }

    /// Sends a task's current state once. It needs no acknowledgement.
    fn report_current(&mut self, key: &TaskKey, reason: Reason) {
        let task = &self.tasks[key];
        let state = task.shown_state(self.workloads, self.agents);
        let outcome = Outcome::new(state, reason, "the latest state of the task");

        let TaskStatus { executor_id, healthy, labels, container_status, check_status, .. } =
            task.latest.clone().unwrap_or_default();
        let status = &TaskStatus {
            executor_id,
            healthy,
            labels,
            container_status,
            check_status,
            ..self.status(key, &outcome)
        };
        self.context.outbox.tell_scheduler(&key.framework, &SchedulerEvent::Update { status });
    }

    /// Moves a task to a state that the master has concluded from its pod.
    fn transition(&mut self, key: &TaskKey, outcome: &Outcome) {
        let uuid = self.context.ids.binary_uuid();
        let task = &self.tasks[key];
        // For a container that has run, the master speaks in place of Mesos' built-in executors.
        let has_run = task.container.is_some()
            && (task.running_since.is_some() || !outcome.state.is_terminal());

        let status = TaskStatus {
            source: Some(if has_run { Source::Executor } else { Source::Agent }),
            uuid: Some(uuid),
            healthy: task.healthy,
            ..self.status(key, outcome)
        };
        self.record_update(key, outcome.state, status);
    }

    /// Gives a task a new status. A task that has ended leaves its workload.
    fn record_update(&mut self, key: &TaskKey, state: TaskState, status: TaskStatus) {
        let task = &self.tasks[key];
        let name = task.workload.clone();
        let workload = self.workloads.get(&name);
        let container_status = workload.map(|workload| {
            workload.container_status(task.container.as_deref(), self.pods.addresses(&workload.pod))
        });
        let status = TaskStatus {
            agent_id: Some(task.info.agent_id.clone()),
            executor_id: Some(Id::new(&task.executor_id)),
            container_status,
            ..status
        };
        self.tasks.record(key, state, status, self.context);

        if let Some(workload) = workload.filter(|_| state.is_terminal()) {
            self.tasks.count_ended(state, Some(&workload.agent));
            self.workloads.transient(&name).tasks.remove(&key.task);
            self.workloads.recount(&name, self.tasks, self.context);
        }
        if self.frameworks[&key.framework].is_removed() {
            self.tasks.drop_updates(key);
        }
    }
}
