//! The Gateway API: from GatewayClasses, Gateways, HTTPRoutes and ReferenceGrants to the proxy's
//! routes and the objects' status. It does no IO.
//!
//! Gateways whose listeners are distinct share the proxy's two ports, so their routes are merged, as
//! Ingresses are. Each other Gateway gets a configuration for a proxy of its own.

mod addresses;
mod attachment;
mod filters;
mod grants;
mod listeners;
mod matches;
mod rules;
mod status;
#[cfg(test)]
mod tests;
mod types;
mod verdict;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use isopod_kube_types::{Condition, Key, Map, Meta};
use isopod_proxy::{Config, PathMatch, Route, Router};

use self::addresses::Claim;
pub use self::addresses::private_gateways;
use self::attachment::Site;
use self::listeners::GatewayVerdict;
use self::matches::Precedence;
use self::rules::Rules;
use self::types::ParentReference;
pub use self::types::{Gateway, GatewayAddress, GatewayClass, HttpRoute, ReferenceGrant};
use self::verdict::{ACCEPTED, Objection, RESOLVED_REFS, condition};
use crate::Cluster;

const PARTIALLY_INVALID: &str = "PartiallyInvalid";

/// The inputs of a plan.
#[derive(Debug, Default)]
pub struct Objects {
    /// The `controllerName` of the classes that are served.
    pub controller: String,
    /// The GatewayClasses.
    pub classes: Vec<Arc<GatewayClass>>,
    /// The Gateways.
    pub gateways: Vec<Arc<Gateway>>,
    /// The keys of the [`private_gateways`].
    pub private: BTreeSet<Key>,
    /// The HTTPRoutes.
    pub routes: Vec<Arc<HttpRoute>>,
    /// The ReferenceGrants.
    pub grants: Vec<Arc<ReferenceGrant>>,
    /// The labels of each namespace.
    pub namespaces: BTreeMap<String, Map>,
    /// The reason why no listener may use port 80, if there is one.
    pub http_closure: Option<String>,
    /// The same for port 443.
    pub https_closure: Option<String>,
}

/// The routes of all Gateways, and the verdict on each object.
#[derive(Debug, Default)]
pub struct Plan {
    controller: String,
    gateways: BTreeMap<Key, GatewayVerdict>,
    routes: BTreeMap<Key, RouteVerdict>,
    /// The routes of each proxy, best first.
    tables: BTreeMap<Frontend, Vec<(Precedence, Route)>>,
    /// The problems that no condition reports: the HTTPRoute, and an Event's reason and message.
    pub warnings: BTreeSet<(Key, &'static str, String)>,
}

#[derive(Debug)]
struct RouteVerdict {
    route: Arc<HttpRoute>,
    /// The conditions for each reference to one of our Gateways.
    parents: Vec<(ParentReference, Vec<Condition>)>,
}

/// The addresses at which a proxy takes requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Frontend {
    Nodes,
    /// The address of this private Gateway.
    Private(Key),
}

impl Frontend {
    fn of(verdict: &GatewayVerdict) -> Self {
        if verdict.is_private { Self::Private(verdict.gateway.key()) } else { Self::Nodes }
    }
}

/// The ports on which a route has a site.
#[derive(Default)]
struct Schemes {
    has_http: bool,
    has_https: bool,
}

type Sites = BTreeMap<(Frontend, Site), Schemes>;

/// Returns the name of an HTTPRoute in the proxy's logs and metrics. No Ingress can have it.
pub fn route_name(route: &HttpRoute) -> String {
    format!("httproute/{}", route.key())
}

/// Returns the Services that an HTTPRoute refers to.
pub fn referenced_services(route: &HttpRoute) -> impl Iterator<Item = Key> {
    let backends = route.spec.rules.iter().flat_map(|rule| &rule.backend_refs);
    backends.filter_map(|backend| rules::service_key(route, backend))
}

