//! A container's networks from its start to its end.
//!
//! Order: addresses and ports are taken in memory and recorded with the container, then
//! interfaces and rules are made, then the container starts. After a crash in between, the record
//! of a stopped container still lists addresses and ports. The next engine clears them.

use super::{Entry, NetworkService, bridge_of};
use crate::app_defaults::is_kept_from_metadata;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::error::{Error, Result};
use crate::{
    ActiveEndpoint, ContainerNetworks, Endpoint, GATEWAY_NETWORK, Network, NetworkDriver,
    NetworkMode, journal,
};
use isopod_journal::Batch;
use isopod_network::{
    Attachment, BridgeOptions, EndpointOptions, Mac, MacvlanOptions, Namespace, Subnet,
};
use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The time the kernel gets to remove an exited container's interfaces before they are removed by
/// name: most often they are gone with its namespace by then.
const INTERFACE_REMOVAL_DELAY: Duration = Duration::from_millis(300);
/// Characters of an endpoint's id in the name of the host's interface.
const ID_IN_NAME: usize = 10;
/// The number of spare network namespaces that are kept ready.
const SPARE_NAMESPACES: usize = 4;

/// An endpoint with its network.
#[derive(Debug)]
pub(super) struct Joined {
    pub(super) network: Network,
    pub(super) endpoint: ActiveEndpoint,
    /// The options for its interface.
    pub(super) options: EndpointOptions,
    /// Its additional link-local addresses.
    pub(super) link_local: Vec<IpAddr>,
}

