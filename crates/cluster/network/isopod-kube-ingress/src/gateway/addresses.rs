//! The Gateways that can share the nodes' addresses.
//!
//! The specification lets Gateways share addresses only if all their listeners are distinct (see
//! `GatewaySpec.listeners`). Any other Gateway is *private*: it has an address inside the cluster.
//!
//! A listener's status records the protocol and hostname that it holds at the nodes' addresses. That
//! record does not depend on whether the listener is served, so a missing certificate, a closed port
//! or an outage of the nodes gives the host to nobody else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use isopod_kube_types::{Key, Meta};

use super::listeners::{check_gateway, check_port};
use super::types::{Gateway, Listener};
use super::verdict::CONFLICTED;

/// The start of the message that records a listener's claim.
const HOLDS: &str = "At the nodes' addresses, this Gateway holds";

/// The verdict on a listener's claim to its port and hostname.
pub(super) struct Claim {
    pub(super) gateway: Key,
    /// The listener's position in its Gateway.
    pub(super) position: usize,
    /// False if another Gateway holds them.
    pub(super) is_held: bool,
}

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

/// Judges the listeners of public Gateways.
///
/// The Gateway that had a port and hostname first keeps them, so that no edit takes a host from another Gateway.
pub(super) fn judge_claims(public: &[Arc<Gateway>]) -> Vec<Claim> {
    let mut listeners = Vec::new();
    for gateway in public {
        for (position, listener) in claiming(gateway) {
            let own = claim_record(listener);
            let is_new = !claim_records(gateway).any(|record| record == own);
            let rank = (is_new, gateway.created(), gateway.key());
            listeners.push((rank, position, claim(listener)));
        }
    }
    listeners.sort();

    let mut holders = BTreeMap::new();
    let mut claims = Vec::new();
    for ((_, _, gateway), position, claim) in listeners {
        let is_held = *holders.entry(claim).or_insert_with(|| gateway.clone()) == gateway;
        claims.push(Claim { gateway, position, is_held });
    }
    claims
}

/// Returns the message of the condition `Conflicted` for a listener that holds its claim.
pub(super) fn claim_record(listener: &Listener) -> String {
    match claim(listener) {
        (protocol, "") => format!("{HOLDS} {protocol} without a hostname"),
        (protocol, hostname) => format!("{HOLDS} {protocol} for {hostname}"),
    }
}

fn claim_records(gateway: &Gateway) -> impl Iterator<Item = &str> {
    let conditions = gateway.status.listeners.iter().flat_map(|it| it.conditions.iter());
    let conflicts = conditions.filter(|it| it.r#type.as_str() == CONFLICTED);
    conflicts.map(|it| it.message.as_str()).filter(|message| message.starts_with(HOLDS))
}

fn was_public(gateway: &Gateway) -> bool {
    claim_records(gateway).next().is_some()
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
