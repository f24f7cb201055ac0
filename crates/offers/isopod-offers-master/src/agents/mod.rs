//! Agents: the Kubernetes nodes as frameworks see them, with their reservations and their modes.

mod node;

use std::collections::BTreeMap;
use std::ops::Deref;

use isopod_kube_types::core::Node;
use isopod_kube_types::{Key, Meta};
use isopod_offers_allocator::Quantities;
use node::Publication;
pub(crate) use node::{HARD_EFFECTS, NodeSummary};
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::messages::outline::{Address, Attribute, Single, Url};
use crate::messages::state::{AgentInfo, DrainConfig};
use crate::messages::{Id, Nanos, SchedulerEvent, Unavailability};
use crate::policy::Policy;
use crate::ports::Ports;
use crate::records::{RecordId, Table};
use crate::reservations::Operation;
use crate::resources::{Amount, Pool, Resources, reserved_annotation};
use crate::{Batch, Refusal, Request};

const PORTS: (u32, u32) = (31_000, 32_000);
pub(crate) const EXECUTOR_PORT: u16 = 5051;
/// The time for which a node may be not ready before its tasks are reported.
const UNREACHABLE_MS: i64 = 60_000;

/// The durable part of an agent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AgentRecord {
    /// Reservations and persistent volumes.
    pub(crate) reserved: Resources,
    /// The namespace of each claim that a volume has been given.
    pub(crate) claims: BTreeMap<String, String>,
    /// Claims of destroyed volumes, by name and namespace, until they are deleted.
    pub(crate) obsolete_claims: BTreeMap<String, String>,
    /// Operations whose status the framework has not acknowledged.
    pub(crate) operations: Vec<Operation>,
    pub(crate) is_deactivated: bool,
    pub(crate) drain: Option<Drain>,
}

/// The settings of DRAIN_AGENT.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Drain {
    pub(crate) max_grace_ms: Option<i64>,
    pub(crate) mark_gone: bool,
}

impl Drain {
    pub(crate) fn config(self) -> DrainConfig {
        let max_grace_period = self.max_grace_ms.map(Nanos::from_milliseconds);
        DrainConfig { max_grace_period, mark_gone: self.mark_gone }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Agent {
    pub(crate) record: AgentRecord,
    pub(crate) node: NodeSummary,
    pub(crate) registered_at: i64,
    /// Whether START_MAINTENANCE has taken its machine down.
    pub(crate) is_down: bool,
    pub(crate) is_unreachable: bool,
    cordoned_at: Option<i64>,
    not_ready_since: Option<i64>,
}

impl Agent {
    /// Returns whether it has a Node. Its record stays without one, in case that registers again.
    pub(crate) fn exists(&self) -> bool {
        !self.node.name().is_empty()
    }

    /// Returns whether it is up, and no operator has taken it out of service.
    pub(crate) fn is_activated(&self) -> bool {
        self.node.is_ready && !self.node.is_cordoned && !self.record.is_deactivated && !self.is_down
    }

    /// Returns whether its resources may be offered.
    pub(crate) fn is_active(&self) -> bool {
        // A node of isopod is about to publish its task image, without which a task would fail.
        let is_starting = self.node.is_isopod && self.node.runtime.is_none();
        self.is_activated() && !self.node.is_tainted() && !is_starting
    }

    /// Returns whether its tasks must go.
    pub(crate) fn is_vacating(&self) -> bool {
        self.is_down || self.record.drain.is_some()
    }

    /// Returns the unavailability that a cordon stands for.
    pub(crate) fn cordon(&self) -> Option<Unavailability> {
        let start = Nanos::from_milliseconds(self.cordoned_at?);
        Some(Unavailability { start, duration: None })
    }

    /// Returns the node's labels as Attribute messages.
    pub(crate) fn attributes(&self) -> Vec<Attribute<'_>> {
        let labels = self.node.meta().labels.iter();
        labels
            .map(|(name, value)| Attribute {
                name,
                r#type: "TEXT",
                text: Single { value: &**value },
            })
            .collect()
    }

    pub(crate) fn info<'a>(&'a self, name: &'a str, is_refined: bool) -> AgentInfo<'a> {
        AgentInfo {
            id: Id::new(name),
            hostname: name,
            port: EXECUTOR_PORT,
            attributes: self.attributes(),
            resources: self.without_reservations().messages(is_refined, None),
        }
    }

    /// Returns the Url message, if the node has an address.
    pub(crate) fn url(&self) -> Option<Url<'_>> {
        let ip = self.node.address.as_deref()?;
        let address = Address { hostname: self.node.name(), ip, port: EXECUTOR_PORT };
        Some(Url { scheme: "http", address })
    }

    /// Returns its capacity, divided into the unreserved pool and the reservations.
    pub(crate) fn total(&self) -> Resources {
        let mut total = self.without_reservations();
        total.subtract(&self.record.reserved.moved(|_| Pool::default()));
        total.add(&self.record.reserved);

        // A node may have shrunk below its reservations.
        let excess = total.sum(|_| true) - self.node.capacity;
        total.subtract_anywhere(Amount { scalars: excess, ports: Ports::default() });
        total
    }

    fn without_reservations(&self) -> Resources {
        Resources::unreserved(self.node.capacity, Ports::from_ranges(vec![PORTS]))
    }
}

