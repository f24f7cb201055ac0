//! From Ingresses to a table of hosts, paths, endpoints and certificates. It does no IO.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use isopod_kube_network::{Shared, TCP, endpoints, protocol_of, usable};
use isopod_kube_schema::{Key, Object};
use rustls::sign::CertifiedKey;
use serde_json::Value;

use crate::certificates;

const ENTRY_POINTS: &str = "traefik.ingress.kubernetes.io/router.entrypoints";
const ROUTER_TLS: &str = "traefik.ingress.kubernetes.io/router.tls";
const SERVERS_SCHEME: &str = "traefik.ingress.kubernetes.io/service.serversscheme";
/// Annotations that may restrict access. Serving the Ingress without them could expose it.
const RESTRICTING: [&str; 2] = [
    "traefik.ingress.kubernetes.io/router.middlewares",
    "traefik.ingress.kubernetes.io/router.tls.options",
];
const FOREIGN_PREFIXES: [&str; 2] =
    ["traefik.ingress.kubernetes.io/", "nginx.ingress.kubernetes.io/"];

/// Access to the objects that Ingresses refer to.
pub trait Objects {
    /// Returns a Service with its EndpointSlices.
    fn service(&self, key: &Key) -> Option<(Shared, Vec<Shared>)>;
    /// Returns a Secret.
    fn secret(&self, key: &Key) -> Option<Shared>;
}

/// The protocol that a backend speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Scheme {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2 without TLS.
    H2c,
    /// HTTP/1.1 over TLS.
    Https,
}

/// The endpoints of a Service's port.
#[derive(Debug, Default)]
pub struct Backend {
    /// Their protocol.
    pub scheme: Scheme,
    /// Their addresses.
    pub endpoints: Vec<SocketAddr>,
    turn: AtomicUsize,
}

/// A fault in an Ingress, to be reported as an Event.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// The Ingress.
    pub ingress: Key,
    /// The Event's reason.
    pub reason: &'static str,
    /// The Event's message.
    pub message: String,
}

/// The kinds of path, in order of precedence among paths of one length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PathType {
    Exact,
    /// A prefix of whole segments.
    Prefix,
    /// A prefix of the text, which is Traefik's `ImplementationSpecific`.
    Text,
    /// `defaultBackend`.
    Default,
}

#[derive(Debug)]
struct Route {
    path: String,
    path_type: PathType,
    /// Whether it is served without TLS, and whether with it.
    is_served: [bool; 2],
    backend: Backend,
}

/// The routing table.
#[derive(Debug, Default)]
pub struct Routes {
    /// The routes of each host, best first. The key may be a wildcard, or empty for any host.
    hosts: HashMap<String, Vec<Route>>,
    certificates: HashMap<String, Arc<CertifiedKey>>,
    /// The faults that were found.
    pub problems: Vec<Problem>,
}

impl Routes {
    /// Builds the table. Where Ingresses conflict, the oldest wins.
    pub fn new(ingresses: &[Shared], objects: &dyn Objects) -> Self {
        let mut ingresses = ingresses.to_vec();
        ingresses.sort_by_key(|ingress| ingress["metadata"]["creationTimestamp"].seconds());
        let mut routes = Self::default();
        for ingress in &ingresses {
            if routes.check_annotations(ingress) {
                routes.add_rules(ingress, objects);
                routes.add_certificates(ingress, objects);
            }
        }
        for list in routes.hosts.values_mut() {
            list.sort_by_key(|route| (Reverse(route.path.len()), route.path_type));
        }
        routes
    }

    /// Returns the backend for a request. `host` is lowercase and has no port.
    pub fn backend(&self, host: &str, path: &str, is_tls: bool) -> Option<&Backend> {
        let mut routes =
            patterns(host).into_iter().filter_map(|key| self.hosts.get(&key)).flatten();
        let route =
            routes.find(|route| route.is_served[usize::from(is_tls)] && route.matches(path));
        route.map(|route| &route.backend)
    }

    pub(crate) fn has_endpoint(&self, address: SocketAddr) -> bool {
        self.hosts.values().flatten().any(|route| route.backend.endpoints.contains(&address))
    }

    pub(crate) fn certificate(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        patterns(host).iter().find_map(|key| self.certificates.get(key)).cloned()
    }

    fn report(&mut self, ingress: &Value, reason: &'static str, message: String) {
        self.problems.push(Problem { ingress: ingress.key(), reason, message });
    }

    /// Reports unsupported annotations, and returns whether the Ingress may be served.
    fn check_annotations(&mut self, ingress: &Value) -> bool {
        let names =
            ingress["metadata"]["annotations"].as_object().into_iter().flat_map(|a| a.keys());
        let mut may_serve = true;
        for name in names.map(String::as_str) {
            if RESTRICTING.contains(&name) {
                may_serve = false;
                let message = format!(
                    "The Ingress is not served: the built-in controller does not support {name}. \
                     Remove the annotation, or start with --disable traefik and install Traefik."
                );
                self.report(ingress, "UnsupportedAnnotation", message);
            } else if FOREIGN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && ![ENTRY_POINTS, ROUTER_TLS].contains(&name)
            {
                self.report(
                    ingress,
                    "IgnoredAnnotation",
                    format!("The annotation {name} has no effect"),
                );
            }
        }
        may_serve
    }

