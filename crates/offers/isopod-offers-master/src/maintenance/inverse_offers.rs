//! Inverse offers: the requests that frameworks vacate an agent which will be unavailable.

use std::collections::{BTreeMap, BTreeSet};

use crate::allocator::Offers;
use crate::context::Context;
use crate::messages::state::{InverseOffer, InverseOfferStatus, InverseVerdict};
use crate::messages::{Id, InverseAnswer, Nanos, SchedulerEvent, Unavailability};
use crate::state::State;

/// The latest inverse offer of each framework, by agent and then by framework.
#[derive(Debug, Default)]
pub(crate) struct InverseOffers(BTreeMap<String, BTreeMap<String, Entry>>);

#[derive(Debug)]
struct Entry {
    message: InverseOffer,
    /// The time at which it is made again, once the framework has answered.
    repeat_at: Option<i64>,
    status: InverseOfferStatus,
}

impl InverseOffers {
    /// Returns the inverse offers that a framework has not answered.
    pub(crate) fn outstanding(&self, framework: &str) -> Vec<&InverseOffer> {
        let own = self.0.values().filter_map(|entries| entries.get(framework));
        own.filter(|entry| entry.repeat_at.is_none()).map(|entry| &entry.message).collect()
    }

    /// Returns the latest answer of each framework that was asked to vacate an agent.
    pub(crate) fn statuses<'a>(
        &'a self,
        agent: &str,
    ) -> impl Iterator<Item = &'a InverseOfferStatus> + use<'a> {
        self.0.get(agent).into_iter().flatten().map(|(_, entry)| &entry.status)
    }

    pub(crate) fn answer(
        &mut self,
        framework: &str,
        body: &InverseAnswer,
        verdict: InverseVerdict,
        now: i64,
    ) {
        for entry in self.0.values_mut().filter_map(|entries| entries.get_mut(framework)) {
            if body.inverse_offer_ids.contains(&entry.message.id) {
                entry.repeat_at = Some(now + body.filters.refusal_ms());
                entry.status.status = verdict;
                entry.status.timestamp = Nanos::from_milliseconds(now);
            }
        }
    }

    pub(crate) fn forget_framework(&mut self, framework: &str) {
        for entries in self.0.values_mut() {
            entries.remove(framework);
        }
    }

    pub(crate) fn forget_agent(&mut self, agent: &str) {
        self.0.remove(agent);
    }

    /// Asks each framework that has tasks or offers on an unavailable agent to vacate it.
    pub(super) fn update(
        &mut self,
        agent: &str,
        state: &State,
        offers: &Offers,
        context: &mut Context,
    ) {
        let unavailability = state.unavailability(agent);
        self.rescind_outdated(agent, unavailability, context);
        let Some(unavailability) = unavailability else {
            return self.forget_agent(agent);
        };

        let now = context.now;
        let entries = self.0.entry(agent.to_owned()).or_default();
        let using = state.workloads.on_agent(agent).map(|(_, workload)| &workload.framework);
        let offered = offers.on_agent(agent).map(|(_, offer)| &offer.framework);
        for framework in using.chain(offered).collect::<BTreeSet<_>>() {
            let old = entries.get(framework);
            let is_due = old.is_none_or(|old| old.repeat_at.is_some_and(|time| time <= now));
            if !is_due || !context.outbox.has_scheduler(framework) {
                continue;
            }

            let message = InverseOffer {
                id: Id { value: context.ids.uuid() },
                framework_id: Id::new(framework),
                agent_id: Id::new(agent),
                unavailability,
            };
            let event = SchedulerEvent::InverseOffers { inverse_offers: [&message] };
            context.outbox.tell_scheduler(framework, &event);

            let unanswered = InverseOfferStatus {
                status: InverseVerdict::Unknown,
                framework_id: Id::new(framework),
                timestamp: Nanos::from_milliseconds(now),
            };
            let status = entries.remove(framework).map_or(unanswered, |old| old.status);
            entries.insert(framework.clone(), Entry { message, repeat_at: None, status });
        }
    }

    fn rescind_outdated(
        &mut self,
        agent: &str,
        current: Option<Unavailability>,
        context: &mut Context,
    ) {
        let Some(entries) = self.0.get_mut(agent) else {
            return;
        };
        entries.retain(|framework, entry| {
            let is_current = Some(entry.message.unavailability) == current;
            if !is_current && entry.repeat_at.is_none() {
                let event =
                    SchedulerEvent::RescindInverseOffer { inverse_offer_id: &entry.message.id };
                context.outbox.tell_scheduler(framework, &event);
            }
            is_current
        });
    }
}
