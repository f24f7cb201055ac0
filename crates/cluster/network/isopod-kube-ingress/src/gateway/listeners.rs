//! The judgement of a GatewayClass, and of a Gateway with its listeners.

use std::sync::Arc;

use isopod_kube_types::{Key, Kind, Map, Meta};
use isopod_proxy::Certificate;

use super::Objects;
use super::grants::require_grant;
use super::types::{
    AllowedRoutes, FromNamespaces, GROUP, Gateway, GatewayClass, GatewayClassSpec, GatewaySpec,
    GatewayTls, HttpRoute, Infrastructure, Listener, ListenerTls, Reference, RouteKind,
    RouteNamespaces,
};
use super::verdict::{Objection, require_known};
use crate::Cluster;
use crate::routes::load_certificate;

/// The second number of each pair is that of Traefik's entry point, which k3s maps to the first.
const HTTP_PORTS: [i64; 2] = [80, 8000];
const HTTPS_PORTS: [i64; 2] = [443, 8443];

/// A Gateway of one of our classes.
#[derive(Debug)]
pub(super) struct GatewayVerdict {
    pub(super) gateway: Arc<Gateway>,
    /// The objection to the Gateway as a whole. No listener is then served.
    pub(super) refusal: Option<Objection>,
    pub(super) listeners: Vec<ListenerVerdict>,
    /// Whether it has an address inside the cluster, and not the nodes'.
    pub(super) is_private: bool,
}

#[derive(Debug)]
pub(super) struct ListenerVerdict {
    pub(super) spec: Listener,
    /// The objection to its own settings.
    pub(super) refusal: Option<Objection>,
    /// The objection to one of its kinds of routes. The others are still served.
    pub(super) invalid_kind: Option<Objection>,
    pub(super) invalid_certificate: Option<Objection>,
    pub(super) is_conflicted: bool,
    /// Whether its port and hostname at the nodes' addresses are its Gateway's, served or not.
    pub(super) holds_claim: bool,
    pub(super) takes_http_routes: bool,
    pub(super) certificates: Vec<Certificate>,
    pub(super) attached_routes: i64,
}

pub(super) fn check_class(class: &GatewayClass) -> Result<(), Objection> {
    let GatewayClassSpec { controller_name: _, description: _, parameters_ref, other } =
        &class.spec;
    if parameters_ref.is_some() {
        return Err(Objection::unsupported("spec.parametersRef").with_reason("InvalidParameters"));
    }
    require_known("spec", other).map_err(|objection| objection.with_reason("Unsupported"))
}

impl GatewayVerdict {
    pub(super) fn new(
        gateway: &Arc<Gateway>,
        class: &GatewayClass,
        objects: &Objects,
        cluster: &dyn Cluster,
    ) -> Self {
        let class_refusal = check_class(class).err().map(|_| {
            Objection::new("Invalid", format!("GatewayClass {} is not accepted", class.name()))
        });
        let refusal = class_refusal.or_else(|| check_gateway(&gateway.spec).err());
        let listeners = gateway.spec.listeners.iter();
        let listeners = listeners.map(|it| ListenerVerdict::new(it, gateway, objects, cluster));
        Self {
            gateway: Arc::clone(gateway),
            refusal,
            listeners: listeners.collect(),
            is_private: objects.private.contains(&gateway.key()),
        }
    }

    /// Returns the listeners that take requests.
    pub(super) fn served(&self) -> impl Iterator<Item = &ListenerVerdict> {
        self.listeners.iter().filter(|listener| self.why_not_served(listener).is_none())
    }

    pub(super) fn why_not_served<'a>(
        &'a self,
        listener: &'a ListenerVerdict,
    ) -> Option<&'a Objection> {
        let own = listener.refusal.as_ref().or(listener.invalid_certificate.as_ref());
        self.refusal.as_ref().or(own)
    }
}

impl ListenerVerdict {
    fn new(spec: &Listener, gateway: &Gateway, objects: &Objects, cluster: &dyn Cluster) -> Self {
        let mut others = gateway.spec.listeners.iter().filter(|other| other.name != spec.name);
        let is_conflicted = others.any(|other| {
            (other.port, &other.protocol, &other.hostname)
                == (spec.port, &spec.protocol, &spec.hostname)
        });
        let conflict = is_conflicted.then(|| {
            Objection::new("HostnameConflict", "Another listener has the same port and hostname")
        });
        let refusal = check_listener(spec, &gateway.spec.tls, objects).err().or(conflict);

        let kinds = &spec.allowed_routes.kinds;
        let is_http_route = |kind: &RouteKind| {
            kind.group.as_deref().unwrap_or(GROUP) == GROUP && kind.kind == HttpRoute::KIND
        };
        let invalid_kind = kinds.iter().find(|kind| !is_http_route(kind)).map(|kind| {
            Objection::unsupported(format!("The kind {}", kind.kind))
                .with_reason("InvalidRouteKinds")
        });
        let takes_http_routes = matches!(spec.protocol.as_str(), "HTTP" | "HTTPS")
            && (kinds.is_empty() || kinds.iter().any(is_http_route));

        let (certificates, invalid_certificate) =
            match certificates(spec, gateway, objects, cluster) {
                Ok(certificates) => (certificates, None),
                Err(objection) => (Vec::new(), Some(objection)),
            };
        Self {
            spec: spec.clone(),
            refusal,
            invalid_kind,
            invalid_certificate,
            is_conflicted,
            holds_claim: false,
            takes_http_routes,
            certificates,
            attached_routes: 0,
        }
    }

    pub(super) fn is_tls(&self) -> bool {
        self.spec.protocol == "HTTPS"
    }

