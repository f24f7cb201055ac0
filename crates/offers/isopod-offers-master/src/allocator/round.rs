//! Describes the cluster to `isopod-offers-allocator`, and turns its grants into offers.
//!
//! That crate decides whose turn it is, and sees only scalars. Ports, the pools of reservations and
//! the frameworks' filters are known only here.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_types::Meta;
use isopod_offers_allocator::{Agent, Client, Grant, Quantities, Round, allocate};

use super::demand::Demand;
use super::{Allocator, Offer};
use crate::resources::Resources;
use crate::state::State;

/// A framework's ID and one of its roles.
pub(crate) type ClientKey<'a> = (&'a str, &'a str);

impl Allocator {
    /// Returns the offers of one round, without making them.
    pub(super) fn plan(&self, state: &State, now: i64) -> Vec<Offer> {
        let vacancies = self.vacancies.iter().map(|(name, vacancy)| (name, &vacancy.resources));
        let agents: Vec<_> = vacancies.filter(|(_, free)| !free.is_empty()).collect();
        if agents.is_empty() || !self.demands.values().any(Demand::wants_offers) {
            return Vec::new();
        }

        let (keys, clients): (Vec<_>, Vec<_>) = self.clients(state).into_iter().unzip();
        let round = Round {
            total: state.agents.capacity(),
            roles: state.roles(),
            clients,
            agents: agents.iter().map(|(_, free)| scalars(free)).collect(),
        };

        // A search can ask about every pair of a client and an agent, so both are looked up once.
        let nodes: Vec<_> =
            agents.iter().map(|(name, _)| state.agents[*name].node.meta()).collect();
        let membership =
            |(framework, role): &ClientKey<'_>| self.demands.get(*framework)?.roles.get(*role);
        let memberships: Vec<_> = keys.iter().map(membership).collect();
        let mut accepts = |grant: &Grant| {
            let pools = &round.agents[grant.agent].reserved;
            let reserved: Quantities = grant.reserved.iter().map(|index| pools[*index].1).sum();
            memberships[grant.client]
                .is_some_and(|role| role.accepts(nodes[grant.agent], grant.unreserved, reserved))
        };

        // An agent's unreserved ports go with the first offer of its unreserved resources.
        let mut has_given_ports = BTreeSet::new();
        let offer = |grant: Grant| {
            let (agent, free) = agents[grant.agent];
            let (framework, role) = keys[grant.client];
            let takes_ports = !grant.unreserved.is_zero() && has_given_ports.insert(grant.agent);
            Offer {
                framework: framework.into(),
                agent: agent.clone(),
                role: role.into(),
                resources: granted(&grant, free, takes_ports),
                made_at: now,
            }
        };
        allocate(&round, &mut accepts).into_iter().map(offer).collect()
    }

    /// Returns each framework in each role that it is subscribed to or holds resources in.
    ///
    /// An outstanding offer counts as held, or a framework that sits on offers would get them all.
    pub(crate) fn clients<'a>(&'a self, state: &'a State) -> BTreeMap<ClientKey<'a>, Client<'a>> {
        let mut clients = BTreeMap::new();
        for (framework, demand) in &self.demands {
            for (role, membership) in &demand.roles {
                let is_active = demand.is_connected && !membership.is_suppressed;
                let client =
                    Client { role, is_active, offers: membership.offer_count, ..Client::default() };
                clients.insert((framework.as_str(), role.as_str()), client);
            }
        }

        let used = state.workloads.values().map(|it| (&it.framework, &it.role, &it.held));
        let offered = self.offers.values().map(|it| (&it.framework, &it.role, &it.resources));
        for (framework, role, resources) in used.chain(offered) {
            let client =
                clients.entry((framework, role)).or_insert(Client { role, ..Client::default() });
            client.unreserved += resources.sum(|pool| pool.role.is_none());
            client.reserved += resources.sum(|pool| pool.role.is_some());
        }
        clients
    }
}

fn scalars(free: &Resources) -> Agent<'_> {
    let reserved = free.reservations().map(|(role, _, amount)| (role, amount.scalars));
    Agent { unreserved: free.unreserved_part().scalars, reserved: reserved.collect() }
}

/// Returns the part of an agent's free resources that a grant stands for.
fn granted(grant: &Grant, free: &Resources, takes_ports: bool) -> Resources {
    let ports = if takes_ports { free.unreserved_part().ports } else { Default::default() };
    let mut resources = Resources::unreserved(grant.unreserved, ports);
    for (index, (_, pool, amount)) in free.reservations().enumerate() {
        if grant.reserved.contains(&index) {
            resources.add(&Resources::new(pool.clone(), amount.clone()));
        }
    }
    resources
}
