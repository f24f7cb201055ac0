//! Roles and role bindings.

use serde_json::Value;

use super::cursor::Cursor;
use crate::names;

const GROUP: &str = "rbac.authorization.k8s.io";

pub(super) fn role(role: &Cursor<'_>, namespaced: bool) {
    for rule in role.get("rules").items() {
        let need = |name: &str, detail: &str| rule.get(name).need(detail);
        need("verbs", "");
        let Some(urls) = rule.find("nonResourceURLs") else {
            need("apiGroups", "resource rules must supply at least one api group");
            need("resources", "resource rules must supply at least one resource");
            continue;
        };
        if namespaced {
            urls.invalid("namespaced rules cannot apply to non-resource URLs");
        }
        let has_resource_fields = !rule.set_fields(&["verbs", "nonResourceURLs"]).is_empty();
        if has_resource_fields {
            urls.invalid("rules cannot apply to both regular resources and non-resource URLs");
        }
    }

    if let Some(rule) = role.find("aggregationRule") {
        rule.get("clusterRoleSelectors")
            .need("at least one clusterRoleSelector required if aggregationRule is non-nil");
    }
    role.get("aggregationRule.clusterRoleSelectors")
        .items()
        .for_each(|selector| selector.selector());
}

pub(super) fn binding(binding: &Cursor<'_>, namespaced: bool, old: Option<&Value>) {
    let supported = |field: Cursor<'_>, values: &[&str]| {
        if !values.contains(&field.text()) {
            field.report([field.path.not_supported(field.text(), values)]);
        }
    };

    let role = binding.get("roleRef");
    supported(role.get("apiGroup"), &[GROUP]);
    supported(
        role.get("kind"),
        if namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] },
    );
    role.get("name").required_name(names::path_segment);

    for subject in binding.get("subjects").items() {
        subject.require_all(&["name"]);
        match subject.get("kind").text() {
            "ServiceAccount" => {
                subject.get("name").name(names::dns_subdomain);
                supported(subject.get("apiGroup"), &[""]);
                subject.require_all(if namespaced { &[] } else { &["namespace"] });
            }
            "User" | "Group" => supported(subject.get("apiGroup"), &[GROUP]),
            _ => supported(subject.get("kind"), &["ServiceAccount", "User", "Group"]),
        }
    }

    old.inspect(|old| role.immutable_struct("rbac.v1.RoleRef", &old["roleRef"]));
}
