//! From the rules of an HTTPRoute to routes of the proxy, which still lack their host.

use std::time::Duration;

use isopod_base::units::parse_duration;
use isopod_kube_types::{Key, Meta};
use isopod_proxy::{Middleware, PathMatch, Route, Share};

use super::grants::require_grant;
use super::matches::{Matcher, Precedence};
use super::types::{BackendReference, HttpRoute, Rule, RuleMatch, Timeouts};
use super::verdict::{Objection, require_known};
use super::{Objects, filters, route_name};
use crate::Cluster;
use crate::annotations::{self, Settings};
use crate::backend::{self, BackendError, Resolved};
use crate::spec::{PortReference, ServiceBackend};

/// The greatest weight that the specification allows.
const WEIGHT_MAX: u32 = 1_000_000;
/// The most matches that it allows in all rules of a route. Each gives a route for each backend.
const MATCHES_MAX: usize = 128;

/// The rules of one HTTPRoute.
#[derive(Default)]
pub(super) struct Rules {
    /// The routes, in the order of the rules.
    pub(super) routes: Vec<(Precedence, Route)>,
    /// The objection to each rule that is not understood. Its requests get 500, since otherwise a
    /// broader rule could take them to the same backend without this rule's filters.
    pub(super) dropped: Vec<Objection>,
    pub(super) has_valid_rule: bool,
    /// The objection to the first backend that cannot be used.
    pub(super) unresolved: Option<Objection>,
    /// The reason and the message of each Event about a backend.
    pub(super) warnings: Vec<(&'static str, String)>,
}

struct Backend<'a> {
    spec: &'a BackendReference,
    /// The Service and its annotations, unless the reference is invalid.
    target: Option<(Resolved, Settings)>,
}

/// Returns the Service that a backend names, unless it names another kind.
pub(super) fn service_key(route: &HttpRoute, backend: &BackendReference) -> Option<Key> {
    let is_service = backend.group.as_deref().unwrap_or_default().is_empty()
        && backend.kind.as_deref().is_none_or(|kind| kind == "Service");
    let namespace = backend.namespace.as_deref().unwrap_or(route.namespace());
    is_service.then(|| Key::new(namespace, &backend.name))
}

impl Rules {
    pub(super) fn of(route: &HttpRoute, objects: &Objects, cluster: &dyn Cluster) -> Self {
        let mut rules = Self::default();
        let default_rule = [Rule::default()];
        let specs = if route.spec.rules.is_empty() { &default_rule[..] } else { &route.spec.rules };
        for (index, rule) in specs.iter().enumerate() {
            let references = rule.backend_refs.iter();
            let backends =
                Vec::from_iter(references.map(|it| rules.backend(route, it, objects, cluster)));
            let mut matchers = Vec::from_iter(rule.matches.iter().map(Matcher::new));
            if matchers.is_empty() {
                matchers.push(Matcher::new(&RuleMatch::default()));
            }

            match routes_of(route, rule, &matchers, &backends) {
                Ok(routes) => {
                    rules.routes.extend(routes);
                    rules.has_valid_rule = true;
                }
                Err(Objection { reason, message }) => {
                    rules.routes.extend(
                        blank_routes(route, &matchers).map(|(rank, it)| (rank, failing(it))),
                    );
                    let message =
                        format!("Dropped Rule {index}, whose requests get 500: {message}");
                    rules.dropped.push(Objection { reason, message });
                }
            }
        }
        rules
    }

    fn backend<'a>(
        &mut self,
        route: &HttpRoute,
        spec: &'a BackendReference,
        objects: &Objects,
        cluster: &dyn Cluster,
    ) -> Backend<'a> {
        match resolve(route, spec, objects, cluster) {
            Ok((mut resolved, settings)) => {
                let namespace = spec.namespace.as_deref().unwrap_or(route.namespace());
                let blocked = resolved.keep_reachable(namespace, cluster).into_iter();
                self.warnings.extend(blocked.map(|message| ("BlockedByNetworkPolicy", message)));
                for ignored in &settings.ignored {
                    self.warnings
                        .push(("IgnoredAnnotation", format!("The {ignored} has no effect")));
                }
                Backend { spec, target: Some((resolved, settings)) }
            }
            Err(objection) => {
                self.unresolved.get_or_insert(objection);
                Backend { spec, target: None }
            }
        }
    }
}

fn resolve(
    route: &HttpRoute,
    spec: &BackendReference,
    objects: &Objects,
    cluster: &dyn Cluster,
) -> Result<(Resolved, Settings), Objection> {
    let objection = |error: BackendError| match error {
        BackendError::NoService | BackendError::ExternalName(_) => {
            Objection::new("InvalidKind", error.to_string())
        }
        BackendError::Missing(_) | BackendError::NoPort { .. } => {
            Objection::new("BackendNotFound", error.to_string())
        }
    };
    let key = service_key(route, spec).ok_or_else(|| objection(BackendError::NoService))?;
    require_grant(&objects.grants, route, "Service", &key)?;

    let port = PortReference::Number(spec.port.unwrap_or_default());
    let service = ServiceBackend { name: &key.name, port };
    let resolved = backend::resolve(&key.namespace, Some(service), cluster).map_err(objection)?;

    // A Service's annotations may guard it, whichever kind of route leads there.
    let settings = annotations::of_service(&resolved.service, cluster)
        .map_err(|fault| Objection::new("UnsupportedValue", format!("Service {key}: {fault}")))?;
    Ok((resolved, settings))
}

