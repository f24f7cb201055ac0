//! The RBAC permissions that each call needs.

use std::collections::BTreeSet;

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::framework::roles;
use crate::message::Fields;
use crate::operations::Conversion;
use crate::operator_api::operation_of;

/// The API group of the permissions. It has no objects, and exists only in RBAC rules.
pub const API_GROUP: &str = "offers.isopod.io";

/// An action in [`API_GROUP`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Permission {
    /// The verb.
    pub verb: &'static str,
    /// The resource.
    pub resource: &'static str,
    /// The resource's name, or empty.
    pub name: String,
}

fn each<'a>(
    verb: &'static str,
    resource: &'static str,
    names: impl IntoIterator<Item = &'a str>,
) -> BTreeSet<Permission> {
    names.into_iter().map(|name| Permission { verb, resource, name: name.to_owned() }).collect()
}

/// Returns the permissions for a scheduler's call. Later calls rely on those of the subscription.
pub fn scheduler_permissions(call: &Value) -> BTreeSet<Permission> {
    match call["type"].text() {
        "SUBSCRIBE" => each("use", "roles", roles(&call["subscribe"]["framework_info"])),
        "UPDATE_FRAMEWORK" => {
            each("use", "roles", roles(&call["update_framework"]["framework_info"]))
        }
        _ => BTreeSet::new(),
    }
}

/// Returns the permissions for an operator's call.
pub fn operator_permissions(call: &Value) -> BTreeSet<Permission> {
    let kind = call["type"].text();
    let body = &call[kind.to_lowercase()];
    let listed = |field: &str| body[field].items().iter().map(|item| item["role"].text());
    if let Some(operation) = operation_of(kind) {
        let conversion = Conversion::parse(operation, body);
        return each("update", "reservations", conversion.iter().flat_map(Conversion::roles));
    }
    match kind {
        "GET_HEALTH" | "GET_VERSION" | "GET_MASTER" => BTreeSet::new(),
        "UPDATE_WEIGHTS" => each(
            "update",
            "weights",
            listed("weight_infos").chain(body["weight_infos"].is_null().then_some("")),
        ),
        "UPDATE_QUOTA" => each(
            "update",
            "quotas",
            listed("quota_configs").chain(body["quota_configs"].is_null().then_some("")),
        ),
        "SET_QUOTA" => each("update", "quotas", [body["quota_request"]["role"].text()]),
        "REMOVE_QUOTA" => each("update", "quotas", [body["role"].text()]),
        "TEARDOWN" => each("delete", "frameworks", [body["framework_id"].id()]),
        _ if kind.starts_with("GET_") || kind == "SUBSCRIBE" => each("get", "state", [""]),
        _ => each("update", "agents", [body["agent_id"].id()]),
    }
}
