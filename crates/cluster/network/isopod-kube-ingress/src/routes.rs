//! From Ingresses to the proxy's configuration. It does no IO.

use std::sync::OnceLock;

use isopod_kube_network::Shared;
use isopod_kube_schema::{Key, Object};
use isopod_proxy::{Certificate, Config, Middleware, PathMatch, Pattern, Route, Router};
use serde_json::Value;

use crate::annotations::{self, Annotations, Fault, Settings, Sources};
use crate::backend::{self, Backend};
use crate::references::{Objects, Reach, Surroundings, paths, secret_text};

const HTTPS_PORT: u16 = 443;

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

/// The routing table.
#[derive(Debug, Default)]
pub struct Routes {
    config: Config,
    /// The index for [`Self::backend`], and the backend of each route.
    index: OnceLock<(Router, Vec<Backend>)>,
    /// The faults that were found.
    pub problems: Vec<Problem>,
}

/// A cluster without Middlewares and NetworkPolicies.
struct Bare;

impl Surroundings for Bare {}

impl Routes {
    /// Builds the table. Where Ingresses conflict, the oldest wins.
    pub fn new(ingresses: &[Shared], objects: &dyn Objects) -> Self {
        Self::within(ingresses, objects, &Bare)
    }

    /// Like [`Self::new`], with Middlewares and NetworkPolicies.
    #[doc(hidden)]
    pub fn within(
        ingresses: &[Shared],
        objects: &dyn Objects,
        surroundings: &dyn Surroundings,
    ) -> Self {
        let mut ingresses = ingresses.to_vec();
        ingresses.sort_by_key(|ingress| ingress["metadata"]["creationTimestamp"].seconds());

        let mut routes = Self::default();
        for ingress in &ingresses {
            match routes.routes_of(ingress, Sources { objects, surroundings }) {
                Ok(own) => routes.config.routes.extend(own),
                Err(fault) => routes.refuse(ingress, &fault),
            }
            routes.add_certificates(ingress, objects);
        }
        routes
    }

    /// Returns the backend for a request. `host` is lowercase and has no port.
    pub fn backend(&self, host: &str, path: &str, is_tls: bool) -> Option<&Backend> {
        let routes = &self.config.routes;
        let (router, backends) = self
            .index
            .get_or_init(|| (Router::new(routes), routes.iter().map(Backend::of).collect()));
        let index = router.route(host, path, is_tls)?;
        (routes[index].middlewares != [Middleware::Refuse]).then(|| &backends[index])
    }

    /// Returns the table as the proxy takes it.
    #[doc(hidden)]
    pub fn into_config(self) -> Config {
        self.config
    }

    fn report(&mut self, ingress: &Value, reason: &'static str, message: String) {
        let problem = Problem { ingress: ingress.key(), reason, message };
        let own = self.problems.iter().rev().take_while(|other| other.ingress == problem.ingress);
        if own.into_iter().all(|other| *other != problem) {
            self.problems.push(problem);
        }
    }

    fn report_ignored(&mut self, ingress: &Value, settings: &Settings) {
        for ignored in &settings.ignored {
            self.report(ingress, "IgnoredAnnotation", format!("The {ignored} has no effect"));
        }
    }

    fn routes_of(&mut self, ingress: &Value, sources: Sources<'_>) -> Result<Vec<Route>, Fault> {
        let settings = annotations::of_ingress(ingress, sources)?;
        self.report_ignored(ingress, &settings);
        let annotations = Annotations::of(ingress);
        let has_patterns = annotations.has_patterns();
        let priority = annotations.priority();

        let mut routes = Vec::new();
        for (host, path, backend) in paths(ingress) {
            let matcher = path_match(path, has_patterns, settings.matches_exactly)?;
            let mut route = Route::new(ingress.key().to_string(), host, matcher);
            route.priority = priority;
            route.serves_http = !settings.refuses_http;
            route.serves_https = !settings.refuses_https;

            let service = self.add_backend(&mut route, ingress, backend, sources)?;
            route.protocol = settings.protocol.unwrap_or(route.protocol);
            route.sticky = settings.sticky.clone().or(service.sticky);

            route.middlewares.extend(settings.redirect.clone());
            settings.options.apply(&mut route, HTTPS_PORT);
            route
                .middlewares
                .extend(settings.middlewares.iter().cloned().chain(service.middlewares));
            if let Some(target) =
                settings.rewrite_target.clone().filter(|it| it != route.path.text())
            {
                let pattern = pattern(route.path.text())?;
                route.middlewares.push(Middleware::Rewrite { pattern, target });
            }
            routes.push(route);
        }
        Ok(routes)
    }