/// A change of an agent that subscribers hear of.
pub(crate) enum Membership {
    Added,
    Removed,
}

/// The agents that have a Node or a record, by name.
#[derive(Debug, Default)]
pub(crate) struct Agents(Table<String, Agent>);

impl Deref for Agents {
    type Target = BTreeMap<String, Agent>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Agents {
    pub(crate) fn restore(&mut self, name: String, record: AgentRecord) {
        self.0.unstored().entry(name).or_default().record = record;
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        for (name, agent) in self.0.take_changes() {
            let record = agent.map(|agent| &agent.record);
            RecordId::Agent(name).write(record.filter(|it| **it != AgentRecord::default()), batch);
        }
    }

    /// Returns the agents that have a Node.
    pub(crate) fn existing(&self) -> impl Iterator<Item = (&String, &Agent)> {
        self.iter().filter(|(_, agent)| agent.exists())
    }

    pub(crate) fn exists(&self, name: &str) -> bool {
        self.get(name).is_some_and(Agent::exists)
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.keys().cloned().collect()
    }

    pub(crate) fn capacity(&self) -> Quantities {
        self.values().map(|agent| agent.node.capacity).sum()
    }

    /// Returns the agent that a call's `agent_id` names.
    pub(crate) fn named(&self, id: &Id) -> Result<&Agent, Refusal> {
        let unknown = || Refusal::Invalid(format!("agent_id: there is no agent {:?}", id.value));
        self.get(&id.value).ok_or_else(unknown)
    }

    /// Returns an agent's record to change. It is stored, and the agent is counted again.
    pub(crate) fn edit_record(&mut self, name: &str, context: &mut Context) -> &mut AgentRecord {
        context.queue_agent(name);
        &mut self.0.edit(name).record
    }

    /// Returns an agent's unacknowledged operations, for changes to their timers.
    pub(crate) fn operations_mut(&mut self, name: &str) -> &mut [Operation] {
        self.0.unstored().get_mut(name).map_or(&mut [], |agent| &mut agent.record.operations)
    }

    /// Takes the current version of a Node, or `None` for one that was deleted.
    pub(crate) fn observe(
        &mut self,
        name: &str,
        node: Option<Node>,
        policy: &Policy,
        context: &mut Context,
    ) -> Option<Membership> {
        if node.is_none() && !self.exists(name) {
            return None;
        }
        let node = node.map(|node| NodeSummary::new(name, node)).unwrap_or_default();
        let agent = self.0.unstored().entry(name.to_owned()).or_default();
        if agent.node == node {
            return None;
        }

        let now = context.now;
        let is_new = !agent.exists();
        agent.cordoned_at = node.is_cordoned.then(|| agent.cordoned_at.unwrap_or(now));
        agent.not_ready_since = (!node.is_ready).then(|| agent.not_ready_since.unwrap_or(now));
        agent.node = node;
        context.queue_agent(name);
        if !agent.exists() {
            return Some(Membership::Removed);
        }

        agent.is_down = policy.is_down(name, agent);
        if is_new {
            agent.registered_at = now;
        }
        is_new.then_some(Membership::Added)
    }

    /// Follows a new maintenance schedule. Returns whether the agent has gone down or come up.
    pub(crate) fn update_down(&mut self, name: &str, policy: &Policy) -> bool {
        self.0.unstored().get_mut(name).is_some_and(|agent| {
            let is_down = policy.is_down(name, agent);
            std::mem::replace(&mut agent.is_down, is_down) != is_down
        })
    }

    /// Notes whether a node has been silent for long. Returns whether that has changed.
    pub(crate) fn update_reachability(&mut self, name: &str, now: i64) -> bool {
        self.0.unstored().get_mut(name).is_some_and(|agent| {
            let is_silent =
                agent.not_ready_since.is_some_and(|since| now >= since + UNREACHABLE_MS);
            let is_unreachable = agent.exists() && is_silent;
            std::mem::replace(&mut agent.is_unreachable, is_unreachable) != is_unreachable
        })
    }

    /// Writes to a Node whatever it and the pod scheduler need to know.
    pub(crate) fn publish(&self, name: &str, relay_url: &str, context: &mut Context) {
        let Some(agent) = self.get(name).filter(|agent| agent.exists()) else {
            return;
        };
        let reserved = reserved_annotation(agent.record.reserved.sum(|_| true));
        let wanted = Publication { relay_url, reserved, must_cordon: agent.is_vacating() };
        if let Some(patch) = agent.node.patch(&wanted) {
            context.request(Request::PatchNode(Key::new("", name), patch));
        }
    }

    /// Forgets an agent that has neither a Node nor a record. Returns whether it was one.
    pub(crate) fn forget_if_empty(&mut self, name: &str) -> bool {
        let is_empty = |agent: &Agent| !agent.exists() && agent.record == AgentRecord::default();
        self.get(name).is_some_and(is_empty) && self.0.unstored().remove(name).is_some()
    }
}

/// Tells every scheduler that an agent is lost.
pub(crate) fn announce_failure(name: &str, context: &mut Context) {
    let event =
        SchedulerEvent::Failure { agent_id: Id::new(name), executor_id: None, status: None };
    context.outbox.tell_schedulers(&event);
}
