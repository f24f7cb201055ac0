//! Makes, declines and rescinds offers. None of its state is stored.
//!
//! Offers are optimistic: the pod scheduler does not know them, and may bind a pod to their room.
//! So whenever something changes on an agent, its room is counted again from the [`State`], and the
//! offers that no longer fit are rescinded. Older offers get the room first.

mod constraints;
mod demand;
mod offers;
mod round;

use std::collections::BTreeMap;

pub(crate) use demand::Demand;
pub(crate) use offers::{Offer, Offers};

use crate::context::Context;
use crate::error::{Checked, FieldError, require};
use crate::frameworks::Frameworks;
use crate::messages::{Decline, Id, OffersEvent};
use crate::state::{State, Vacancy};

/// The shortest refusal of an unused offer, which gives the other frameworks their turn.
pub(crate) const REFUSAL_MIN_MS: i64 = 250;
/// The time after which an unanswered offer is rescinded, if another framework wants offers.
const OFFER_TIMEOUT_MS: i64 = 60_000;
const TIMEOUT_REFUSAL_MS: i64 = 5000;
/// Rounds are a millisecond apart for each of these many agents and pods, which bounds their cost.
const OBJECTS_PER_PAUSE_MS: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Allocator {
    /// By the framework's ID.
    demands: BTreeMap<String, Demand>,
    /// The room on each agent that is neither used nor offered.
    vacancies: BTreeMap<String, Vacancy>,
    offers: Offers,
    offer_count: u64,
    needs_round: bool,
    next_round: i64,
}

impl Allocator {
    pub(crate) fn offers(&self) -> &Offers {
        &self.offers
    }

    /// Returns the time of the next round, if anything has changed since the last.
    pub(crate) fn next_round(&self) -> Option<i64> {
        self.needs_round.then_some(self.next_round)
    }

    /// Gives the restored frameworks their roles, which count even before they subscribe.
    pub(crate) fn recover(&mut self, frameworks: &Frameworks) {
        for (id, framework) in
            frameworks.iter().filter(|(_, it)| it.is_recovered && !it.is_removed())
        {
            self.demands.insert(id.clone(), Demand::recovered(&framework.info));
        }
    }

    /// Takes the demand of a new scheduler. The offers of its predecessor are void.
    pub(crate) fn subscribe(&mut self, framework: &str, demand: Demand, context: &mut Context) {
        self.disconnect(framework, context);
        self.demands.insert(framework.to_owned(), demand);
        self.needs_round = true;
    }

    /// Takes the demand of UPDATE_FRAMEWORK, and rescinds the offers for roles that it has left.
    pub(crate) fn update(&mut self, framework: &str, demand: Demand, context: &mut Context) {
        let offers = self.offers.of_framework(framework);
        for id in ids(offers.filter(|(_, offer)| !demand.roles.contains_key(&offer.role))) {
            self.offers.rescind(&id, context);
        }
        self.demands.entry(framework.to_owned()).or_default().update(demand);
        self.needs_round = true;
    }

    /// Takes back the offers of a framework that has lost its scheduler.
    pub(crate) fn disconnect(&mut self, framework: &str, context: &mut Context) {
        for id in ids(self.offers.of_framework(framework)) {
            self.offers.take(&id, context);
        }
        if let Some(demand) = self.demands.get_mut(framework) {
            demand.is_connected = false;
        }
    }

    pub(crate) fn remove(&mut self, framework: &str, context: &mut Context) {
        self.disconnect(framework, context);
        self.demands.remove(framework);
    }

    /// Stops or resumes the offers for the named roles, or for all if none is named.
    pub(crate) fn set_suppressed(
        &mut self,
        framework: &str,
        roles: &[String],
        is_suppressed: bool,
    ) -> Checked<()> {
        self.demands
            .entry(framework.to_owned())
            .or_default()
            .set_suppressed(roles, is_suppressed)?;
        self.needs_round |= !is_suppressed;
        Ok(())
    }

    /// Takes the offers of one ACCEPT as one. Even if that fails, they are no longer outstanding.
    pub(crate) fn accept(
        &mut self,
        framework: &str,
        ids: &[Id],
        context: &mut Context,
    ) -> Checked<Offer> {
        let mut offers = self.offers.take_own(framework, ids, context);
        let is_complete = offers.len() == ids.len();
        let merged = offers.pop().filter(|_| is_complete);
        let mut merged =
            merged.ok_or_else(|| FieldError::new("", "an offer is no longer valid"))?;

        for offer in offers {
            let is_alike = offer.agent == merged.agent && offer.role == merged.role;
            require(is_alike, "", "the offers of one ACCEPT must have one agent and one role")?;
            merged.resources.add(&offer.resources);
        }
        Ok(merged)
    }

