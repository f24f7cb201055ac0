//! The objects that an Ingress refers to, and the access to them.

use std::net::SocketAddr;
use std::sync::Arc;

use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Key, Meta};
use isopod_proxy::issuer::CertificateOptions;
use isopod_proxy::split_namespace;

use crate::TraefikMiddleware;
use crate::annotations::{self, Annotations};
use crate::spec::Spec;

/// Access to the objects that Ingresses refer to.
pub trait Cluster {
    /// Returns a Service with its EndpointSlices.
    fn service(&self, key: &Key) -> Option<(Arc<Service>, Vec<Arc<EndpointSlice>>)>;

    /// Returns a Secret.
    fn secret(&self, key: &Key) -> Option<Arc<Secret>>;

    /// Returns whether an Ingress has a class of ingress-nginx, and so gets that controller's defaults.
    fn is_for_nginx(&self, _ingress: &Ingress) -> bool {
        false
    }

    /// Returns the global setting of ingress-nginx that keeps its Ingresses closed, in words.
    fn nginx_guard(&self) -> Option<String> {
        None
    }

    /// Returns Traefik's `Middleware` objects.
    fn middlewares(&self) -> Vec<Arc<TraefikMiddleware>> {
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

/// Returns the Services that an Ingress refers to.
pub fn referenced_services(ingress: &Ingress) -> Vec<Key> {
    let services = Spec::of(ingress).paths.into_iter().filter_map(|path| path.service);
    let options = Annotations::of(ingress).options(&["forward_auth"]);
    let authenticator = options.authenticator().map(|(name, _)| authenticator_key(ingress, name));
    let backends = services.map(|service| Key::new(ingress.namespace(), service.name));
    backends.chain(authenticator).collect()
}

/// Returns the Service that the host in the URL of `forward-auth` stands for.
pub(crate) fn authenticator_key(ingress: &Ingress, host: &str) -> Key {
    let (name, namespace) = split_namespace(host).unwrap_or((host, ingress.namespace()));
    Key::new(namespace, name)
}

/// Returns the Secrets that an Ingress refers to.
pub fn referenced_secrets(ingress: &Ingress) -> Vec<Key> {
    let certificates = Spec::of(ingress).certificates.into_iter();
    let keys = certificates.map(|entry| Key::new(ingress.namespace(), entry.secret));
    keys.chain(annotations::auth_secret(ingress)).collect()
}

/// Returns the hosts for which an Ingress asks for automatic certificates.
pub fn automatic_hosts(ingress: &Ingress) -> Vec<String> {
    if !Annotations::of(ingress).asks_for_certificates() {
        return Vec::new();
    }

    // A host for which `spec.tls` names a Secret uses the certificate in that Secret. An entry
    // without hosts stands for those of all rules.
    let spec = Spec::of(ingress);
    let has_secret = |host: &str| {
        spec.certificates
            .iter()
            .any(|entry| entry.hosts.is_empty() || entry.hosts.iter().any(|it| it == host))
    };
    let hosts = spec.paths.iter().map(|path| path.host);
    hosts.filter(|host| !host.is_empty() && !has_secret(host)).map(String::from).collect()
}

/// Returns the wildcard hosts for which an Ingress names a Secret, each with its Secret.
pub fn wildcard_secrets(ingress: &Ingress) -> Vec<(String, Key)> {
    let spec = Spec::of(ingress);
    let mut all = Vec::new();
    for entry in &spec.certificates {
        // An entry without hosts stands for those of all rules.
        let hosts: Vec<&str> = if entry.hosts.is_empty() {
            spec.paths.iter().map(|path| path.host).collect()
        } else {
            entry.hosts.iter().map(String::as_str).collect()
        };
        let wildcards = hosts.into_iter().filter(|host| host.starts_with("*."));
        let secret = Key::new(ingress.namespace(), entry.secret);
        all.extend(wildcards.map(|host| (host.to_owned(), secret.clone())));
    }
    all
}

/// Returns an Ingress's ACME options for its automatic certificates.
pub fn certificate_options(ingress: &Ingress) -> CertificateOptions {
    let keys = ["acme_challenge", "acme_fallback_server", "acme_profile", "acme_server"];
    Annotations::of(ingress).options(&keys).certificate
}

/// Returns the value of the annotation that a user changes to have certificates ordered at once.
pub fn renewal_mark(ingress: &Ingress) -> Option<&str> {
    Annotations::of(ingress).renewal_mark()
}

/// Returns one value of a Secret as text.
pub fn secret_text(secret: &Secret, name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&secret.data.get(name)?.0).into_owned())
}
