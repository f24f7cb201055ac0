//! From the labels of containers to routes. It does no IO.

mod authenticator;
mod claims;
mod own;
mod rule;
#[cfg(test)]
mod tests;
mod traefik;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use isopod_client::api::apps::FORWARD_LABEL;
use isopod_proxy::issuer::CertificateOptions;
use isopod_proxy::settings::domain;
use isopod_proxy::{Middleware, Port, Route};

pub(crate) use self::claims::{Claim, Tenancy, owner_of};

pub(crate) type Labels = BTreeMap<String, String>;

/// A container, as far as it concerns the proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Container {
    pub(crate) id: String,
    /// `PROJECT/SERVICE`, or outside compose the container's name.
    pub(crate) service: String,
    pub(crate) created_s: i64,
    /// Whether it runs, and passes its health check if it has one.
    pub(crate) is_ready: bool,
    /// Whether it is new, paused or restarts, and may soon be ready.
    pub(crate) is_starting: bool,
    /// Whether a start-first update keeps new requests from it.
    pub(crate) is_standby: bool,
    /// The labels for the proxy, by lowercase name.
    pub(crate) labels: Labels,
    /// Whether labels that publish it were left out, because its image's labels are unknown.
    pub(crate) is_distrusted: bool,
    pub(crate) address: Option<IpAddr>,
    /// The lowercase names by which its neighbours find it, on each network that resolves names.
    pub(crate) dns_names: BTreeMap<String, BTreeSet<String>>,
    /// The reason why the network that it names cannot be used.
    pub(crate) network_fault: Option<String>,
    /// The host's side of each published TCP port.
    pub(crate) published: BTreeMap<u16, SocketAddr>,
    /// The host's port of each TCP port that is published beyond loopback.
    pub(crate) public: BTreeMap<u16, u16>,
    pub(crate) exposed: BTreeSet<u16>,
}

/// The proxy's settings that bear on routes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) reads_traefik_labels: bool,
    /// Zero if HTTPS is off.
    pub(crate) https_port: u16,
}

/// The routes of all services.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) routes: Vec<Route>,
    /// The hosts that get certificates.
    pub(crate) certificates: BTreeMap<String, Wish>,
    /// The holders of the routes' domains and paths, oldest first.
    pub(crate) claims: Vec<Claim>,
    /// The owner and the guests of each domain.
    pub(crate) tenancies: BTreeMap<String, Tenancy>,
    /// The faults, each starting with its service.
    pub(crate) problems: BTreeSet<String>,
    /// All wishes, before the owners are known.
    wishes: Vec<Wish>,
    invitations: Vec<claims::Invitation>,
    guards: authenticator::Guards,
}

/// A service's wish for a host's certificate.
#[derive(Clone, Debug)]
pub(crate) struct Wish {
    pub(crate) service: String,
    pub(crate) host: String,
    pub(crate) options: CertificateOptions,
}

/// The containers of one service that share the labels in force.
struct Service<'a> {
    name: &'a str,
    labels: &'a Labels,
    ready: Vec<&'a Container>,
    /// All of its containers, ready or not.
    members: Vec<&'a Container>,
    is_starting: bool,
    created_s: i64,
}

/// Returns whether a label is meant for the proxy.
pub(crate) fn is_setting(label: &str) -> bool {
    let has_prefix =
        |prefix: &str| label.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix));
    has_prefix(own::PREFIX) || has_prefix(traefik::PREFIX)
}

/// Returns whether a label makes a container reachable.
pub(crate) fn publishes(label: &str) -> bool {
    let label = label.to_ascii_lowercase();
    own::publishes(&label) || label == traefik::ENABLE || label.ends_with(".rule")
}

/// Returns whether a route has a name as its domain, its project or its service.
pub(crate) fn is_named(route: &Route, name: &str) -> bool {
    !name.is_empty()
        && [route.host.as_str(), route.name.as_str(), owner_of(&route.name)].contains(&name)
}

