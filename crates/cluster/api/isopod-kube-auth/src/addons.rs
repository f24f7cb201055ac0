//! The one permission of a node's add-ons that RBAC cannot express: the Secrets of Ingresses and
//! Gateways.

use serde_json::Value;

use crate::views::{
    Gateway, GatewayClass, GatewayReference, Ingress, IngressClass, Object, ReferenceGrant, Secret,
};
use crate::{Attributes, Cluster, User};

const GROUP: &str = "system:isopod-network";
const CLASS: &str = "traefik";
/// The label that selects the nodes for Ingresses. A node cannot give it to itself.
pub const INGRESS_LABEL: &str = "node-restriction.kubernetes.io/ingress";
/// The namespace of automatic certificates and pending challenges.
pub const CERTIFICATES_NAMESPACE: &str = "isopod-certificates";

/// The annotation of the Service `kube-system/traefik` that holds the controller's settings as JSON.
pub const INGRESS_SETTINGS_ANNOTATION: &str = "isopod.io/ingress-settings-v1";
/// The controller of ingress-nginx's IngressClasses.
pub const NGINX_CONTROLLER: &str = "k8s.io/ingress-nginx";
/// The class by which an annotation asks for ingress-nginx.
pub const NGINX_CLASS: &str = "nginx";
/// The controller of the GatewayClasses that the add-on serves.
pub const GATEWAY_CONTROLLER: &str = "traefik.io/gateway-controller";
/// The label of a Service in `kube-system` that gives the Gateway with this UID its address.
pub const GATEWAY_UID_LABEL: &str = "isopod.io/gateway-uid";
const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";

impl User {
    /// Returns the node's name, if these are the add-ons of a node.
    pub fn addons_node(&self) -> Option<&str> {
        let is_member = self.groups.iter().any(|group| group == GROUP);
        is_member.then(|| self.name.strip_prefix("system:isopod-network:").unwrap_or_default())
    }

    /// Returns whether these are the add-ons of a server, which write the built-in objects.
    pub fn is_server_addons(&self) -> bool {
        self.name == "system:isopod-addons"
    }
}

/// Returns whether a node serves Ingresses. All do, until some node has [`INGRESS_LABEL`] as `true`.
pub fn serves_ingresses<'a>(node: &Value, nodes: impl IntoIterator<Item = &'a Value>) -> bool {
    serves_ingresses_by_label(ingress_label(node), nodes.into_iter().map(ingress_label))
}

/// Like [`serves_ingresses`], given the values of the label on this node and on all nodes.
pub fn serves_ingresses_by_label<'a>(
    own: Option<&str>,
    all: impl IntoIterator<Item = Option<&'a str>>,
) -> bool {
    match own {
        Some(value) => value == "true",
        None => all.into_iter().all(|other| other != Some("true")),
    }
}

fn ingress_label(node: &Value) -> Option<&str> {
    Object(node).metadata().labels().get(INGRESS_LABEL)
}

/// Returns whether a node's action reads a Secret that it needs to serve Ingresses: an automatic
/// certificate, or by name a certificate or a password file of an Ingress or a Gateway.
pub fn reads_ingress_secret(cluster: &dyn Cluster, node: &str, action: &Attributes<'_>) -> bool {
    let Attributes { namespace, name, .. } = *action;
    let is_read = (action.group, action.resource, action.subresource) == ("", "secrets", "")
        && matches!(action.verb, "get" | "list" | "watch");
    if !is_read || namespace.is_empty() {
        return false;
    }

    // A machine that was removed from the cluster keeps its certificate for a while.
    let Some(own) = cluster.get("Node", "", node) else { return false };
    if !serves_ingresses(&own, cluster.list("Node", "").iter().map(|node| &***node)) {
        return false;
    }

    // The class is gone once the add-on is turned off.
    let builtin = cluster.get("IngressClass", "", CLASS);
    let is_managed = |class: &Value| {
        Object(class).metadata().labels().get("app.kubernetes.io/managed-by")
            == Some("isopod-addons")
    };
    let Some(builtin) = builtin.filter(|class| is_managed(class)) else { return false };
    if namespace == CERTIFICATES_NAMESPACE {
        return true;
    }

    // Any other Secret must be asked for by name, and be needed by an Ingress that the add-on serves.
    if name.is_empty() {
        return false;
    }
    let controller = IngressClass(&builtin).spec().controller();
    let is_served = |ingress: Ingress<'_>| match ingress.spec().class() {
        Some(class) => cluster.get("IngressClass", "", class).is_some_and(|class| {
            let own = IngressClass(&class).spec().controller();
            own == controller || own == NGINX_CONTROLLER && serves_nginx(cluster)
        }),
        None => match annotation(ingress, "kubernetes.io/ingress.class") {
            NGINX_CLASS => serves_nginx(cluster),
            class => ["", CLASS].contains(&class),
        },
    };
    let stored = cluster.get("Secret", namespace, name);
    let secret = stored.as_ref().map(|secret| Secret(secret));
    let ingresses = cluster.list("Ingress", namespace);
    let mut ingresses = ingresses.iter().map(|ingress| Ingress(ingress));
    let may_be_certificate = secret.is_none_or(|secret| secret.data().get("tls.key").is_some());
    ingresses.any(|ingress| needs(ingress, namespace, name, secret) && is_served(ingress))
        || may_be_certificate && is_gateway_certificate(cluster, namespace, name)
}

