//! Traefik's labels for HTTP routers, services and middlewares.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_proxy::settings::{self, Definition};
use isopod_proxy::{Middleware, PathMatch, Route, StickyCookie};

use super::{Labels, Plan, Service, Wish, rule};

pub(super) const PREFIX: &str = "traefik.";
pub(super) const ENABLE: &str = "traefik.enable";
const ROUTERS: &str = "traefik.http.routers.";
const SERVICES: &str = "traefik.http.services.";
const MIDDLEWARES: &str = "traefik.http.middlewares.";
/// The starts of the labels that are read, or that the proxy has no need for.
const KNOWN: [&str; 5] = [ENABLE, ROUTERS, SERVICES, MIDDLEWARES, "traefik.docker.network"];
const PORT_LABEL: &str = "traefik.http.services.NAME.loadbalancer.server.port";

pub(super) fn add_routes(plan: &mut Plan, service: &Service<'_>, all: &[Service<'_>]) {
    let routers = names(service.labels, ROUTERS);
    if !is_enabled(service.labels) {
        let is_off = service.labels.get(ENABLE).is_some_and(|it| settings::switch(it).is_ok());
        if !routers.is_empty() && !is_off {
            plan.report(service, "its Traefik routers need the label traefik.enable=true");
        }
        return;
    }
    let is_unknown =
        |name: &&String| name.starts_with(PREFIX) && !KNOWN.iter().any(|it| name.starts_with(it));
    for name in service.labels.keys().filter(is_unknown) {
        plan.report(service, format!("the label {name} has no effect"));
    }

    let mut served = Vec::new();
    let mut closed = Vec::new();
    for router in routers {
        let options = options(service.labels, ROUTERS, router);
        let parsed = options.get("rule").and_then(|rule| rule::parse(rule));
        let template = match &parsed {
            Some(all) if all.iter().any(|it| it.is_partial) => {
                Err(anyhow!("its rule may use only Host, Path and PathPrefix"))
            }
            Some(_) => template(plan, service, all, &options),
            None => Err(anyhow!("its rule is missing or malformed")),
        };

        let places = parsed.unwrap_or_else(|| vec![rule::UNKNOWN]).into_iter().map(|it| {
            (it.host.unwrap_or_default(), it.path.unwrap_or(PathMatch::Text(String::new())))
        });
        match template {
            Ok(template) => {
                for (host, path) in places {
                    if options.contains_key("tls.certresolver") && !host.is_empty() {
                        let service = service.name.to_owned();
                        plan.wishes.push(Wish {
                            service,
                            host: host.clone(),
                            options: Default::default(),
                        });
                    }
                    let mut route = template.clone();
                    route.host = host;
                    route.path = path;
                    served.push(route);
                }
            }
            Err(error) => {
                plan.report(service, format!("router {router} is not served: {error:#}"));
                closed.extend(places.filter(|_| may_guard(&options, service, all)));
            }
        }
    }

    // The service's other routers must not take the requests that a guard was meant for.
    let own_hosts = BTreeSet::from_iter(served.iter().map(|route| route.host.clone()));
    for (host, path) in closed {
        for host in if host.is_empty() { own_hosts.clone() } else { [host].into() } {
            let mut route = Route::new(service.name, &host, path.clone());
            route.priority = Some(i64::MAX);
            plan.refuse(service, route);
        }
    }
    served.into_iter().for_each(|route| plan.add(service, route));
}

/// Returns whether a router restricts access, or has settings that might.
fn may_guard(options: &Definition, service: &Service<'_>, all: &[Service<'_>]) -> bool {
    let names = options.get("middlewares").map_or("", String::as_str);
    let resolved = settings::resolve_middlewares(names, &mut |name| middleware(name, service, all));
    options.contains_key("tls.options")
        || resolved.map_or(true, |it| it.middlewares.iter().any(Middleware::is_guard))
}