/// Returns the plan in which a container is ready, and is the only one of its service.
pub(crate) fn trial(
    container: &Container,
    all: &[Container],
    options: Options,
    claims: Option<&[Claim]>,
) -> Plan {
    let mut containers =
        Vec::from_iter(all.iter().filter(|it| it.service != container.service).cloned());
    containers.push(Container { is_ready: true, is_standby: false, ..container.clone() });
    plan(&containers, options, claims)
}

/// Returns the routes of all containers. `claims` are those of the last plan, if there ever was one.
pub(crate) fn plan(containers: &[Container], options: Options, claims: Option<&[Claim]>) -> Plan {
    let services = services(containers);
    let guards = authenticator::Guards::of(claims.unwrap_or_default());
    let mut plan = Plan { guards, ..Plan::default() };
    for service in &services {
        own::add_routes(&mut plan, service, &services, options.https_port);
        if options.reads_traefik_labels {
            traefik::add_routes(&mut plan, service, &services);
        } else if traefik::is_enabled(service.labels) {
            plan.report(
                service,
                "its Traefik labels have no effect without `isopod proxy set --traefik-labels`",
            );
        }
    }
    for container in containers.iter().filter(|container| container.is_distrusted) {
        plan.problems.insert(format!(
            "{}: its image is gone, so its domain or rule may be the image's and is ignored; create \
             the container again",
            container.service
        ));
    }
    plan.settle_claims(claims);
    plan.guards.record(&mut plan.claims);
    plan.settle_certificates();
    plan
}

/// Groups containers by service. Running services come first, and then the older ones. Where the
/// services of one owner conflict, the first wins.
fn services(containers: &[Container]) -> Vec<Service<'_>> {
    let mut groups: BTreeMap<&str, Vec<&Container>> = BTreeMap::new();
    for container in containers.iter().filter(|container| !container.is_standby) {
        groups.entry(&container.service).or_default().push(container);
    }

    let mut services =
        Vec::from_iter(groups.into_iter().filter_map(|(name, members)| Service::of(name, members)));
    services.sort_by_key(|service| (service.ready.is_empty(), service.created_s));
    services
}

impl<'a> Service<'a> {
    /// Returns the service with the labels of its highest-ranking member, or `None` without members.
    fn of(name: &'a str, members: Vec<&'a Container>) -> Option<Self> {
        // In order of weight:
        // 1. A container that asks for a route. Another may carry the service's name without being
        //    allowed to publish, and must not displace it.
        // 2. A ready one. During a redeploy, new labels count once a container with them is ready.
        // 3. A forwarder. While a service moves back, visitors must still reach the other machine.
        // 4. The newest.
        let rank = |it: &&Container| {
            let asks = it.labels.contains_key(own::DOMAIN) || traefik::is_enabled(&it.labels);
            (asks, it.is_ready, it.labels.contains_key(FORWARD_LABEL), it.created_s)
        };
        let leader: &'a Container = members.iter().copied().max_by_key(rank)?;

        let is_starting = members.iter().any(|container| container.is_starting);
        let mut ready = members.clone();
        ready.retain(|container| container.is_ready && container.labels == leader.labels);
        Some(Self {
            name,
            labels: &leader.labels,
            ready,
            members,
            is_starting,
            created_s: leader.created_s,
        })
    }
}

impl Plan {
    /// Puts a page before the routes that are in maintenance. Redirects and address guards come first.
    pub(crate) fn show_maintenance_pages(&mut self, pages: &BTreeMap<String, String>) {
        let precedes = |step: &&Middleware| {
            matches!(
                step,
                Middleware::Redirect { .. }
                    | Middleware::RedirectToHttps { .. }
                    | Middleware::Hsts(_)
                    | Middleware::Allow(_)
            )
        };
        for route in self.routes.iter_mut().filter(|it| it.middlewares != [Middleware::Refuse]) {
            if let Some((_, page)) = pages.iter().find(|(name, _)| is_named(route, name)) {
                let position = route.middlewares.iter().take_while(precedes).count();
                route.middlewares.insert(position, Middleware::maintenance(page));
            }
        }
    }

