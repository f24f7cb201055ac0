//! Version skew between servers: the policies and fields that an older one would not honour.
//!
//! All servers share one store, and each passes over the kinds that it does not know. A write
//! through such a server would escape a policy that seems to be in force.

use isopod_yaml::lenient::{items, members};
use serde_json::Value;

use crate::call::Call;
use crate::controllers::{OlderServer, servers_before};
use crate::objects::Objects;
use crate::{ApiError, Result};

/// The first minor release in which isopod applies MutatingAdmissionPolicies.
const MUTATING_POLICIES_SINCE: u32 = 37;
const BINDING: &str = "MutatingAdmissionPolicyBinding";

/// The first minor release in which a write keeps [`POD_FIELDS`].
const POD_FIELDS_SINCE: u32 = 37;
/// Fields at some depth of a pod's spec.
const POD_FIELDS: [&str; 5] = [
    "clusterTrustBundle",
    "fileKeyRef",
    "hostnameOverride",
    "podCertificate",
    "restartPolicyRules",
];

/// Refuses a new binding of a policy while a server runs that would ignore it.
pub(crate) fn check_creation(objects: &Objects, call: &Call, name: &str) -> Result<()> {
    if !call.served.is(BINDING) {
        return Ok(());
    }

    for server in servers_before(objects, MUTATING_POLICIES_SINCE) {
        let cause = describe(&server);
        if server.is_up {
            return Err(ApiError::forbidden(&call.served.group, &call.served.plural, name, &cause));
        }
        // A server that is down may never return, and must not block the cluster for good.
        call.warnings.add(cause);
    }
    Ok(())
}

/// Describes each running server that ignores a bound policy, as one does after a rollback.
pub(crate) fn bypasses(objects: &Objects) -> Vec<String> {
    if objects.all(BINDING, "").is_empty() {
        return Vec::new();
    }
    let servers = servers_before(objects, MUTATING_POLICIES_SINCE);
    servers.iter().filter(|server| server.is_up).map(describe).collect()
}

/// Warns of a field in a pod or a workload that another server would drop at its next write.
pub(crate) fn warn_of_dropped_field(objects: &Objects, call: &Call, object: &Value) {
    let has_pod_spec = matches!(call.served.group.as_str(), "apps" | "batch")
        || call.served.is("Pod")
        || call.served.is("ReplicationController");
    if !has_pod_spec || !call.subresource.is_empty() {
        return;
    }

    let Some(field) = find_pod_field(&object["spec"]) else { return };
    for OlderServer { name, .. } in servers_before(objects, POD_FIELDS_SINCE) {
        call.warnings.add(format!(
            "the server {name} has an older isopod, which drops the field {field}; upgrade it"
        ));
    }
}

fn find_pod_field(value: &Value) -> Option<&str> {
    for (name, member) in members(value) {
        if POD_FIELDS.contains(&name.as_str()) {
            return Some(name);
        }
        if let Some(field) = find_pod_field(member) {
            return Some(field);
        }
    }
    items(value).iter().find_map(find_pod_field)
}

fn describe(server: &OlderServer) -> String {
    format!(
        "the server {} has an older isopod, which applies no MutatingAdmissionPolicy; upgrade it",
        server.name
    )
}
