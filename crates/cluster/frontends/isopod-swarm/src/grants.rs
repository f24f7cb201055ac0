//! The RBAC objects by which nodes may read one object of the swarm, and nothing else of it.

use isopod_kube_client::Resource;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Kind, message};
use isopod_swarm_model::labels::NAMESPACE;
use serde_json::Value;

const GROUP: &str = "rbac.authorization.k8s.io";

message! {
    struct Role is "rbac.authorization.k8s.io/v1" "Role" {
        metadata: ObjectMeta = always("metadata"),
        rules: Vec<PolicyRule> = always("rules"),
    }
}

message! {
    struct PolicyRule {
        api_groups: Vec<String> = always("apiGroups"),
        resources: Vec<String> = always("resources"),
        resource_names: Vec<String> = always("resourceNames"),
        verbs: Vec<String> = always("verbs"),
    }
}

message! {
    struct RoleBinding is "rbac.authorization.k8s.io/v1" "RoleBinding" {
        metadata: ObjectMeta = always("metadata"),
        role_ref: Reference = always("roleRef"),
        subjects: Vec<Reference> = always("subjects"),
    }
}

message! {
    /// A role, a user or a group.
    struct Reference {
        api_group: String = always("apiGroup"),
        kind: String = always("kind"),
        name: String = always("name"),
    }
}

/// The nodes that get a right.
pub(crate) enum Readers<'a> {
    AllNodes,
    /// One node, by its Kubernetes name.
    Node(&'a str),
}

/// Returns the Role and the RoleBinding for one object of the core group. Both have its name.
pub(crate) fn allow_reading(resource: &Resource, name: &str, readers: Readers<'_>) -> [Value; 2] {
    allow(&["get"], resource, name, readers)
}

/// Like [`allow_reading`], and also allows a watch that selects the object by its name.
pub(crate) fn allow_watching(resource: &Resource, name: &str, readers: Readers<'_>) -> [Value; 2] {
    allow(&["get", "list", "watch"], resource, name, readers)
}

fn allow(verbs: &[&str], resource: &Resource, name: &str, readers: Readers<'_>) -> [Value; 2] {
    let metadata = ObjectMeta::named(NAMESPACE, name);
    let rule = PolicyRule {
        api_groups: vec![String::new()],
        resources: vec![resource.plural.to_string()],
        resource_names: vec![name.to_owned()],
        verbs: verbs.iter().map(|&verb| verb.to_owned()).collect(),
    };
    let role = Role { metadata: metadata.clone(), rules: vec![rule] };

    let reference = |kind: &str, name: &str| Reference {
        api_group: GROUP.to_owned(),
        kind: kind.to_owned(),
        name: name.to_owned(),
    };
    let subject = match readers {
        Readers::AllNodes => reference("Group", "system:nodes"),
        Readers::Node(node) => reference("User", &format!("system:node:{node}")),
    };
    let binding =
        RoleBinding { metadata, role_ref: reference(Role::KIND, name), subjects: vec![subject] };
    [role.to_json(), binding.to_json()]
}
