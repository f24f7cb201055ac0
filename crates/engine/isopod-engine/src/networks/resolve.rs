//! Names of containers, for the name service in each of their namespaces.
//!
//! There is no table of names: each query searches the containers' current records.

use super::NetworkService;
use super::names::{Resolver, embedded_only, system_resolver};
use super::overlay::is_attached;
use crate::GATEWAY_NETWORK;
use crate::background::blocking;
use crate::container_store::{Container, Record, split_link};
use crate::error::Result;
use isopod_base::lock;
use isopod_network::Namespace;
use isopod_network::dns::{ADDRESS, HeldSockets, Names, Sockets, Upstream, hold_sockets};
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

/// Characters of a container's id that are a name of it.
const SHORT_ID: usize = 12;

/// The names that one container can resolve. Its ID would not do: a build's step is not among the
/// engine's containers.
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
    /// The networks that have names, that of the default routes first.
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

    /// Returns the addresses of `name` in one network. With `is_stable`, another container is given
    /// by the address that its service has reserved.
    fn in_network(
        &self,
        service: &NetworkService,
        network: &JoinedNetwork,
        name: &str,
        is_stable: bool,
    ) -> Vec<IpAddr> {
        let linked = network.links.iter().map(|link| split_link(link));
        let linked = linked.filter(|(_, alias)| alias.eq_ignore_ascii_case(name));
        let targets: Vec<_> = linked
            .filter_map(|(target, _)| service.containers.find(target).ok().map(|c| c.id.clone()))
            .collect();
        // A build's step has no redirects.
        let asker = self.container.upgrade();
        let is_stable =
            is_stable && asker.is_some_and(|asker| service.containers.find(&asker.id).is_ok());

        // Each address, and whether its service's reserved one stands for it.
        let mut found = Vec::new();
        for container in service.containers.all() {
            // A program may bind to what its own name resolves to.
            let is_other = !std::ptr::eq(Arc::as_ptr(&container), self.container.as_ptr());
            container.look(|record| {
                let Some(endpoint) = record.networks.endpoints.get(&network.name) else { return };
                let Some(active) = endpoint.active.as_ref() else { return };
                let is_named = || {
                    let hostname = record.config.hostname.as_str();
                    [record.name.as_str(), &record.id[..SHORT_ID], &record.id, hostname]
                        .into_iter()
                        .chain(endpoint.settings.aliases.iter().map(String::as_str))
                        .any(|known| known.eq_ignore_ascii_case(name))
                };
                if endpoint.network_id == network.id && (targets.contains(&record.id) || is_named())
                {
                    let is_stable = is_stable && is_other;
                    found.extend(active.addresses.iter().map(|own| (own.address(), is_stable)));
                }
            });
        }

        let shown = |(address, is_stable)| {
            if is_stable { service.service_address(&network.id, address) } else { address }
        };
        found.into_iter().map(shown).collect()
    }
}

impl Names for View {
    fn addresses(&self, name: &str) -> Option<Vec<IpAddr>> {
        let service = self.service.upgrade()?;
        for network in self.networks() {
            let mut found = self.in_network(&service, &network, name, true);
            if found.is_empty()
                && let Some(short) =
                    name.strip_suffix(&network.name).and_then(|rest| rest.strip_suffix('.'))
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

    fn servers(&self) -> Vec<IpAddr> {
        let Some(service) = self.service.upgrade() else { return Vec::new() };
        let Some(container) = self.container.upgrade() else { return Vec::new() };
        let record = container.record();

        // A query from the host's namespace could carry data out of an internal network. Networks
        // that cannot be looked up count as closed too.
        let joined = service.joined(&record.networks).unwrap_or_default();
        let is_closed = joined.iter().all(|it| it.network.internal || it.network.is_detached());
        if !self.is_asked_from_container && is_closed {
            return Vec::new();
        }
        service.name_servers_of(&record)
    }
}

impl NetworkService {
    /// Returns the name servers of a container that names none.
    pub(crate) fn name_servers(&self) -> Vec<IpAddr> {
        self.name_servers_of(&Record::default())
    }

    fn name_servers_of(&self, record: &Record) -> Vec<IpAddr> {
        let resolver = Resolver::of(record, &self.options, &system_resolver());
        let servers = resolver.servers.iter().filter_map(|server| server.parse().ok());
        servers.filter(|server| *server != IpAddr::from(ADDRESS)).collect()
    }

    /// Whether a container's name servers are asked by its own routes, which may lead through a VPN.
    /// As in Docker, that holds for those of `--dns`, and not for the host's. A loopback address in
    /// the engine's settings can only mean the host.
    fn asks_from_container(&self, record: &Record) -> bool {
        let is_loopback =
            |server: &String| server.parse().is_ok_and(|address: IpAddr| address.is_loopback());
        let defaults = &self.options.dns;
        !record.host.dns.is_empty() || (!defaults.is_empty() && !defaults.iter().any(is_loopback))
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
        // The nodes of nested clusters are privileged.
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
        let held = Arc::new(Mutex::new(held.unwrap_or_default()));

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
