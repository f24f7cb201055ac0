//! The built-in controller's verdict on each Ingress, and the certificates that Ingresses use.
//!
//! The controller's own code judges them again here. Its Events expire, and outlive a repair.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use isopod_certificates::Description;
use isopod_diagnosis::{Certificate, Report};
use isopod_kube_client::{Error, Key, Object, Query, Resource};
use isopod_kube_diagnosis::{Cluster, IngressFault};
use isopod_kube_ingress::{
    Routes, TraefikMiddleware, automatic_hosts, referenced_secrets, secret_text,
};
use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Meta, decode_lossy};
use serde_json::Value;

use crate::Api;

/// The kinds that [`judge`] needs.
pub(super) const KINDS: [Resource; 3] =
    [Resource::INGRESSES, Resource::INGRESS_CLASSES, Resource::SERVICES];
const MIDDLEWARES: Resource =
    Resource::fixed("traefik.io/v1alpha1", "Middleware", "middlewares", true);
/// The namespace in which the cluster keeps the certificates that it orders itself.
const AUTOMATIC_CERTIFICATES: &str = "isopod-certificates";
/// The annotation of a Secret there that names the host for which the proxy serves it.
const HOST_ANNOTATION: &str = "proxy.isopod.io/host";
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
    api: &Api,
    objects: Vec<Value>,
    cluster: &mut Cluster,
    report: &mut Report,
) {
    let of_kind = |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind);
    let mut fetched = Fetched::default();
    fetched.services.extend(of_kind("Service").map(|service| (service.key(), typed(service))));

    let ingresses: Vec<Arc<Ingress>> = of_kind("Ingress").map(typed).collect();
    let served = served_ingresses(&ingresses, of_kind("IngressClass"));
    let keys = served.iter().map(|ingress| ingress.key());
    cluster.built_in_ingresses.extend(keys.map(|key| (key.namespace, key.name)));

    let mut is_complete = true;
    let names_middlewares = |object: &Value| {
        let annotations = object["metadata"]["annotations"].as_object().into_iter().flatten();
        annotations.map(|(name, _)| name).any(|name| name.ends_with(".middlewares"))
    };
    if objects.iter().any(names_middlewares) {
        match api.list(&MIDDLEWARES, &Query::default()).await {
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
            match api.find(&Resource::SECRETS, &key).await {
                Ok(secret) => fetched.secrets.extend(secret.map(|secret| (key, typed(&secret)))),
                Err(_) => is_complete = false,
            }
        }
    };
    report.certificates.extend(fetched.secrets.values().filter_map(|secret| certificate(secret)));
    if !is_complete {
        report.skip("the Secrets and Middlewares of Ingresses, which you may not read");
    }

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

/// Returns the Ingresses that the built-in controller serves.
fn served_ingresses<'a>(
    ingresses: &[Arc<Ingress>],
    mut classes: impl Iterator<Item = &'a Value>,
) -> Vec<Arc<Ingress>> {
    let has_controller =
        classes.any(|class| class.name() == CLASS && class.label(CHART_LABEL).is_none());
    let is_served = |ingress: &&Arc<Ingress>| {
        let class = ingress.spec.ingress_class_name.as_deref();
        has_controller
            && class.or(ingress.annotation(CLASS_ANNOTATION)).is_none_or(|name| name == CLASS)
    };
    ingresses.iter().filter(is_served).cloned().collect()
}

/// Reports the automatic certificate of each served host in one namespace or in all, so that an order
/// that keeps failing is noticed. A host that has none yet gets one without dates.
pub(super) async fn automatic_certificates(
    api: &Api,
    namespace: Option<&str>,
) -> Result<Report, Error> {
    let list = async {
        let query = namespace.map_or_else(Query::default, Query::in_namespace);
        let ingresses = api.list(&Resource::INGRESSES, &query).await?;
        let ingresses = Vec::from_iter(ingresses.iter().map(typed));
        let classes = api.list(&Resource::INGRESS_CLASSES, &Query::default()).await?;

        // The Secret of any other host stays, and is not renewed.
        let served = served_ingresses(&ingresses, classes.iter());
        let hosts = BTreeSet::from_iter(served.iter().flat_map(|it| automatic_hosts(it)));
        if hosts.is_empty() {
            return Ok(Vec::new());
        }

        let query = Query::in_namespace(AUTOMATIC_CERTIFICATES);
        let secrets = api.list(&Resource::SECRETS, &query).await?;
        let of_host = |host: String| {
            let secret = secrets.iter().find(|it| it.annotation(HOST_ANNOTATION) == Some(&host));
            secret.and_then(|secret| certificate(&typed(secret))).unwrap_or_else(|| Certificate {
                source: "automatic".to_owned(),
                domains: vec![host],
                ..Certificate::default()
            })
        };
        Ok::<_, Error>(Vec::from_iter(hosts.into_iter().map(of_host)))
    };

    let mut report = Report::default();
    match list.await {
        Err(error) if error.code() == 403 => {
            report.skip("the automatic certificates, which you may not read");
        }
        // Any other failure must not pass for the end of a certificate's problem.
        listed => report.certificates = listed?,
    }
    Ok(report)
}

fn typed<T: Json + Default>(json: &Value) -> Arc<T> {
    Arc::new(decode_lossy(json).0)
}

/// Describes the first certificate of a TLS Secret.
fn certificate(secret: &Secret) -> Option<Certificate> {
    let blocks = pem::parse_many(secret_text(secret, "tls.crt")?).ok()?;
    let first = blocks.iter().find(|block| block.tag() == "CERTIFICATE")?;
    let description = Description::of_der(first.contents()).ok()?;
    Some(Certificate {
        source: format!("secret/{} in {}", secret.name(), secret.namespace()),
        domains: description.names,
        issuer: description.issuer,
        not_before: Some(description.not_before.rfc3339()),
        not_after: Some(description.not_after.rfc3339()),
        error: None,
    })
}
