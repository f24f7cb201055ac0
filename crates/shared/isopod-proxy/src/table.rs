//! The routing table: a configuration, indexed for requests, with the runtime state of its routes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::StatusCode;
use isopod_netfilter::Subnet;

use crate::clock::now_ms;
use crate::config::{Challenge, Config, PathMatch, Route};
use crate::exchange::{Exchange, bad_request};
use crate::health::RouteState;
use crate::hold::Restarts;
use crate::metrics::Responses;
use crate::middleware::Middleware;
use crate::rate::RateLimiter;
use crate::router::Router;
use crate::selector::RequestView;
use crate::{certificates, path};

/// The key by which a route is recognised in the next configuration.
#[derive(PartialEq, Eq, Hash)]
struct Identity {
    name: String,
    host: String,
    path: String,
}

/// The key of a rate limiter. Routes that differ only in their host share a limiter.
#[derive(PartialEq, Eq, Hash)]
struct RateKey {
    name: String,
    part: String,
    path: String,
}

#[derive(Default)]
pub(crate) struct Table {
    router: Router,
    pub(crate) routes: Vec<Arc<ActiveRoute>>,
    by_identity: HashMap<Identity, Vec<usize>>,
    pub(crate) certificates: certificates::Store,
    pub(crate) challenges: Vec<Challenge>,
    /// The counts by route name, which carry over from table to table.
    pub(crate) responses: BTreeMap<String, Arc<Responses>>,
    /// The rate limiters, which carry over too.
    rates: HashMap<RateKey, Arc<RateLimiter>>,
    pub(crate) logs_requests: bool,
    pub(crate) is_behind_service: bool,
    /// The peers from which any route takes a PROXY header.
    pub(crate) proxy_protocol: Vec<Subnet>,
}

pub(crate) struct ActiveRoute {
    pub(crate) route: Route,
    pub(crate) responses: Arc<Responses>,
    pub(crate) state: Arc<RouteState>,
    pub(crate) rate: Arc<RateLimiter>,
    pub(crate) restarts: Restarts,
    pub(crate) requests_max: usize,
    /// The sticky cookie's value for each endpoint.
    cookies: Vec<String>,
    /// The round-robin counter.
    turn: AtomicUsize,
}

impl Table {
    pub(crate) fn new(config: Config, connections_max: usize, previous: &Self) -> Self {
        let Config { routes, certificates, challenges, logs_requests, is_behind_service, .. } =
            config;
        let mut table = Self {
            router: Router::new(&routes),
            certificates: certificates::Store::new(certificates, &previous.certificates),
            challenges,
            logs_requests,
            is_behind_service,
            ..Self::default()
        };
        // By default a route may use three quarters of the connections, so that it cannot starve
        // the other routes.
        let requests_max = connections_max - connections_max / 4;
        routes.into_iter().for_each(|route| table.add(route, requests_max, previous));

        for ActiveRoute { route, .. } in previous.routes.iter().map(Arc::as_ref) {
            if tracing::enabled!(tracing::Level::DEBUG) && table.successor(route).is_none() {
                tracing::debug!(route = route.name, host = route.host, "removed a route");
            }
        }
        table
    }

    /// Adds a route, which takes over the state of its version in the previous table.
    fn add(&mut self, route: Route, requests_max: usize, previous: &Self) {
        let responses = self.responses_for(&route, previous);
        let rate = self.rate_limiter_for(&route, previous);

        let earlier = previous.successor(&route);
        let restarts = earlier.as_ref().map(|old| old.restarts.after(&old.route, &route, now_ms()));
        if earlier.as_ref().is_none_or(|old| old.route != route) {
            log_route(&route);
        }
        // A new release is judged by its own requests.
        if let Some(old) = earlier.as_ref().filter(|old| old.route.endpoints != route.endpoints) {
            old.state.paths.clear();
        }

        let cookies: Vec<String> = match &route.sticky {
            Some(cookie) => route.endpoints.iter().map(|&address| cookie.value(address)).collect(),
            None => Vec::new(),
        };

        for range in &route.proxy_protocol {
            if !self.proxy_protocol.contains(range) {
                self.proxy_protocol.push(*range);
            }
        }
        self.by_identity.entry(identity(&route)).or_default().push(self.routes.len());
        self.routes.push(Arc::new(ActiveRoute {
            responses,
            state: earlier.map(|old| Arc::clone(&old.state)).unwrap_or_default(),
            rate,
            restarts: restarts.unwrap_or_default(),
            requests_max: route.requests_max.unwrap_or(requests_max),
            cookies,
            turn: AtomicUsize::new(0),
            route,
        }));
    }

