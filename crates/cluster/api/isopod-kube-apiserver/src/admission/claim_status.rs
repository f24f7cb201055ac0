//! The permissions for the parts of a ResourceClaim's status.
//!
//! The scheduler and all drivers write that one subresource. Two more, which exist only in roles,
//! keep each to its own part: `binding` and `driver`.

use std::collections::BTreeSet;

use isopod_kube_auth::{Attributes, User};
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::access::Authorizer;
use crate::call::Call;
use crate::webhooks::Write;

const NODE_NAME_KEY: &str = "authentication.kubernetes.io/node-name";

/// Reports the changes to a claim's status that the user may not make.
pub(super) fn check(authorizer: &Authorizer, write: Write<'_>, claim: &Value) -> Vec<FieldError> {
    let call = write.call;
    let is_status = call.subresource == "status" && call.served.is("ResourceClaim");
    if !is_status {
        return Vec::new();
    }
    let Some(old) = write.old else { return Vec::new() };

    let old = &old["status"];
    let new = &claim["status"];
    let mut errors = Vec::new();

    if ["allocation", "reservedFor"].iter().any(|field| old[field] != new[field])
        && let Err(cause) = authorizer.require(&call.user, &action(call.verb, "binding"))
    {
        errors.push(FieldPath::new("status.allocation").forbidden(format!(
            "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", verb=\"{}\" permission: {cause}",
            call.verb
        )));
    }

    // Deallocation removes the entries of all drivers.
    if let Some(allocation) = new.get("allocation") {
        for driver in changed_drivers(items(&old["devices"]), items(&new["devices"])) {
            errors.extend(check_driver(authorizer, call, allocation, driver));
        }
    }
    errors
}

fn check_driver(
    authorizer: &Authorizer,
    call: &Call,
    allocation: &Value,
    driver: &str,
) -> Option<FieldError> {
    let mut verbs = Vec::new();
    if runs_on_allocated_node(&call.user, allocation) {
        verbs.push(format!("associated-node:{}", call.verb));
    }
    verbs.push(format!("arbitrary-node:{}", call.verb));

    let mut refusals = Vec::new();
    for verb in &verbs {
        let action =
            Attributes { namespace: &call.namespace, name: driver, ..action(verb, "driver") };
        match authorizer.require(&call.user, &action) {
            Ok(_) => return None,
            Err(refusal) => refusals.push(refusal),
        }
    }
    Some(FieldPath::new("status.devices").forbidden(format!(
        "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{}]\" permission: {}",
        verbs.join(" "),
        refusals[0]
    )))
}

fn action<'a>(verb: &'a str, subresource: &'a str) -> Attributes<'a> {
    Attributes {
        verb,
        group: "resource.k8s.io",
        resource: "resourceclaims",
        subresource,
        ..Attributes::default()
    }
}

/// Returns the drivers of the entries that were added, changed or removed.
fn changed_drivers<'a>(old: &'a [Value], new: &'a [Value]) -> BTreeSet<&'a str> {
    let is_kept = |device: &Value| old.contains(device) && new.contains(device);
    let changed = old.iter().chain(new).filter(|device| !is_kept(device));
    changed.map(|device| text(&device["driver"])).collect()
}

/// Returns whether the user is a service account whose token is from the allocation's only node.
fn runs_on_allocated_node(user: &User, allocation: &Value) -> bool {
    let Some([node]) = user.extra.get(NODE_NAME_KEY).map(Vec::as_slice) else { return false };
    let by_name = json!({"key": "metadata.name", "operator": "In", "values": [node]});
    user.account().is_some()
        && allocation["nodeSelector"]["nodeSelectorTerms"] == json!([{"matchFields": [by_name]}])
}
