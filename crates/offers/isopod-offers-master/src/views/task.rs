//! A task as the operator API and the older endpoints show it.

use serde_json::{Value, json};

use super::endpoints::{merged, model};
use crate::messages::{Id, TaskDetails, TaskState, TaskStatus, pruned, state};
use crate::tasks::{Task, TaskKey};

/// A task whose last update has been acknowledged. It is kept only to be shown, without its data.
#[derive(Debug)]
pub(crate) struct CompletedTask {
    pub(super) key: TaskKey,
    pub(super) agent: String,
    pub(super) state: TaskState,
    pub(super) created_at: i64,
    /// The Task message.
    pub(super) message: Value,
    /// The form that the older endpoints use.
    pub(super) model: Value,
}

impl CompletedTask {
    pub(crate) fn new(key: &TaskKey, task: &Task) -> Self {
        Self {
            key: key.clone(),
            agent: task.info.agent_id.value.clone(),
            state: task.state,
            created_at: task.created_at,
            message: json!(task_message(key, task, task.state)),
            model: task_model(key, task, task.state),
        }
    }
}

pub(crate) fn task_message<'a>(key: &TaskKey, task: &'a Task, state: TaskState) -> state::Task<'a> {
    let TaskDetails { labels, discovery, container, health_check, kill_policy, limits } =
        task.info.details();
    let sent = task.pending.front().or(task.latest.as_ref());
    state::Task {
        name: &task.info.name,
        task_id: &task.info.task_id,
        framework_id: Id::new(&key.framework),
        executor_id: task.has_executor().then(|| Id::new(&task.executor_id)),
        agent_id: &task.info.agent_id,
        state,
        resources: task.resources.messages(true, Some(&task.role)),
        statuses: task.latest.as_ref().map(|latest| [latest]),
        status_update_state: sent.map(|status| status.state),
        status_update_uuid: sent.and_then(|status| status.uuid.as_deref()),
        labels,
        discovery,
        container,
        health_check,
        kill_policy,
        limits,
    }
}

/// Returns the form that the older endpoints use.
pub(super) fn task_model(key: &TaskKey, task: &Task, state: TaskState) -> Value {
    let required = json!({
        "id": key.task,
        "name": task.info.name,
        "framework_id": key.framework,
        "executor_id": if task.has_executor() { task.executor_id.as_str() } else { "" },
        "slave_id": task.info.agent_id.value,
        "state": state,
        "role": task.role,
        "resources": model([&task.resources]),
        "statuses": task.latest.iter().map(status_model).collect::<Value>(),
    });

    let details = task.info.details();
    let optional = json!({
        "labels": details.labels.map(|labels| labels.labels),
        "discovery": details.discovery,
        "container": details.container,
        "health_check": details.health_check,
    });
    merged(required, pruned(optional))
}

fn status_model(status: &TaskStatus) -> Value {
    pruned(json!({
        "state": status.state,
        "timestamp": status.timestamp,
        "healthy": status.healthy,
        "labels": status.labels.as_ref().map(|labels| &labels.labels),
        "container_status": status.container_status,
    }))
}
