//! A record of the tasks that enter and leave the queue, from which a driver derives metrics.

use crate::{Millis, Task};

/// A task's entry into the queue, or its turn.
#[derive(Debug)]
pub struct QueueEvent {
    /// The controller's name.
    pub controller: &'static str,
    /// The time that the task was queued, or `None` for its entry.
    pub waited_ms: Option<u64>,
}

/// The events since the driver last took them. It records nothing until the first [`Self::take`].
#[derive(Debug, Default)]
pub struct QueueLog {
    /// The time of the next events. A driver sets it when it wakes, before it delivers changes.
    pub now: Millis,
    events: Option<Vec<QueueEvent>>,
}

impl QueueLog {
    /// Returns the events, and records further ones.
    pub fn take(&mut self) -> Vec<QueueEvent> {
        self.events.replace(Vec::new()).unwrap_or_default()
    }

    pub(crate) fn record(&mut self, task: &Task, queued_at: Option<Millis>) {
        if let Some(events) = &mut self.events {
            let waited_ms = queued_at.map(|time| u64::try_from(self.now - time).unwrap_or(0));
            events.push(QueueEvent { controller: task.component(), waited_ms });
        }
    }
}
