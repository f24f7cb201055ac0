//! From a plan's verdicts to the status of objects.
//!
//! Each function takes the object as it is now, and returns it with its new status. It returns `None`
//! if the status is right already, or if the plan was made for another generation.

use std::sync::Arc;

use isopod_kube_types::{Condition, Conditions, Kind, Meta, Time};

use super::Plan;
use super::addresses::claim_record;
use super::listeners::{GatewayVerdict, ListenerVerdict, check_class};
use super::types::{
    GROUP, Gateway, GatewayClass, HttpRoute, ListenerStatus, ParentStatus, RouteKind,
};
use super::verdict::{ACCEPTED, CONFLICTED, Objection, PROGRAMMED, RESOLVED_REFS, condition};

/// The message of a private Gateway that is programmed.
const PRIVATE: &str = "Served only inside the cluster, since a listener has had the port and hostname \
    of an older Gateway's. For the nodes' addresses, give each listener a hostname of its own, and \
    then delete the Service in kube-system that has this Gateway's address";

impl Plan {
    /// Returns a GatewayClass with its new status.
    pub fn class_status(&self, class: &GatewayClass, now: Time) -> Option<GatewayClass> {
        if class.spec.controller_name != self.controller {
            return None;
        }
        let accepted = condition(ACCEPTED, check_class(class).err().as_ref());

        let mut updated = class.clone();
        updated.status.conditions = merge(&class.status.conditions, vec![accepted], class, now);
        (updated != *class).then_some(updated)
    }

    /// Returns a Gateway with its new status. It is programmed once a node has listed its address.
    pub fn gateway_status(&self, gateway: &Gateway, now: Time) -> Option<Gateway> {
        let verdict =
            self.gateways.get(&gateway.key()).filter(|it| is_current(&it.gateway, gateway))?;
        let unassigned = match verdict.is_private {
            true => "No node serves the Gateway's own address yet. Its Events may say why",
            false => "No node listens on ports 80 and 443 yet",
        };
        let pending = gateway.status.addresses.is_empty();
        let pending = pending.then(|| Objection::new("AddressNotAssigned", unassigned));

        let mut updated = gateway.clone();
        let conditions = gateway_conditions(verdict, pending.as_ref());
        updated.status.conditions = merge(&gateway.status.conditions, conditions, gateway, now);

        let none = Conditions::default();
        let status = |listener: &ListenerVerdict| {
            let old = gateway.status.listeners.iter().find(|old| old.name == listener.spec.name);
            let conditions = listener_conditions(verdict, listener, pending.as_ref());
            let kind = RouteKind { group: Some(GROUP.into()), kind: HttpRoute::KIND.into() };
            ListenerStatus {
                name: listener.spec.name.clone(),
                supported_kinds: Vec::from_iter(listener.takes_http_routes.then_some(kind)),
                attached_routes: listener.attached_routes,
                conditions: merge(
                    old.map_or(&none, |old| &old.conditions),
                    conditions,
                    gateway,
                    now,
                ),
            }
        };
        updated.status.listeners = verdict.listeners.iter().map(status).collect();
        (updated != *gateway).then_some(updated)
    }

    /// Returns an HTTPRoute with its new status. The entries of other controllers stay as they are.
    pub fn route_status(&self, route: &HttpRoute, now: Time) -> Option<HttpRoute> {
        let verdict = self.routes.get(&route.key()).filter(|it| is_current(&it.route, route))?;
        let mut updated = route.clone();
        let entries = &mut updated.status.parents;
        let is_own = |entry: &ParentStatus| entry.controller_name == self.controller;
        entries.retain(|entry| {
            !is_own(entry) || verdict.parents.iter().any(|(parent, _)| *parent == entry.parent_ref)
        });

        for (parent, conditions) in &verdict.parents {
            let position = entries.iter().position(|it| is_own(it) && it.parent_ref == *parent);
            let position = position.unwrap_or_else(|| {
                entries.push(ParentStatus {
                    parent_ref: parent.clone(),
                    controller_name: self.controller.clone(),
                    ..ParentStatus::default()
                });
                entries.len() - 1
            });
            let own = &mut entries[position].conditions;
            *own = merge(own, conditions.clone(), route, now);
        }
        (updated != *route).then_some(updated)
    }
}

fn is_current<K: Meta>(planned: &Arc<K>, object: &K) -> bool {
    planned.uid() == object.uid() && planned.meta().generation == object.meta().generation
}

fn gateway_conditions(verdict: &GatewayVerdict, pending: Option<&Objection>) -> Vec<Condition> {
    let faults = verdict.listeners.iter().filter_map(|listener| {
        Some(format!("{}: {}", listener.spec.name, verdict.why_not_served(listener)?.message))
    });
    let faults = Vec::from_iter(faults).join("; ");

    let accepted = match &verdict.refusal {
        None if !faults.is_empty() => {
            let has_accepted = verdict.listeners.iter().any(|listener| listener.refusal.is_none());
            Condition::new(ACCEPTED.into(), has_accepted, "ListenersNotValid", &faults)
        }
        refusal => condition(ACCEPTED, refusal.as_ref()),
    };
    let invalid = verdict
        .served()
        .next()
        .is_none()
        .then(|| Objection::new("Invalid", "No listener is served"));
    let mut programmed = condition(PROGRAMMED, invalid.as_ref().or(pending));
    if verdict.is_private && programmed.is_true() {
        programmed.message = PRIVATE.into();
    }
    vec![accepted, programmed]
}

fn listener_conditions(
    verdict: &GatewayVerdict,
    listener: &ListenerVerdict,
    pending: Option<&Objection>,
) -> Vec<Condition> {
    let unresolved = listener.invalid_certificate.as_ref().or(listener.invalid_kind.as_ref());
    let invalid = verdict.why_not_served(listener).map(|it| it.clone().with_reason("Invalid"));
    let pending = pending.map(|it| it.clone().with_reason("Pending"));
    let conflict = if listener.is_conflicted { "HostnameConflict" } else { "NoConflicts" };
    let record = if listener.holds_claim { claim_record(&listener.spec) } else { String::new() };
    vec![
        condition(ACCEPTED, listener.refusal.as_ref()),
        condition(RESOLVED_REFS, unresolved),
        condition(PROGRAMMED, invalid.or(pending).as_ref()),
        Condition::new(CONFLICTED.into(), listener.is_conflicted, conflict, &record),
    ]
}

/// Returns `old` with our conditions replaced by `new`. Those of other parties stay.
fn merge(old: &Conditions, new: Vec<Condition>, object: &dyn Meta, now: Time) -> Conditions {
    let mut merged = old.clone();
    // This is the one condition of ours that is absent while it does not hold.
    let optional = super::PARTIALLY_INVALID.into();
    if !new.iter().any(|condition| condition.r#type == optional) {
        merged.remove(optional);
    }

    for mut condition in new {
        condition.observed_generation = object.meta().generation;
        // The definitions require a message, and an empty one would be left out.
        if condition.message.is_empty() {
            condition.message.clone_from(&condition.reason);
        }
        merged.set(condition, now);
    }
    merged
}