impl NetworkService {
    /// Takes addresses, ports and a namespace for a container that is about to start. `false` if
    /// it has no network of its own.
    pub(crate) async fn prepare_network(
        self: &Arc<Self>,
        container: &Arc<Container>,
    ) -> Result<bool> {
        if !container.look(|record| matches!(record.host.network_mode, NetworkMode::Named(_))) {
            return Ok(false);
        }
        self.settle_gateway(container).await?;

        // Addresses and ports are on record before anything is created for them.
        let record = container.record();
        let networks = self.take_endpoints(&record)?;
        let mut batch = Batch::new();
        for endpoint in networks.endpoints.values() {
            batch = self.record(&endpoint.network_id, batch);
        }
        let record = container.change(|record| record.networks = networks);
        journal::commit(&self.journal, batch.put(record.key(), record.to_bytes())).await?;
        for endpoint in record.networks.endpoints.values() {
            self.mark_recorded(&endpoint.network_id);
        }
        tracing::debug!(ports = ?record.networks.published, "allocated addresses and ports");
        crate::failpoint::reach("network.taken");

        let service = Arc::clone(self);
        let target = Arc::clone(container);
        let namespace = blocking(move || {
            let namespace = service.host_network.pool.take()?;
            service.add_overlay_link(&target, &namespace)?;
            Ok(namespace)
        })
        .await?;
        self.forget_redirects(&container.id);
        self.sandboxes().insert(container.id.clone(), Arc::new(namespace));

        // Refill the pool in the background, so that the next start need not create a namespace.
        let service = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = service.host_network.pool.fill(SPARE_NAMESPACES) {
                tracing::debug!(error = %isopod_base::chain(&error), "cannot prepare a spare network namespace");
            }
        });
        Ok(true)
    }

    /// Makes the interfaces and rules of a prepared container.
    pub(crate) async fn create_interfaces(
        self: &Arc<Self>,
        container: &Arc<Container>,
    ) -> Result<()> {
        let Some(namespace) = self.sandbox(&container.id) else {
            return Ok(());
        };
        let service = Arc::clone(self);
        let record = container.record();
        let sockets = blocking(move || {
            if is_kept_from_metadata(&service.config.data_root, &record) {
                namespace.close_metadata()?;
            }
            for joined in service.joined(&record.networks)? {
                service.make_interface(&namespace, &joined)?;
            }
            service.host_network.publish(&record.networks.published)?;
            let has_user_network = record.networks.endpoints.keys().any(|name| name != "bridge");
            if has_user_network {
                service.update_services_now();
            }
            service.open_resolver(&record, &namespace)
        });
        match sockets.await? {
            Some(sockets) => self.serve_names(container, sockets),
            None => Ok(()),
        }
    }

    /// Releases the addresses, ports and interfaces of a container that has exited or failed to
    /// start. Its record is changed only in memory, and the caller commits it. Returns the
    /// container's networks as they were before.
    pub(crate) async fn release_network(
        self: &Arc<Self>,
        container: &Arc<Container>,
    ) -> ContainerNetworks {
        self.forget_sandbox(&container.id);
        drop(self.resolvers().remove(&container.id));
        let before = container.record().networks;
        if before.published.is_empty() && before.endpoints.values().all(|e| e.active.is_none()) {
            return before;
        }

        container.change(|record| {
            record.networks.published.clear();
            record.networks.endpoints.values_mut().for_each(|endpoint| endpoint.active = None);
        });
        self.forget_redirects(&container.id);
        tracing::debug!("releasing addresses and ports");
        let interfaces = self.release_endpoints(&before);
        let published = before.published.clone();
        let service = Arc::clone(self);
        let withdrawn = blocking(move || service.withdraw_ports(&published)).await;
        if let Err(error) = withdrawn {
            tracing::error!(container = %container.id, error = %error.full_message(), "cannot unpublish the container's ports until the engine restarts");
        }

        self.remove_interfaces_later(container.id.clone(), interfaces);
        before
    }

    /// Removes those of a container's host interfaces that outlast its namespace.
    fn remove_interfaces_later(self: &Arc<Self>, id: String, interfaces: Vec<String>) {
        let service = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(INTERFACE_REMOVAL_DELAY).await;
            let detached = blocking(move || {
                interfaces.iter().try_for_each(|name| service.host_network.detach(name))?;
                Ok(())
            });
            if let Err(error) = detached.await {
                tracing::warn!(container = %id, error = %error.full_message(), "failed to remove the container's interfaces");
            }
        });
    }

    /// Reports that a container has joined its networks.
    pub(crate) fn connected(&self, container: &Container) {
        self.emit_endpoint_events(container, &container.record().networks, "connect");
    }

    /// Reports that a container has left its networks.
    pub(crate) fn disconnected(&self, container: &Container, networks: &ContainerNetworks) {
        self.emit_endpoint_events(container, networks, "disconnect");
    }

    fn emit_endpoint_events(
        &self,
        container: &Container,
        networks: &ContainerNetworks,
        action: &str,
    ) {
        let active = networks.endpoints.values().filter(|endpoint| endpoint.active.is_some());
        let mut names: Vec<&str> = active.map(|endpoint| endpoint.network_id.as_str()).collect();
        // The networks `none` and `host` have no endpoints in the record.
        match container.record().host.network_mode {
            NetworkMode::None => names.push("none"),
            NetworkMode::Host => names.push("host"),
            _ => {}
        }
        // A network that has been removed meanwhile gets no event.
        for network in names.into_iter().filter_map(|name| self.find(name).ok()) {
            self.network_event(&network, action, &[("container", container.id.clone())]);
        }
    }

    /// Gives the addresses of endpoints back; returns the names of their interfaces on the host.
    pub(super) fn release_endpoints(&self, networks: &ContainerNetworks) -> Vec<String> {
        let mut index = self.lock();
        let mut interfaces = Vec::new();
        for endpoint in networks.endpoints.values() {
            let Some(active) = &endpoint.active else { continue };
            if let Some(entry) = index.by_id.get_mut(&endpoint.network_id) {
                active.addresses.iter().for_each(|address| entry.release(address.address()));
                entry.endpoints.remove(&active.id);
            }
            if !active.host_interface.is_empty() {
                interfaces.push(active.host_interface.clone());
            }
        }
        interfaces
    }

    /// Takes addresses in every network of a container, and its ports.
    pub(super) fn take_endpoints(&self, record: &Record) -> Result<ContainerNetworks> {
        let mut networks = record.networks.clone();
        networks.published.clear();
        let mut order = Vec::new();
        for (name, endpoint) in &mut networks.endpoints {
            endpoint.active = None;
            // A network that was created again under its name takes the old one's place.
            let network = self.find(&endpoint.network_id).or_else(|_| self.find(name))?;
            endpoint.network_id.clone_from(&network.id);
            order.push((gateway_rank(&network, endpoint), name.clone()));
        }
        order.sort();

        let outcome =
            self.take_in_order(record, &mut networks, order.into_iter().map(|(_, name)| name));
        if let Err(error) = outcome {
            self.release_endpoints(&networks);
            return Err(error);
        }
        Ok(networks)
    }

    /// Activates the endpoints in `order`, and then takes the ports. The first endpoint in a network
    /// that is not internal gets the default routes. After a failure the caller releases them all.
    fn take_in_order(
        &self,
        record: &Record,
        networks: &mut ContainerNetworks,
        order: impl Iterator<Item = String>,
    ) -> Result<()> {
        let mut numbers = InterfaceNumbers::default();
        if super::overlay::is_attached(record) {
            // The overlay interface comes first.
            numbers.next("eth");
        }

        let mut has_default = false;
        for name in order {
            let endpoint = networks.endpoints.get_mut(&name).expect("a name of this map");
            let network = self.find(&endpoint.network_id)?;
            let options = EndpointOptions::parse(&endpoint.settings.driver_options)?;
            let interface = match options.interface {
                Some(name) => name,
                None => numbers.next(&interface_prefix(&network)?),
            };

            // Nothing may fail from here until the endpoint has its addresses, or they would leak.
            let mut active = self.take(&network, record, endpoint)?;
            active.interface = interface;
            if !has_default && !network.internal {
                active.is_default = true;
                has_default = true;
            }
            endpoint.active = Some(active);
        }

        networks.published = self.take_ports(record, networks)?;
        Ok(())
    }

    /// The endpoints of a running container with their networks.
    pub(super) fn joined(&self, networks: &ContainerNetworks) -> Result<Vec<Joined>> {
        let active = networks.endpoints.values().filter_map(|endpoint| {
            let active = endpoint.active.clone()?;
            Some((endpoint, active))
        });
        active
            .map(|(endpoint, active)| {
                Ok(Joined {
                    network: self.find(&endpoint.network_id)?,
                    endpoint: active,
                    options: EndpointOptions::parse(&endpoint.settings.driver_options)?,
                    link_local: endpoint.settings.link_local.clone(),
                })
            })
            .collect()
    }

    /// Makes the interface of an endpoint in a namespace.
    pub(super) fn make_interface(&self, namespace: &Namespace, joined: &Joined) -> Result<()> {
        let Joined { network, endpoint, options, link_local } = joined;
        // The link-local ranges are fe80::/64 and 169.254.0.0/16.
        let on_link = link_local
            .iter()
            .filter_map(|address| Subnet::new(*address, if address.is_ipv6() { 64 } else { 16 }));
        let attachment = Attachment {
            host_name: endpoint.host_interface.clone(),
            name: endpoint.interface.clone(),
            mac: endpoint.mac,
            addresses: endpoint.addresses.iter().copied().chain(on_link).collect(),
            gateways: default_gateways(network, endpoint),
        };

        let host_network = &self.host_network;
        let own: Vec<IpAddr> = endpoint.addresses.iter().map(Subnet::address).collect();
        tracing::debug!(network = %network.id, interface = %endpoint.interface, host_interface = %endpoint.host_interface, addresses = ?own, "creating an interface");
        let announced = match network.driver {
            NetworkDriver::Bridge if network.is_detached() => {
                self.attach_detached(network, namespace, &attachment)?;
                namespace.announce(&endpoint.interface, endpoint.mac, &own)
            }
            NetworkDriver::Bridge => {
                let bridge = bridge_of(network)?;
                host_network.attach(namespace, &bridge, &attachment)?;
                host_network.announce(&bridge, &endpoint.host_interface, endpoint.mac, &own)
            }
            // It gets its interface when the server takes over and restarts it.
            NetworkDriver::Macvlan if isopod_network::is_rehearsal()? => return Ok(()),
            NetworkDriver::Macvlan => {
                let options = MacvlanOptions::parse(&network.options)?;
                let parent = options.parent.unwrap_or_default();
                host_network.attach_macvlan(namespace, &parent, options.mode, &attachment)?;
                namespace.announce(&endpoint.interface, endpoint.mac, &own)
            }
            NetworkDriver::Host | NetworkDriver::Null => Ok(()),
        };
        if let Err(error) = announced {
            tracing::warn!(network = %network.name, error = %isopod_base::chain(&error), "neighbours may reach a new container only once their caches expire");
        }

        namespace.configure_interface(&endpoint.interface, &options.sysctls)?;
        Ok(())
    }
}

