//! The default roles and bindings, read from the tables in `defaults.txt`, `addons.txt` and `offers.txt`.
//!
//! ```text
//! role [NAMESPACE/]NAME [into=ROLE] [aggregates]    a ClusterRole, or with a namespace a Role
//!   VERBS GROUPS RESOURCES [NAMES]                  a rule; `core` is the group without a name
//!   VERBS url PATHS                                 a rule for non-resource URLs
//!   binding NAME [KIND=[NAMESPACE/]NAME]...         a binding; the name `=` is the role's own
//! ```
//!
//! Lists are separated by commas. `READ` and `WRITE` stand for the usual sets of verbs.

use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::views::{Aggregation, Binding, Metadata, Object, Role, Rule};
use crate::{RBAC_GROUP, covers};

const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

/// Returns the roles and bindings that every cluster has. Aggregated roles have no rules yet.
pub fn default_policy() -> Vec<Value> {
    [include_str!("defaults.txt"), include_str!("addons.txt"), include_str!("offers.txt")]
        .into_iter()
        .flat_map(parse)
        .collect()
}

fn parse(table: &str) -> Vec<Value> {
    let mut roles = Vec::new();
    let mut bindings = Vec::new();
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        match (&line.split_whitespace().collect::<Vec<_>>()[..], roles.last_mut()) {
            (["role", name, options @ ..], _) => roles.push(role(name, options)),
            (["binding", name, subjects @ ..], Some(role)) => {
                bindings.push(binding(role, name, subjects))
            }
            (_, Some(role)) => push(Role::rules_mut(role), parse_rule(line)),
            (_, None) => unreachable!("the table starts with a role"),
        }
    }
    roles.extend(bindings);
    roles
}

/// Returns the rules of the role `system:node`, as they are by default.
pub(crate) fn node_rules() -> impl Iterator<Item = Rule<'static>> {
    static ROLE: LazyLock<Value> = LazyLock::new(|| {
        let mut policy = default_policy().into_iter();
        policy.find(|role| Object(role).metadata().name() == "system:node").unwrap_or_default()
    });
    Role(&ROLE).rules().iter()
}

/// Restores the default's rules, subjects and labels in a stored role or binding. Additions stay,
/// and so does everything in an object whose `autoupdate` annotation is `false`.
pub fn reconcile(stored: &mut Value, default: &Value) {
    if Object(stored).metadata().annotations().get(AUTOUPDATE) == Some("false") {
        return;
    }

    for (label, value) in Object(default).metadata().labels().iter() {
        if Object(stored).metadata().labels().get(label).is_none() {
            labels_mut(stored)[label] = value.into();
        }
    }

    let role = Binding(default).role().0;
    if Binding(stored).role().0 != role {
        // The subjects of another role must not gain this one.
        *Binding::role_mut(stored) = role.clone();
        *Binding::subjects_mut(stored) = Value::Null;
    }

    for rule in Role(default).rules().json() {
        if !covers(Role(stored).rules().json(), rule) {
            push(Role::rules_mut(stored), rule.clone());
        }
    }

    for subject in Binding(default).subjects().json() {
        if !Binding(stored).subjects().json().contains(subject) {
            push(Binding::subjects_mut(stored), subject.clone());
        }
    }

    for selector in Role(default).aggregation().selectors().json() {
        if !Role(stored).aggregation().selectors().json().contains(selector) {
            push(Aggregation::selectors_mut(Role::aggregation_mut(stored)), selector.clone());
        }
    }
}

fn labels_mut(object: &mut Value) -> &mut Value {
    Metadata::labels_mut(Object::metadata_mut(object))
}

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(list) => list.push(item),
        None => *list = json!([item]),
    }
}

fn object(kind: &str, namespace: &str, name: &str) -> Value {
    let mut object = json!({"apiVersion": format!("{RBAC_GROUP}/v1"), "kind": kind, "metadata": {"name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}, "annotations": {AUTOUPDATE: "true"}}});
    if !namespace.is_empty() {
        *Metadata::namespace_mut(Object::metadata_mut(&mut object)) = namespace.into();
    }
    object
}

fn role(name: &str, options: &[&str]) -> Value {
    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    let mut role =
        object(if namespace.is_empty() { "ClusterRole" } else { "Role" }, namespace, name);
    let label = |target: &str| format!("{RBAC_GROUP}/aggregate-to-{target}");
    for option in options {
        match option.strip_prefix("into=") {
            Some(target) => labels_mut(&mut role)[label(target)] = "true".into(),
            None => {
                *Role::aggregation_mut(&mut role) =
                    json!({"clusterRoleSelectors": [{"matchLabels": {label(name): "true"}}]})
            }
        }
    }
    role
}

fn binding(role: &Value, name: &str, subjects: &[&str]) -> Value {
    let kind = Object(role).kind();
    let metadata = Object(role).metadata();
    let role_name = metadata.name();
    let name = if name == "=" { role_name } else { name };

    let mut binding = object(&format!("{kind}Binding"), metadata.namespace(), name);
    *Binding::role_mut(&mut binding) =
        json!({"apiGroup": RBAC_GROUP, "kind": kind, "name": role_name});
    for (kind, name) in subjects.iter().filter_map(|subject| subject.split_once('=')) {
        let subject = match name.split_once('/') {
            Some((namespace, name)) => json!({"kind": kind, "namespace": namespace, "name": name}),
            None => json!({"apiGroup": RBAC_GROUP, "kind": kind, "name": name}),
        };
        push(Binding::subjects_mut(&mut binding), subject);
    }
    binding
}

pub(crate) fn parse_rule(line: &str) -> Value {
    let line = line
        .replace("READ", "get,list,watch")
        .replace("WRITE", "create,delete,deletecollection,patch,update");
    let lists: Vec<Vec<&str>> =
        line.split_whitespace().map(|list| list.split(',').collect()).collect();
    if lists[1] == ["url"] {
        return json!({"verbs": lists[0], "nonResourceURLs": lists[2]});
    }

    let groups: Vec<_> =
        lists[1].iter().map(|group| if *group == "core" { "" } else { group }).collect();
    let mut rule = json!({"verbs": lists[0], "apiGroups": groups, "resources": lists[2]});
    if let Some(names) = lists.get(3) {
        *Rule::names_mut(&mut rule) = json!(names);
    }
    rule
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cluster;

    #[test]
    fn the_table_has_every_object_of_upstream() {
        let policy = parse(include_str!("defaults.txt"));
        let count = |kind: &str| policy.iter().filter(|object| object["kind"] == kind).count();
        assert_eq!(
            ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"].map(count),
            [73, 54, 7, 7]
        );
        assert_eq!(
            policy.iter().map(|object| Role(object).rules().json().len()).sum::<usize>(),
            337
        );
    }

    #[test]
    fn reconciling_restores_and_keeps_additions() {
        let policy = default_policy();
        for default in &policy {
            let mut stored = default.clone();
            reconcile(&mut stored, default);
            assert_eq!(&stored, default);
        }
        let default = policy.get("ClusterRole", "", "system:discovery").unwrap();
        let mut stored = Value::clone(&default);
        stored["rules"] = json!([parse_rule("get core pods")]);
        let mut protected = stored.clone();
        protected["metadata"]["annotations"][AUTOUPDATE] = "false".into();
        reconcile(&mut stored, &default);
        reconcile(&mut protected, &default);
        assert_eq!(stored["rules"], json!([parse_rule("get core pods"), default["rules"][0]]));
        assert_eq!(protected["rules"], json!([parse_rule("get core pods")]));
    }
}
