//! The tasks and updates that an executor has, and that the master has not acknowledged.
//!
//! The relay reads them from the calls and events that pass, and lists them when it subscribes
//! again. A new master then neither launches a task twice nor misses an update.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

/// The body of an executor's SUBSCRIBE.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Backlog {
    unacknowledged_tasks: Vec<Passed<TaskInfo>>,
    unacknowledged_updates: Vec<Passed<Update>>,
}

/// The fields of an executor's call that the relay reads.
#[derive(Serialize, Deserialize)]
pub(super) struct CallSummary {
    r#type: Kind,
    framework_id: Id,
    executor_id: Id,
    pub(super) subscribe: Option<Backlog>,
    update: Option<Passed<Update>>,
}

/// The fields of an event for an executor that the relay reads.
#[derive(Deserialize)]
pub(super) struct EventSummary {
    r#type: Kind,
    launch: Option<Launch>,
    launch_group: Option<LaunchGroup>,
    acknowledged: Option<Receipt>,
}

/// The type of a call or an event.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum Kind {
    Subscribe,
    Subscribed,
    #[serde(other)]
    Other,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    value: String,
}

#[derive(Clone, Deserialize)]
struct TaskInfo {
    task_id: Id,
}

#[derive(Clone, Deserialize)]
struct Update {
    status: Receipt,
}

/// The fields that a TaskStatus and its acknowledgement share.
#[derive(Clone, Deserialize)]
struct Receipt {
    task_id: Id,
    uuid: Option<String>,
}

#[derive(Deserialize)]
struct Launch {
    task: Passed<TaskInfo>,
}

#[derive(Deserialize)]
struct LaunchGroup {
    task_group: TaskGroup,
}

#[derive(Deserialize)]
struct TaskGroup {
    tasks: Vec<Passed<TaskInfo>>,
}

/// A message that is passed on whole, and of which the part `T` is read.
#[derive(Clone)]
struct Passed<T> {
    read: T,
    whole: Value,
}

impl<T> Serialize for Passed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.whole.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Passed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let whole = Value::deserialize(deserializer)?;
        Ok(Self { read: T::deserialize(&whole).map_err(D::Error::custom)?, whole })
    }
}

impl CallSummary {
    pub(super) fn of(call: &Value) -> serde_json::Result<Self> {
        Self::deserialize(call)
    }

    pub(super) fn is_subscription(&self) -> bool {
        self.r#type == Kind::Subscribe
    }

    pub(super) fn span(&self) -> tracing::Span {
        let task = self.update.as_ref().map(|update| update.read.status.task_id.value.as_str());
        let framework = &self.framework_id.value;
        tracing::info_span!("executor", %framework, executor = %self.executor_id.value, task)
    }

    /// Returns the call that subscribes the same executor again.
    pub(super) fn renewed(&self, backlog: Backlog) -> Value {
        json!(Self {
            r#type: Kind::Subscribe,
            framework_id: self.framework_id.clone(),
            executor_id: self.executor_id.clone(),
            subscribe: Some(backlog),
            update: None,
        })
    }
}

impl EventSummary {
    pub(super) fn of(event: &Value) -> serde_json::Result<Self> {
        Self::deserialize(event)
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.r#type == Kind::Subscribed
    }
}

impl Backlog {
    /// Adds the update in a call, if it has one.
    pub(super) fn add_update(&mut self, call: &CallSummary) {
        self.unacknowledged_updates.extend(call.update.clone());
    }

    /// Removes the update in a call that has failed.
    pub(super) fn remove_update(&mut self, call: &CallSummary) {
        if let Some(failed) = &call.update {
            self.unacknowledged_updates.retain(|update| update.whole != failed.whole);
        }
    }

    /// Follows an event. The acknowledgement of any update shows that its task has arrived.
    pub(super) fn note(&mut self, event: EventSummary) {
        let tasks = &mut self.unacknowledged_tasks;
        tasks.extend(event.launch.map(|launch| launch.task));
        tasks.extend(event.launch_group.into_iter().flat_map(|launch| launch.task_group.tasks));

        if let Some(Receipt { task_id, uuid }) = event.acknowledged {
            tasks.retain(|task| task.read.task_id != task_id);
            self.unacknowledged_updates.retain(|update| update.read.status.uuid != uuid);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_subscription_lists_exactly_what_is_not_acknowledged() -> serde_json::Result<()> {
        let task = |id| json!({"task_id": {"value": id}, "name": "kept"});
        let status = |id, uuid| json!({"task_id": {"value": id}, "uuid": uuid});
        let call = |id, uuid| {
            CallSummary::of(&json!({
                "type": "UPDATE", "framework_id": {"value": "f"}, "executor_id": {"value": "e"},
                "update": {"status": status(id, uuid)},
            }))
        };

        let mut backlog = Backlog::default();
        for (id, uuid) in [("a", "1"), ("a", "2"), ("b", "refused")] {
            backlog.add_update(&call(id, uuid)?);
        }
        backlog.remove_update(&call("b", "refused")?);
        for event in [
            json!({"type": "LAUNCH", "launch": {"task": task("a")}}),
            json!({"type": "LAUNCH_GROUP", "launch_group": {"task_group": {"tasks": [task("b")]}}}),
            json!({"type": "ACKNOWLEDGED", "acknowledged": status("a", "1")}),
            json!({"type": "SHUTDOWN"}),
        ] {
            backlog.note(EventSummary::of(&event)?);
        }

        let renewed = call("a", "1")?.renewed(backlog);
        let expected = json!({
            "unacknowledged_tasks": [task("b")],
            "unacknowledged_updates": [{"status": status("a", "2")}],
        });
        assert_eq!((&renewed["type"], &renewed["subscribe"]), (&json!("SUBSCRIBE"), &expected));
        Ok(())
    }
}
