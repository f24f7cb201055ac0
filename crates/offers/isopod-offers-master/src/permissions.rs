//! The RBAC permissions that each call needs.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::messages::{OperatorCall, Query, SchedulerAction, SchedulerCall};
use crate::reservations::Conversion;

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

/// Returns `update` on a resource for each role. An empty list still rescinds all offers, so it
/// needs the permission for all roles.
fn update_each(resource: &'static str, roles: Vec<&str>) -> BTreeSet<Permission> {
    each("update", resource, if roles.is_empty() { vec![""] } else { roles })
}

/// Returns the permissions for a scheduler's call. Later calls rely on those of the subscription.
pub fn scheduler_permissions(call: &Value) -> BTreeSet<Permission> {
    // A call that cannot be read has no effect.
    match SchedulerCall::parse(call).map(|call| call.action) {
        Ok(SchedulerAction::Subscribe(body) | SchedulerAction::UpdateFramework(body)) => {
            each("use", "roles", body.framework_info.subscribed_roles())
        }
        _ => BTreeSet::new(),
    }
}

/// Returns the permissions for an operator's call.
pub fn operator_permissions(call: &Value) -> BTreeSet<Permission> {
    let Ok(call) = OperatorCall::parse(call) else {
        return BTreeSet::new();
    };
    match &call {
        OperatorCall::Query(Query::GetHealth | Query::GetVersion | Query::GetMaster) => {
            BTreeSet::new()
        }
        OperatorCall::Query(_) | OperatorCall::Subscribe => each("get", "state", [""]),
        OperatorCall::Change(kind, body) => {
            let conversion = Conversion::parse(*kind, body);
            each("update", "reservations", conversion.iter().flat_map(Conversion::roles))
        }
        OperatorCall::UpdateWeights(body) => {
            update_each("weights", body.weight_infos.iter().map(|it| &*it.role).collect())
        }
        OperatorCall::UpdateQuota(body) => {
            update_each("quotas", body.quota_configs.iter().map(|it| &*it.role).collect())
        }
        OperatorCall::SetQuota(body) => each("update", "quotas", [&*body.quota_request.role]),
        OperatorCall::RemoveQuota(body) => each("update", "quotas", [&*body.role]),
        OperatorCall::Teardown(body) => each("delete", "frameworks", [&*body.framework_id.value]),
        OperatorCall::SetAgentMode(_, body) => each("update", "agents", [&*body.agent_id.value]),
        OperatorCall::UpdateSchedule(_)
        | OperatorCall::StartMaintenance(_)
        | OperatorCall::StopMaintenance(_)
        | OperatorCall::Unsupported(_) => each("update", "agents", [""]),
    }
}
