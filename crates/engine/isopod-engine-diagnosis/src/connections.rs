//! Why a container cannot reach the hosts that its settings or its log name. No IO.

use isopod_diagnosis::{
    Cause, PortState, Reference, closest, is_loopback, references, refused_on_loopback,
    refused_peer,
};

use crate::container::Container;

/// These networks have no DNS for containers' names.
const BUILT_IN_NETWORKS: [&str; 3] = ["bridge", "host", "none"];
const HOST_GATEWAY: &str = "host.docker.internal";

pub(crate) fn diagnose(client: &Container, all: &[Container], has_failed: bool) -> Vec<Cause> {
    let references = client.references();
    // Such a container has the networks, and the loopback address, of the one that it joins.
    if client.inspect.host_config.network_mode.starts_with("container:") {
        return Vec::new();
    }

    let others = Vec::from_iter(all.iter().filter(|other| other.inspect.id != client.inspect.id));
    let mut causes = Vec::from_iter(own_loopback(client, &others, &references, has_failed));
    for reference in
        references.iter().filter(|it| !is_loopback(&it.host) && !client.knows(&it.host))
    {
        let servers =
            Vec::from_iter(others.iter().filter(|it| it.answers(client, &reference.host)));
        causes.extend(ambiguous_name(client, &servers, reference, has_failed));
        causes.extend(match servers.iter().max_by_key(|server| server.is_running()) {
            Some(server) => reach(reference, server, has_failed),
            None => unknown_name(client, &others, reference, has_failed),
        });
    }
    if causes.is_empty() && has_failed {
        causes.extend(refusal(client, &others, &references));
    }
    causes.dedup();
    causes
}

/// Reports a name of the client's project that another project has too, on a network that they share.
fn ambiguous_name(
    client: &Container,
    servers: &[&&Container],
    reference: &Reference,
    has_failed: bool,
) -> Option<Cause> {
    let running = || servers.iter().filter(|server| server.is_running());
    let project = Some(client.project()?);
    let own = running().find(|server| server.project() == project)?;
    let stranger = running().find(|server| server.project() != project)?;

    // On one network both get connections. On two, the order of the networks decides.
    let network = stranger.shared_networks(client).next()?;
    let is_certain = own.shared_networks(client).any(|it| it == network);
    let Reference { source, host, .. } = reference;
    (is_certain || has_failed).then(|| {
        Cause::new(
            format!(
                "{source} names {host}, which is not only {}, but also {} on the network {network}",
                own.name(),
                stranger.name()
            ),
            format!(
                "Give the service a name or an alias that no other project has, or take {} off {network}.",
                stranger.name()
            ),
        )
    })
}

/// Explains a connection that another container has refused, where the settings look right.
fn refusal(client: &Container, others: &[&Container], references: &[Reference]) -> Option<Cause> {
    let refusal = refused_peer(&client.seen.log)?;
    let (server, logged_port) = others.iter().find_map(|other| {
        let mut hosts = other.shared_networks(client).flat_map(|network| {
            let endpoint = other.inspect.network_settings.networks.get(network);
            other.names(network).chain(endpoint.map(|it| it.ip_address.as_str()))
        });
        Some((other, hosts.find_map(|host| refusal.names(host))?))
    })?;

    let configured = references.iter().find(|it| server.answers(client, &it.host));
    let host = server.host_name();
    let port = logged_port.or(configured.and_then(|it| it.port));
    let source = "its log".to_owned();
    let reference = Reference { source, host: host.to_owned(), port, is_unresolved: false };
    if let Some(cause) = reach(&reference, server, true) {
        return Some(cause);
    }

    // A program that ran out of memory has outlived the refusal.
    if client.inspect.state.oom_killed {
        return None;
    }

    let is_certain = port.is_some() && server.seen.listeners.is_some();
    let doubt = if is_certain { "" } else { ", or to the wrong port" };
    Some(Cause::new(
        format!("it connected before {host} was ready{doubt}"),
        format!(
            "Give {host} a health check, and wait for it with depends_on and the condition \
             service_healthy. Or let the program retry."
        ),
    ))
}

impl Container {
    pub(crate) fn references(&self) -> Vec<Reference> {
        let command = Vec::from_iter(self.inspect.args.iter().map(String::as_str));
        references(&self.variables(), &command, &self.seen.log)
    }