/// Returns whether a Gateway that the add-on serves names a Secret, and is allowed to.
fn is_gateway_certificate(cluster: &dyn Cluster, namespace: &str, name: &str) -> bool {
    let list =
        |plural, namespace| cluster.list_custom(&format!("{plural}.{GATEWAY_GROUP}"), namespace);
    let is_secret =
        |target: GatewayReference<'_>| (target.group(), target.kind()) == ("", "Secret");

    let classes = list("gatewayclasses", "");
    let is_served = |gateway: Gateway<'_>| {
        classes.iter().any(|class| {
            Object(class).metadata().name() == gateway.spec().class()
                && GatewayClass(class).spec().controller() == GATEWAY_CONTROLLER
        })
    };

    let grants = list("referencegrants", namespace);
    let is_granted = |own: &str| {
        let is_source = |source: GatewayReference<'_>| {
            (source.group(), source.kind(), source.namespace())
                == (GATEWAY_GROUP, "Gateway", Some(own))
        };
        let is_target = |target| is_secret(target) && target.name().is_none_or(|it| it == name);
        let mut specs = grants.iter().map(|grant| ReferenceGrant(grant).spec());
        specs.any(|spec| {
            spec.sources().iter().any(is_source) && spec.targets().iter().any(is_target)
        })
    };

    list("gateways", "").iter().map(|gateway| Gateway(gateway)).any(|gateway| {
        let own = gateway.metadata().namespace();
        let listeners = gateway.spec().listeners().iter();
        let mut certificates = listeners.flat_map(|listener| listener.tls().certificates().iter());
        let names_secret = certificates.any(|target| {
            is_secret(target)
                && (target.namespace().unwrap_or(own), target.name()) == (namespace, Some(name))
        });
        names_secret && is_served(gateway) && (own == namespace || is_granted(own))
    })
}

/// Returns whether the administrator has given the add-on ingress-nginx's Ingresses too.
fn serves_nginx(cluster: &dyn Cluster) -> bool {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Settings {
        serves_nginx: bool,
    }

    let Some(service) = cluster.get("Service", "kube-system", CLASS) else { return false };
    let text = Object(&service).metadata().annotations().get(INGRESS_SETTINGS_ANNOTATION);
    let settings = serde_json::from_str::<Settings>(text.unwrap_or_default());
    settings.is_ok_and(|settings| settings.serves_nginx)
}

/// Returns whether an Ingress needs a Secret. Its keys must fit the use, or whoever writes
/// Ingresses could show any Secret of the namespace to the nodes.
fn needs(ingress: Ingress<'_>, namespace: &str, name: &str, secret: Option<Secret<'_>>) -> bool {
    // One that does not exist yet may be watched, since a certificate is often issued later.
    let may_have = |key: &str| secret.is_none_or(|secret| secret.data().get(key).is_some());
    let is_certificate = ingress.spec().tls().iter().any(|tls| tls.secret_name() == name);
    let auth_secret = annotation(ingress, "nginx.ingress.kubernetes.io/auth-secret");
    let is_auth_file =
        auth_secret == name || auth_secret.split_once('/') == Some((namespace, name));

    // The authorizer cannot read the Middleware that names a Secret of `basicAuth`.
    let has_middlewares =
        !annotation(ingress, "traefik.ingress.kubernetes.io/router.middlewares").is_empty();
    let holds_only_users =
        secret.is_some_and(|secret| secret.data().iter().map(|(key, _)| key).eq(["users"]));

    is_certificate && may_have("tls.key")
        || is_auth_file && may_have("auth")
        || has_middlewares && holds_only_users
}

