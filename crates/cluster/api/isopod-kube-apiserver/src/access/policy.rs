//! The upkeep of roles and bindings: the defaults, aggregation and escalation checks.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use isopod_kube_auth::{Attributes, Cluster, RBAC_GROUP, Rbac, default_policy, reconcile};
use isopod_kube_kinds::LabelSelector;
use serde_json::{Value, json};

use super::{items, string};
use crate::call::Call;
use crate::decode::{set_metadata, text};
use crate::{ApiError, Result, Server};

/// The time after which aggregation is tried again, if it failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Server {
    /// Creates the default roles and bindings, and restores what was removed from them.
    pub(crate) async fn bootstrap_policy(&self) -> Result<()> {
        if !self.access.uses_rbac {
            return Ok(());
        }
        let restore = async |default: Value| {
            let call = self.call_for(&default);
            if self.storage.get(&call.key()).is_none() {
                return self.ensure(default).await;
            }
            self.edit(&call, |stored| {
                reconcile(stored, &default);
                Ok(())
            })
            .await
        };
        try_join_all(default_policy().into_iter().map(restore)).await?;
        self.aggregate().await
    }

    /// Keeps the rules of aggregated ClusterRoles current until the server stops.
    pub(crate) async fn follow_roles(self: Arc<Self>) {
        let roles = self.registry.builtin("ClusterRole");
        loop {
            let mut watch = self.storage.watch(&roles.collection, self.storage.revision());
            let step = async {
                match self.aggregate().await {
                    Ok(()) if watch.next().await.is_ok() => return,
                    Ok(()) => {}
                    Err(error) => tracing::warn!(%error, "cannot aggregate cluster roles"),
                }
                tokio::time::sleep(RETRY_DELAY).await;
            };
            tokio::select! {
                () = step => {}
                () = self.stopped() => return,
            }
        }
    }

    async fn aggregate(&self) -> Result<()> {
        let served = self.registry.builtin("ClusterRole");
        let objects = self.storage.all(&served.collection, "");
        let roles: Vec<&Value> = objects.iter().map(|object| object.value()).collect();
        for role in roles.iter().filter(|role| !role["aggregationRule"].is_null()) {
            let rules = aggregated_rules(role, &roles);
            if rules == items(&role["rules"]) {
                continue;
            }
            let call = Call::internal(Arc::clone(&served), "", text(role, "name"));
            self.edit(&call, |current| {
                if current["aggregationRule"] == role["aggregationRule"] {
                    current["rules"] = rules.clone().into();
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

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
            ApiError::forbidden(RBAC_GROUP, &served.plural, text(object, "name"), cause)
        };
        let confirm = |rules: &Value| {
            Rbac::new(self, &call.user)
                .confirm_held(&call.namespace, items(rules))
                .map_err(|cause| refuse(&cause))
        };
        if served.kind.ends_with("Binding") {
            let (kind, name) =
                (string(&object["roleRef"]["kind"]), string(&object["roleRef"]["name"]));
            let resource = match kind {
                "ClusterRole" => "clusterroles",
                "Role" if served.namespaced => "roles",
                _ => return Err(refuse(&format!("unsupported role reference kind: {kind:?}"))),
            };
            if may("bind", resource, name) {
                return Ok(());
            }
            let role = Cluster::get(self, kind, &call.namespace, name);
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
            let everything = json!([{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "nonResourceURLs": ["*"]}]);
            confirm(&everything).map_err(|_| {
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

/// Returns the rules of the roles that a role selects. An aggregated role among them stands for
/// its own sources, so that a cycle cannot keep a removed rule alive.
fn aggregated_rules(root: &Value, roles: &[&Value]) -> Vec<Value> {
    let (mut rules, mut seen_rules, mut seen_roles) = (Vec::new(), HashSet::new(), HashSet::new());
    let mut pending = vec![root];
    while let Some(role) = pending.pop() {
        if !seen_roles.insert(text(role, "name")) {
            continue;
        }
        if role["aggregationRule"].is_null() {
            rules.extend(
                items(&role["rules"]).iter().filter(|rule| seen_rules.insert(*rule)).cloned(),
            );
        }
        let selectors = items(&role["aggregationRule"]["clusterRoleSelectors"]).iter().rev();
        for selector in selectors.filter_map(|selector| LabelSelector::from_json(selector).ok()) {
            pending.extend(
                roles
                    .iter()
                    .rev()
                    .filter(|other| selector.matches_json(&other["metadata"]["labels"])),
            );
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aggregation_follows_chains_and_drops_stale_rules_in_cycles() {
        let role = |name: &str, into: &str, aggregates: bool| {
            let selectors = aggregates
                .then(|| json!({"clusterRoleSelectors": [{"matchLabels": {"into": name}}]}));
            json!({"metadata": {"name": name, "labels": {"into": into}}, "aggregationRule": selectors, "rules": [name, "shared"]})
        };
        let roles = [
            role("a", "b", true),
            role("b", "a", true),
            role("c", "b", false),
            role("d", "a", false),
            role("e", "x", false),
        ];
        assert_eq!(aggregated_rules(&roles[0], &roles.each_ref()), ["c", "shared", "d"]);
    }
}
