//! The calls and the events that end tasks, or that ask for their state.

use super::Supervisor;
use crate::messages::{
    Capability, ExecutorEvent, ExecutorMessage, Kill, Nanos, Reason, SchedulerEvent, TaskQuery,
    TaskState,
};
use crate::tasks::{Outcome, TaskKey};
use crate::workloads::Workload;

impl Supervisor<'_> {
    pub(crate) fn kill(&mut self, framework: &str, body: Kill) {
        let Kill { task_id, agent_id, kill_policy } = body;
        let key = TaskKey::new(framework, &task_id.value);
        let Some(task) = self.tasks.get(&key).filter(|task| !task.state.is_terminal()) else {
            // As in Mesos, the answer for a task that does not run is its state.
            return self.reconcile(framework, &[TaskQuery { task_id, agent_id }]);
        };
        if task.container.is_none() {
            return self.kill_executor_task(&key, &kill_policy);
        }

        let has_run = task.running_since.is_some();
        let reason = if has_run { Reason::Unspecified } else { Reason::TaskKilledDuringLaunch };
        let outcome = Outcome::new(TaskState::Killed, reason, "killed by its framework");
        let grace_ms = kill_policy.grace_period.map(Nanos::milliseconds);
        self.stop(&task.workload.clone(), outcome, grace_ms);
    }

    /// Sends the state of the named tasks, or of all if none is named.
    pub(crate) fn reconcile(&mut self, framework: &str, queries: &[TaskQuery]) {
        if queries.is_empty() {
            for key in self.tasks.keys_of(framework) {
                self.report_current(&key, Reason::Reconciliation);
            }
        }

        for TaskQuery { task_id, agent_id } in queries {
            let key = TaskKey::new(framework, &task_id.value);
            if self.tasks.contains_key(&key) {
                self.report_current(&key, Reason::Reconciliation);
                continue;
            }

            let is_known = agent_id.as_ref().is_some_and(|id| self.agents.exists(&id.value));
            let state = if is_known { TaskState::Gone } else { TaskState::Unknown };
            let outcome = Outcome::new(state, Reason::Reconciliation, "the task is unknown");
            let status = &outcome.status(
                &key,
                agent_id.clone(),
                &self.frameworks[framework],
                self.context.now,
            );
            self.context.outbox.tell_scheduler(framework, &SchedulerEvent::Update { status });
        }
    }

    pub(crate) fn shut_down(&mut self, framework: &str, body: &ExecutorMessage) {
        let message = "the executor was shut down";
        let outcome = Outcome::new(TaskState::Killed, Reason::ExecutorTerminated, message);
        for name in self.executors_named(framework, body) {
            self.stop(&name, outcome.clone(), None);
        }
    }

    pub(crate) fn pass_message(&mut self, framework: &str, body: &ExecutorMessage) {
        for name in self.executors_named(framework, body) {
            self.context.outbox.tell_executor(&name, &ExecutorEvent::Message { data: &body.data });
        }
    }

    fn executors_named(&self, framework: &str, body: &ExecutorMessage) -> Vec<String> {
        let wanted = &body.executor_id.value;
        let is_named = |workload: &Workload| match workload.executor_id() {
            Some(id) => id == wanted,
            // A command task is its own executor.
            None => workload.tasks.contains(wanted),
        };
        let workloads = self.workloads.on_agent(&body.agent_id.value);
        let named = workloads.filter(|(_, it)| it.framework == framework && is_named(it));
        named.map(|(name, _)| name.clone()).collect()
    }

    /// Kills the tasks of a framework that has been removed.
    pub(crate) fn stop_framework(&mut self, framework: &str) {
        let outcome =
            Outcome::new(TaskState::Killed, Reason::FrameworkRemoved, "the framework was removed");
        let own = self.workloads.iter().filter(|(_, workload)| workload.framework == framework);
        for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.stop(&name, outcome.clone(), None);
        }

        for key in self.tasks.keys_of(framework) {
            self.tasks.drop_updates(&key);
        }
    }

    /// Stops the tasks of an agent, if it is drained or its machine is down.
    pub(crate) fn vacate(&mut self, agent: &str) {
        let outcome = match &self.agents[agent] {
            agent if agent.record.drain.is_some() => {
                Outcome::new(TaskState::Killed, Reason::AgentDraining, "the agent is being drained")
            }
            agent if agent.is_down => {
                let message = "the machine is down for maintenance";
                Outcome::new(TaskState::Lost, Reason::AgentRemovedByOperator, message)
            }
            _ => return,
        };

        let limit_ms = self.agents[agent].record.drain.and_then(|drain| drain.max_grace_ms);
        for name in self.workloads.names_on(agent) {
            let pod = self.pods.get(&self.workloads[&name].pod);
            let own_ms =
                pod.map(|pod| pod.spec.termination_grace_period_seconds.unwrap_or(0) * 1000);
            let grace_ms = limit_ms.filter(|limit| own_ms.is_none_or(|own| *limit < own));
            self.stop(&name, outcome.clone(), grace_ms);
        }
    }

    /// Gives up the tasks of an agent that the operator has marked as gone.
    pub(crate) fn give_up(&mut self, agent: &str) {
        let message = "the agent was marked as gone";
        let outcome =
            Outcome::new(TaskState::GoneByOperator, Reason::AgentRemovedByOperator, message);
        for name in self.workloads.names_on(agent) {
            self.abandon(&name, outcome.clone());
        }
    }

    /// Reports the tasks of a node that has become unreachable, or that is back.
    pub(crate) fn report_reachability(&mut self, agent: &str) {
        let is_unreachable = self.agents[agent].is_unreachable;
        let reason = if is_unreachable { Reason::AgentRemoved } else { Reason::AgentReregistered };
        for name in self.workloads.names_on(agent) {
            // Without partitions, a framework takes a lost task for dead, so it must not return.
            let framework = &self.frameworks[&self.workloads[&name].framework];
            if is_unreachable && !framework.info.has(Capability::PartitionAware) {
                let lost = Outcome::new(TaskState::Lost, reason.clone(), "the node is unreachable");
                self.abandon(&name, lost);
                continue;
            }

            for key in self.workloads.live_tasks(&name) {
                self.report_current(&key, reason.clone());
            }
        }
    }
}
