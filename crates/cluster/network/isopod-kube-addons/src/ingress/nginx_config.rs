//! Finds the guards in ingress-nginx's ConfigMap, which apply to all of its Ingresses. It does no IO.

use std::fmt;
use std::sync::Arc;

use isopod_kube_types::Meta;
use isopod_kube_types::core::ConfigMap;
use serde::{Deserialize, Serialize};

/// The label that ingress-nginx's manifests and charts give the ConfigMap, whatever its name is.
pub(super) const SELECTOR: &str = "app.kubernetes.io/name in (ingress-nginx,rke2-ingress-nginx)";
/// Parts of the keys that may restrict access. So may each snippet.
const GUARDS: [&str; 7] = [
    "bind-address",
    "block-",
    "force-ssl-redirect",
    "global-auth-url",
    "modsecurity",
    "plugins",
    "source-range",
];

/// A setting that the proxy does not honour, and that closes ingress-nginx's Ingresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NginxGuard {
    config_map: String,
    key: String,
}

impl NginxGuard {
    /// Returns the first guard. The `previous` one outlasts its ConfigMap, since uninstalling
    /// ingress-nginx deletes that, and must not open the Ingresses.
    pub(super) fn find(maps: &[Arc<ConfigMap>], previous: Option<Self>) -> Option<Self> {
        let guards =
            maps.iter().filter(|map| is_for_controllers(map.namespace())).flat_map(|map| {
                let entries = map.data.iter().filter(|(key, value)| is_guard(key, value));
                entries.map(|(key, _)| Self { config_map: map.key().to_string(), key: key.into() })
            });
        let is_deleted = |old: &Self| maps.iter().all(|it| it.key().to_string() != old.config_map);
        previous.filter(is_deleted).or_else(|| guards.min())
    }
}

impl fmt::Display for NginxGuard {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} in ingress-nginx's ConfigMap {}", self.key, self.config_map)
    }
}

/// A user of an application's namespace must not be able to close the Ingresses of all others.
fn is_for_controllers(namespace: &str) -> bool {
    matches!(namespace, "default" | "kube-system")
        || ["ingress", "nginx"].iter().any(|word| namespace.contains(word))
}

fn is_guard(key: &str, value: &str) -> bool {
    let may_restrict = key.ends_with("-snippet") || GUARDS.iter().any(|part| key.contains(part));
    may_restrict && !matches!(value.trim(), "" | "false")
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::meta::ObjectMeta;

    use super::*;

    fn map(name: &str, key: &str, value: &str) -> Arc<ConfigMap> {
        let mut map =
            ConfigMap { metadata: ObjectMeta::named("nginx", name), ..ConfigMap::default() };
        map.data.insert(key, value);
        Arc::new(map)
    }

    #[test]
    fn only_a_key_that_may_restrict_access_is_a_guard() {
        for (key, value, is_guard) in [
            ("whitelist-source-range", "10.0.0.0/8", true),
            ("global-auth-url", "http://sso", true),
            ("block-cidrs", "192.0.2.0/24", true),
            ("server-snippet", "deny all;", true),
            ("whitelist-source-range", "", false),
            ("enable-modsecurity", "false", false),
            ("allow-snippet-annotations", "true", false),
            ("annotation-value-word-blocklist", "lua", false),
        ] {
            let found = NginxGuard::find(&[map("main", key, value)], None);
            assert_eq!(found.is_some(), is_guard, "{key}: {value}");
        }
    }

    #[test]
    fn an_applications_namespace_closes_nothing() {
        let mut map = Arc::unwrap_or_clone(map("main", "global-auth-url", "http://sso"));
        map.metadata.namespace = "shop".into();
        assert_eq!(NginxGuard::find(&[Arc::new(map)], None), None);
    }

    #[test]
    fn a_guard_ends_with_its_key_and_not_with_its_config_map() {
        let guard = NginxGuard::find(&[map("main", "global-auth-url", "http://sso")], None);
        assert_eq!(NginxGuard::find(&[map("tcp", "22", "a/git:22")], guard.clone()), guard);
        assert_eq!(NginxGuard::find(&[map("main", "use-gzip", "true")], guard), None);
    }
}