    fn add_rules(&mut self, ingress: &Value, objects: &dyn Objects) {
        let has_entry_point = |name: &str| {
            let listed = ingress.annotation(ENTRY_POINTS);
            listed.is_none_or(|names| names.split(',').any(|other| other.trim() == name))
        };
        let needs_tls = ingress.annotation(ROUTER_TLS) == Some("true");
        let is_served = [has_entry_point("web") && !needs_tls, has_entry_point("websecure")];
        for (host, path, backend) in paths(ingress) {
            let text = path["path"].text();
            let (path, path_type) = match path["pathType"].as_str() {
                Some("Exact") => (text, PathType::Exact),
                Some("Prefix") => (text.trim_end_matches('/'), PathType::Prefix),
                Some(_) => (
                    text.strip_suffix('/').filter(|t| t.is_empty()).unwrap_or(text),
                    PathType::Text,
                ),
                None => ("", PathType::Default),
            };
            let backend =
                resolve(ingress.namespace(), backend, objects).unwrap_or_else(|message| {
                    self.report(ingress, "InvalidBackend", message);
                    Backend::default()
                });
            let route = Route { path: path.to_owned(), path_type, is_served, backend };
            self.hosts.entry(host.to_owned()).or_default().push(route);
        }
    }

    fn add_certificates(&mut self, ingress: &Value, objects: &dyn Objects) {
        for entry in ingress["spec"]["tls"].items() {
            let Some(name) = entry["secretName"].as_str() else { continue };
            let secret = objects.secret(&Key::new(ingress.namespace(), name));
            let key = secret.ok_or_else(|| "it does not exist".into());
            let key = match key.and_then(|secret| certificates::from_secret(&secret)) {
                Ok(key) => Arc::new(key),
                Err(cause) => {
                    self.report(
                        ingress,
                        "InvalidCertificate",
                        format!("Cannot use Secret {name}: {cause}"),
                    );
                    continue;
                }
            };
            let mut hosts: Vec<_> = entry["hosts"].items().iter().map(Object::text).collect();
            if hosts.is_empty() {
                hosts = paths(ingress).map(|(host, ..)| host).collect();
            }
            for host in hosts {
                self.certificates.entry(host.to_owned()).or_insert_with(|| Arc::clone(&key));
            }
        }
    }
}

impl Backend {
    /// Returns the next endpoint in turn, preferring one that has not been tried.
    pub(crate) fn pick(&self, tried: &[SocketAddr]) -> Option<SocketAddr> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(self.endpoints.len())?;
        let mut order = self.endpoints[turn..].iter().chain(&self.endpoints[..turn]);
        Some(*order.find(|address| !tried.contains(address)).unwrap_or(&self.endpoints[turn]))
    }
}

impl Route {
    fn matches(&self, path: &str) -> bool {
        path.strip_prefix(&self.path).is_some_and(|rest| match self.path_type {
            PathType::Exact => rest.is_empty(),
            PathType::Prefix => rest.is_empty() || rest.starts_with('/'),
            PathType::Text | PathType::Default => true,
        })
    }
}

/// Returns the keys that a host matches, best first.
fn patterns(host: &str) -> [String; 3] {
    let parent = host.split_once('.').map_or("", |(_, parent)| parent);
    [host.to_owned(), format!("*.{parent}"), String::new()]
}

/// Returns the host, path and backend of each rule. The default backend has a null path.
fn paths(ingress: &Value) -> impl Iterator<Item = (&str, &Value, &Value)> {
    let rules = ingress["spec"]["rules"].items().iter().flat_map(|rule| {
        rule["http"]["paths"]
            .items()
            .iter()
            .map(|path| (rule["host"].text(), path, &path["backend"]))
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
    names.map(|name| Key::new(ingress.namespace(), name))
}

fn resolve(namespace: &str, backend: &Value, objects: &dyn Objects) -> Result<Backend, String> {
    let name = backend["service"]["name"].as_str().ok_or("Only Services can be backends")?;
    let (service, slices) = (objects.service(&Key::new(namespace, name)))
        .ok_or_else(|| format!("Service {name} does not exist"))?;
    if service["spec"]["type"] == "ExternalName" {
        return Err(format!("Service {name} has the type ExternalName, which is not supported"));
    }
    let asked = &backend["service"]["port"];
    let (field, value) =
        asked.get("name").map_or(("port", &asked["number"]), |name| ("name", name));
    let mut ports = service["spec"]["ports"].items().iter();
    let port = ports.find(|port| port[field] == *value && protocol_of(port) == TCP);
    let port = port.ok_or_else(|| format!("Service {name} has no TCP port {value}"))?;
    let scheme = match service.annotation(SERVERS_SCHEME).or(port["appProtocol"].as_str()) {
        Some("h2c" | "kubernetes.io/h2c") => Scheme::H2c,
        Some("https" | "kubernetes.io/wss") => Scheme::Https,
        None if port["port"] == 443 || port["name"].text().starts_with("https") => Scheme::Https,
        _ => Scheme::Http,
    };
    let mut all = endpoints(&slices, port["name"].text());
    if let Some(family) = service["spec"]["ipFamilies"][0].as_str() {
        all.retain(|endpoint| endpoint.address.is_ipv6() == (family == "IPv6"));
    }
    Ok(Backend { scheme, endpoints: usable(all.iter()), turn: AtomicUsize::new(0) })
}