    /// Returns a service's routes, with their certificates and all problems.
    pub(crate) fn of_service(&self, name: &str) -> Self {
        let routes = Vec::from_iter(self.routes.iter().filter(|it| it.name == name).cloned());
        let wishes = routes.iter().filter_map(|route| self.certificates.get(&route.host));
        let certificates = wishes.map(|wish| (wish.host.clone(), wish.clone())).collect();
        Self { routes, certificates, problems: self.problems.clone(), ..Self::default() }
    }

    /// Returns the port that a route's visitors are meant to use.
    pub(crate) fn port_of(&self, route: &Route) -> Port {
        let has_certificate = self.certificates.contains_key(&route.host);
        let is_tls = route.serves_https && (has_certificate || !route.serves_http);
        if is_tls { Port::Https } else { Port::Http }
    }

    fn report(&mut self, service: &Service<'_>, problem: impl std::fmt::Display) {
        self.problems.insert(format!("{}: {problem}", service.name));
    }

    /// Adds a route, and reports it if another service of its project has the same host and path.
    fn add(&mut self, service: &Service<'_>, mut route: Route) {
        route.is_restarting = service.is_starting;
        let is_rival = |other: &&Route| {
            let shares_port = (other.serves_http && route.serves_http)
                || (other.serves_https && route.serves_https);
            other.host == route.host
                && other.name != route.name
                && owner_of(&other.name) == owner_of(&route.name)
                && other.path == route.path
                && shares_port
        };
        if let Some(rival) = self.routes.iter().find(is_rival) {
            let problem = format!("{}{} is taken by {}", route.host, route.path.text(), rival.name);
            self.report(service, problem);
        }
        self.routes.push(route);
    }

    /// Keeps the path of a faulty service, so that no other route leads there without its guards.
    fn refuse(&mut self, service: &Service<'_>, mut route: Route) {
        route.middlewares = vec![Middleware::Refuse];
        route.endpoints.clear();
        self.add(service, route);
    }

    /// Returns the ready containers' endpoints for `port`, or else for their only exposed port.
    /// `label` names the setting that chooses a port, for the message if there is no single one.
    fn endpoints(
        &mut self,
        service: &Service<'_>,
        port: Option<u16>,
        label: &str,
    ) -> Vec<SocketAddr> {
        let mut endpoints = Vec::new();
        for container in &service.ready {
            if let Some(fault) = &container.network_fault {
                self.report(service, fault);
                continue;
            }
            let Some(port) = port.or(container.only_port()) else {
                let count = container.exposed.len();
                self.report(
                    service,
                    format!("it exposes {count} TCP ports; choose one with {label}"),
                );
                continue;
            };
            let direct = container.address.map(|address| SocketAddr::new(address, port));
            match direct.or(container.published.get(&port).copied()) {
                Some(endpoint) => endpoints.push(endpoint),
                None => self.report(
                    service,
                    format!("the proxy cannot reach port {port}; publish it on 127.0.0.1"),
                ),
            }
        }
        endpoints.sort_unstable();
        endpoints
    }

    /// Warns if a port leads to a guarded route's backend without passing the proxy.
    fn check_bypass(&mut self, service: &Service<'_>, port: Option<u16>, route: &Route) {
        let restricts =
            |step: &Middleware| step.is_guard() && !matches!(step, Middleware::Maintenance(_));
        if !route.middlewares.iter().any(restricts) {
            return;
        }

        for container in &service.ready {
            let port = port.or(container.only_port());
            if let Some(public) = port.and_then(|port| container.public.get(&port)) {
                let advice = "remove it from ports, or publish it on 127.0.0.1";
                self.report(
                    service,
                    format!("the published port {public} bypasses its guards; {advice}"),
                );
            }
        }
    }
}

impl Container {
    /// Says whether it gets requests, and why not.
    pub(crate) fn describe_state(&self) -> &'static str {
        if self.is_standby {
            "is on standby, and gets no new requests"
        } else if self.is_ready {
            "is ready for requests"
        } else if self.is_starting {
            "is starting, and gets no requests yet"
        } else {
            "is stopped or unhealthy, and gets no requests"
        }
    }

    fn only_port(&self) -> Option<u16> {
        if self.exposed.len() == 1 { self.exposed.first().copied() } else { None }
    }
}
