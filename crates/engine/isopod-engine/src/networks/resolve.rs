//! Names of containers, for the name service in each of their namespaces.
//!
//! There is no table of names: each query searches the containers' current records.

use super::NetworkService;
use super::names::{Resolver, embedded_only, is_host_only, system_resolver};
use super::overlay::is_attached;
use crate::GATEWAY_NETWORK;
use crate::background::blocking;
use crate::container_store::{Container, Record, split_link};
use crate::error::Result;
use isopod_base::lock;
use isopod_network::dns::{ADDRESS, HeldSockets, Names, Sockets, Upstream, hold_sockets};
use isopod_network::{EGRESS_OPTION, Namespace};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

/// Characters of a container's id that are a name of it.
const SHORT_ID: usize = 12;

/// The names that one container can resolve. It refers to the container directly and not by ID,
/// because the container of a build step is not in the container store.
#[derive(Debug)]
struct View {
    service: Weak<NetworkService>,
    container: Weak<Container>,
    is_asked_from_container: bool,
}

/// A network that a container is in.
#[derive(Debug)]
struct JoinedNetwork {
    id: String,
    name: String,
    links: Vec<String>,
}

impl View {
    /// Returns the container's networks that offer name resolution. The network with the default
    /// routes comes first.
    fn networks(&self) -> Vec<JoinedNetwork> {
        let Some(container) = self.container.upgrade() else { return Vec::new() };
        let networks = container.look(|record| record.networks.clone());
        let mut joined: Vec<_> = networks
            .endpoints
            .into_iter()
            .filter(|(name, _)| !["bridge", GATEWAY_NETWORK].contains(&name.as_str()))
            .filter(|(_, endpoint)| endpoint.active.is_some())
            .collect();
        joined.sort_by_key(|(_, endpoint)| !endpoint.active.as_ref().is_some_and(|a| a.is_default));
        let one = |(name, endpoint): (String, crate::Endpoint)| JoinedNetwork {
            id: endpoint.network_id,
            name,
            links: endpoint.settings.links,
        };
        joined.into_iter().map(one).collect()
    }

    /// Returns the addresses of `name` in one network. With `prefer_reserved`, other containers are
    /// given by the addresses that their services have reserved (see [`super::services`]).
    fn in_network(
        &self,
        service: &NetworkService,
        network: &JoinedNetwork,
        name: &str,
        prefer_reserved: bool,
    ) -> Vec<IpAddr> {
        // A link whose target has been removed resolves to nothing.
        let linked = network.links.iter().map(|link| split_link(link));
        let linked = linked.filter(|(_, alias)| alias.eq_ignore_ascii_case(name));
        let targets: Vec<_> = linked
            .filter_map(|(target, _)| service.containers.find(target).ok().map(|c| c.id.clone()))
            .collect();

        // A build step is not in the store, and gets no redirects from reserved addresses.
        let asker = self.container.upgrade();
        let use_reserved = prefer_reserved
            && asker.is_some_and(|asker| service.containers.find(&asker.id).is_ok());

        let mut found = Vec::new();
        for container in service.containers.all() {
            let actual = container.look(|record| network.addresses_of(record, name, &targets));
            // A program may bind to what its own name resolves to, so that must be its real address.
            let is_asker = std::ptr::eq(Arc::as_ptr(&container), self.container.as_ptr());
            for address in actual {
                if use_reserved && !is_asker {
                    found.push(service.service_address(&network.id, address));
                } else {
                    found.push(address);
                }
            }
        }
        found
    }
}

