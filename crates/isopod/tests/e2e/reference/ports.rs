//! The ports on which isopod listens. Each number comes from a flag's default or from a constant.

use super::{check_part, flags, help, source, table};

struct Port {
    /// The default number, or a range such as `30000-32767`.
    number: String,
    /// The setting that changes the number, as Markdown. It is empty for a fixed port.
    setting: String,
}

/// A row of a table: the protocol, the port, its clients, and its purpose.
type Row = (&'static str, Port, &'static str, &'static str);

/// Returns the first port or port range in a text such as `(default 6443)` or `(http://localhost:2379)`.
fn first_port(text: &str) -> String {
    // Dots stay within a word, so that an IP address can be told from a port.
    let mut words = text.split(|c: char| !(c.is_ascii_digit() || c == '-' || c == '.'));
    words.find(|word| is_port(word)).expect("a port").to_owned()
}

fn is_port(word: &str) -> bool {
    word.len() > 1 && word.starts_with(|c: char| c.is_ascii_digit()) && !word.contains('.')
}

/// Returns the port that is a flag's default.
fn flag(command: &str, name: &str) -> Port {
    let parsed = flags(command).into_iter().find(|flag| flag.name == name);
    // The help of the store and of the registry is not in docker's layout, which `flags` parses.
    let description = parsed.map(|flag| flag.description).unwrap_or_else(|| {
        let help = help(command);
        help.rsplit_once(&format!(" --{name} ")).expect("the flag exists").1.to_owned()
    });
    let (_, default) = description.split_once('(').expect("a default");
    Port { number: first_port(default), setting: format!("`{command} --{name}`") }
}

/// Returns the port that the constant `name` holds in a source file.
fn constant(path: &str, name: &str, setting: &str) -> Port {
    let source = source(path);
    let (_, value) = source.split_once(&format!("const {name}: u16 = ")).expect("the constant");
    Port { number: first_port(&value.replace('_', "")), setting: setting.to_owned() }
}

fn section(title: &str, ports: Vec<Row>) -> String {
    let rows = ports.into_iter().map(|(protocol, Port { number, setting }, clients, purpose)| {
        [format!("{protocol} {number}"), clients.to_owned(), purpose.to_owned(), setting]
    });
    format!("## {title}\n\n{}\n", table(["port", "open it to", "carries", "changed by"], rows))
}

fn site_ports() -> Vec<Row> {
    vec![
        ("TCP", flag("proxy set", "http-port"), "everyone", "HTTP, and the CA's challenge"),
        ("TCP", flag("proxy set", "https-port"), "everyone", "HTTPS"),
    ]
}

fn cluster_ports() -> Vec<Row> {
    let server = |name| flag("server", name);
    let network = "cluster/network/isopod-kube-network/src";
    let vxlan = constant(&format!("{network}/overlay.rs"), "VXLAN_PORT", "");
    let wireguard = constant(&format!("{network}/wireguard.rs"), "PORT", "");

    vec![
        (
            "TCP",
            server("https-listen-port"),
            "all machines, and users",
            "a server's API, and joining",
        ),
        (
            "TCP",
            server("peer-port"),
            "servers and the witness",
            "Raft; a single server does not open it",
        ),
        ("TCP", server("kubelet-port"), "all machines", "a node's logs, exec, metrics and images"),
        ("UDP", vxlan, "all nodes", "pod traffic by VXLAN, which is not encrypted"),
        ("UDP", wireguard, "all nodes", "in its place, pod traffic by WireGuard"),
        (
            "TCP, UDP",
            server("service-node-port-range"),
            "their clients",
            "the node ports of Services",
        ),
    ]
}

fn optional_ports() -> Vec<Row> {
    let control = "commands/isopod-kube-cli/src/control.rs";
    let controllers = constant(control, "CONTROLLERS_PORT", "`secure-port`");
    let scheduler = constant(control, "SCHEDULER_PORT", "`secure-port`");
    let engine = constant("engine/isopod-docker-api/src/daemon/tls.rs", "PORT", "`engine --host`");
    let executors = constant("offers/isopod-offers-server/src/node/mod.rs", "EXECUTOR_PORT", "");
    let relay = flag("server", "offers-relay-port");

    vec![
        ("TCP", engine, "clients with a certificate", "the engine's API, with TLS"),
        (
            "TCP",
            flag("swarm init", "listen-addr"),
            "all members",
            "a swarm manager's API, and joining",
        ),
        ("TCP", flag("registry", "listen"), "its clients; by default loopback", "the registry"),
        (
            "TCP",
            flag("store", "listen-client-urls"),
            "its clients; by default loopback",
            "the store's API",
        ),
        (
            "TCP",
            flag("store", "listen-peer-urls"),
            "its members; by default loopback",
            "the store's Raft",
        ),
        ("TCP", controllers, "Prometheus", "the controllers' metrics"),
        ("TCP", scheduler, "Prometheus", "the scheduler's metrics"),
        ("TCP", executors, "executors", "the API of a Mesos agent"),
        ("TCP", relay, "all nodes", "the nodes' calls to the Mesos master"),
    ]
}

#[test]
fn the_page_has_the_defaults() {
    let sections = [
        section("Sites", site_ports()),
        section("A cluster", cluster_ports()),
        section("On request", optional_ports()),
    ];
    check_part("ports.md", &sections.concat());
}
