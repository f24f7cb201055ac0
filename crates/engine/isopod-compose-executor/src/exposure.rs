//! Published ports that a server should keep private: a database's, and those that pass a route's guard.
//!
//! `5432:5432` is for the tools on a developer's laptop. An address in the file is a decision.

use std::collections::{BTreeMap, BTreeSet};

use isopod_client::api::apps::Source;
use isopod_compose::{Kind, Node, Project, Service};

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
/// tell such a server in an image that the project has built.
const DATA_PORTS: [&str; 8] = ["1433", "3306", "5432", "5672", "6379", "9200", "11211", "27017"];
/// The keys of `x-isopod` that keep visitors out.
const GUARDS: [&str; 3] = ["allow", "basic_auth", "forward_auth"];

/// Returns the ports that should be private and name no address, each with its service.
#[must_use]
pub fn exposed_ports(project: &Project) -> BTreeMap<String, String> {
    let mut exposed = BTreeMap::new();
    for service in project.services.values() {
        let is_private = is_private(service);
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
    for service in project.services.values_mut() {
        let is_private = is_private(service);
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
    let name = image.rsplit('/').next().and_then(|it| it.split([':', '@']).next());
    name.is_some_and(|name| DATA_IMAGES.contains(&name))
}

fn is_private(service: &Service) -> bool {
    service.text("image").is_some_and(is_data_image)
        || service.at("x-isopod").is_some_and(has_guard)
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
