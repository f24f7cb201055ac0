//! From Ingresses to the proxy's configuration. It does no IO.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use isopod_kube_types::core::Service;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Key, Meta};
use isopod_proxy::settings::items;
use isopod_proxy::{Certificate, Config, Middleware, PathMatch, Pattern, Route};

use crate::annotations::{self, Annotations, Fault, Settings};
use crate::backend::{self, Resolved};
use crate::references::{Cluster, authenticator_key, secret_text};
use crate::spec::{CertificateSource, Path, PathKind, PortReference, ServiceBackend, Spec};

const HTTPS_PORT: u16 = 443;
/// The annotation of a Service with the namespaces whose Ingresses it may authenticate.
const SHARE_WITH: &str = "proxy.isopod.io/share-with";
/// The characters at which the literal prefix of a path pattern ends.
const METACHARACTERS: [char; 11] = ['(', ')', '[', '\\', '.', '*', '?', '+', '{', '^', '$'];
/// The quantifiers that can make the character before them optional.
const OPTIONAL_QUANTIFIERS: [char; 3] = ['*', '?', '{'];
pub(crate) const HIGHEST_PRIORITY: i64 = i64::MAX;
/// The paths that ingress-nginx never redirects by default, so that cert-manager's solvers work.
const ACME_CHALLENGES: &str = "/.well-known/acme-challenge";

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
    /// The faults that were found.
    pub problems: Vec<Problem>,
}

impl Routes {
    /// Builds the table. Where Ingresses conflict, the oldest wins.
    pub fn build(ingresses: &[Arc<Ingress>], cluster: &dyn Cluster) -> Self {
        let mut ingresses = Vec::from_iter(ingresses);
        ingresses.sort_by_key(|ingress| ingress.created());

        // In nginx, all Ingresses of a host share one server block, and so its certificate.
        let for_nginx = ingresses.iter().filter(|ingress| cluster.is_for_nginx(ingress));
        let tls_hosts = BTreeSet::from_iter(for_nginx.flat_map(|ingress| tls_hosts(ingress)));

        let mut routes = Self::default();
        for ingress in ingresses {
            let spec = Spec::of(ingress);
            match routes.routes_of(ingress, &spec, &tls_hosts, cluster) {
                Ok(own) => routes.config.routes.extend(own),
                Err(fault) => routes.refuse(ingress, &spec, &fault),
            }
            routes.add_certificates(ingress, &spec, cluster);

            if !spec.ignored.is_empty() {
                let message = format!("These fields have no effect: {}", spec.ignored.join(", "));
                routes.report(ingress, "IgnoredFields", message);
            }
        }
        routes
    }

    /// Returns the route of a request, or `None` if none matches or the route belongs to a faulty
    /// Ingress. `host` is lowercase and has no port.
    #[cfg(test)]
    pub(crate) fn backend(&self, host: &str, path: &str, is_tls: bool) -> Option<&Route> {
        let routes = &self.config.routes;
        let index = isopod_proxy::Router::new(routes).route(host, path, is_tls)?;
        Some(&routes[index]).filter(|route| route.middlewares != [Middleware::Refuse])
    }

    /// Returns the table as the proxy takes it.
    pub fn into_config(self) -> Config {
        self.config
    }

    fn report(&mut self, ingress: &Ingress, reason: &'static str, message: String) {
        let problem = Problem { ingress: ingress.key(), reason, message };
        // Ingresses are handled one after the other, so this one's problems are the last.
        let mut own =
            self.problems.iter().rev().take_while(|other| other.ingress == problem.ingress);
        let is_repeated = own.any(|other| *other == problem);
        if !is_repeated {
            self.problems.push(problem);
        }
    }

    fn report_ignored(&mut self, ingress: &Ingress, settings: &Settings) {
        for ignored in &settings.ignored {
            self.report(ingress, "IgnoredAnnotation", format!("The {ignored} has no effect"));
        }
    }