/// Returns a sort key for choosing the network with a container's default routes. The highest
/// gateway priority comes first. After that, external networks precede internal ones, others
/// precede Swarm's gateway network, and those with IPv4 precede those without. Callers break ties
/// by name.
pub(super) fn gateway_rank(network: &Network, endpoint: &Endpoint) -> impl Ord + use<> {
    let is_swarm_gateway = network.name == GATEWAY_NETWORK;
    (Reverse(endpoint.settings.gateway_priority), network.internal, is_swarm_gateway, !network.ipv4)
}

/// The gateways that a container's default routes go by, for this endpoint.
pub(super) fn default_gateways(network: &Network, endpoint: &ActiveEndpoint) -> Vec<IpAddr> {
    if network.internal || !endpoint.is_default { Vec::new() } else { endpoint.gateways.clone() }
}

pub(super) fn interface_prefix(network: &Network) -> Result<String> {
    Ok(match network.driver {
        NetworkDriver::Macvlan => MacvlanOptions::parse(&network.options)?.interface_prefix,
        _ => BridgeOptions::parse(&network.options)?.interface_prefix,
    })
}

/// The next interface number for each prefix, such as `eth`.
#[derive(Debug, Default)]
struct InterfaceNumbers(std::collections::HashMap<String, u32>);

