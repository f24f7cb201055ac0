//! Published ports that a server should keep private: a database's, and those that pass a route's guard.
//!
//! `5432:5432` is for the tools on a developer's laptop. An address in the file is a decision.
//! The installer of a new site should be private too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use isopod_client::api::apps::Source;
use isopod_compose::{Kind, Node, Project, Service};

use crate::error::Result;
use crate::routes;

/// The images of servers that hold data, by the last part of their repositories.
const DATA_IMAGES: [&str; 16] = [
    "clickhouse-server",
    "couchdb",
    "elasticsearch",
    "mariadb",
    "memcached",
    "mongo",
    "mongodb",
    "mysql",
    "opensearch",
    "pgvector",
    "postgis",
    "postgres",
    "postgresql",
    "redis",
    "timescaledb",
    "valkey",
];
/// The ports of SQL Server, MySQL, PostgreSQL, AMQP, Redis, Elasticsearch, Memcached and MongoDB. They
/// tell such a server in an image that the project has built. 15672 is the console of RabbitMQ.
const DATA_PORTS: [&str; 9] =
    ["1433", "3306", "5432", "5672", "6379", "9200", "11211", "15672", "27017"];
/// The images of a developer's tools, which show the data or the mail to anybody, named likewise.
const TOOL_IMAGES: [&str; 11] = [
    "adminer",
    "kibana",
    "mailcatcher",
    "maildev",
    "mailhog",
    "mailpit",
    "mongo-express",
    "pgadmin4",
    "phpmyadmin",
    "redis-commander",
    "redisinsight",
];
/// The images of programs whose first visitor creates the administrator, named likewise.
const INSTALLER_IMAGES: [&str; 20] = [
    "drupal",
    "forgejo",
    "freshrss",
    "ghost",
    "gitea",
    "home-assistant",
    "immich-server",
    "jellyfin",
    "joomla",
    "matomo",
    "mediawiki",
    "metabase",
    "n8n",
    "nextcloud",
    "nocodb",
    "open-webui",
    "portainer-ce",
    "prestashop",
    "uptime-kuma",
    "wordpress",
];
/// The images of reverse proxies, named likewise.
const PROXY_IMAGES: [&str; 5] = ["caddy", "haproxy", "httpd", "nginx", "nginx-unprivileged"];
/// The keys of `x-isopod` that keep visitors out.
const GUARDS: [&str; 3] = ["allow", "basic_auth", "forward_auth"];

/// Returns the ports that should be private and name no address, each with its service.
#[must_use]
pub fn exposed_ports(project: &Project) -> BTreeMap<String, String> {
    let private = private_services(project);
    let mut exposed = BTreeMap::new();
    for service in project.services.values() {
        let is_private = private.contains(&service.name);
        let ports = service.items("ports").iter().filter(|port| is_exposed(port, is_private));
        exposed.extend(ports.map(|port| (name_of(port), service.name.clone())));
    }
    exposed
}

/// Publishes those ports on the loopback address, and notes that in the project's source. A port that
/// `is_open` already may be in use, so it is left to the review. Returns a warning for each other one.
pub fn make_private(
    project: &mut Project,
    source: &mut Source,
    is_open: impl Fn(&str) -> bool,
) -> Vec<String> {
    let (open, closed): (BTreeMap<_, _>, BTreeMap<_, _>) =
        exposed_ports(project).into_iter().partition(|(port, _)| is_open(port));
    keep_on_loopback(project, source.open_ports.insert(open.into_keys().collect()));

    let warning = |(port, service)| {
        format!(
            "port {port} of {service} is only on the server's 127.0.0.1: write 0.0.0.0:{port}:… to open it"
        )
    };
    closed.into_iter().map(warning).collect()
}

pub(crate) fn keep_on_loopback(project: &mut Project, open_ports: &BTreeSet<String>) {
    let private = private_services(project);
    for service in project.services.values_mut() {
        let is_private = private.contains(&service.name);
        service.node.visit("ports.*", &mut |port| {
            if !is_exposed(port, is_private) || open_ports.contains(&name_of(port)) {
                return;
            }
            let address = Node { kind: Kind::Text("127.0.0.1".to_owned()), ..port.clone() };
            if let Kind::Map(fields) = &mut port.kind {
                fields.retain(|(field, _)| field != "host_ip");
                fields.push(("host_ip".to_owned(), address));
            }
        });
    }
}

/// Reports whether an image is that of a server which holds data.
#[must_use]
pub fn is_data_image(image: &str) -> bool {
    is_one_of(image, &DATA_IMAGES)
}

/// Returns the services that start with an installer, and that anybody can reach.
pub fn open_installers(project: &Project) -> Result<BTreeSet<String>> {
    let mut installers = BTreeSet::new();
    for service in project.services.values().filter(|service| service.scale() > 0) {
        let Some(image) = service.text("image").filter(|it| is_one_of(it, &INSTALLER_IMAGES))
        else {
            continue;
        };
        // PHP-FPM is always served by another service.
        let is_front = |other: &&Service| {
            other.name == service.name
                || image.contains("fpm")
                || backends(other).contains(&service.name)
        };
        for front in project.services.values().filter(is_front) {
            installers.extend(is_open(front)?.then(|| service.name.clone()));
        }
    }
    Ok(installers)
}