impl Plan {
    /// Judges all objects.
    pub fn new(objects: &Objects, cluster: &dyn Cluster) -> Self {
        let mut plan = Self { controller: objects.controller.clone(), ..Self::default() };
        for gateway in &objects.gateways {
            let name = &gateway.spec.gateway_class_name;
            let class = objects.classes.iter().find(|class| class.name() == name);
            if let Some(class) = class.filter(|it| it.spec.controller_name == objects.controller) {
                let verdict = GatewayVerdict::new(gateway, class, objects, cluster);
                plan.gateways.insert(gateway.key(), verdict);
            }
        }

        plan.assign_claims();

        // The proxy prefers the more specific host, and then the longer path. Of the remaining ties,
        // the specification gives each to the oldest HTTPRoute, and then to the first by name.
        let mut routes = Vec::from_iter(&objects.routes);
        routes.sort_by_cached_key(|route| (route.created(), route.key().to_string()));
        for route in routes {
            plan.add_route(route, objects, cluster);
        }
        for table in plan.tables.values_mut() {
            table.sort_by_key(|(precedence, _)| Reverse(*precedence));
        }
        plan
    }

    /// Returns the Gateways that have a listener which takes requests at the nodes' addresses.
    pub fn served_gateways(&self) -> impl Iterator<Item = &Arc<Gateway>> {
        self.served().filter(|verdict| !verdict.is_private).map(|verdict| &verdict.gateway)
    }

    /// Returns each private Gateway that takes requests, with the configuration of its proxy.
    pub fn private_configs(&self) -> Vec<(&Gateway, Config)> {
        let mut configs = Vec::new();
        for verdict in self.served().filter(|verdict| verdict.is_private) {
            let mut config = Config::default();
            self.fill(&Frontend::of(verdict), &mut config);
            configs.push((&*verdict.gateway, config));
        }
        configs
    }

    /// Returns the HTTPRoutes that name one of our Gateways.
    pub fn own_routes(&self) -> impl Iterator<Item = &Arc<HttpRoute>> {
        let own = self.routes.values().filter(|verdict| !verdict.parents.is_empty());
        own.map(|verdict| &verdict.route)
    }

    /// Adds the routes and certificates for the nodes' addresses to a configuration, whose own ones
    /// win a tie.
    pub fn add_to(&self, config: &mut Config) {
        self.fill(&Frontend::Nodes, config);
    }

    /// Gives each port and hostname of the nodes' addresses to one Gateway.
    fn assign_claims(&mut self) {
        let public = self.gateways.values().filter(|verdict| !verdict.is_private);
        let public = Vec::from_iter(public.map(|verdict| Arc::clone(&verdict.gateway)));
        for Claim { gateway, position, is_held } in addresses::judge_claims(&public) {
            let verdict = self.gateways.get_mut(&gateway).expect("it is one of these Gateways");
            let listener = &mut verdict.listeners[position];
            listener.holds_claim = is_held;
            if !is_held {
                let message = "A listener of another Gateway has the same port and hostname";
                listener.is_conflicted = true;
                listener.refusal.get_or_insert(Objection::new("HostnameConflict", message));
            }
        }
    }

    fn served(&self) -> impl Iterator<Item = &GatewayVerdict> {
        self.gateways.values().filter(|verdict| verdict.served().next().is_some())
    }

    fn fill(&self, frontend: &Frontend, config: &mut Config) {
        let table = self.tables.get(frontend).into_iter().flatten();
        config.routes.extend(table.map(|(_, route)| route.clone()));

        let mut gateways = Vec::from_iter(self.served().filter(|it| Frontend::of(it) == *frontend));
        gateways.sort_by_key(|verdict| verdict.gateway.created());
        let listeners = gateways.into_iter().flat_map(GatewayVerdict::served);
        config.certificates.extend(listeners.flat_map(|listener| listener.certificates.clone()));
    }

