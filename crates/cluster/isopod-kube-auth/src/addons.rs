//! The one permission of a node's add-ons that RBAC cannot express: the certificates of Ingresses.

use serde_json::Value;

use crate::{Attributes, Cluster, User, items, text};

const GROUP: &str = "system:isopod-network";
const CLASS: &str = "traefik";

impl User {
    /// Returns the node's name, if these are the add-ons of a node.
    pub fn addons_node(&self) -> Option<&str> {
        let is_member = self.groups.iter().any(|group| group == GROUP);
        is_member.then(|| self.name.strip_prefix("system:isopod-network:").unwrap_or_default())
    }
}

/// Returns whether a node's action reads, by name, a TLS Secret of an Ingress that the nodes serve.
pub fn reads_ingress_secret(cluster: &dyn Cluster, node: &str, action: &Attributes<'_>) -> bool {
    let Attributes { namespace, name, .. } = *action;
    let is_read = (action.group, action.resource, action.subresource) == ("", "secrets", "")
        && matches!(action.verb, "get" | "list" | "watch");
    if !is_read || namespace.is_empty() || name.is_empty() {
        return false;
    }
    // A machine that was removed from the cluster keeps its certificate for a while.
    if cluster.get("Node", "", node).is_none() {
        return false;
    }
    // The class is gone once the add-on is turned off.
    let builtin = cluster.get("IngressClass", "", CLASS);
    let is_managed = |class: &Value| {
        class["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "isopod-addons"
    };
    let Some(builtin) = builtin.filter(|class| is_managed(class)) else { return false };
    let is_served = |ingress: &Value| match ingress["spec"]["ingressClassName"].as_str() {
        Some(class) => (cluster.get("IngressClass", "", class))
            .is_some_and(|class| class["spec"]["controller"] == builtin["spec"]["controller"]),
        None => ["", CLASS]
            .contains(&text(&ingress["metadata"]["annotations"]["kubernetes.io/ingress.class"])),
    };
    let names_it = |ingress: &Value| {
        items(&ingress["spec"]["tls"]).iter().any(|tls| tls["secretName"] == name)
    };
    // One that does not exist yet may be watched, since a certificate is often issued later.
    cluster.get("Secret", namespace, name).is_none_or(|secret| !secret["data"]["tls.key"].is_null())
        && cluster.list("Ingress", namespace).iter().any(|it| names_it(it) && is_served(it))
}
