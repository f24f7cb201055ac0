//! The offers that frameworks have not answered.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use crate::context::Context;
use crate::messages::outline::{self, Allocation, Single};
use crate::messages::{Capability, Id, SchedulerEvent};
use crate::resources::Resources;
use crate::state::State;

#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) framework: String,
    pub(crate) agent: String,
    pub(crate) role: String,
    pub(crate) resources: Resources,
    pub(super) made_at: i64,
}

impl Offer {
    /// Returns the Offer message.
    pub(crate) fn message<'a>(&'a self, id: &'a str, state: &'a State) -> outline::Offer<'a> {
        let agent = &state.agents[&self.agent];
        let framework = &state.frameworks[&self.framework];
        let executors = state.running_executors(&self.framework, &self.agent);
        let executor_ids = executors.filter_map(|(_, workload)| workload.executor_id());
        // An older framework compares resources whole, and would not find its own in the offer.
        let role = framework.info.has(Capability::MultiRole).then_some(self.role.as_str());

        outline::Offer {
            id: Single { value: id },
            framework_id: Single { value: &self.framework },
            agent_id: Single { value: &self.agent },
            hostname: &self.agent,
            resources: self.resources.outlines(framework.is_refined(), role),
            attributes: agent.attributes(),
            executor_ids: executor_ids.map(|id| Single { value: id.as_str() }).collect(),
            url: agent.url(),
            allocation_info: role.map(|role| Allocation { role }),
            unavailability: state.unavailability(&self.agent),
        }
    }
}

/// The outstanding offers, by their IDs.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    offers: BTreeMap<String, Offer>,
    /// The offers of each agent, the oldest first.
    by_agent: BTreeMap<String, Vec<String>>,
    by_framework: BTreeMap<String, BTreeSet<String>>,
}

impl Deref for Offers {
    type Target = BTreeMap<String, Offer>;

    fn deref(&self) -> &Self::Target {
        &self.offers
    }
}

impl Offers {
    pub(crate) fn on_agent<'a>(
        &'a self,
        agent: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Offer)> + use<'a> {
        self.by_agent.get(agent).into_iter().flatten().map(|id| (id, &self.offers[id]))
    }

    pub(crate) fn of_framework<'a>(
        &'a self,
        framework: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Offer)> + use<'a> {
        self.by_framework.get(framework).into_iter().flatten().map(|id| (id, &self.offers[id]))
    }

    pub(super) fn insert(&mut self, id: String, offer: Offer) {
        self.by_agent.entry(offer.agent.clone()).or_default().push(id.clone());
        self.by_framework.entry(offer.framework.clone()).or_default().insert(id.clone());
        self.offers.insert(id, offer);
    }

    /// Removes an offer. Its resources are free again at the next poll.
    pub(super) fn take(&mut self, id: &str, context: &mut Context) -> Option<Offer> {
        let offer = self.offers.remove(id)?;
        if let Some(ids) = self.by_agent.get_mut(&offer.agent) {
            ids.retain(|other| other != id);
            if ids.is_empty() {
                self.by_agent.remove(&offer.agent);
            }
        }
        if let Some(ids) = self.by_framework.get_mut(&offer.framework) {
            ids.remove(id);
            if ids.is_empty() {
                self.by_framework.remove(&offer.framework);
            }
        }

        context.queue_agent(&offer.agent);
        Some(offer)
    }

    /// Removes and returns those of the listed offers that a framework holds.
    pub(super) fn take_own(
        &mut self,
        framework: &str,
        ids: &[Id],
        context: &mut Context,
    ) -> Vec<Offer> {
        let take = |id: &Id| {
            self.get(&id.value).filter(|offer| offer.framework == framework)?;
            self.take(&id.value, context)
        };
        ids.iter().filter_map(take).collect()
    }

    /// Removes an offer, and tells its framework.
    pub(super) fn rescind(&mut self, id: &str, context: &mut Context) -> Option<Offer> {
        let offer = self.take(id, context)?;
        let event = SchedulerEvent::Rescind { offer_id: Id::new(id) };
        context.outbox.tell_scheduler(&offer.framework, &event);
        Some(offer)
    }
}
