//! The RBAC authorizer: finds a user's rules, and matches them against a request.

use serde_json::Value;

use crate::views::{Binding, Role, Rule, Strings, Subject};
use crate::{Cluster, RBAC_GROUP, Stored, User};

/// The action that is authorized: on a resource, or on a non-resource URL if `path` is set.
#[derive(Debug, Clone, Copy, Default)]
pub struct Attributes<'a> {
    /// The API verb, or for a URL the HTTP method in lower case.
    pub verb: &'a str,
    /// The namespace; empty for the cluster scope.
    pub namespace: &'a str,
    /// The API group.
    pub group: &'a str,
    /// The resource's plural name.
    pub resource: &'a str,
    /// The subresource, or empty.
    pub subresource: &'a str,
    /// The object's name, or empty.
    pub name: &'a str,
    /// The path of a non-resource URL.
    pub path: Option<&'a str>,
    /// The node to which the field selector restricts `spec.nodeName`, or empty.
    pub selected_node: &'a str,
}

/// An authorizer's answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// Whether the action is allowed.
    pub allowed: bool,
    /// The binding that allows it, or the roles that are bound but missing. It may be empty.
    pub reason: String,
}

/// The permissions of one user.
pub struct Rbac<'a> {
    cluster: &'a dyn Cluster,
    user: &'a User,
}

impl<'a> Rbac<'a> {
    /// Returns the view of a user.
    pub fn new(cluster: &'a dyn Cluster, user: &'a User) -> Self {
        Self { cluster, user }
    }

    /// Decides whether some rule allows an action.
    pub fn authorize(&self, action: &Attributes<'_>) -> Decision {
        let mut errors = Vec::new();
        // Only a ClusterRoleBinding can grant a non-resource URL.
        for stored in self.bindings(if action.path.is_some() { "" } else { action.namespace }) {
            let binding = Binding(&stored);
            let Some(subject) = self.subject_in(binding) else { continue };
            match self.role_of(binding) {
                Ok(role) if Role(&role).rules().iter().any(|rule| allows(rule, action)) => {
                    return Decision { allowed: true, reason: describe(binding, subject) };
                }
                Ok(_) => {}
                Err(error) => errors.push(error.to_string()),
            }
        }

        let reason =
            if errors.is_empty() { String::new() } else { format!("RBAC: {}", summarize(errors)) };
        Decision { allowed: false, reason }
    }

    /// Returns the user's rules in a namespace, and a message about missing roles, or an empty one.
    pub fn rules(&self, namespace: &str) -> (Vec<Value>, String) {
        let mut rules = Vec::new();
        let mut errors = Vec::new();
        for stored in self.bindings(namespace) {
            let binding = Binding(&stored);
            if self.subject_in(binding).is_none() {
                continue;
            }
            match self.role_of(binding) {
                Ok(role) => rules.extend_from_slice(Role(&role).rules().json()),
                Err(error) => errors.push(error.to_string()),
            }
        }
        (rules, summarize(errors))
    }

    pub(crate) fn user(&self) -> &User {
        self.user
    }

    fn bindings(&self, namespace: &str) -> impl Iterator<Item = Stored<'a>> + use<'a> {
        let local = if namespace.is_empty() {
            Vec::new()
        } else {
            self.cluster.list("RoleBinding", namespace)
        };
        self.cluster.list("ClusterRoleBinding", "").into_iter().chain(local)
    }

    /// Returns the first of a binding's subjects that stands for the user.
    fn subject_in<'b>(&self, binding: Binding<'b>) -> Option<Subject<'b>> {
        binding.subjects().iter().find(|subject| {
            let name = subject.name();
            match subject.kind() {
                "User" => self.user.name == name,
                "Group" => self.user.groups.iter().any(|group| group == name),
                "ServiceAccount" => {
                    self.user.account() == Some((account_namespace(binding, *subject), name))
                }
                _ => false,
            }
        })
    }

    fn role_of(&self, binding: Binding<'_>) -> Result<Stored<'a>, RoleError> {
        let kind = binding.role().kind();
        let name = binding.role().name();
        let role = match kind {
            "Role" => self.cluster.get(kind, binding.metadata().namespace(), name),
            "ClusterRole" => self.cluster.get(kind, "", name),
            _ => return Err(RoleError::Kind(kind.into())),
        };
        role.ok_or_else(|| RoleError::NotFound { resource: kind.to_lowercase(), name: name.into() })
    }
}

/// A binding's `roleRef` that leads to no role.
#[derive(Debug, thiserror::Error)]
enum RoleError {
    #[error("unsupported role reference kind: {0:?}")]
    Kind(String),
    #[error("{resource}.{RBAC_GROUP} {name:?} not found")]
    NotFound { resource: String, name: String },
}