/// Returns a route for each match and each backend of a rule.
fn routes_of(
    route: &HttpRoute,
    rule: &Rule,
    matchers: &[Matcher],
    backends: &[Backend<'_>],
) -> Result<Vec<(Precedence, Route)>, Objection> {
    let Rule { name: _, matches: _, backend_refs: _, filters, timeouts, other } = rule;
    require_known("spec", &route.spec.other)?;
    require_known("rules", other)?;
    if route.spec.rules.iter().map(|rule| rule.matches.len()).sum::<usize>() > MATCHES_MAX {
        return Err(Objection::unsupported(format!(
            "A route with more than {MATCHES_MAX} matches"
        )));
    }
    if let Some(objection) = matchers.iter().find_map(|matcher| matcher.objection.clone()) {
        return Err(objection);
    }
    let timeout = timeout(timeouts)?;
    let shares = shares(backends)?;

    let mut routes = Vec::new();
    for (precedence, mut blank) in blank_routes(route, matchers) {
        blank.timeout = timeout;
        blank.hold = timeout.map_or(blank.hold, |timeout| timeout.min(blank.hold));

        // A redirect needs no backend, and answers before the failure.
        if shares.is_empty() {
            blank.middlewares = filters::middlewares(filters, &blank.path)?;
            routes.push((precedence, failing(blank)));
            continue;
        }
        for &(backend, share) in &shares {
            let mut own = blank.clone();
            own.selector.get_or_insert_default().share = Some(share).filter(|_| shares.len() > 1);
            own.middlewares =
                filters::middlewares(filters.iter().chain(&backend.spec.filters), &own.path)?;
            routes.push((precedence, backend.serve(own)));
        }
    }
    Ok(routes)
}

/// Returns a route for each path of the matchers, without steps or endpoints.
fn blank_routes(
    route: &HttpRoute,
    matchers: &[Matcher],
) -> impl Iterator<Item = (Precedence, Route)> {
    let blank = move |matcher: &Matcher, path: &PathMatch| {
        let mut blank = Route::new(route_name(route), "", path.clone());
        blank.priority = matcher.priority;
        blank.selector = Some(Box::new(matcher.selector.clone()));
        (matcher.precedence, blank)
    };
    matchers.iter().flat_map(move |matcher| matcher.paths.iter().map(move |it| blank(matcher, it)))
}

fn failing(mut route: Route) -> Route {
    route.middlewares.push(Middleware::Fail);
    route
}

impl Backend<'_> {
    fn serve(&self, mut route: Route) -> Route {
        let Some((resolved, settings)) = &self.target else { return failing(route) };
        route.protocol = resolved.protocol;
        route.endpoints.clone_from(&resolved.endpoints);
        route.is_restarting = resolved.is_restarting;
        route.sticky.clone_from(&settings.sticky);
        route.middlewares.extend(settings.middlewares.iter().cloned());
        route
    }
}

/// Returns the backends that get requests. An invalid one keeps its share, which gets 500.
fn shares<'a>(backends: &'a [Backend<'a>]) -> Result<Vec<(&'a Backend<'a>, Share)>, Objection> {
    let mut shares = Vec::new();
    let mut total = 0_u32;
    for backend in backends {
        require_known("backendRefs", &backend.spec.other)?;
        let given = backend.spec.weight.unwrap_or(1);
        let weight = u32::try_from(given).ok().filter(|&weight| weight <= WEIGHT_MAX);
        let end = weight.and_then(|weight| total.checked_add(weight));
        let end = end.ok_or_else(|| Objection::unsupported(format!("The weight {given}")))?;
        if end > total {
            shares.push((backend, Share { start: total, end, total: 0 }));
        }
        total = end;
    }
    shares.iter_mut().for_each(|(_, share)| share.total = total);
    Ok(shares)
}

/// Returns the shorter limit. Both end with the head of the response, and zero is no limit.
fn timeout(timeouts: &Timeouts) -> Result<Option<Duration>, Objection> {
    let Timeouts { request, backend_request, other } = timeouts;
    require_known("timeouts", other)?;

    let parse = |text: &String| {
        parse_duration(text).map_err(|_| Objection::unsupported(format!("The timeout {text:?}")))
    };
    let limits: Result<Vec<_>, _> = request.iter().chain(backend_request).map(parse).collect();
    Ok(limits?.into_iter().filter(|limit| !limit.is_zero()).min())
}
