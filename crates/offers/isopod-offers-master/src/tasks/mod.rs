//! Tasks and their status updates, which repeat until the framework acknowledges them.
//!
//! A task's updates form a queue, of which only the first is on its way. So a framework sees them
//! in order and at least once, as from Mesos' status update manager.

mod outcome;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Deref;
use std::time::Duration;

use isopod_base::Backoff;
pub(crate) use outcome::Outcome;
use serde::{Deserialize, Serialize};

use crate::Batch;
use crate::agents::Agents;
use crate::context::Context;
use crate::messages::{
    Id, KillOrder, OperatorEvent, SchedulerEvent, TaskInfo, TaskState, TaskStatus, Verbatim,
};
use crate::records::{RecordId, Table};
use crate::resources::Resources;
use crate::views::{CompletedTask, task_message};
use crate::workloads::Workloads;

const RESEND_FIRST: Duration = Duration::from_secs(10);
const RESEND_MAX: Duration = Duration::from_secs(600);
const COMPLETED_MAX: usize = 1000;

/// The number of tasks in each state.
pub(crate) type TaskCounts = BTreeMap<TaskState, usize>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TaskKey {
    pub(crate) framework: String,
    pub(crate) task: String,
}

impl TaskKey {
    pub(crate) fn new(framework: &str, task: &str) -> Self {
        Self { framework: framework.to_owned(), task: task.to_owned() }
    }

    /// Returns the span of work on this task.
    pub(crate) fn span(&self) -> tracing::Span {
        tracing::info_span!("task", framework = %self.framework, task = %self.task)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Task {
    pub(crate) info: Verbatim<TaskInfo>,
    pub(crate) role: String,
    pub(crate) resources: Resources,
    pub(crate) workload: String,
    /// Its container, unless a custom executor runs it.
    pub(crate) container: Option<String>,
    /// The ID of the first task of its group.
    pub(crate) group: Option<String>,
    pub(crate) executor_id: String,
    pub(crate) state: TaskState,
    /// The latest status, without its data.
    pub(crate) latest: Option<TaskStatus>,
    /// The updates that the framework has not acknowledged. Only the first has been sent.
    pub(crate) pending: VecDeque<TaskStatus>,
    /// The UUIDs of the executor's latest updates, by which repetitions are recognized.
    pub(crate) received: VecDeque<String>,
    /// Whether its executor's pod has room for it.
    pub(crate) is_admitted: bool,
    /// The event for its executor, once it has been killed.
    pub(crate) kill: Option<KillOrder>,
    pub(crate) healthy: Option<bool>,
    pub(crate) created_at: i64,
    pub(crate) running_since: Option<i64>,
    /// Whether LAUNCH and KILL have been sent on the executor's current stream.
    #[serde(skip)]
    pub(crate) is_launch_sent: bool,
    #[serde(skip)]
    pub(crate) is_kill_sent: bool,
    #[serde(skip)]
    pub(crate) resend_at: i64,
    /// The number of times that the first pending update has been sent.
    #[serde(skip)]
    pub(crate) sendings: u32,
}

impl Task {
    /// Returns whether it has an executor other than itself.
    pub(crate) fn has_executor(&self) -> bool {
        self.container.is_none() || self.group.is_some()
    }

    /// Returns its state, or `Unreachable` if it has not ended and its node is silent.
    pub(crate) fn shown_state(&self, workloads: &Workloads, agents: &Agents) -> TaskState {
        let agent = workloads.get(&self.workload).and_then(|workload| agents.get(&workload.agent));
        if !self.state.is_terminal() && agent.is_some_and(|agent| agent.is_unreachable) {
            TaskState::Unreachable
        } else {
            self.state
        }
    }
}

/// The tasks that run, or whose last update has not been acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    table: Table<TaskKey, Task>,
    completed: VecDeque<CompletedTask>,
    /// The tasks that have ended since this master took over, in all and on each agent.
    ended: TaskCounts,
    ended_by_agent: BTreeMap<String, TaskCounts>,
}

impl Deref for Tasks {
    type Target = BTreeMap<TaskKey, Task>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Tasks {
    pub(crate) fn restore(&mut self, key: TaskKey, task: Task) {
        self.table.unstored().insert(key, task);
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        for (key, task) in self.table.take_changes() {
            RecordId::Task(key).write(task, batch);
        }
    }

    pub(crate) fn add(&mut self, key: TaskKey, task: Task, context: &mut Context) {
        key.span().in_scope(|| tracing::debug!(pod = %task.workload, "the task is launched"));
        let event = || OperatorEvent::TaskAdded { task: task_message(&key, &task, task.state) };
        context.outbox.tell_operators(event);
        self.table.insert(key, task);
    }

    /// Forgets a task without a word to anybody.
    pub(crate) fn discard(&mut self, key: &TaskKey) {
        self.table.remove(key);
    }

    /// Returns a task to change, and stores it with the next batch.
    pub(crate) fn edit(&mut self, key: &TaskKey) -> &mut Task {
        self.table.edit(key)
    }

    /// Returns a task for a change to the fields that are not stored.
    pub(crate) fn transient(&mut self, key: &TaskKey) -> &mut Task {
        self.table.unstored().get_mut(key).expect("the caller has the task")
    }

    pub(crate) fn of_framework<'a>(
        &'a self,
        framework: &'a str,
    ) -> impl Iterator<Item = (&'a TaskKey, &'a Task)> {
        let from_first = self.range(TaskKey::new(framework, "")..);
        from_first.take_while(move |(key, _)| key.framework == framework)
    }