    /// Returns the names that it has on a network.
    fn names<'a>(&'a self, network: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let endpoint = self.inspect.network_settings.networks.get(network).into_iter();
        let aliases =
            endpoint.flat_map(|endpoint| endpoint.aliases.iter().chain(&endpoint.dns_names));
        aliases.map(String::as_str).chain([self.name(), &self.inspect.config.hostname])
    }

    pub(crate) fn networks(&self) -> impl Iterator<Item = &str> {
        let names = self.inspect.network_settings.networks.keys().map(String::as_str);
        names.filter(|name| !BUILT_IN_NETWORKS.contains(name))
    }

    pub(crate) fn shared_networks<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        self.networks()
            .filter(|network| other.inspect.network_settings.networks.contains_key(*network))
    }

    /// Returns whether a name leads a client to this container.
    pub(crate) fn answers(&self, client: &Self, host: &str) -> bool {
        self.shared_networks(client).any(|network| {
            let host = host.strip_suffix(&format!(".{network}")).unwrap_or(host);
            self.names(network).any(|name| name.eq_ignore_ascii_case(host))
        })
    }

    /// Returns whether a name is its own, or in its `/etc/hosts` or its links.
    fn knows(&self, host: &str) -> bool {
        let config = &self.inspect.host_config;
        let endpoints = self.inspect.network_settings.networks.values();
        let mut links = endpoints.flat_map(|endpoint| &endpoint.links).chain(&config.links);
        self.answers(self, host)
            || self.inspect.config.hostname == host
            || config.extra_hosts.iter().any(|entry| entry.split([':', '=']).next() == Some(host))
            || links.any(|link| link.split([':', '/']).any(|name| name == host))
    }
}

/// Follows a connection to a container whose name resolves.
fn reach(reference: &Reference, server: &Container, has_failed: bool) -> Option<Cause> {
    let (Reference { source, host, port, is_unresolved }, name) = (reference, server.name());
    if !server.is_running() {
        return (has_failed || *is_unresolved).then(|| {
            let problem = format!("{source} names {host}, but the container {name} is not running");
            Cause::new(problem, format!("Run `isopod explain {name}`."))
        });
    }

    let (port, sockets) = ((*port)?, server.seen.listeners.as_ref()?);
    // A server without any socket may be starting, or speak UDP.
    let complaint =
        sockets.complaint(name, port).filter(|_| has_failed || !sockets.0.is_empty())?;
    let mapping = server
        .published()
        .into_iter()
        .find(|(_, outside, inside)| *outside == port && *inside != port);
    let advice = match mapping {
        Some((.., inside)) => {
            format!("Port {port} is published for the host. Containers use port {inside}.")
        }
        None => sockets.advice(port, "that port"),
    };
    Some(Cause::new(format!("{source} names {host}:{port}, but {complaint}"), advice))
}

fn unknown_name(
    client: &Container,
    others: &[&Container],
    reference: &Reference,
    has_failed: bool,
) -> Option<Cause> {
    let Reference { source, host, is_unresolved, .. } = reference;
    let is_sibling =
        |other: &Container| client.project().is_some() && other.project() == client.project();

    let bearers =
        others.iter().filter(|other| [other.name(), other.host_name()].contains(&host.as_str()));
    if let Some(other) = bearers.max_by_key(|other| is_sibling(other))
        && (*is_unresolved || is_sibling(other))
    {
        let (own, name) = (client.name(), other.name());
        let advice = match other.networks().next() {
            Some(network) => format!(
                "Run `isopod network connect {network} {own}`, or list the network in its file."
            ),
            None => {
                "Names work only on a network of your own. Create one, and run both with --network."
                    .to_owned()
            }
        };
        return Some(Cause::new(
            format!(
                "{source} names {host}, but it shares no network with {name} on which names resolve"
            ),
            advice,
        ));
    }

    let reachable = others
        .iter()
        .flat_map(|other| other.shared_networks(client).flat_map(|it| other.names(it)));
    if let Some(near) = closest(host, reachable) {
        let problem = format!(
            "{source} names the host {host}, but no container on its networks has that name"
        );
        return Some(Cause::new(problem, format!("Did you mean {near}?")));
    }

    let advice = match host.as_str() {
        HOST_GATEWAY => {
            "Add `--add-host host.docker.internal:host-gateway`, or extra_hosts in its file."
        }
        name if name.contains('.') => "Check its spelling. `isopod doctor` checks the DNS servers.",
        _ => "No container on its networks has that name. `isopod ps -a` lists the containers.",
    };
    // A running container's log may be old, but only a later container can give a bare name.
    let is_certain = has_failed || !host.contains('.') || host == HOST_GATEWAY;
    (*is_unresolved && is_certain)
        .then(|| Cause::new(format!("it cannot resolve the name {host}"), advice))
}

/// Reports a program that seeks another one on `localhost`, as it did outside of containers.
fn own_loopback(
    client: &Container,
    others: &[&Container],
    references: &[Reference],
    has_failed: bool,
) -> Option<Cause> {
    let configured = references.iter().find(|it| is_loopback(&it.host)).and_then(|it| it.port);
    let port = refused_on_loopback(&client.seen.log)?.or(configured)?;
    let is_closed =
        client.seen.listeners.as_ref().map_or(has_failed, |it| it.state(port) == PortState::Closed);
    if !is_closed || client.inspect.host_config.network_mode == "host" {
        return None;
    }

    let listens = |other: &&&Container| {
        other.seen.listeners.as_ref().is_some_and(|it| it.state(port) == PortState::Open)
            && other.shared_networks(client).next().is_some()
    };
    let advice = match others.iter().find(listens) {
        Some(server) => format!("Connect to {}:{port}.", server.host_name()),
        None if has_failed => {
            format!("Use the other container's name, or {HOST_GATEWAY} for the host.")
        }
        None => return None,
    };
    Some(Cause::new(
        format!("it connects to localhost:{port}, which is the container itself"),
        advice,
    ))
}