impl JoinedNetwork {
    /// Returns the `NAME` of `NAME.NETWORK`. The DNS server passes a query's name in lowercase.
    fn unqualified<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.strip_suffix(self.name.to_ascii_lowercase().as_str())?.strip_suffix('.')
    }

    /// Returns a container's addresses in this network, if it is called `name` or its ID is among
    /// `link_targets`.
    fn addresses_of(&self, record: &Record, name: &str, link_targets: &[String]) -> Vec<IpAddr> {
        let Some(endpoint) = record.networks.endpoints.get(&self.name) else { return Vec::new() };
        let Some(active) = endpoint.active.as_ref() else { return Vec::new() };

        let hostname = record.config.hostname.as_str();
        let is_named = [record.name.as_str(), &record.id[..SHORT_ID], &record.id, hostname]
            .into_iter()
            .chain(endpoint.settings.aliases.iter().map(String::as_str))
            .any(|known| known.eq_ignore_ascii_case(name));
        let is_match = is_named || link_targets.contains(&record.id);
        if endpoint.network_id != self.id || !is_match {
            return Vec::new();
        }
        active.addresses.iter().map(|own| own.address()).collect()
    }
}

impl Names for View {
    fn addresses(&self, name: &str) -> Option<Vec<IpAddr>> {
        let service = self.service.upgrade()?;
        for network in self.networks() {
            let mut found = self.in_network(&service, &network, name, true);
            if found.is_empty()
                && let Some(short) = network.unqualified(name)
            {
                // A reverse lookup gives this form, which must lead back to the same address.
                found = self.in_network(&service, &network, short, false);
            }
            if found.len() > 1 {
                // Round-robin DNS: each address comes first equally often.
                let [turn] = isopod_base::id::random_bytes();
                let middle = usize::from(turn) % found.len();
                found.rotate_left(middle);
            }
            if !found.is_empty() {
                return Some(found);
            }
        }
        None
    }

    fn name(&self, address: IpAddr) -> Option<String> {
        let service = self.service.upgrade()?;
        for network in self.networks() {
            for container in service.containers.all() {
                let name = container.look(|record| {
                    let endpoint = record.networks.endpoints.get(&network.name)?;
                    let active = endpoint.active.as_ref()?;
                    let has = active.addresses.iter().any(|own| own.address() == address);
                    has.then(|| format!("{}.{}", record.name, network.name))
                });
                if name.is_some() {
                    return name;
                }
            }
        }
        None
    }
}

impl Upstream for View {
    fn overlay(&self) -> Option<(IpAddr, Vec<String>)> {
        self.container.upgrade()?.look(|record| record.overlay.scope())
    }

    fn translation(&self) -> Option<Arc<isopod_network::Translation>> {
        let link = self.container.upgrade()?.look(|record| record.overlay.link.clone())?;
        self.service.upgrade()?.overlay_driver()?.translation(&link.interface.id)
    }

    fn is_asked_from_container(&self) -> bool {
        self.is_asked_from_container
    }

    fn servers(&self) -> Vec<SocketAddr> {
        let Some(service) = self.service.upgrade() else { return Vec::new() };
        let Some(container) = self.container.upgrade() else { return Vec::new() };
        let record = container.record();

        // A query from the host's namespace could carry data out of an internal network. Networks
        // that cannot be looked up count as closed too.
        let joined = service.joined(&record.networks).unwrap_or_default();
        let is_closed = joined.iter().all(|it| {
            it.network.internal
                || it.network.is_detached()
                || it.network.options.contains_key(EGRESS_OPTION)
        });
        if !self.is_asked_from_container && is_closed {
            return Vec::new();
        }
        service.name_servers_of(&record)
    }
}

impl NetworkService {
    /// Returns the name servers of a container without `--dns`.
    pub fn name_servers(&self) -> Vec<SocketAddr> {
        self.name_servers_of(&Record::default())
    }

    fn name_servers_of(&self, record: &Record) -> Vec<SocketAddr> {
        let resolver = Resolver::of(record, &self.options, &system_resolver());
        // Only an IP address can be asked, and the engine's own resolver would be a loop.
        let servers = resolver.servers.iter().filter_map(|server| isopod_dns::name_server(server));
        servers.filter(|server| server.ip() != IpAddr::from(ADDRESS)).collect()
    }