    /// Returns whether the HTTPRoutes of a namespace may attach. `labels` are that namespace's.
    pub(super) fn admits(&self, is_own_namespace: bool, labels: Option<&Map>) -> bool {
        let RouteNamespaces { from, selector, other: _ } = &self.spec.allowed_routes.namespaces;
        let is_allowed = match from {
            None | Some(FromNamespaces::Same) => is_own_namespace,
            Some(FromNamespaces::All) => true,
            Some(FromNamespaces::Selector) => {
                selector.as_ref().zip(labels).is_some_and(|(selector, it)| selector.matches(it))
            }
            Some(FromNamespaces::Other(_)) => false,
        };
        self.takes_http_routes && is_allowed
    }
}

pub(super) fn check_gateway(spec: &GatewaySpec) -> Result<(), Objection> {
    let GatewaySpec {
        gateway_class_name: _,
        listeners: _,
        // It only consents to ListenerSets, and none is served.
        allowed_listeners: _,
        addresses,
        infrastructure,
        tls,
        other,
    } = spec;
    // The labels are for the objects that a controller creates in the Gateway's namespace.
    let Infrastructure { labels: _, annotations, parameters_ref, other: more } = infrastructure;
    // Each HTTPS listener reports `frontend`.
    let GatewayTls { frontend: _, backend, other: more_tls } = tls;
    let unsupported = |what, reason| Err(Objection::unsupported(what).with_reason(reason));

    // Either may be meant to keep a Gateway off the public addresses.
    if addresses.iter().any(|address| !address.value.is_empty()) {
        let message = "spec.addresses is not supported: the cluster assigns a Gateway's addresses";
        return Err(Objection::new("UnsupportedAddress", message));
    }
    if !annotations.is_empty() {
        return unsupported("spec.infrastructure.annotations", "Invalid");
    }

    if parameters_ref.is_some() {
        return unsupported("spec.infrastructure.parametersRef", "InvalidParameters");
    }
    if backend.is_some() {
        return unsupported("spec.tls.backend", "Invalid");
    }
    let places = [("spec", other), ("spec.infrastructure", more), ("spec.tls", more_tls)];
    let known = places.into_iter().try_for_each(|(place, other)| require_known(place, other));
    known.map_err(|objection| objection.with_reason("Invalid"))
}

/// Fails unless the proxy has a listener's protocol and port.
pub(super) fn check_port(Listener { port, protocol, .. }: &Listener) -> Result<(), Objection> {
    let ports = match protocol.as_str() {
        "HTTP" => HTTP_PORTS,
        "HTTPS" => HTTPS_PORTS,
        _ => {
            let objection = Objection::unsupported(format!("The protocol {protocol}"));
            return Err(objection.with_reason("UnsupportedProtocol"));
        }
    };
    if !ports.contains(port) {
        let message = format!("{protocol} is served only on port {}", ports[0]);
        return Err(Objection::new("PortUnavailable", message));
    }
    Ok(())
}

fn check_listener(
    spec: &Listener,
    shared: &GatewayTls,
    objects: &Objects,
) -> Result<(), Objection> {
    let Listener { name: _, hostname: _, port: _, protocol, tls, allowed_routes, other } = spec;
    let AllowedRoutes { namespaces, kinds: _, other: more } = allowed_routes;

    check_port(spec)?;
    let closure = if protocol == "HTTP" { &objects.http_closure } else { &objects.https_closure };
    if let Some(closure) = closure {
        return Err(Objection::new("PortUnavailable", closure));
    }

    require_known("listener", other)?;
    require_known("allowedRoutes", more)?;
    require_known("allowedRoutes.namespaces", &namespaces.other)?;
    match tls {
        Some(_) if protocol == "HTTP" => Err(Objection::unsupported("tls with the protocol HTTP")),
        Some(tls) => check_tls(tls, shared),
        None => Ok(()),
    }
}

fn check_tls(tls: &ListenerTls, shared: &GatewayTls) -> Result<(), Objection> {
    let ListenerTls { mode, certificate_refs: _, options, other } = tls;
    if shared.frontend.is_some() {
        return Err(Objection::unsupported("The validation of clients by spec.tls.frontend"));
    }
    if let Some(mode) = mode.as_ref().filter(|mode| *mode != "Terminate") {
        return Err(Objection::unsupported(format!("tls.mode {mode}")));
    }
    if let Some(option) = options.keys().next() {
        return Err(Objection::unsupported(format!("The option {option} of tls")));
    }
    require_known("tls", other)
}

fn certificates(
    spec: &Listener,
    gateway: &Gateway,
    objects: &Objects,
    cluster: &dyn Cluster,
) -> Result<Vec<Certificate>, Objection> {
    if spec.protocol != "HTTPS" {
        return Ok(Vec::new());
    }
    let invalid = |message: String| Objection::new("InvalidCertificateRef", message);
    let references = spec.tls.as_ref().map_or(&[][..], |tls| &tls.certificate_refs);
    if references.is_empty() {
        return Err(invalid("An HTTPS listener needs tls.certificateRefs".into()));
    }

    let load = |Reference { group, kind, namespace, name, other }: &Reference| {
        let is_secret = group.as_deref().unwrap_or_default().is_empty()
            && kind.as_deref().is_none_or(|kind| kind == "Secret");
        if !is_secret || !other.is_empty() {
            return Err(invalid("Only Secrets can hold certificates".into()));
        }

        let namespace = namespace.as_deref().unwrap_or(gateway.namespace());
        let key = Key::new(namespace, name.as_deref().unwrap_or_default());
        require_grant(&objects.grants, gateway, "Secret", &key)?;
        load_certificate(cluster, &key, vec![spec.hostname.clone()]).map_err(invalid)
    };
    references.iter().map(load).collect()
}
