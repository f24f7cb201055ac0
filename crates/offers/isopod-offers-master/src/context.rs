//! The clock, the IDs, the output and the queues of work, which every part of the master uses.

use std::collections::BTreeSet;

use crate::Request;
use crate::ids::IdGenerator;
use crate::outbox::Outbox;

#[derive(Debug, Default)]
pub(crate) struct Context {
    /// Milliseconds since the Unix epoch.
    pub(crate) now: i64,
    pub(crate) ids: IdGenerator,
    pub(crate) outbox: Outbox,
    /// The agents whose free resources must be counted again.
    pub(crate) stale_agents: BTreeSet<String>,
    /// The workloads that must be compared with their pods again.
    pub(crate) stale_workloads: BTreeSet<String>,
}

impl Context {
    pub(crate) fn request(&mut self, request: Request) {
        self.outbox.request(request, self.now);
    }

    pub(crate) fn queue_agent(&mut self, name: &str) {
        self.stale_agents.insert(name.to_owned());
    }

    pub(crate) fn queue_workload(&mut self, name: &str) {
        self.stale_workloads.insert(name.to_owned());
    }
}
