//! A service's `x-isopod`: its labels, and the checks that come before anything changes.

use std::collections::BTreeSet;

use isopod_client::Client;
use isopod_client::api::ProxyRoute;
use isopod_client::api::proxy::{ProxyQuery, ProxyReport};
use isopod_compose::{Kind, Node, Place, Project, Service};
use isopod_proxy::settings::{self, KeyError, RouteSpec};

use crate::error::{Error, Result};

const FIELD: &str = "x-isopod";
const LABEL_PREFIX: &str = "isopod.proxy.";

/// A key of the proxy, from `x-isopod` or from a label.
struct Setting<'a> {
    key: String,
    value: String,
    place: &'a Place,
    /// The field of the service, up to the key.
    parent: &'static str,
}

/// Fails at the first mistake in the routes of the project's services.
pub fn check(project: &Project) -> Result<()> {
    for service in project.services.values() {
        for route in of(service)? {
            check_references(project, service, &route)?;
        }
    }
    Ok(())
}

/// Returns the routes of a service, or its mistakes.
pub fn of(service: &Service) -> Result<Vec<RouteSpec>> {
    let all = settings_of(service)?;
    if all.is_empty() {
        return Ok(Vec::new());
    }
    let keys = all.iter().map(|setting| (setting.key.as_str(), setting.value.as_str()));
    let (routes, errors) = settings::service_routes(keys, true);
    if errors.is_empty() {
        return Ok(routes);
    }

    let describe = |error: &KeyError| {
        let advice = error.advice().map(|advice| format!(". {advice}")).unwrap_or_default();
        format!("{}: {}{advice}", locate(service, &all, &error.key), error.error)
    };
    Err(Error::Failed(Vec::from_iter(errors.iter().map(describe)).join("\n")))
}

/// Returns the domains of a project's services.
pub fn domains(project: &Project) -> Result<BTreeSet<String>> {
    let mut domains = BTreeSet::new();
    for service in project.services.values() {
        domains.extend(of(service)?.into_iter().flat_map(|route| route.hosts));
    }
    Ok(domains)
}

/// Fails if one of the project's domains or paths belongs to another project. It changes nothing.
pub async fn check_domains(client: &Client, project: &Project) -> Result<()> {
    let domains = Vec::from_iter(domains(project)?);
    if domains.is_empty() {
        return Ok(());
    }
    match client.proxy().select(&ProxyQuery { names: Some(domains), health: false }).await {
        Ok(report) => check_claims(project, &report),
        // Docker has no proxy, and a limited socket cannot see it. The proxy itself still refuses.
        Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Like [`check_domains`], with the proxy's report.
pub fn check_claims(project: &Project, report: &ProxyReport) -> Result<()> {
    let is_admitted = |host: &str, name: &str| {
        let domain = report.domains.get(host);
        domain.is_none_or(|it| it.owner == name || it.guests.iter().any(|guest| guest == name))
    };

    // The closed route of a stranger holds no path.
    let mut served = report.status.routes.clone();
    served.retain(|route| {
        let name = route.service.split_once('/').map_or("", |(project, _)| project);
        is_admitted(&route.host, name) || is_admitted(&route.host, &route.service)
    });
    check_owners(project, &served)?;

    for service in project.services.values().filter(|service| service.scale() > 0) {
        let mut hosts = of(service)?.into_iter().flat_map(|route| route.hosts);
        let Some(host) = hosts.find(|host| !is_admitted(host, &project.name)) else { continue };
        let holder = match report.domains[&host].owner.as_str() {
            "" => "a container outside compose".to_owned(),
            name => format!("the project {name}"),
        };
        return Err(Error::Failed(format!(
            "{}: {host} belongs to {holder}. Choose another domain, or add `share_with: {}` to \
             the owner's {FIELD}",
            locate(service, &settings_of(service)?, "domain"),
            project.name,
        )));
    }
    Ok(())
}

/// Fails if one of the project's paths is another's. The first route for a path is its holder's.
pub fn check_owners(project: &Project, served: &[ProxyRoute]) -> Result<()> {
    for service in project.services.values().filter(|service| service.scale() > 0) {
        for route in of(service)? {
            let path = settings::path_key(&route.path);
            let owner_of = |host: &String| {
                served.iter().find(|it| it.host == *host && settings::path_key(&it.path) == path)
            };
            for owner in route.hosts.iter().filter_map(owner_of) {
                let holder = match owner.service.split_once('/') {
                    Some((name, _)) if name == project.name => continue,
                    Some((name, _)) => format!("the project {name}"),
                    None => format!("the container {}", owner.service),
                };
                return Err(Error::Failed(format!(
                    "{}: {}{path} belongs to {holder}. Choose another domain, or first remove it there",
                    locate(service, &settings_of(service)?, "domain"),
                    owner.host,
                )));
            }
        }
    }
    Ok(())
}

/// Returns the labels that the proxy reads. It fails rather than let a mistake close a route.
pub(crate) fn labels(service: &Service) -> Result<Vec<(String, String)>> {
    of(service)?;
    let own = extension_settings(service)?.into_iter();
    Ok(own.map(|setting| (format!("{LABEL_PREFIX}{}", setting.key), setting.value)).collect())
}

/// Checks the names in a route that only the project can resolve.
fn check_references(project: &Project, service: &Service, route: &RouteSpec) -> Result<()> {
    let fail = |key: &str, reason: String| -> Result<()> {
        Err(Error::Failed(format!("{}: {reason}", locate(service, &settings_of(service)?, key))))
    };

    // A service in another's network namespace has no networks of its own.
    if let Some(name) = route.network.as_ref().filter(|_| service.at("network_mode").is_none()) {
        let joined = service.at("networks").map(Node::entries).unwrap_or_default();
        let is_named = |(key, _): &(String, Node)| {
            let actual = project.networks.get(key).and_then(|network| network.get("name"));
            key == name || actual.and_then(Node::as_str) == Some(name.as_str())
        };
        let is_joined =
            if joined.is_empty() { name == "default" } else { joined.iter().any(is_named) };
        if !is_joined {
            return fail("network", format!("the service is not on the network {name}"));
        }
    }
    Ok(())
}

/// Returns the keys of `x-isopod`, and those of the labels that it does not override.
fn settings_of(service: &Service) -> Result<Vec<Setting<'_>>> {
    let mut all = extension_settings(service)?;
    for (name, node) in service.at("labels").map(Node::entries).unwrap_or_default() {
        let name = name.to_ascii_lowercase();
        let Some(key) = name.strip_prefix(LABEL_PREFIX) else { continue };
        if all.iter().all(|setting| setting.key != key) {
            let value = node.as_str().unwrap_or_default().to_owned();
            let parent = "labels.isopod.proxy";
            all.push(Setting { key: key.to_owned(), value, place: &node.place, parent });
        }
    }
    Ok(all)
}

fn extension_settings(service: &Service) -> Result<Vec<Setting<'_>>> {
    let mut all = Vec::new();
    match service.at(FIELD) {
        None => {}
        // A scheduled service has no other keys than those of its schedule.
        Some(_) if isopod_compose::jobs::is_scheduled(service) => {}
        Some(node) if matches!(node.kind, Kind::Map(_)) => flatten(service, "", node, &mut all)?,
        Some(node) => {
            return Err(expected(service, "", node, "a mapping such as {domain: example.com}"));
        }
    }
    Ok(all)
}