    /// Returns the response counters for a route's name, from this table or else the previous one.
    fn responses_for(&mut self, route: &Route, previous: &Self) -> Arc<Responses> {
        let earlier = || previous.responses.get(&route.name).cloned().unwrap_or_default();
        Arc::clone(self.responses.entry(route.name.clone()).or_insert_with(earlier))
    }

    /// Returns a route's rate limiter, from this table or else the previous one.
    fn rate_limiter_for(&mut self, route: &Route, previous: &Self) -> Arc<RateLimiter> {
        let key = RateKey {
            name: route.name.clone(),
            part: route.part.clone(),
            path: route.path.text().to_owned(),
        };
        let earlier = previous.rates.get(&key).cloned();
        Arc::clone(self.rates.entry(key).or_insert_with(|| earlier.unwrap_or_default()))
    }

    /// Returns this table's version of a route from another table, older or newer: the route with
    /// the same [`Identity`], schemes, selector and kind of path match.
    pub(crate) fn successor(&self, route: &Route) -> Option<Arc<ActiveRoute>> {
        let mut candidates =
            self.by_identity.get(&identity(route))?.iter().map(|&index| &self.routes[index]);
        let shape = |route: &Route| {
            (route.serves_http, route.serves_https, std::mem::discriminant(&route.path))
        };
        let is_same =
            |other: &Route| shape(other) == shape(route) && other.selector == route.selector;
        candidates.find(|active| is_same(&active.route)).cloned()
    }

    /// Returns whether several services have routes on a host.
    pub(crate) fn is_shared(&self, host: &str) -> bool {
        let routes = self.routes.iter().map(|active| &active.route).filter(|it| it.host == host);
        routes.map(|route| &route.name).collect::<HashSet<_>>().len() > 1
    }

    pub(crate) fn endpoints(&self) -> HashSet<SocketAddr> {
        self.routes.iter().flat_map(|active| active.route.all_endpoints()).collect()
    }

    /// Returns a request's route by its normalized path, and decides which spelling is forwarded.
    ///
    /// A request is refused if a backend could read its path as that of another route with a guard,
    /// as `/admin%2Fusers` beside `/admin`, or as one outside its route.
    pub(crate) fn find(&self, exchange: &mut Exchange<'_>) -> Result<&ActiveRoute, StatusCode> {
        let host = exchange.host();
        let path = exchange.routed_path();
        let request = RequestView {
            host: &host,
            is_tls: exchange.origin.is_tls,
            method: exchange.head.method.as_str(),
            headers: &exchange.head.headers,
            query: exchange.head.uri.query().unwrap_or_default(),
            draw: self.router.draw(),
        };
        let Some(index) = self.router.find(&request, path) else {
            tracing::debug!("no route: {}", self.why_no_route(&request, path));
            return Err(StatusCode::NOT_FOUND);
        };
        let active = &self.routes[index];

        if self.could_bypass_guard(&active.route, &request, path) {
            return Err(bad_request("a backend could read its path as that of a guarded route"));
        }
        if !exchange.has_odd_path() {
            return Ok(active);
        }

        let prefix = self.uniformly_guarded_prefix(&active.route, &host);
        // `..` can lead out of any prefix but the root, whose prefix is empty.
        let is_parent_segment_harmless = prefix.as_deref() == Some("");
        if exchange.may_hide_parent_segment && !is_parent_segment_harmless {
            return Err(bad_request("a backend could read `..` in its path"));
        }
        drop(host);

        // The client's spelling is forwarded only if it has the prefix literally.
        let original = exchange.head.uri.path();
        exchange.keeps_path = prefix.is_some_and(|prefix| original.starts_with(&prefix));
        Ok(active)
    }