/// Reports whether a service has a route without a guard, or a port beyond the loopback address.
pub fn is_open(service: &Service) -> Result<bool> {
    let is_barrier = |(key, value): (&String, &String)| {
        (GUARDS.contains(&&**key) || key == "redirect_to") && value != "off"
    };
    let has_open_route = routes::of(service)?.iter().any(|it| !it.values.iter().any(is_barrier));

    let is_public = |port: &Node| {
        let address = port.get("host_ip").and_then(Node::as_str).unwrap_or_default();
        !address.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    };
    Ok(has_open_route
        || service.items("ports").iter().any(is_public)
        || service.text("network_mode") == Some("host"))
}

fn is_one_of(image: &str, names: &[&str]) -> bool {
    let name = image.rsplit('/').next().and_then(|it| it.split([':', '@']).next());
    name.is_some_and(|name| names.contains(&name))
}

/// Returns the databases, the tools, the services with a guard, and those behind one.
fn private_services(project: &Project) -> BTreeSet<String> {
    let is_private_image = |image| is_data_image(image) || is_one_of(image, &TOOL_IMAGES);
    let mut private = BTreeSet::new();
    for service in project.services.values() {
        let is_guarded = service.at("x-isopod").is_some_and(has_guard);
        if is_guarded || service.text("image").is_some_and(is_private_image) {
            private.insert(service.name.clone());
        }
        if is_guarded {
            private.extend(backends(service));
        }
    }
    private
}

/// Returns the services to which a reverse proxy leads.
fn backends(service: &Service) -> Vec<String> {
    if !service.text("image").is_some_and(|image| is_one_of(image, &PROXY_IMAGES)) {
        return Vec::new();
    }
    service.dependencies().into_iter().map(|it| it.service).collect()
}

/// A service may have several routes, so a guard can be at any depth.
fn has_guard(node: &Node) -> bool {
    match &node.kind {
        Kind::Map(fields) => {
            fields.iter().any(|(key, value)| GUARDS.contains(&&**key) || has_guard(value))
        }
        Kind::List(items) => items.iter().any(has_guard),
        Kind::Null | Kind::Bool(_) | Kind::Int(_) | Kind::Float(_) | Kind::Text(_) => false,
    }
}

fn is_exposed(port: &Node, is_of_private_service: bool) -> bool {
    let lacks_address = port.get("host_ip").and_then(Node::as_str).is_none_or(str::is_empty);
    let is_data_port = number(port, "target").is_some_and(|it| DATA_PORTS.contains(&it.as_str()));
    lacks_address && (is_of_private_service || is_data_port)
}

/// Returns the host's port, or the container's if the engine picks the former.
fn name_of(port: &Node) -> String {
    number(port, "published").or_else(|| number(port, "target")).unwrap_or_default()
}

fn number(port: &Node, field: &str) -> Option<String> {
    let node = port.get(field)?;
    match &node.kind {
        Kind::Int(number) => Some(number.to_string()),
        _ => node.as_str().filter(|it| !it.is_empty()).map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ProjectLookup, find_project};

    fn project(services: &str) -> Project {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("compose.yaml");
        std::fs::write(&file, format!("name: a\nservices: {{{services}}}")).expect("a file");
        let lookup =
            ProjectLookup { files: vec![file.display().to_string()], ..ProjectLookup::default() };
        find_project(&lookup).expect("a project").project
    }

    #[test]
    fn the_ports_of_tools_and_of_services_behind_a_guard_are_private() {
        let project = project(
            "front: {image: nginx, depends_on: [web], x-isopod: {domain: a.test, allow: 10.0.0.1}}, \
             web: {image: own, ports: ['8000:8000']}, game: {image: own, ports: ['7777:7777']}, \
             admin: {image: own, depends_on: [game], x-isopod: {domain: b.test, allow: 10.0.0.1}}, \
             mail: {image: axllent/mailpit, ports: ['8025:8025']}",
        );
        assert_eq!(Vec::from_iter(exposed_ports(&project).into_keys()), ["8000", "8025"]);
    }

    #[test]
    fn an_installer_is_open_through_its_proxy() {
        let project = project(
            "blog: {image: ghost}, web: {image: nginx, depends_on: [blog], ports: ['80:80']}",
        );
        assert!(open_installers(&project).expect("routes").contains("blog"));
    }

    #[test]
    fn an_installer_is_open_unless_each_way_in_is_guarded() {
        for (blog, expected) in [
            ("image: wordpress:6, x-isopod: {domain: a.test}", true),
            (
                "image: wordpress, x-isopod: {domain: a.test, allow: 10.0.0.1, redirect_from: b.test}",
                false,
            ),
            (
                "image: ghost, x-isopod: {domain: a.test, routes: {b: {path: /b, allow: 10.0.0.1}}}",
                true,
            ),
            (
                "image: ghost, x-isopod: {domain: a.test, allow: 10.0.0.1, routes: {b: {path: /b, allow: 'off'}}}",
                true,
            ),
            ("image: gitea/gitea, ports: ['80:80']", true),
            ("image: gitea/gitea, ports: ['127.0.0.1:80:80']", false),
            ("image: wordpress:fpm", true),
            ("image: metabase/metabase", false),
            ("image: own, ports: ['80:80']", false),
        ] {
            let project =
                project(&format!("blog: {{{blog}}}, web: {{image: nginx, ports: ['81:80']}}"));
            assert_eq!(
                open_installers(&project).expect("routes").contains("blog"),
                expected,
                "{blog}"
            );
        }
    }
}