    pub(crate) fn decline(&mut self, framework: &str, body: &Decline, context: &mut Context) {
        let duration_ms = body.filters.refusal_ms().max(REFUSAL_MIN_MS);
        for offer in self.offers.take_own(framework, &body.offer_ids, context) {
            self.refuse(&offer, duration_ms, context.now);
        }
    }

    /// Keeps the resources of a returned offer from its framework for some time.
    pub(crate) fn refuse(&mut self, offer: &Offer, duration_ms: i64, now: i64) {
        if duration_ms > 0
            && !offer.resources.is_empty()
            && let Some(demand) = self.demands.get_mut(&offer.framework)
        {
            demand.refuse(offer, now + duration_ms);
        }
    }

    /// Returns the number of further pods that fitted an agent when it was last counted.
    pub(crate) fn free_slots(&self, agent: &str) -> usize {
        self.vacancies.get(agent).map_or(0, |vacancy| vacancy.slots)
    }

    /// Offers an agent afresh to every framework, after a change that filters cannot see.
    pub(crate) fn reoffer(&mut self, agent: &str, context: &mut Context) {
        for id in ids(self.offers.on_agent(agent)) {
            self.offers.rescind(&id, context);
        }
        for demand in self.demands.values_mut() {
            demand.clear_filters(agent);
        }
        context.queue_agent(agent);
    }

    /// Takes back all offers, so that a new weight or quota applies at once.
    pub(crate) fn rescind_all(&mut self, context: &mut Context) {
        for id in ids(self.offers.iter()) {
            self.offers.rescind(&id, context);
        }
        self.needs_round = true;
    }

    /// Counts an agent's room again, and rescinds the offers that no longer fit.
    pub(crate) fn recount(&mut self, name: &str, state: &State, context: &mut Context) {
        let Some(agent) = state.agents.get(name) else {
            return;
        };
        let mut vacancy = state.vacancy(name, agent);
        if !agent.is_active() || vacancy.slots == 0 {
            vacancy.resources = Default::default();
        }

        for id in ids(self.offers.on_agent(name)) {
            let offered = &self.offers[&id].resources;
            if vacancy.resources.contains(offered) {
                vacancy.resources.subtract(offered);
            } else {
                self.offers.rescind(&id, context);
            }
        }
        // The count already lacks the rescinded offers.
        context.stale_agents.remove(name);

        if agent.exists() {
            self.vacancies.insert(name.to_owned(), vacancy);
        } else {
            self.vacancies.remove(name);
        }
        self.needs_round = true;
    }

    pub(crate) fn expire_filters(&mut self, now: i64) {
        for demand in self.demands.values_mut() {
            self.needs_round |= demand.expire_filters(now);
        }
    }

    /// Rescinds the old offers that another framework may want.
    pub(crate) fn expire_offers(&mut self, context: &mut Context) {
        let now = context.now;
        let is_contested = |offer: &Offer| {
            self.demands.iter().any(|(id, demand)| *id != offer.framework && demand.wants_offers())
        };
        let old = self.offers.iter().filter(|(_, offer)| now >= offer.made_at + OFFER_TIMEOUT_MS);

        for id in ids(old.filter(|(_, offer)| is_contested(offer))) {
            if let Some(offer) = self.offers.rescind(&id, context) {
                self.refuse(&offer, TIMEOUT_REFUSAL_MS, now);
            }
        }
    }

    /// Runs a round if one is due, and sends each framework its offers in one event.
    pub(crate) fn allocate(&mut self, master_id: &str, state: &State, context: &mut Context) {
        if self.next_round().is_none_or(|time| context.now < time) {
            return;
        }
        let objects = state.agents.len() + state.workloads.len();
        self.next_round = context.now + 1 + (objects / OBJECTS_PER_PAUSE_MS) as i64;
        self.needs_round = false;

        let mut made: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for offer in self.plan(state, context.now) {
            self.charge(&offer);
            let id = format!("{master_id}-O{}", self.offer_count);
            made.entry(offer.framework.clone()).or_default().push(id.clone());
            self.offers.insert(id, offer);
        }

        for (framework, ids) in made {
            let messages = ids.iter().map(|id| self.offers[id].message(id, state)).collect();
            context.outbox.send_offers(&framework, &OffersEvent::new(messages));
        }
    }

    /// Counts a new offer against its agent and its framework.
    fn charge(&mut self, offer: &Offer) {
        self.offer_count += 1;
        if let Some(vacancy) = self.vacancies.get_mut(&offer.agent) {
            vacancy.resources.subtract(&offer.resources);
        }
        let demand = self.demands.get_mut(&offer.framework);
        if let Some(role) = demand.and_then(|demand| demand.roles.get_mut(&offer.role)) {
            role.offer_count += 1;
        }
    }
}

/// Returns the IDs of some offers, so that these can be removed.
fn ids<'a>(offers: impl Iterator<Item = (&'a String, &'a Offer)>) -> Vec<String> {
    offers.map(|(id, _)| id.clone()).collect()
}
