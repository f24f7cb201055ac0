//! Links the records that a new master has read.
//!
//! The last batch may have been stored in part. Then none of its effects has happened, so a launch
//! that lacks one of its records is dropped.

use std::collections::BTreeMap;

use super::Supervisor;
use crate::messages::{Reason, TaskState};
use crate::tasks::Outcome;

impl Supervisor<'_> {
    pub(crate) fn finish_restore(&mut self) {
        let message = "the master failed during the launch";
        let interrupted = Outcome::new(TaskState::Dropped, Reason::MasterDisconnected, message);

        for name in self.workloads.names() {
            if !self.frameworks.contains_key(&self.workloads[&name].framework) {
                self.workloads.remove(&name, self.context);
            }
        }

        let mut stored_tasks: BTreeMap<String, usize> = BTreeMap::new();
        for task in self.tasks.values() {
            *stored_tasks.entry(task.workload.clone()).or_default() += 1;
        }
        self.link_tasks(&interrupted);

        for name in self.workloads.names() {
            self.workloads.recount(&name, self.tasks, self.context);
            let workload = &self.workloads[&name];
            let containers = workload.manifest.as_ref().map_or(0, |it| it.container_count());
            let lacks_tasks = containers > stored_tasks.get(&name).copied().unwrap_or(0);
            if lacks_tasks && !workload.has_subscribed {
                self.finish(&name, &interrupted);
            }
        }

        let frameworks = self.frameworks;
        for (id, _) in frameworks.iter().filter(|(_, framework)| framework.is_removed()) {
            self.stop_framework(id);
        }
    }

    /// Gives each task to its workload. One without a workload ends as `interrupted`.
    fn link_tasks(&mut self, interrupted: &Outcome) {
        for key in self.tasks.keys().cloned().collect::<Vec<_>>() {
            let task = &self.tasks[&key];
            if !self.frameworks.contains_key(&key.framework) {
                self.tasks.discard(&key);
            } else if task.state.is_terminal() {
                continue;
            } else if self.workloads.contains_key(&task.workload) {
                self.workloads.transient(&task.workload).tasks.insert(key.task);
            } else {
                self.transition(&key, interrupted);
            }
        }
    }
}