    /// Returns a route for each path of an Ingress, or the fault for which it cannot be served.
    fn routes_of(
        &mut self,
        ingress: &Ingress,
        spec: &Spec<'_>,
        tls_hosts: &BTreeSet<String>,
        cluster: &dyn Cluster,
    ) -> Result<Vec<Route>, Fault> {
        let settings = annotations::of_ingress(ingress, cluster)?;
        self.report_ignored(ingress, &settings);
        let annotations = Annotations::of(ingress);
        let has_patterns = annotations.has_patterns();
        let priority = annotations.priority();

        let authenticators = settings
            .options
            .authenticator()
            .and_then(|(host, port)| self.authenticator_endpoints(ingress, host, port, cluster));

        let mut routes = Vec::new();
        for path in &spec.paths {
            let matcher = path_match(path, has_patterns, settings.matches_exactly)?;
            let mut route = Route::new(ingress.key().to_string(), path.host, matcher);
            route.priority = priority;
            route.serves_http = !settings.refuses_http;
            route.serves_https = !settings.refuses_https;

            let service = self.add_backend(&mut route, ingress, path, cluster)?;
            route.protocol = settings.protocol.unwrap_or(route.protocol);
            route.sticky = settings.sticky.clone().or(service.sticky);

            let redirects = settings.redirects_tls_hosts
                && covers(tls_hosts, path.host)
                && !path.text.starts_with(ACME_CHALLENGES);
            route
                .middlewares
                .extend(settings.redirect.clone().or(redirects.then_some(annotations::TO_HTTPS)));
            settings.options.apply(&mut route, HTTPS_PORT);
            route.set_authenticator_endpoints(authenticators.as_deref().unwrap_or_default());
            route.middlewares.extend(settings.middlewares.iter().cloned());
            route.middlewares.extend(service.middlewares);
            if let Some(target) = settings.rewrite_target.clone()
                && target != route.path.text()
            {
                let pattern = pattern(route.path.text())?;
                route.middlewares.push(Middleware::Rewrite { pattern, target });
            }
            routes.push(route);
        }
        Ok(routes)
    }

    /// Returns the endpoints of the Service that `forward-auth` names.
    ///
    /// The proxy passes that Service's refusals on to visitors, so an Ingress could expose its
    /// responses. A Service of another namespace must therefore consent with [`SHARE_WITH`].
    fn authenticator_endpoints(
        &mut self,
        ingress: &Ingress,
        host: &str,
        port: u16,
        cluster: &dyn Cluster,
    ) -> Option<Vec<SocketAddr>> {
        let key = authenticator_key(ingress, host);
        let own = ingress.namespace();
        let is_shared = |service: &Service| {
            let mut guests = items(service.annotation(SHARE_WITH).unwrap_or_default());
            guests.any(|guest| guest == own || guest == "*")
        };
        if key.namespace != own && !cluster.service(&key).is_some_and(|(it, _)| is_shared(&it)) {
            let message = format!(
                "Service {key} does not exist, or its annotation {SHARE_WITH} does not name {own}"
            );
            self.report(ingress, "InvalidBackend", message);
            return None;
        }

        let service = ServiceBackend { name: &key.name, port: PortReference::Number(port.into()) };
        Some(self.resolve(ingress, &key.namespace, Some(service), cluster)?.endpoints)
    }

    /// Gives a route its endpoints, and returns the settings of their Service.
    fn add_backend(
        &mut self,
        route: &mut Route,
        ingress: &Ingress,
        path: &Path<'_>,
        cluster: &dyn Cluster,
    ) -> Result<Settings, Fault> {
        let Some(resolved) = self.resolve(ingress, ingress.namespace(), path.service, cluster)
        else {
            return Ok(Settings::default());
        };
        route.protocol = resolved.protocol;
        route.endpoints = resolved.endpoints;
        route.is_restarting = resolved.is_restarting;

        let settings = annotations::of_service(&resolved.service, cluster)?;
        self.report_ignored(ingress, &settings);
        Ok(settings)
    }

    /// Returns a Service with the endpoints that the controller may use, and reports the others.
    fn resolve(
        &mut self,
        ingress: &Ingress,
        namespace: &str,
        service: Option<ServiceBackend<'_>>,
        cluster: &dyn Cluster,
    ) -> Option<Resolved> {
        let mut resolved = match backend::resolve(namespace, service, cluster) {
            Ok(resolved) => resolved,
            Err(error) => {
                self.report(ingress, "InvalidBackend", error.to_string());
                return None;
            }
        };

        for message in resolved.keep_reachable(namespace, cluster) {
            self.report(ingress, "BlockedByNetworkPolicy", message);
        }
        Some(resolved)
    }

    /// Reports a faulty Ingress, and adds routes that refuse the requests for its paths. Otherwise
    /// a broader rule could take those requests to the same backends without this Ingress's guards.
    fn refuse(&mut self, ingress: &Ingress, spec: &Spec<'_>, fault: &Fault) {
        self.report(ingress, fault.reason(), format!("The Ingress is not served: {fault}"));

        let annotations = Annotations::of(ingress);
        // A canary repeats the paths of its main Ingress, which must stay open.
        if annotations.is_canary() {
            return;
        }
        for path in &spec.paths {
            let (matchers, priority) = match path_match(path, annotations.has_patterns(), false) {
                Ok(matcher) => (vec![matcher], annotations.priority()),
                Err(_) => (prefixes_of_invalid_pattern(path.text), Some(HIGHEST_PRIORITY)),
            };
            for matcher in matchers {
                let mut route = Route::new(ingress.key().to_string(), path.host, matcher);
                route.priority = priority;
                route.middlewares.push(Middleware::Refuse);
                self.config.routes.push(route);
            }
        }
    }

