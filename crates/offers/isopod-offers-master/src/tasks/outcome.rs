//! A task's state with its explanation, and the status that reports it.

use serde::{Deserialize, Serialize};

use super::TaskKey;
use crate::frameworks::Framework;
use crate::messages::{Capability, Double, Id, Reason, Source, TaskState, TaskStatus};

const MESSAGE_BYTES_MAX: usize = 4096;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) state: TaskState,
    reason: Reason,
    message: String,
}

impl Outcome {
    pub(crate) fn new(state: TaskState, reason: Reason, message: impl Into<String>) -> Self {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self { state, reason, message }
    }

    /// Returns an outcome for which Mesos has no reason.
    pub(crate) fn because(state: TaskState, message: impl Into<String>) -> Self {
        Self::new(state, Reason::Unspecified, message)
    }

    pub(crate) fn plain(state: TaskState) -> Self {
        Self::because(state, "")
    }

    /// Returns the status from the master, in the states that the framework knows.
    pub(crate) fn status(
        &self,
        key: &TaskKey,
        agent_id: Option<Id>,
        framework: &Framework,
        now: i64,
    ) -> TaskStatus {
        let is_aware = framework.info.has(Capability::PartitionAware);
        TaskStatus {
            task_id: Id::new(&key.task),
            agent_id,
            state: if is_aware { self.state } else { self.state.without_partitions() },
            source: Some(Source::Master),
            reason: Some(self.reason.clone()).filter(|reason| *reason != Reason::Unspecified),
            message: Some(self.message.clone()).filter(|message| !message.is_empty()),
            timestamp: Some(Double::seconds(now)),
            ..TaskStatus::default()
        }
    }
}