fn annotation<'a>(ingress: Ingress<'a>, name: &str) -> &'a str {
    ingress.metadata().annotations().get(name).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a cluster with the nodes `a` and `b`, which have these values of the label.
    fn cluster(labels: [Option<&str>; 2]) -> Vec<Value> {
        let node = |name, label: Option<&str>| json!({"kind": "Node", "metadata": {"name": name, "labels": {INGRESS_LABEL: label}}});
        let mut objects = vec![
            node("a", labels[0]),
            node("b", labels[1]),
            json!({"kind": "IngressClass",
                "metadata": {"name": CLASS, "labels": {"app.kubernetes.io/managed-by": "isopod-addons"}}}),
            json!({"kind": "Ingress", "spec": {"tls": [{"secretName": "tls"}, {"secretName": "db"}]},
                "metadata": {"namespace": "shop", "annotations": {
                    "nginx.ingress.kubernetes.io/auth-secret": "shop/login",
                    "traefik.ingress.kubernetes.io/router.middlewares": "shop-a@kubernetescrd"}}}),
        ];
        for (name, data) in [
            ("tls", json!({"tls.key": ""})),
            ("unused", json!({"tls.key": "", "auth": ""})),
            ("db", json!({"password": "", "users": ""})),
            ("login", json!({"auth": ""})),
            ("staff", json!({"users": ""})),
        ] {
            objects.push(json!({"kind": "Secret", "metadata": {"namespace": "shop", "name": name}, "data": data}));
        }
        objects
    }

    fn reads(cluster: &Vec<Value>, node: &str, namespace: &str, name: &str) -> bool {
        let action = Attributes {
            verb: "watch",
            resource: "secrets",
            namespace,
            name,
            ..Default::default()
        };
        reads_ingress_secret(cluster, node, &action)
    }

    #[test]
    fn a_node_reads_only_the_secrets_that_ingresses_need() {
        let cluster = cluster([None, None]);
        let names = ["tls", "unused", "db", "login", "staff", "missing", ""].into_iter();
        let readable = Vec::from_iter(names.filter(|name| reads(&cluster, "a", "shop", name)));
        assert_eq!(readable, ["tls", "login", "staff"]);
        assert!(!reads(&cluster, "a", "kube-system", "") && !reads(&cluster, "a", "", ""));
    }

    #[test]
    fn the_label_selects_the_nodes_that_get_keys() {
        for (labels, expected) in [
            ([None, None], [true, true, false]),
            ([Some("true"), None], [true, false, false]),
            ([Some("false"), None], [false, true, false]),
            ([Some("true"), Some("yes")], [true, false, false]),
        ] {
            for (namespace, name) in [("shop", "tls"), (CERTIFICATES_NAMESPACE, "")] {
                let actual = ["a", "b", "deleted"]
                    .map(|node| reads(&cluster(labels), node, namespace, name));
                assert_eq!(actual, expected, "{labels:?} in {namespace}");
            }
            assert!(!reads(&cluster(labels), "a", "kube-system", "isopod-certificate-issuer"));
        }
    }

    #[test]
    fn a_gateways_key_is_read_only_for_our_class_and_with_a_grant() {
        let object = |plural, namespace, spec| {
            json!({"kind": format!("{plural}.{GATEWAY_GROUP}"), "spec": spec,
                "metadata": {"namespace": namespace, "name": "edge"}})
        };
        for (controller, own, secret, granted, expected) in [
            (GATEWAY_CONTROLLER, "shop", "unused", "", true),
            (GATEWAY_CONTROLLER, "shop", "db", "", false),
            ("example.org/other", "shop", "unused", "", false),
            (GATEWAY_CONTROLLER, "edge", "unused", "tls", false),
            (GATEWAY_CONTROLLER, "edge", "unused", "unused", true),
            (GATEWAY_CONTROLLER, "other", "unused", "unused", false),
        ] {
            let tls = json!({"certificateRefs": [{"kind": "Secret", "namespace": "shop", "name": secret}]});
            let grant = json!({"from": [{"group": GATEWAY_GROUP, "kind": "Gateway", "namespace": "edge"}],
                "to": [{"kind": "Secret", "name": granted}]});
            let mut objects = cluster([None, None]);
            objects.extend([
                object("gatewayclasses", "", json!({"controllerName": controller})),
                object(
                    "gateways",
                    own,
                    json!({"gatewayClassName": "edge", "listeners": [{"tls": tls}]}),
                ),
                object("referencegrants", "shop", grant),
            ]);
            let actual = reads(&objects, "a", "shop", secret);
            assert_eq!(actual, expected, "{secret} for {own} and {controller}, with {granted:?}");
        }
    }

    #[test]
    fn the_keys_of_ingress_nginx_are_read_only_once_its_ingresses_are_served() {
        let mut objects = cluster([None, None]);
        objects[3]["spec"]["ingressClassName"] = "edge".into();
        objects.push(json!({"kind": "IngressClass", "metadata": {"name": "edge"},
            "spec": {"controller": NGINX_CONTROLLER}}));
        assert!(!reads(&objects, "a", "shop", "tls"));

        let annotations = json!({INGRESS_SETTINGS_ANNOTATION: r#"{"servesNginx": true}"#});
        objects.push(json!({"kind": "Service",
            "metadata": {"namespace": "kube-system", "name": CLASS, "annotations": annotations}}));
        assert!(reads(&objects, "a", "shop", "tls"));
    }
}