    fn add_certificates(&mut self, ingress: &Ingress, spec: &Spec<'_>, cluster: &dyn Cluster) {
        for &CertificateSource { hosts, secret: name } in &spec.certificates {
            let mut hosts = hosts.to_vec();
            if hosts.is_empty() {
                hosts = spec.paths.iter().map(|path| path.host.to_owned()).collect();
            }

            match load_certificate(cluster, &Key::new(ingress.namespace(), name), hosts) {
                Ok(certificate) => self.config.certificates.push(certificate),
                Err(message) => self.report(ingress, "InvalidCertificate", message),
            }
        }
    }
}

/// Returns the certificate in a Secret, or the message that says why it cannot be served.
pub(crate) fn load_certificate(
    cluster: &dyn Cluster,
    key: &Key,
    hosts: Vec<String>,
) -> Result<Certificate, String> {
    let name = &key.name;
    let missing = || format!("Cannot use Secret {name}: it does not exist");
    let secret = cluster.secret(key).ok_or_else(missing)?;

    let [chain, key] =
        ["tls.crt", "tls.key"].map(|it| secret_text(&secret, it).unwrap_or_default());
    let certificate = Certificate::new(hosts, chain, key);
    certificate.check().map_err(|error| format!("Cannot use Secret {name}: {error}"))?;
    Ok(certificate)
}

/// Returns the hosts under an Ingress's `tls`. An entry without any stands for those of its rules.
fn tls_hosts(ingress: &Ingress) -> Vec<String> {
    let Spec { paths, certificates, ignored: _ } = Spec::of(ingress);
    let mut hosts = Vec::from_iter(ingress.spec.tls.iter().flat_map(|tls| tls.hosts.clone()));
    if certificates.iter().any(|certificate| certificate.hosts.is_empty()) {
        hosts.extend(paths.iter().map(|path| path.host.to_owned()));
    }
    hosts
}

/// Returns whether a host is listed, by itself or by a wildcard.
fn covers(hosts: &BTreeSet<String>, host: &str) -> bool {
    let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    hosts.contains(host) || wildcard.is_some_and(|wildcard| hosts.contains(&wildcard))
}

fn path_match(path: &Path<'_>, has_patterns: bool, is_exact: bool) -> Result<PathMatch, Fault> {
    let text = path.text.to_owned();
    Ok(match path.kind {
        PathKind::DefaultBackend => PathMatch::Fallback,
        PathKind::Exact => PathMatch::Exact(text),
        _ if has_patterns && text != "/" => PathMatch::Pattern(pattern(&text)?),
        PathKind::Prefix => PathMatch::Prefix(text),
        PathKind::ImplementationSpecific if is_exact => PathMatch::Exact(text),
        PathKind::ImplementationSpecific => PathMatch::Text(text),
    })
}

fn pattern(text: &str) -> Result<Pattern, Fault> {
    Pattern::try_from(text.to_owned()).map_err(|error| Fault::Invalid("path".into(), error))
}

/// Returns the paths to close for an invalid pattern, whatever other rules say. The requests that it
/// was meant for are unknown, so these are all that have the literal prefix of an alternative.
pub(crate) fn prefixes_of_invalid_pattern(text: &str) -> Vec<PathMatch> {
    alternatives(text).into_iter().map(literal_prefix).map(match_in_any_case).collect()
}

/// Splits a pattern, which may be invalid, at each `|` outside groups and character classes.
fn alternatives(text: &str) -> Vec<&str> {
    let mut depth = 0_usize;
    let mut is_in_class = false;
    let mut is_escaped = false;

    let mut found = Vec::new();
    let mut start = 0;
    for (position, character) in text.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            _ if is_in_class => is_in_class = character != ']',
            '[' => is_in_class = true,
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            '|' if depth == 0 => {
                found.push(&text[start..position]);
                start = position + 1;
            }
            _ => {}
        }
    }
    found.push(&text[start..]);
    found
}

/// Returns the text with which every match of an alternative begins.
fn literal_prefix(alternative: &str) -> String {
    let unanchored = alternative.trim_start_matches('^');
    let end = unanchored.find(METACHARACTERS).unwrap_or(unanchored.len());
    let (literal, rest) = unanchored.split_at(end);

    let mut prefix = literal.to_owned();
    if rest.starts_with(OPTIONAL_QUANTIFIERS) {
        prefix.pop();
    }
    prefix
}

/// Matches a literal prefix without regard to case, as every pattern does. If the prefix is too long
/// for a pattern, all paths match.
fn match_in_any_case(prefix: String) -> PathMatch {
    Pattern::try_from(prefix).map_or(PathMatch::Text(String::new()), PathMatch::Pattern)
}
