//! The built-in controller's verdict on each Ingress, and the certificates that Ingresses use.
//!
//! The controller's own code judges them again here. Its Events expire, and outlive a repair.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_certificates::Description;
use isopod_diagnosis::{Certificate, Report};
use isopod_kube_client::{Key, Object, Query, Resource};
use isopod_kube_diagnosis::{Cluster, IngressFault};
use isopod_kube_ingress::{
    Routes, TraefikMiddleware, automatic_hosts, referenced_secrets, secret_text,
};
use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Meta, decode_lossy};
use serde_json::Value;

use crate::session::Session;

/// The kinds that [`judge`] needs.
pub(super) const KINDS: [Resource; 3] =
    [Resource::INGRESSES, Resource::INGRESS_CLASSES, Resource::SERVICES];
const MIDDLEWARES: Resource =
    Resource::fixed("traefik.io/v1alpha1", "Middleware", "middlewares", true);
/// The namespace in which the cluster keeps the certificates that it orders itself.
const AUTOMATIC_CERTIFICATES: &str = "isopod-certificates";
const CLASS: &str = "traefik";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
/// Traefik's chart puts this label on its IngressClass. The built-in class has none.
const CHART_LABEL: &str = "app.kubernetes.io/name";

#[derive(Default)]
struct Fetched {
    services: BTreeMap<Key, Arc<Service>>,
    secrets: BTreeMap<Key, Arc<Secret>>,
    middlewares: Vec<Arc<TraefikMiddleware>>,
    /// The Secrets that the controller has asked for.
    wanted: RefCell<BTreeSet<Key>>,
}

impl isopod_kube_ingress::Cluster for Fetched {
    fn middlewares(&self) -> Vec<Arc<TraefikMiddleware>> {
        self.middlewares.clone()
    }

    fn service(&self, key: &Key) -> Option<(Arc<Service>, Vec<Arc<EndpointSlice>>)> {
        Some((Arc::clone(self.services.get(key)?), Vec::new()))
    }

    fn secret(&self, key: &Key) -> Option<Arc<Secret>> {
        self.wanted.borrow_mut().insert(key.clone());
        self.secrets.get(key).cloned()
    }
}

pub(super) async fn judge(
    session: &Session,
    objects: Vec<Value>,
    cluster: &mut Cluster,
    report: &mut Report,
) {
    let of_kind = |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind);
    let mut fetched = Fetched::default();
    fetched.services.extend(of_kind("Service").map(|service| (service.key(), typed(service))));

    let is_built_in = |class: &Value| class.name() == CLASS && class.label(CHART_LABEL).is_none();
    let has_controller = of_kind("IngressClass").any(is_built_in);
    let is_served = |ingress: &&Arc<Ingress>| {
        let class = ingress.spec.ingress_class_name.as_deref();
        has_controller
            && class.or(ingress.annotation(CLASS_ANNOTATION)).is_none_or(|name| name == CLASS)
    };
    let ingresses: Vec<Arc<Ingress>> = of_kind("Ingress").map(typed).collect();
    let served = Vec::from_iter(ingresses.iter().filter(is_served).cloned());
    let keys = served.iter().map(|ingress| ingress.key());
    cluster.built_in_ingresses.extend(keys.map(|key| (key.namespace, key.name)));

    let mut is_complete = true;
    let names_middlewares = |object: &Value| {
        let annotations = object["metadata"]["annotations"].as_object().into_iter().flatten();
        annotations.map(|(name, _)| name).any(|name| name.ends_with(".middlewares"))
    };
    if objects.iter().any(names_middlewares) {
        match session.client.list(&MIDDLEWARES, &Query::default()).await {
            Ok(all) => fetched.middlewares.extend(all.iter().map(typed)),
            Err(error) => is_complete = error.is_not_found(),
        }
    }

    // A Middleware may name a Secret too. The controller gives up on an Ingress at the first one
    // that is missing, so it takes several rounds to learn of all.
    let mut asked = BTreeSet::new();
    fetched
        .wanted
        .get_mut()
        .extend(ingresses.iter().flat_map(|ingress| referenced_secrets(ingress)));
    let routes = loop {
        let routes = Routes::build(&served, &fetched);
        let new = Vec::from_iter(
            fetched.wanted.take().into_iter().filter(|key| asked.insert(key.clone())),
        );
        if new.is_empty() {
            break routes;
        }
        for key in new {
            match session.client.find(&Resource::SECRETS, &key).await {
                Ok(secret) => fetched.secrets.extend(secret.map(|secret| (key, typed(&secret)))),
                Err(_) => is_complete = false,
            }
        }
    };
    report.certificates.extend(fetched.secrets.values().filter_map(|secret| certificate(secret)));
    if !is_complete {
        report.skip("the Secrets and Middlewares of Ingresses, which you may not read");
    }

    add_automatic_certificates(session, &served, report).await;

    for problem in routes.problems {
        // An object that cannot be read must not be called missing.
        if is_complete || problem.reason == "UnsupportedAnnotation" {
            let (Key { namespace, name }, reason) = (problem.ingress, problem.reason.to_owned());
            cluster.ingress_faults.push(IngressFault {
                namespace,
                name,
                reason,
                message: problem.message,
            });
        }
    }
}