/// Adds the values of a mapping, with lists joined by commas and nested keys joined by dots.
fn flatten<'a>(
    service: &Service,
    prefix: &str,
    mapping: &'a Node,
    all: &mut Vec<Setting<'a>>,
) -> Result<()> {
    for (name, node) in mapping.entries() {
        let key = format!("{prefix}{name}");
        if key == "routes" || prefix == "routes." {
            if node.entries().is_empty() {
                let form = "routes by name, such as routes: {admin: {path: /admin}}";
                return Err(expected(service, &key, node, form));
            }
            flatten(service, &format!("{key}."), node, all)?;
            continue;
        }

        let scalar = |item: &Node| match &item.kind {
            Kind::Text(text) => Ok(text.clone()),
            Kind::Bool(_) | Kind::Int(_) | Kind::Float(_) => Ok(item.to_json().to_string()),
            Kind::Null | Kind::List(_) | Kind::Map(_) => {
                Err(expected(service, &key, item, "a value or a list of values"))
            }
        };
        let value = match node.kind {
            Kind::List(_) => node.items().iter().map(scalar).collect::<Result<Vec<_>>>()?.join(","),
            _ => scalar(node)?,
        };
        all.push(Setting { key, value, place: &node.place, parent: FIELD });
    }
    Ok(())
}

fn expected(service: &Service, key: &str, node: &Node, form: &str) -> Error {
    let field = format!("services.{}.{FIELD}.{key}", service.name);
    Error::Failed(format!("{}: {}: expected {form}", node.place, field.trim_end_matches('.')))
}

/// Returns `FILE:LINE: FIELD` of a key. One that is absent gets the line of its closest neighbour.
fn locate(service: &Service, all: &[Setting<'_>], key: &str) -> String {
    let shared_bytes = |setting: &&Setting<'_>| {
        let count = setting.key.bytes().zip(key.bytes()).take_while(|(a, b)| a == b).count();
        (setting.key == key, count)
    };
    let closest = all.iter().max_by_key(shared_bytes);
    let place = closest.map_or(&service.node.place, |setting| setting.place);
    let parent = closest.map_or(FIELD, |setting| setting.parent);
    format!("{place}: services.{}.{parent}.{key}", service.name)
}