/// Returns a service account's namespace, which defaults to that of the binding.
fn account_namespace<'a>(binding: Binding<'a>, subject: Subject<'a>) -> &'a str {
    match subject.namespace() {
        "" => binding.metadata().namespace(),
        namespace => namespace,
    }
}

pub(crate) fn allows(rule: Rule<'_>, action: &Attributes<'_>) -> bool {
    if !lists(rule.verbs(), action.verb) {
        return false;
    }
    if let Some(path) = action.path {
        return matches_url(rule, path);
    }

    // A rule without names covers every object. Names have no wildcard.
    let names = rule.names();
    lists(rule.groups(), action.group)
        && matches_resource(rule, action.resource, action.subresource)
        && (names.is_unset() || names.iter().any(|name| name == action.name))
}

/// Returns whether a list has an entry, or the wildcard.
pub(crate) fn lists(list: Strings<'_>, entry: &str) -> bool {
    list.iter().any(|listed| listed == "*" || listed == entry)
}

/// Returns whether a rule names a path. Only a final `*` is a wildcard, and it matches slashes too.
pub(crate) fn matches_url(rule: Rule<'_>, path: &str) -> bool {
    rule.urls().iter().any(|url| {
        url == path || (url.ends_with('*') && path.starts_with(url.trim_end_matches('*')))
    })
}

/// Returns whether a rule names a resource. `*/scale` is a wildcard, but `pods/*` is not.
pub(crate) fn matches_resource(rule: Rule<'_>, resource: &str, subresource: &str) -> bool {
    rule.resources().iter().any(|entry| match entry.split_once('/') {
        _ if entry == "*" => true,
        _ if subresource.is_empty() => entry == resource,
        Some((parent, child)) => child == subresource && (parent == "*" || parent == resource),
        None => false,
    })
}

/// Returns the reason for allowing an action. As in Kubernetes, a name precedes its namespace.
fn describe(binding: Binding<'_>, subject: Subject<'_>) -> String {
    let label = |kind: &str, name: &str, namespace: &str| match namespace {
        "" => format!("{kind} {name:?}"),
        _ => format!("{kind} {:?}", format!("{name}/{namespace}")),
    };
    let metadata = binding.metadata();
    let namespace =
        if subject.kind() == "ServiceAccount" { account_namespace(binding, subject) } else { "" };

    format!(
        "RBAC: allowed by {} of {} to {}",
        label(binding.kind(), metadata.name(), metadata.namespace()),
        label(binding.role().kind(), binding.role().name(), ""),
        label(subject.kind(), subject.name(), namespace)
    )
}

fn summarize(mut errors: Vec<String>) -> String {
    errors.dedup();
    if errors.len() > 1 { format!("[{}]", errors.join(", ")) } else { errors.concat() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rules_match_only_what_they_name() {
        let rule = |resource: &str, names: &[&str]| json!({"verbs": ["get"], "apiGroups": [""], "resources": [resource], "resourceNames": names});
        for (rule, resource, subresource, name, expected) in [
            (rule("pods", &[]), "pods", "", "a", true),
            (rule("pods", &[]), "pods", "log", "a", false),
            (rule("pods/log", &[]), "pods", "", "a", false),
            (rule("pods/log", &[]), "pods", "log", "a", true),
            (rule("pods/*", &[]), "pods", "log", "a", false),
            (rule("*/scale", &[]), "x", "scale", "a", true),
            (rule("*/scale", &[]), "x", "status", "a", false),
            (rule("*", &[]), "x", "status", "a", true),
            (rule("pods", &["a"]), "pods", "", "a", true),
            (rule("pods", &["a"]), "pods", "", "", false),
            (rule("pods", &["*"]), "pods", "", "a", false),
            (json!({"verbs": ["*"], "nonResourceURLs": ["*"]}), "pods", "", "a", false),
        ] {
            let action =
                Attributes { verb: "get", resource, subresource, name, ..Attributes::default() };
            assert_eq!(allows(Rule(&rule), &action), expected, "{rule} {action:?}");
            assert!(!allows(Rule(&rule), &Attributes { verb: "delete", ..action }));
            assert!(!allows(Rule(&rule), &Attributes { group: "apps", ..action }));
        }

        let rule = json!({"verbs": ["get"], "nonResourceURLs": ["/a", "/b/*"]});
        for (path, expected) in [("/a", true), ("/a/b", false), ("/b", false), ("/b/c/d", true)] {
            let action = Attributes { verb: "get", path: Some(path), ..Attributes::default() };
            assert_eq!(allows(Rule(&rule), &action), expected, "{path}");
        }
    }
}