    pub(crate) fn keys_of(&self, framework: &str) -> Vec<TaskKey> {
        self.of_framework(framework).map(|(key, _)| key.clone()).collect()
    }

    pub(crate) fn completed(&self) -> impl Iterator<Item = &CompletedTask> {
        self.completed.iter()
    }

    /// Returns the counts of ended tasks, of one agent or of all.
    pub(crate) fn ended(&self, agent: Option<&str>) -> TaskCounts {
        let counts = agent.map_or(Some(&self.ended), |name| self.ended_by_agent.get(name));
        counts.cloned().unwrap_or_default()
    }

    /// Counts a task that has ended. One that was refused has no agent.
    pub(crate) fn count_ended(&mut self, state: TaskState, agent: Option<&str>) {
        *self.ended.entry(state).or_default() += 1;
        if let Some(name) = agent {
            *self.ended_by_agent.entry(name.to_owned()).or_default().entry(state).or_default() += 1;
        }
    }

    pub(crate) fn forget_agent(&mut self, name: &str) {
        self.ended_by_agent.remove(name);
    }

    /// Moves a task to a state, and queues the status that reports it.
    pub(crate) fn record(
        &mut self,
        key: &TaskKey,
        state: TaskState,
        status: TaskStatus,
        context: &mut Context,
    ) {
        key.span().in_scope(|| {
            let reason = status.reason.as_ref().map(|reason| reason.as_str());
            tracing::debug!(?state, reason, "the task has a new status");
        });

        let latest = TaskStatus { data: None, ..status.clone() };
        let task = self.table.edit(key);
        task.state = state;
        task.latest = Some(latest.clone());
        if state == TaskState::Running {
            task.running_since.get_or_insert(context.now);
        }
        task.pending.push_back(status);

        if task.pending.len() == 1 {
            self.send_update(key, context);
        }
        context.outbox.tell_operators(|| OperatorEvent::TaskUpdated {
            framework_id: Id::new(&key.framework),
            status: &latest,
            state: latest.state,
        });
    }

    /// Sends the oldest update that the framework has not acknowledged.
    fn send_update(&mut self, key: &TaskKey, context: &mut Context) {
        let task = self.transient(key);
        let Some(status) = task.pending.front() else {
            return;
        };
        context.outbox.tell_scheduler(&key.framework, &SchedulerEvent::Update { status });

        let pause = Backoff::doubled(RESEND_FIRST, RESEND_MAX, task.sendings);
        task.resend_at = context.now + pause.as_millis() as i64;
        task.sendings = task.sendings.saturating_add(1);
    }

    /// Sends a framework that has subscribed the first pending update of each task.
    pub(crate) fn resend_all(&mut self, framework: &str, context: &mut Context) {
        for key in self.keys_of(framework) {
            self.send_update(&key, context);
        }
    }

    pub(crate) fn resend_due(&mut self, context: &mut Context) {
        let is_due = |task: &Task| !task.pending.is_empty() && task.resend_at <= context.now;
        let due = self.iter().filter(|(_, task)| is_due(task));
        for key in due.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.send_update(&key, context);
        }
    }

    /// Takes an acknowledgement. One that does not match the sent update is ignored.
    pub(crate) fn acknowledge(&mut self, key: &TaskKey, uuid: &str, context: &mut Context) {
        let sent = self.get(key).and_then(|task| task.pending.front());
        if sent.and_then(|status| status.uuid.as_deref()) != Some(uuid) {
            return;
        }

        let task = self.table.edit(key);
        task.pending.pop_front();
        task.sendings = 0;
        self.send_update(key, context);
        self.retire(key);
    }

    /// Drops the updates of a task whose framework is gone.
    pub(crate) fn drop_updates(&mut self, key: &TaskKey) {
        self.table.edit(key).pending.clear();
        self.retire(key);
    }

    /// Forgets a task once its terminal update has been acknowledged.
    fn retire(&mut self, key: &TaskKey) {
        let task = &self.table[key];
        if !task.state.is_terminal() || !task.pending.is_empty() {
            return;
        }

        if self.completed.len() == COMPLETED_MAX {
            self.completed.pop_front();
        }
        self.completed.push_back(CompletedTask::new(key, task));
        self.table.remove(key);
    }
}