    /// Returns whether queries are forwarded from the container's namespace, whose routes may lead
    /// through a VPN. As in Docker, that holds for the servers of `--dns`, and not for the host's.
    /// A loopback or link-local address in the engine's settings can only be reached from the host.
    fn asks_from_container(&self, record: &Record) -> bool {
        let defaults = &self.options.dns;
        !record.host.dns.is_empty()
            || (!defaults.is_empty() && !defaults.iter().any(|it| is_host_only(it)))
    }

    /// Whether a container asks the engine for names.
    pub(super) fn has_resolver(&self, record: &Record) -> bool {
        let endpoints = &record.networks.endpoints;
        is_attached(record)
            || endpoints.keys().any(|name| name != "bridge")
            || (!endpoints.is_empty()
                && embedded_only(&Resolver::of(record, &self.options, &system_resolver())))
    }

    /// Opens the sockets of a container's name service, if it has one; blocks.
    pub(super) fn open_resolver(
        &self,
        record: &Record,
        namespace: &Namespace,
    ) -> Result<Option<Sockets>> {
        if !self.has_resolver(record) {
            return Ok(None);
        }
        // A privileged container may be the node of a nested cluster.
        let open = if record.host.privileged { Sockets::open_with_iptables } else { Sockets::open };
        Ok(Some(open(namespace)?))
    }

    /// Serves a container's questions until its networks are released.
    pub(super) fn serve_names(
        self: &Arc<Self>,
        container: &Arc<Container>,
        sockets: Sockets,
    ) -> Result<()> {
        let view = View {
            service: Arc::downgrade(self),
            container: Arc::downgrade(container),
            is_asked_from_container: container.look(|record| self.asks_from_container(record)),
        };
        let resolver = isopod_network::dns::Resolver::start(sockets, Arc::new(view))?;
        self.resolvers().insert(container.id.clone(), resolver);
        Ok(())
    }

    /// Takes up the name services of containers that run.
    pub(super) async fn resume_names(self: &Arc<Self>) {
        let service = Arc::clone(self);
        let held = blocking(move || Ok(HeldSockets::take(&service.config.exec_root))).await;
        let held = held.unwrap_or_else(|error| {
            tracing::warn!(error = %error.full_message(), "cannot take over the previous engine's DNS sockets");
            HeldSockets::default()
        });
        let held = Arc::new(Mutex::new(held));

        for container in self.containers.all() {
            if let Err(error) = self.resume_names_with(&container, Arc::clone(&held)).await {
                tracing::warn!(container = %container.id, error = %error.full_message(), "cannot start the container's DNS server");
            }
        }
    }

    /// Starts a running container's name service unless it is served.
    pub(super) async fn resume_names_of(
        self: &Arc<Self>,
        container: &Arc<Container>,
    ) -> Result<()> {
        self.resume_names_with(container, Arc::default()).await
    }

    async fn resume_names_with(
        self: &Arc<Self>,
        container: &Arc<Container>,
        held: Arc<Mutex<HeldSockets>>,
    ) -> Result<()> {
        let record = container.record();
        let served = self.resolvers().contains_key(&record.id);
        if served || !record.state.status.is_alive() || !self.has_resolver(&record) {
            return Ok(());
        }

        let sockets = blocking(move || {
            let namespace = Namespace::of_process(record.state.pid)?;
            Ok(Sockets::reopen(&namespace, record.host.privileged, &mut lock(&held))?)
        });
        self.serve_names(container, sockets.await?)
    }

    /// Lets containers' queries wait for the next engine; blocks.
    pub(crate) fn hold_resolvers(&self) -> Result<()> {
        if self.resolvers().is_empty() {
            return Ok(());
        }
        let program = self.config.program.as_deref().unwrap_or(Path::new("/proc/self/exe"));
        Ok(hold_sockets(program, &self.config.exec_root, std::process::id())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_with_capitals_qualifies_names() {
        let network = JoinedNetwork { id: String::new(), name: "Shop".into(), links: Vec::new() };
        assert_eq!(network.unqualified("db.shop"), Some("db"));
        assert_eq!(network.unqualified("db.workshop"), None);
    }
}