/// Adds the certificates that the cluster has ordered for Ingresses, so that a renewal that keeps
/// failing is noticed before they expire.
async fn add_automatic_certificates(
    session: &Session,
    served: &[Arc<Ingress>],
    report: &mut Report,
) {
    let hosts = BTreeSet::from_iter(served.iter().flat_map(|ingress| automatic_hosts(ingress)));
    if hosts.is_empty() {
        return;
    }
    let query = Query::in_namespace(AUTOMATIC_CERTIFICATES);
    let Ok(secrets) = session.client.list(&Resource::SECRETS, &query).await else {
        report.skip("the automatic certificates, which cannot be read");
        return;
    };
    let stored = Vec::from_iter(secrets.iter().filter_map(|secret| certificate(&typed(secret))));
    report.certificates.extend(in_use(&stored, &hosts));
}

/// Returns the certificate that lasts longest for each host. The others are left from earlier hosts
/// or settings, and are not renewed.
fn in_use(stored: &[Certificate], hosts: &BTreeSet<String>) -> Vec<Certificate> {
    let mut by_source = BTreeMap::new();
    for host in hosts {
        let wildcard = host.split_once('.').map(|(_, zone)| format!("*.{zone}"));
        let is_valid = |name: &String| name == host || Some(name) == wildcard.as_ref();
        let valid = stored.iter().filter(|it| it.domains.iter().any(is_valid));
        if let Some(best) = valid.max_by_key(|it| &it.not_after) {
            by_source.insert(&best.source, best.clone());
        }
    }
    by_source.into_values().collect()
}

fn typed<T: Json + Default>(json: &Value) -> Arc<T> {
    Arc::new(decode_lossy(json).0)
}

/// Describes the first certificate of a TLS Secret.
fn certificate(secret: &Secret) -> Option<Certificate> {
    let pem = secret_text(secret, "tls.crt")?;
    let body = pem.split_once("-----BEGIN CERTIFICATE-----")?.1.split('-').next()?;
    let der = STANDARD.decode(String::from_iter(body.split_whitespace())).ok()?;
    let description = Description::of_der(&der).ok()?;
    Some(Certificate {
        source: format!("secret/{} in {}", secret.name(), secret.namespace()),
        domains: description.names,
        issuer: description.issuer,
        not_before: Some(description.not_before.rfc3339()),
        not_after: Some(description.not_after.rfc3339()),
        error: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_nobody_renews_is_left_out() {
        let stored = [("a.shop.test", "2026"), ("*.shop.test", "2027"), ("gone.test", "2025")];
        let stored = stored.map(|(name, year)| Certificate {
            source: name.to_owned(),
            domains: vec![name.to_owned()],
            not_after: Some(format!("{year}-01-01T00:00:00Z")),
            ..Certificate::default()
        });
        let hosts = ["a.shop.test", "b.shop.test", "new.test"].map(str::to_owned).into();
        assert_eq!(in_use(&stored, &hosts), [stored[1].clone()]);
    }
}
