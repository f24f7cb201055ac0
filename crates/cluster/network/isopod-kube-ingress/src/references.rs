//! The objects that an Ingress refers to, and the access to them.

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_kube_network::Shared;
use isopod_kube_schema::{Key, Object};
use serde_json::Value;

use crate::annotations::{self, Annotations};

/// Access to the objects that Ingresses refer to.
pub trait Objects {
    /// Returns a Service with its EndpointSlices.
    fn service(&self, key: &Key) -> Option<(Shared, Vec<Shared>)>;
    /// Returns a Secret.
    fn secret(&self, key: &Key) -> Option<Shared>;
}

/// The rest of the cluster, as far as it bears on routes.
pub trait Surroundings {
    /// Returns Traefik's `Middleware` objects.
    fn middlewares(&self) -> Vec<Shared> {
        Vec::new()
    }

    /// Returns whether the proxy may use an endpoint of a Service in a namespace.
    fn reach(&self, _namespace: &str, _endpoint: SocketAddr) -> Reach {
        Reach::Open
    }
}

/// The effect of NetworkPolicies on an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It may be used.
    Open,
    /// Its pod is not known yet.
    Undecided,
    /// This policy keeps the proxy out.
    Blocked(Key),
}

/// Returns the host, path and backend of each rule. The default backend has a null path.
pub(crate) fn paths(ingress: &Value) -> impl Iterator<Item = (&str, &Value, &Value)> {
    let rules = ingress["spec"]["rules"].items().iter().flat_map(|rule| {
        let paths = rule["http"]["paths"].items().iter();
        paths.map(|path| (rule["host"].text(), path, &path["backend"]))
    });
    rules.chain(ingress["spec"].get("defaultBackend").map(|backend| ("", &Value::Null, backend)))
}

/// Returns the Services that an Ingress refers to.
pub fn services_of(ingress: &Value) -> impl Iterator<Item = Key> {
    let names = paths(ingress).filter_map(|(.., backend)| backend["service"]["name"].as_str());
    names.map(|name| Key::new(ingress.namespace(), name))
}

/// Returns the Secrets that an Ingress refers to.
pub fn secrets_of(ingress: &Value) -> impl Iterator<Item = Key> {
    let names = ingress["spec"]["tls"].items().iter().filter_map(|tls| tls["secretName"].as_str());
    let certificates = names.map(|name| Key::new(ingress.namespace(), name));
    certificates.chain(annotations::auth_secret(ingress))
}

/// Returns the hosts for which an Ingress asks for automatic certificates.
pub fn automatic_hosts(ingress: &Value) -> Vec<String> {
    if !Annotations::of(ingress).asks_for_certificates() {
        return Vec::new();
    }
    // A host with a Secret of its own keeps that.
    let has_secret = |host: &str| {
        let mut entries = ingress["spec"]["tls"].items().iter();
        entries.any(|tls| {
            tls["secretName"].is_string() && tls["hosts"].items().iter().any(|it| it == host)
        })
    };
    let hosts = paths(ingress).map(|(host, ..)| host);
    hosts.filter(|host| !host.is_empty() && !has_secret(host)).map(String::from).collect()
}

/// Returns one value of a Secret as text.
pub fn secret_text(secret: &Value, name: &str) -> Option<String> {
    let bytes = STANDARD.decode(secret["data"][name].as_str()?).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
