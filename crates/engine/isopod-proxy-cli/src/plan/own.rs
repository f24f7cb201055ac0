//! The labels `isopod.proxy.KEY`, which compose makes of a service's `x-isopod`.

use std::net::{IpAddr, SocketAddr};

use isopod_client::api::apps::FORWARD_LABEL;
use isopod_proxy::settings::{self, RouteSpec};
use isopod_proxy::{Middleware, PathMatch, Protocol, Route};

use super::claims::Invitation;
use super::{Plan, Service, Wish, owner_of};
use crate::settings::{DEFAULT_HTTP_PORT, DEFAULT_HTTPS_PORT};

pub(super) const PREFIX: &str = "isopod.proxy.";
pub(super) const DOMAIN: &str = "isopod.proxy.domain";
/// The starts of the keys that open a way to a container, or lend it the proxy's trust or files.
const PUBLISHING_KEYS: [&str; 10] = [
    "acme_",
    "certificate",
    "domain",
    "forward_to",
    "proxy_protocol",
    "redirect_from",
    "redirect_to",
    "routes.",
    "share_with",
    "trusted_proxies",
];

/// Returns whether a lowercase label must not come from an image.
pub(super) fn publishes(label: &str) -> bool {
    let key = label.strip_prefix(PREFIX).map(|key| key.replace('-', "_"));
    key.is_some_and(|key| PUBLISHING_KEYS.iter().any(|start| key.starts_with(start)))
}

pub(super) fn add_routes(
    plan: &mut Plan,
    service: &Service<'_>,
    all: &[Service<'_>],
    https_port: u16,
) {
    let labels = service.labels.iter().filter(|(name, _)| *name != FORWARD_LABEL);
    let keys =
        labels.filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?, value.as_str())));
    if !service.labels.contains_key(DOMAIN) {
        if keys.count() > 0 {
            plan.report(service, "it is not served: x-isopod has no domain");
        }
        return;
    }

    // `up` does not know the proxy's ports, and checks the keys with TLS on by default. They are
    // parsed in the same way here, so that both agree on which keys are valid.
    let has_tls_by_default = true;
    let (mut specs, errors) = settings::service_routes(keys, has_tls_by_default);
    // With HTTPS off, that default is then withdrawn from the routes that do not set `tls`.
    if https_port == 0 {
        for spec in specs.iter_mut().filter(|spec| !spec.values.contains_key("tls")) {
            spec.options.has_automatic_tls = false;
        }
    }
    for error in errors {
        plan.report(service, format!("it is not served: x-isopod: {error}"));
    }

    // With HTTPS off, a redirect can only be meant for another server on the usual port.
    let redirect_port = if https_port == 0 { DEFAULT_HTTPS_PORT } else { https_port };
    for spec in &specs {
        for host in &spec.hosts {
            add_route(plan, service, all, spec, host, redirect_port);
        }
    }
}

/// Adds the route of one host, with its invitation and its wish for a certificate.
fn add_route(
    plan: &mut Plan,
    service: &Service<'_>,
    all: &[Service<'_>],
    spec: &RouteSpec,
    host: &str,
    redirect_port: u16,
) {
    plan.invitations.push(Invitation {
        host: host.to_owned(),
        owner: owner_of(service.name).to_owned(),
        guests: spec.options.guests.clone(),
    });
    if spec.options.has_automatic_tls {
        let options = spec.options.certificate.clone();
        plan.wishes.push(Wish { service: service.name.into(), host: host.to_owned(), options });
    }

    let mut route = Route::new(service.name, host, PathMatch::Prefix(spec.path.clone()));
    route.part.clone_from(&spec.name);

    let forward_to = service.labels.get(FORWARD_LABEL).map(|text| text.parse::<IpAddr>());
    let Ok(forward_to) = forward_to.transpose() else {
        plan.report(service, format!("it is not served: {FORWARD_LABEL} is no IP address"));
        plan.refuse(service, route);
        return;
    };
    if spec.is_faulty {
        plan.refuse(service, route);
        return;
    }

    spec.options.apply(&mut route, redirect_port);
    if spec.options.has_backend() {
        match forward_to {
            Some(address) => forward(&mut route, address, spec.options.has_automatic_tls),
            None => add_backends(plan, service, all, spec, &mut route),
        }
    }
    plan.add(service, route);
}

/// Leads a route to the proxy of the machine to which its service has moved.
fn forward(route: &mut Route, address: IpAddr, has_tls: bool) {
    let (protocol, port) = match has_tls {
        true => (Protocol::Https, DEFAULT_HTTPS_PORT),
        false => (Protocol::Http, DEFAULT_HTTP_PORT),
    };
    route.protocol = protocol;
    route.endpoints = vec![SocketAddr::new(address, port)];
    route.sticky = None;

    // The other proxy has the same route, and authentication and prefix stripping must not happen
    // twice. Guards that need the visitor's address stay here: the other proxy sees only ours.
    route.middlewares.retain(|step| {
        !matches!(
            step,
            Middleware::BasicAuth { .. } | Middleware::ForwardAuth(_) | Middleware::StripPrefix(_)
        )
    });
}

fn add_backends(
    plan: &mut Plan,
    service: &Service<'_>,
    all: &[Service<'_>],
    spec: &RouteSpec,
    route: &mut Route,
) {
    route.endpoints = plan.endpoints(service, spec.port, "x-isopod's port");
    plan.check_bypass(service, spec.port, route);

    let Some((name, port)) = spec.options.authenticator() else { return };
    match plan.guards.find(name, service, all) {
        Ok(authenticator) => {
            let endpoints = plan.endpoints(authenticator, Some(port), "forward_auth");
            route.set_authenticator_endpoints(&endpoints);
        }
        Err(reason) => plan.report(service, format!("forward_auth: {reason}")),
    }
}