    fn add_route(&mut self, route: &Arc<HttpRoute>, objects: &Objects, cluster: &dyn Cluster) {
        let mut verdict = RouteVerdict { route: Arc::clone(route), parents: Vec::new() };
        let mut rules = None;
        let mut attached = BTreeSet::new();
        for parent in &route.spec.parent_refs {
            let key = attachment::parent_key(route, parent);
            let Some((key, gateway)) = key.and_then(|key| self.gateways.get_key_value(&key)) else {
                continue;
            };
            let rules = rules.get_or_insert_with(|| Rules::of(route, objects, cluster));

            let positions = attachment::attach(route, parent, gateway, objects);
            verdict.parents.push((parent.clone(), route_conditions(&positions, gateway, rules)));
            attached.extend(positions.into_iter().flatten().map(|it| (key.clone(), it)));
        }
        self.routes.insert(route.key(), verdict);

        if let Some(rules) = rules {
            let sites = self.attach(route, &attached, rules.has_valid_rule);
            self.add_sites(route, &sites, rules);
        }
    }

    /// Counts a route on its listeners, and returns its sites on those that are served.
    fn attach(
        &mut self,
        route: &HttpRoute,
        listeners: &BTreeSet<(Key, usize)>,
        is_accepted: bool,
    ) -> Sites {
        let mut sites = Sites::new();
        for (key, position) in listeners {
            let gateway =
                self.gateways.get_mut(key).expect("a route attaches only to our Gateways");
            gateway.listeners[*position].attached_routes += i64::from(is_accepted);

            let listener = &gateway.listeners[*position];
            if gateway.why_not_served(listener).is_some() {
                continue;
            }
            for site in attachment::sites(route, listener, gateway) {
                let schemes = sites.entry((Frontend::of(gateway), site)).or_default();
                schemes.has_http |= !listener.is_tls();
                schemes.has_https |= listener.is_tls();
            }
        }
        sites
    }

    fn add_sites(&mut self, route: &HttpRoute, sites: &Sites, rules: Rules) {
        for ((frontend, Site { host, except_hosts }), schemes) in sites {
            for (precedence, blank) in &rules.routes {
                let mut own = blank.clone();
                own.host = host.to_ascii_lowercase();
                own.serves_http = schemes.has_http;
                own.serves_https = schemes.has_https;

                // An expression's length says nothing about how specific it is. With the rank of
                // the exact path `/`, which wins the tie, it precedes only the prefix `/`.
                if matches!(own.path, PathMatch::Pattern(_)) {
                    own.priority.get_or_insert(Router::default_priority(&own.host, "/"));
                }

                let selector = own.selector.get_or_insert_default();
                selector.spans_labels = host.starts_with('*');
                selector.except_hosts.clone_from(except_hosts);
                self.tables.entry(frontend.clone()).or_default().push((*precedence, own));
            }
        }
        if !sites.is_empty() {
            let warnings = rules.warnings.into_iter();
            self.warnings.extend(warnings.map(|(reason, message)| (route.key(), reason, message)));
        }
    }
}

/// Returns a route's conditions for a reference that has led to these listeners.
fn route_conditions(
    positions: &Result<Vec<usize>, Objection>,
    gateway: &GatewayVerdict,
    rules: &Rules,
) -> Vec<Condition> {
    let dropped = rules.dropped.first().map(|first| {
        let messages = Vec::from_iter(rules.dropped.iter().map(|it| it.message.as_str()));
        Objection::new(first.reason, messages.join("; "))
    });
    let refusal = positions.as_ref().err().or(dropped.as_ref().filter(|_| !rules.has_valid_rule));
    let mut accepted = condition(ACCEPTED, refusal);

    // By the specification, a route attaches even to a listener that is not served.
    let listeners = positions.iter().flatten().map(|&position| &gateway.listeners[position]);
    let causes: Option<Vec<_>> = listeners.map(|it| gateway.why_not_served(it)).collect();
    if let (None, Some([cause, ..])) = (refusal, causes.as_deref()) {
        accepted.message = format!("The route gets no requests yet: {}", cause.message);
    }

    let partly = dropped.as_ref().filter(|_| refusal.is_none()).map(|dropped| {
        Condition::new(PARTIALLY_INVALID.into(), true, "UnsupportedValue", &dropped.message)
    });
    let resolved = condition(RESOLVED_REFS, rules.unresolved.as_ref());
    [accepted, resolved].into_iter().chain(partly).collect()
}
