//! The master's stores, and the questions that span several of them.
//!
//! Each store owns its rows and its indexes. Nothing here changes one, apart from restoring it.

use std::collections::BTreeMap;

use isopod_offers_allocator::{Quantities, Role, is_within};
use serde::Deserialize;
use serde_json::Value;

use crate::Batch;
use crate::agents::{Agent, Agents};
use crate::cluster::{Namespaces, TaskPods, Usage};
use crate::frameworks::Frameworks;
use crate::messages::{TaskState, Unavailability};
use crate::policy::StoredPolicy;
use crate::records::RecordId;
use crate::resources::{Amount, Resources};
use crate::tasks::{Task, Tasks};
use crate::workloads::{Workload, Workloads};

#[derive(Debug, Default)]
pub(crate) struct State {
    // These have records.
    pub(crate) policy: StoredPolicy,
    pub(crate) agents: Agents,
    pub(crate) frameworks: Frameworks,
    pub(crate) workloads: Workloads,
    pub(crate) tasks: Tasks,

    // These mirror the cluster's objects.
    pub(crate) pods: TaskPods,
    pub(crate) usage: Usage,
    pub(crate) namespaces: Namespaces,
}

/// The room on an agent.
#[derive(Debug, Default)]
pub(crate) struct Vacancy {
    pub(crate) resources: Resources,
    /// The number of further pods that fit.
    pub(crate) slots: usize,
}

impl State {
    /// Hands the state of a record to its store.
    pub(crate) fn restore(&mut self, id: RecordId, row: Value, now: i64) -> serde_json::Result<()> {
        match id {
            RecordId::Policy => self.policy.restore(Deserialize::deserialize(row)?),
            RecordId::Agent(name) => self.agents.restore(name, Deserialize::deserialize(row)?),
            RecordId::Framework(id) => {
                self.frameworks.restore(id, Deserialize::deserialize(row)?, now)
            }
            RecordId::Workload(name) => {
                self.workloads.restore(name, Deserialize::deserialize(row)?)
            }
            RecordId::Task(key) => self.tasks.restore(key, Deserialize::deserialize(row)?),
        }
        Ok(())
    }

    /// Adds every record that has changed to a batch.
    pub(crate) fn save(&mut self, batch: &mut Batch) {
        self.policy.save(batch);
        self.agents.save(batch);
        self.frameworks.save(batch);
        self.workloads.save(batch);
        self.tasks.save(batch);
    }

    /// Returns the part of an agent that no task and no pod uses. Offers do not count.
    ///
    /// A task is charged to the pools that its resources came from. Any other pod knows nothing of
    /// reservations, so it is charged to the unreserved pool first.
    pub(crate) fn vacancy(&self, name: &str, agent: &Agent) -> Vacancy {
        let mut resources = agent.total();
        let mut pods = 0;
        for (_, workload) in self.workloads.on_agent(name) {
            resources.subtract(&workload.held);
            pods += 1;
        }

        let mut foreign =
            Amount { scalars: Quantities::ZERO, ports: self.usage.node_ports().clone() };
        for (key, usage) in self.usage.on_node(name) {
            let workload = self.workloads.of_pod(key).filter(|workload| workload.agent == name);
            foreign.scalars += match workload {
                // A task's pod may be larger than its tasks, until it has ended or been resized.
                Some(workload) => {
                    usage.scalars.max(workload.pending_size) - workload.held.requests()
                }
                None => usage.scalars,
            };
            foreign.ports = foreign.ports.union(&usage.ports);
            pods += usize::from(workload.is_none());
        }

        resources.subtract_anywhere(foreign);
        Vacancy { resources, slots: agent.node.slots.saturating_sub(pods) }
    }

    /// Returns the roles that have a weight, a quota or a reservation.
    pub(crate) fn roles(&self) -> Vec<Role<'_>> {
        let mut roles = BTreeMap::new();
        for (name, weight) in &self.policy.weights {
            roles.entry(name.as_str()).or_insert(Role::new(name)).weight = *weight;
        }
        for (name, quota) in &self.policy.quotas {
            let role = roles.entry(name).or_insert(Role::new(name));
            role.guarantee = quota.guarantee();
            role.limit = quota.limit();
        }
        for (_, agent) in self.agents.existing() {
            for (name, _, amount) in agent.record.reserved.reservations() {
                roles.entry(name).or_insert(Role::new(name)).reserved += amount.scalars;
            }
        }
        roles.into_values().collect()
    }

    /// Returns the amount that counts against the quota of a role: the unreserved resources of its
    /// subtree's tasks, and all that is reserved for that subtree.
    pub(crate) fn consumed_by(&self, role: &str) -> Quantities {
        let workloads = self.workloads.values().filter(|workload| is_within(&workload.role, role));
        let used = workloads.map(|workload| workload.held.sum(|pool| pool.role.is_none()));
        let roles = self.roles().into_iter().filter(|own| is_within(own.name, role));
        used.chain(roles.map(|own| own.reserved)).sum()
    }

    /// Returns the time from which an agent is unavailable, by its schedule or else by a cordon.
    pub(crate) fn unavailability(&self, name: &str) -> Option<Unavailability> {
        let agent = self.agents.get(name)?;
        self.policy.scheduled_unavailability(name, agent).or(agent.cordon())
    }

    /// Returns a framework's custom executors on an agent that can still take tasks.
    pub(crate) fn running_executors<'a>(
        &'a self,
        framework: &'a str,
        agent: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Workload)> + use<'a> {
        self.workloads.on_agent(agent).filter(move |(_, workload)| {
            workload.is_custom
                && workload.framework == framework
                && workload.stop.is_none()
                && !self.pods.has_ended(&workload.pod)
        })
    }

    /// Returns a task's state as the APIs show it.
    pub(crate) fn shown_state(&self, task: &Task) -> TaskState {
        task.shown_state(&self.workloads, &self.agents)
    }
}