impl InterfaceNumbers {
    fn next(&mut self, prefix: &str) -> String {
        let number = self.0.entry(prefix.to_owned()).or_default();
        let name = format!("{prefix}{number}");
        *number += 1;
        name
    }
}

impl NetworkService {
    /// Takes addresses for an endpoint. Its interface is not named yet.
    pub(super) fn take(
        &self,
        network: &Network,
        record: &Record,
        endpoint: &Endpoint,
    ) -> Result<ActiveEndpoint> {
        if network.driver == NetworkDriver::Host || network.driver == NetworkDriver::Null {
            return Err(Error::invalid(format_args!(
                "container cannot be connected to {} network together with others",
                network.name
            )));
        }
        let mut index = self.lock();
        let entry = index
            .by_id
            .get_mut(&network.id)
            .ok_or_else(|| Error::not_found(format_args!("network {} not found", network.id)))?;

        let replica = super::services::replica_of(record, endpoint);
        let taken = take_addresses(entry, network, endpoint, replica.as_deref())?;

        // The MAC address is random. Tools that update containers copy it from `inspect` to the
        // successor, so a MAC derived from the IP address would collide with that IP's next holder.
        let mac = endpoint.settings.mac.unwrap_or_else(Mac::random);
        let id = isopod_base::id::full();
        entry.endpoints.insert(id.clone(), record.name.clone());
        let gateways = network
            .subnets
            .iter()
            .filter(|subnet| taken.iter().any(|address| subnet.subnet.contains(address.address())));
        let gateways = gateways.filter_map(|subnet| subnet.gateway).collect();
        let host_interface = if network.has_host_bridge() {
            format!("veth{}", &id[..ID_IN_NAME])
        } else {
            String::new()
        };
        Ok(ActiveEndpoint {
            id,
            interface: String::new(),
            host_interface,
            mac,
            addresses: taken,
            gateways: if network.internal && network.driver == NetworkDriver::Bridge {
                Vec::new()
            } else {
                gateways
            },
            is_default: false,
        })
    }

    /// Marks the addresses of running containers as taken.
    pub(super) fn retake(&self, networks: &ContainerNetworks) {
        let mut index = self.lock();
        for endpoint in networks.endpoints.values() {
            let Some(entry) = index.by_id.get_mut(&endpoint.network_id) else { continue };
            for address in endpoint.active.iter().flat_map(|active| &active.addresses) {
                for pool in &mut entry.addresses {
                    // This fails for the pools of the other subnets, which lack the address.
                    let _ = pool.take(address.address());
                }
            }
        }
        self.host_network.retake(&networks.published);
    }
}

/// Takes an endpoint's IPv4 and IPv6 addresses. After a failure, none of them stays taken.
fn take_addresses(
    entry: &mut Entry,
    network: &Network,
    endpoint: &Endpoint,
    replica: Option<&str>,
) -> Result<Vec<Subnet>> {
    let mut taken: Vec<Subnet> = Vec::new();
    for v6 in [false, true] {
        if v6 && !network.ipv6 {
            continue;
        }
        let wanted = if v6 {
            endpoint.settings.ipv6.map(IpAddr::from)
        } else {
            endpoint.settings.ipv4.map(IpAddr::from)
        };
        match take_address(entry, v6, wanted, replica) {
            Ok(address) => taken.extend(address),
            Err(error) => {
                taken.iter().for_each(|address| entry.release(address.address()));
                return Err(error);
            }
        }
    }

    for address in &taken {
        entry.reservations.cede(address.address(), replica);
    }
    Ok(taken)
}

/// Takes an address of a family; `None` if the network has no subnet of it.
fn take_address(
    entry: &mut Entry,
    v6: bool,
    wanted: Option<IpAddr>,
    replica: Option<&str>,
) -> Result<Option<Subnet>> {
    let mut pools: Vec<_> =
        entry.addresses.iter_mut().filter(|pool| pool.subnet().is_v6() == v6).collect();
    if let Some(wanted) = wanted {
        let Some(pool) = pools.iter_mut().find(|pool| pool.subnet().contains(wanted)) else {
            return Err(Error::invalid(format_args!(
                "no configured subnet or ip-range contain the IP address {wanted}"
            )));
        };
        pool.take(wanted)?;
        return Ok(Some(pool.subnet().with_address(wanted)));
    }
    let mut failure = None;
    for pool in pools {
        match entry.reservations.take_from(pool, replica) {
            Ok(address) => return Ok(Some(pool.subnet().with_address(address))),
            Err(error) => failure = Some(error),
        }
    }
    failure.map_or(Ok(None), |error| Err(error.into()))
}