    /// Gives a route its endpoints, and returns the settings of their Service.
    fn add_backend(
        &mut self,
        route: &mut Route,
        ingress: &Value,
        backend: &Value,
        sources: Sources<'_>,
    ) -> Result<Settings, Fault> {
        let resolved = match backend::resolve(ingress.namespace(), backend, sources.objects) {
            Ok(resolved) => resolved,
            Err(message) => {
                self.report(ingress, "InvalidBackend", message);
                return Ok(Settings::default());
            }
        };
        route.protocol = resolved.protocol;

        for endpoint in resolved.endpoints {
            match sources.surroundings.reach(ingress.namespace(), endpoint) {
                Reach::Open => route.endpoints.push(endpoint),
                Reach::Undecided => {}
                Reach::Blocked(policy) => {
                    let message = format!(
                        "NetworkPolicy {policy} keeps the controller from port {} of Service {}. To \
                         policies it is a pod of kube-system with the label app.kubernetes.io/name=traefik",
                        endpoint.port(),
                        resolved.service.name(),
                    );
                    self.report(ingress, "BlockedByNetworkPolicy", message);
                }
            }
        }

        let settings = annotations::of_service(&resolved.service, sources)?;
        self.report_ignored(ingress, &settings);
        Ok(settings)
    }

    /// Keeps the paths of a faulty Ingress, so that no other rule leads to its backends unguarded.
    fn refuse(&mut self, ingress: &Value, fault: &Fault) {
        self.report(ingress, fault.reason(), format!("The Ingress is not served: {fault}"));

        let annotations = Annotations::of(ingress);
        for (host, path, _) in paths(ingress).filter(|_| !annotations.is_canary()) {
            let (matcher, priority) = match path_match(path, annotations.has_patterns(), false) {
                Ok(matcher) => (matcher, annotations.priority()),
                // Of a pattern that cannot be read, all that starts like it must close.
                Err(_) => {
                    let mut pieces =
                        path["path"].text().split(['(', '[', '\\', '.', '*', '?', '+', '{']);
                    (PathMatch::Text(pieces.next().unwrap_or_default().to_owned()), Some(i64::MAX))
                }
            };
            let mut route = Route::new(ingress.key().to_string(), host, matcher);
            route.priority = priority;
            route.middlewares.push(Middleware::Refuse);
            self.config.routes.push(route);
        }
    }

    fn add_certificates(&mut self, ingress: &Value, objects: &dyn Objects) {
        for entry in ingress["spec"]["tls"].items() {
            let Some(name) = entry["secretName"].as_str() else { continue };
            let mut hosts = Vec::from_iter(entry["hosts"].items().iter().map(Object::text));
            if hosts.is_empty() {
                hosts = paths(ingress).map(|(host, ..)| host).collect();
            }

            let Some(secret) = objects.secret(&Key::new(ingress.namespace(), name)) else {
                let message = format!("Cannot use Secret {name}: it does not exist");
                self.report(ingress, "InvalidCertificate", message);
                continue;
            };
            let [chain, key] =
                ["tls.crt", "tls.key"].map(|it| secret_text(&secret, it).unwrap_or_default());
            let certificate =
                Certificate::new(hosts.into_iter().map(String::from).collect(), chain, key);
            match certificate.check() {
                Ok(_) => self.config.certificates.push(certificate),
                Err(error) => {
                    self.report(
                        ingress,
                        "InvalidCertificate",
                        format!("Cannot use Secret {name}: {error}"),
                    );
                }
            }
        }
    }
}

fn path_match(path: &Value, has_patterns: bool, is_exact: bool) -> Result<PathMatch, Fault> {
    let text = path["path"].text().to_owned();
    Ok(match path["pathType"].as_str() {
        None => PathMatch::Fallback,
        Some("Exact") => PathMatch::Exact(text),
        Some(_) if has_patterns && text != "/" => PathMatch::Pattern(pattern(&text)?),
        Some("Prefix") => PathMatch::Prefix(text),
        Some(_) if is_exact => PathMatch::Exact(text),
        Some(_) => PathMatch::Text(text),
    })
}

fn pattern(text: &str) -> Result<Pattern, Fault> {
    Pattern::try_from(text.to_owned()).map_err(|error| Fault::Invalid("path".into(), error))
}
