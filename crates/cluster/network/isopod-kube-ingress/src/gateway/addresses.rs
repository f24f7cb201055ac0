//! The Gateways that can share the nodes' addresses.
//!
//! The specification lets Gateways share addresses only if all their listeners are distinct (see
//! `GatewaySpec.listeners`). Any other Gateway is *private*: it has an address inside the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use isopod_kube_types::{Condition, Conditions, Key, Meta};

use super::listeners::{check_gateway, check_port};
use super::status::PRIVATE;
use super::types::{Gateway, Listener};
use super::verdict::{ACCEPTED, PROGRAMMED};

/// Returns the private ones among the Gateways of our classes.
///
/// A Gateway that `has_service` stays private. Otherwise the deletion of an older Gateway would open
/// its routes to the internet. One that is public stays so too, and can lose only single listeners.
/// Routes and Secrets have no say, so that an address does not change with them.
pub fn private_gateways(
    gateways: &[Arc<Gateway>],
    has_service: impl Fn(&Gateway) -> bool,
) -> Vec<Arc<Gateway>> {
    let mut gateways = Vec::from_iter(gateways);
    gateways.sort_by_cached_key(|gateway| (!was_public(gateway), gateway.created(), gateway.key()));

    let mut taken = BTreeSet::new();
    let mut private = Vec::new();
    for gateway in gateways {
        let claims = BTreeSet::from_iter(claiming(gateway).map(|(_, listener)| claim(listener)));
        if has_service(gateway) || !was_public(gateway) && !taken.is_disjoint(&claims) {
            private.push(Arc::clone(gateway));
        } else {
            taken.extend(claims);
        }
    }
    private
}

/// Returns the listeners of public Gateways whose port and hostname another one holds, by position.
///
/// The listener that had them first keeps them, so that no edit takes a host from another Gateway.
pub(super) fn displaced_listeners(public: &[Arc<Gateway>]) -> Vec<(Key, usize)> {
    let mut listeners = Vec::new();
    for gateway in public {
        for (position, listener) in claiming(gateway) {
            let rank = (Standing::of(gateway, listener), gateway.created(), gateway.key());
            listeners.push((rank, position, claim(listener)));
        }
    }
    listeners.sort();

    let mut holders = BTreeMap::new();
    let mut displaced = Vec::new();
    for ((_, _, key), position, claim) in listeners {
        if *holders.entry(claim).or_insert_with(|| key.clone()) != key {
            displaced.push((key, position));
        }
    }
    displaced
}

/// The right of a listener to its port and hostname, the strongest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Accepted,
    /// It was accepted before the Gateway's last edit, which may have changed its hostname.
    Edited,
    New,
}

impl Standing {
    fn of(gateway: &Gateway, listener: &Listener) -> Self {
        let status = gateway.status.listeners.iter().find(|status| status.name == listener.name);
        match status.and_then(|status| holding(&status.conditions, ACCEPTED)) {
            Some(it) if it.observed_generation == gateway.meta().generation => Self::Accepted,
            Some(_) => Self::Edited,
            None => Self::New,
        }
    }
}

/// Returns whether the status says that a Gateway is served at the nodes' addresses.
fn was_public(gateway: &Gateway) -> bool {
    holding(&gateway.status.conditions, PROGRAMMED).is_some_and(|it| it.message != PRIVATE)
}

fn holding<'a>(conditions: &'a Conditions, name: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.r#type.as_str() == name && condition.is_true())
}

/// Returns the listeners that could be served, with their positions.
fn claiming(gateway: &Gateway) -> impl Iterator<Item = (usize, &Listener)> {
    let is_accepted = check_gateway(&gateway.spec).is_ok();
    let listeners = gateway.spec.listeners.iter().enumerate();
    listeners.filter(move |(_, listener)| is_accepted && check_port(listener).is_ok())
}

fn claim(listener: &Listener) -> (&str, &str) {
    (&listener.protocol, &listener.hostname)
}