/// Returns a router's route, without its host and path.
fn template(
    plan: &mut Plan,
    service: &Service<'_>,
    all: &[Service<'_>],
    options: &Definition,
) -> Result<Route> {
    let mut route = Route::new(service.name, "", PathMatch::Fallback);
    let mut needs_tls = false;
    for (option, value) in options {
        match option.as_str() {
            "rule" | "service" => {}
            "entrypoints" => {
                let has =
                    |names: [&str; 2]| settings::items(value).any(|name| names.contains(&name));
                route.serves_http = has(["web", "http"]);
                route.serves_https = has(["websecure", "https"]);
                ensure!(
                    route.serves_http || route.serves_https,
                    "the entry points are web and websecure"
                );
            }
            "middlewares" => {
                let mut look_up = |name: &str| middleware(name, service, all);
                let resolved = settings::resolve_middlewares(value, &mut look_up)?;
                for name in resolved.ignored {
                    plan.report(service, format!("the middleware {name} has no effect"));
                }
                route.middlewares = resolved.middlewares;
            }
            "priority" => route.priority = settings::priority(value).context("priority")?,
            "tls" => needs_tls |= value.is_empty() || settings::switch(value).context("tls")?,
            "tls.certresolver" => needs_tls = true,
            _ if ["observability.", "rulesyntax", "tls.domains"]
                .iter()
                .any(|it| option.starts_with(it)) =>
            {
                plan.report(service, format!("the router option {option} has no effect"));
            }
            _ => bail!("{option} is not supported"),
        }
    }
    route.serves_http &= !needs_tls;

    let defined = names(service.labels, SERVICES);
    let name = match options.get("service").map(|name| local_name(name)) {
        // It is the usual service of a router that only redirects.
        Some(name) if name == "noop@internal" => return Ok(route),
        Some(name) if defined.contains(name.as_str()) => name,
        Some(name) => bail!("the service {name} is not defined on this container"),
        None if defined.len() > 1 => bail!("the container has several services, and it names none"),
        None => defined.first().copied().unwrap_or_default().to_owned(),
    };
    add_backend(plan, service, &name, &mut route).with_context(|| format!("service {name}"))?;
    Ok(route)
}

fn add_backend(
    plan: &mut Plan,
    service: &Service<'_>,
    name: &str,
    route: &mut Route,
) -> Result<()> {
    let new_cookie = || StickyCookie::for_service(&format!("{} {name}", service.name));
    let mut port = None;
    for (option, value) in options(service.labels, SERVICES, name) {
        let own = option
            .strip_prefix("loadbalancer.")
            .with_context(|| format!("{option} is not supported"))?;
        let result = match (own, own.strip_prefix("sticky.cookie.")) {
            ("server.port", _) => settings::port(&value).map(|number| port = Some(number)),
            ("server.scheme", _) => {
                settings::protocol(&value).map(|protocol| route.protocol = protocol)
            }
            ("sticky" | "sticky.cookie", _) => {
                settings::switch(&value).map(|on| route.sticky = on.then(new_cookie))
            }
            (_, Some(option)) => route.sticky.get_or_insert_with(new_cookie).set(option, &value),
            (_, None) => {
                plan.report(service, format!("the service option {option} has no effect"));
                Ok(())
            }
        };
        result.with_context(|| option.clone())?;
    }
    route.endpoints = plan.endpoints(service, port, PORT_LABEL);
    plan.check_bypass(service, port, route);
    Ok(())
}

/// Finds a middleware on the service itself, or else on the others, which must agree.
fn middleware(
    name: &str,
    service: &Service<'_>,
    all: &[Service<'_>],
) -> Result<Definition, String> {
    let name = local_name(name);
    let own = options(service.labels, MIDDLEWARES, &name);
    if !own.is_empty() {
        return Ok(own);
    }
    let others = all
        .iter()
        .filter(|it| is_enabled(it.labels))
        .map(|it| options(it.labels, MIDDLEWARES, &name));
    let mut definitions = BTreeSet::from_iter(others.filter(|definition| !definition.is_empty()));
    match definitions.pop_first() {
        Some(definition) if definitions.is_empty() => Ok(definition),
        Some(_) => Err("containers define it differently".into()),
        None => Err("no container defines it".into()),
    }
}

pub(super) fn is_enabled(labels: &Labels) -> bool {
    labels.get(ENABLE).is_some_and(|value| settings::switch(value) == Ok(true))
}

fn local_name(reference: &str) -> String {
    reference.trim().trim_end_matches("@docker").to_ascii_lowercase()
}

/// Returns the names of the routers, services or middlewares in labels.
fn names<'a>(labels: &'a Labels, kind: &str) -> BTreeSet<&'a str> {
    labels.keys().filter_map(|label| label.strip_prefix(kind)?.split('.').next()).collect()
}

fn options(labels: &Labels, kind: &str, name: &str) -> Definition {
    let prefix = format!("{kind}{name}.");
    let own =
        labels.iter().filter_map(|(label, value)| Some((label.strip_prefix(&prefix)?, value)));
    own.map(|(option, value)| (option.to_owned(), value.clone())).collect()
}
