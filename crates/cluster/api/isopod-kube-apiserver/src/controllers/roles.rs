//! The upkeep of roles and bindings: the defaults, and aggregation.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use isopod_kube_auth::{default_policy, reconcile};
use isopod_kube_schema::LabelSelector;
use isopod_yaml::lenient::items;
use serde_json::Value;

use crate::Result;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::shutdown::Shutdown;
use crate::store::Store;
use crate::verbs::Writer;

/// The time after which aggregation is tried again, if it failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Restores the default roles, and fills in the aggregated ones.
pub(crate) struct RoleController {
    pub(crate) objects: Objects,
    pub(crate) writer: Arc<Writer>,
    pub(crate) store: Arc<Store>,
}

impl RoleController {
    /// Creates the default roles and bindings, and restores what was removed from them.
    pub(crate) async fn restore_defaults(&self) -> Result<()> {
        let restore = async |default: Value| {
            let call = self.objects.call_for(&default);
            if self.objects.storage.get(&call.key()).is_none() {
                return self.writer.ensure(default).await;
            }
            self.store
                .edit(&call, |stored| {
                    reconcile(stored, &default);
                    Ok(())
                })
                .await
        };
        try_join_all(default_policy().into_iter().map(restore)).await?;
        self.aggregate().await
    }

    /// Keeps the rules of aggregated ClusterRoles current until the server stops.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        let roles = self.objects.registry.builtin("ClusterRole");
        loop {
            let mut watch =
                self.objects.storage.watch(&roles.collection, self.objects.storage.revision());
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
                () = shutdown.wait() => return,
            }
        }
    }

    async fn aggregate(&self) -> Result<()> {
        let served = self.objects.registry.builtin("ClusterRole");
        let objects = self.objects.storage.all(&served.collection, "");
        let roles: Vec<&Value> = objects.iter().map(|object| object.value()).collect();
        for role in roles.iter().filter(|role| !role["aggregationRule"].is_null()) {
            let rules = aggregated_rules(role, &roles);
            if rules == items(&role["rules"]) {
                continue;
            }
            let call = Call::internal(Arc::clone(&served), "", metadata_text(role, "name"));
            self.store
                .edit(&call, |current| {
                    if current["aggregationRule"] == role["aggregationRule"] {
                        current["rules"] = rules.clone().into();
                    }
                    Ok(())
                })
                .await?;
        }
        Ok(())
    }
}

/// Returns the rules of the roles that a role selects. An aggregated role among them stands for
/// its own sources, so that a cycle cannot keep a removed rule alive.
fn aggregated_rules(root: &Value, roles: &[&Value]) -> Vec<Value> {
    let mut rules = Vec::new();
    let mut seen_rules = HashSet::new();
    let mut seen_roles = HashSet::new();
    let mut pending = vec![root];
    while let Some(role) = pending.pop() {
        if !seen_roles.insert(metadata_text(role, "name")) {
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
    use serde_json::json;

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
