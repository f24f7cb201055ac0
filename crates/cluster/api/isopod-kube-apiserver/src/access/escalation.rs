//! Prevents privilege escalation through roles and bindings.

use isopod_kube_auth::{Attributes, Cluster, RBAC_GROUP, Rbac};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::Authorizer;
use super::authorize::every_permission;
use crate::call::Call;
use crate::decode::{metadata_text, set_metadata};
use crate::{ApiError, Result};

impl Authorizer {
    /// Refuses a role or a binding that grants more than its writer holds.
    pub(crate) fn check_escalation(
        &self,
        call: &Call,
        object: &Value,
        old: Option<&Value>,
    ) -> Result<()> {
        let served = &call.served;
        if served.group != RBAC_GROUP
            || call.user.is_privileged()
            || old.is_some_and(|old| changes_only_owners(object, old))
        {
            return Ok(());
        }

        let may = |verb, resource, name| {
            let action = Attributes {
                verb,
                group: RBAC_GROUP,
                resource,
                name,
                namespace: &call.namespace,
                ..Attributes::default()
            };
            self.decide(&call.user, &action).allowed
        };

        let refuse = |cause: &str| {
            ApiError::forbidden(RBAC_GROUP, &served.plural, metadata_text(object, "name"), cause)
        };
        let confirm = |rules: &Value| {
            Rbac::new(&self.objects, &call.user)
                .check_held(&call.namespace, items(rules))
                .map_err(|cause| refuse(&cause.to_string()))
        };

        if served.kind.ends_with("Binding") {
            let kind = text(&object["roleRef"]["kind"]);
            let name = text(&object["roleRef"]["name"]);
            let resource = match kind {
                "ClusterRole" => "clusterroles",
                "Role" if served.namespaced => "roles",
                _ => return Err(refuse(&format!("unsupported role reference kind: {kind:?}"))),
            };
            if may("bind", resource, name) {
                return Ok(());
            }
            let role = self.objects.get(kind, &call.namespace, name);
            return confirm(
                &role.ok_or_else(|| ApiError::not_found(RBAC_GROUP, &served.plural, name))?["rules"],
            );
        }

        if may("escalate", &served.plural, &call.name) {
            return Ok(());
        }
        confirm(&object["rules"])?;
        // A selector can gather any rule, so it takes every permission.
        if [object]
            .into_iter()
            .chain(old)
            .any(|role| !role["aggregationRule"]["clusterRoleSelectors"].is_null())
        {
            confirm(&json!([every_permission()])).map_err(|_| {
                refuse("must have cluster-admin privileges to use the aggregationRule")
            })?;
        }
        Ok(())
    }
}

/// Whether an update is the garbage collector's, which holds none of the permissions concerned.
fn changes_only_owners(new: &Value, old: &Value) -> bool {
    let strip = |object: &Value| {
        let mut object = object.clone();
        for name in ["ownerReferences", "finalizers", "managedFields"] {
            set_metadata(&mut object, name, Value::Null);
        }
        object
    };
    strip(new) == strip(old)
}