    /// Returns whether a lenient backend could read `path`, which has matched `route`, as the path of
    /// a guarded route whose guards differ from those of `route`.
    fn could_bypass_guard(&self, route: &Route, request: &RequestView<'_>, path: &str) -> bool {
        let Some(lenient) = path::lenient_reading(path) else { return false };
        let Some(index) = self.router.find(request, &lenient) else { return false };
        let other = &self.routes[index].route;
        other.is_guarded() && !has_same_guards(other, route)
    }

    fn why_no_route(&self, request: &RequestView<'_>, path: &str) -> String {
        let RequestView { host, is_tls, .. } = *request;
        if self.router.find(&RequestView { is_tls: !is_tls, ..*request }, path).is_some() {
            let served = if is_tls { "HTTP" } else { "HTTPS" };
            return format!("the route for this host and path serves only {served}");
        }
        let routes = self.router.routes_of(host).map(|index| &self.routes[index].route);
        match &Vec::from_iter(routes.map(|route| route.path.text()))[..] {
            [] => format!("none of the {} routes has the host {host}", self.routes.len()),
            paths => format!("{host} has only the paths {paths:?}"),
        }
    }

    /// Returns a route's prefix if no guard or rewrite depends on the path below it. It then does
    /// not matter how a backend reads the rest of a path. The prefix of the root is empty.
    fn uniformly_guarded_prefix(&self, route: &Route, host: &str) -> Option<String> {
        let prefix = literal_prefix(&route.path)?;
        let reads_path = |step: &Middleware| {
            matches!(
                step,
                Middleware::ForwardAuth(_)
                    | Middleware::Rewrite { .. }
                    | Middleware::ReplacePath(_)
            )
        };
        let mut others = self.router.routes_of(host).map(|index| &self.routes[index].route);
        let has_guard_below = others.any(|other| {
            let is_below = match &other.path {
                // A pattern could match anywhere.
                PathMatch::Pattern(_) => true,
                path => path.normalized().text().starts_with(&prefix),
            };
            is_below && other.is_guarded() && !has_same_guards(other, route)
        });
        (!has_guard_below && !route.middlewares.iter().any(reads_path)).then_some(prefix)
    }
}

impl ActiveRoute {
    /// Returns the endpoint that a sticky cookie names, or else the next by round robin.
    /// Endpoints in `tried` are skipped, unless all have been tried.
    pub(crate) fn pick(&self, cookie: Option<&str>, tried: &[SocketAddr]) -> Option<SocketAddr> {
        let endpoints = &self.route.endpoints;
        if let [only] = endpoints[..] {
            return Some(only);
        }
        let named = cookie.and_then(|cookie| self.cookies.iter().position(|value| value == cookie));
        let first = named.unwrap_or_else(|| self.turn.fetch_add(1, Ordering::Relaxed));
        let first = first.checked_rem(endpoints.len())?;

        let mut order = endpoints[first..].iter().chain(&endpoints[..first]);
        Some(*order.find(|address| !tried.contains(address)).unwrap_or(&endpoints[first]))
    }
}

/// Logs a new or changed route. Its steps are only named, since their settings may be secret.
fn log_route(route: &Route) {
    tracing::debug!(
        route = route.name,
        host = route.host,
        path = route.path.text(),
        http = route.serves_http,
        https = route.serves_https,
        backends = ?route.endpoints,
        protocol = ?route.protocol,
        steps = ?Vec::from_iter(route.middlewares.iter().map(Middleware::name)),
        restarting = route.is_restarting,
        "configured a route"
    );
}

fn identity(route: &Route) -> Identity {
    Identity {
        name: route.name.clone(),
        host: route.host.clone(),
        path: route.path.text().to_owned(),
    }
}

fn literal_prefix(path: &PathMatch) -> Option<String> {
    match path.normalized() {
        PathMatch::Prefix(prefix) | PathMatch::Text(prefix) => Some(prefix),
        PathMatch::Fallback => Some(String::new()),
        PathMatch::Exact(_) | PathMatch::Pattern(_) => None,
    }
}

fn has_same_guards(left: &Route, right: &Route) -> bool {
    let is_guard = |step: &&Middleware| step.is_guard();
    left.middlewares.iter().filter(is_guard).eq(right.middlewares.iter().filter(is_guard))
        && left.trusted_proxies == right.trusted_proxies
        && left.proxy_protocol == right.proxy_protocol
}
