//! The index of networks, and their lookup by name or ID.
//!
//! The journal holds each network's record, and in a container's record its addresses and ports.
//! The free addresses and ports are derived from these records at each start, so none can leak.
//! [`NetworkService::reconcile_networks`] repairs what a crash has interrupted.

mod attach;
mod connect;
mod create;
mod detached;
mod etc_files;
mod host_names;
mod links;
mod list;
mod names;
mod options;
mod overlay;
mod publish;
mod recover;
mod remove;
mod republish;
mod resolve;
mod services;
mod step;
mod take_over;

pub use create::predefined_id as predefined_network_id;
pub(crate) use host_names::check as check_host_names;
pub use options::NetworkOptions;
pub use overlay::OverlayDriver;
pub(crate) use publish::wanted as wanted_ports;
pub(crate) use republish::rebound;
pub use take_over::TakeOver;

use crate::config::Config;
use crate::container_store::ContainerStore;
use crate::error::{Error, ErrorKind, Result};
use crate::events::EventService;
use crate::{Network, NetworkDriver};
use isopod_base::lock;
use isopod_journal::{Batch, Journal};
use isopod_network::dns::Resolver;
use isopod_network::{
    Addresses, Bridge, BridgeOptions, DetachedBridge, HostNetwork, Namespace, Zone,
};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard};
use tracing::Span;

const PREFIX: &str = "network/";
/// Name of the default network's bridge, unless it is taken.
const DEFAULT_BRIDGE: &str = "isopod0";
/// Characters of a network's id in its bridge's name.
const ID_IN_NAME: usize = 12;

/// Manages networks, containers' endpoints and ports, and the names by which they find each other.
#[derive(Debug)]
pub struct NetworkService {
    config: Arc<Config>,
    journal: Arc<Journal>,
    events: Arc<EventService>,
    containers: Arc<ContainerStore>,

    index: Mutex<Index>,
    host_network: HostNetwork,
    /// The bridges of detached networks, by network ID.
    detached_bridges: Mutex<HashMap<String, DetachedBridge>>,
    /// Held while a network is created or removed.
    creation_lock: Mutex<()>,
    /// Namespaces of containers that are being started.
    sandboxes: Mutex<HashMap<String, Arc<Namespace>>>,
    /// Name services of running containers.
    resolvers: Mutex<HashMap<String, Resolver>>,
    /// Held while the services' addresses are updated.
    services_lock: Mutex<()>,
    installed: Mutex<services::Installed>,
    options: NetworkOptions,
    overlay_driver: std::sync::OnceLock<std::sync::Weak<dyn OverlayDriver>>,
    /// Seed of the engine's own range of IPv6 addresses.
    seed: [u8; 5],
}

#[derive(Debug, Default)]
struct Index {
    by_id: BTreeMap<String, Entry>,
}

/// A network in memory.
#[derive(Clone, Debug)]
struct Entry {
    network: Network,
    /// The allocated addresses, one set for each subnet.
    addresses: Vec<Addresses>,
    /// The container's name for each endpoint that this process has activated, by the endpoint's ID.
    /// Unlike the list of members, this includes a container that is starting, and a build's step.
    endpoints: BTreeMap<String, String>,
    /// Whether there is a record of it in the journal.
    recorded: bool,
    reservations: services::Reservations,
    /// Maps a replica's reserved address to its actual address, where the two differ.
    redirects: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// Maps a reserved address to the address of the successor that is taking it over.
    handovers: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

impl Entry {
    fn new(network: Network, recorded: bool) -> Self {
        let addresses = network
            .subnets
            .iter()
            .map(|subnet| {
                let mut addresses = Addresses::new(subnet.subnet, subnet.range);
                for address in subnet.gateway.iter().chain(subnet.auxiliary.values()) {
                    // An address outside of the subnet needs no reservation.
                    let _ = addresses.take(*address);
                }
                addresses
            })
            .collect();
        let reservations = services::Reservations::default();
        let (endpoints, redirects, handovers) = Default::default();
        Self { network, addresses, endpoints, recorded, reservations, redirects, handovers }
    }

    fn release(&mut self, address: IpAddr) {
        for pool in &mut self.addresses {
            pool.release(address);
        }
    }
}

pub(crate) fn key(network: &Network) -> String {
    format!("{PREFIX}{}", network.id)
}

/// Returns the owner name that marks an engine's bridges in their interface aliases, and the name
/// of the engine's nftables table.
#[must_use]
pub fn network_names(data_root: &std::path::Path, engine_id: &str) -> (String, String) {
    let owner: String = engine_id.chars().filter(|c| *c != '-').take(8).collect();
    let is_default_root = data_root == std::path::Path::new("/var/lib/isopod");
    let table = if is_default_root { "isopod".to_owned() } else { format!("isopod-{owner}") };
    (owner, table)
}

impl NetworkService {
    pub(crate) fn load(
        config: &Arc<Config>,
        journal: &Arc<Journal>,
        events: &Arc<EventService>,
        containers: &Arc<ContainerStore>,
        engine_id: &str,
    ) -> Result<Self> {
        let (owner, table) = network_names(&config.data_root, engine_id);
        let index = Index::load(journal)?;

        let mut host_network = HostNetwork::new(&owner, &table, config.exec_root.join("network"))
            .with_firewall_mode(config.network.firewall_mode)
            .with_open_ipv6_forwarding(config.network.forwards_all_ipv6);
        if config.rootless {
            let program = config.program.clone();
            host_network =
                host_network.without_root(program.unwrap_or_else(|| "/proc/self/exe".into()))?;
        }

        let networks = Self {
            config: Arc::clone(config),
            journal: Arc::clone(journal),
            events: Arc::clone(events),
            containers: Arc::clone(containers),
            index: Mutex::new(index),
            host_network,
            detached_bridges: Mutex::default(),
            creation_lock: Mutex::default(),
            sandboxes: Mutex::default(),
            resolvers: Mutex::default(),
            services_lock: Mutex::default(),
            installed: Mutex::default(),
            options: config.network.clone(),
            overlay_driver: std::sync::OnceLock::new(),
            seed: ipv6_seed(engine_id),
        };
        networks.add_predefined()?;
        Ok(networks)
    }

    /// Leaves all firewall rules to the administrator.
    pub(crate) fn turn_rules_off(&mut self) {
        self.host_network.turn_rules_off();
    }

    /// Returns a warning about the host's network for the user of a new container, if one is due.
    pub(crate) fn advice(&self) -> Option<&str> {
        self.host_network.advice()
    }

    /// Releases the host's network resources, unless a container still runs.
    pub(crate) fn close_if_idle(&self) {
        if !self.containers.all().iter().any(|container| container.status().is_alive()) {
            self.host_network.close();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }

    /// The network of this name, id, or beginning of an id.
    pub(crate) fn find(&self, name: &str) -> Result<Network> {
        let index = self.lock();
        index.find(name).map(|entry| entry.network.clone())
    }

    fn all(&self) -> Vec<Network> {
        self.lock().by_id.values().map(|entry| entry.network.clone()).collect()
    }

    /// The namespace of a container that is being started.
    pub(crate) fn sandbox(&self, container_id: &str) -> Option<Arc<Namespace>> {
        self.sandboxes().get(container_id).cloned()
    }

    fn sandboxes(&self) -> MutexGuard<'_, HashMap<String, Arc<Namespace>>> {
        lock(&self.sandboxes)
    }

    fn resolvers(&self) -> MutexGuard<'_, HashMap<String, Resolver>> {
        lock(&self.resolvers)
    }

    /// Drops the engine's handle on a namespace, which lives on only if its container has started.
    pub(crate) fn forget_sandbox(&self, container_id: &str) {
        self.sandboxes().remove(container_id);
    }

    /// Adds a bridge network's record to `batch`, unless the journal has it already. The caller
    /// calls [`Self::mark_recorded`] once the batch is committed.
    fn record(&self, network_id: &str, batch: Batch) -> Batch {
        let index = self.lock();
        match index.by_id.get(network_id) {
            Some(entry) if !entry.recorded && entry.network.driver == NetworkDriver::Bridge => {
                let bytes = serde_json::to_vec(&entry.network).expect("plain data");
                batch.put(key(&entry.network), bytes)
            }
            _ => batch,
        }
    }

    fn mark_recorded(&self, network_id: &str) {
        if let Some(entry) = self.lock().by_id.get_mut(network_id) {
            entry.recorded = true;
        }
    }
}

/// Returns the last bytes of the engine's ID, so that its IPv6 range is the same at every start.
fn ipv6_seed(engine_id: &str) -> [u8; 5] {
    let mut seed = [0; 5];
    for (byte, text) in seed.iter_mut().zip(engine_id.bytes().rev()) {
        *byte = text;
    }
    seed
}

impl Index {
    /// Reads the recorded networks and their reserved addresses.
    fn load(journal: &Arc<Journal>) -> Result<Self> {
        let mut index = Self::default();
        for (key, bytes) in journal.scan(PREFIX) {
            let network: Network = serde_json::from_slice(&bytes).map_err(|source| {
                Error::internal(format_args!("the journal's record {key} is damaged"))
                    .because(source)
            })?;
            let reservations = services::Reservations::load(journal, &network);
            let entry = Entry { reservations, ..Entry::new(network, true) };
            index.by_id.insert(entry.network.id.clone(), entry);
        }
        Ok(index)
    }

    /// Looks a network up by its ID, then by its name, then by a unique prefix of its ID.
    fn find(&self, name: &str) -> Result<&Entry> {
        if let Some(entry) = self.by_id.get(name) {
            return Ok(entry);
        }
        if let Some(entry) = self.by_id.values().find(|entry| entry.network.name == name) {
            return Ok(entry);
        }
        let mut matches =
            self.by_id.range(name.to_owned()..).take_while(|(id, _)| id.starts_with(name));
        match (matches.next(), matches.next()) {
            (Some((_, entry)), None) if !name.is_empty() => Ok(entry),
            (Some(_), Some(_)) if !name.is_empty() => Err(Error::invalid(format_args!(
                "network {name} is ambiguous: it is a prefix of several network IDs"
            ))),
            _ => Err(Error::not_found(format_args!("network {name} not found"))),
        }
    }
}

/// The name of a network's bridge.
pub(crate) fn bridge_name(network: &Network, options: &BridgeOptions) -> String {
    options.name.clone().unwrap_or_else(|| format!("br-{}", &network.id[..ID_IN_NAME]))
}

/// Returns the desired state of a network's bridge.
pub(crate) fn bridge_of(network: &Network) -> Result<Bridge> {
    let options = BridgeOptions::parse(&network.options)?;
    // An IPv6 subnet of a network without IPv6 is only recorded.
    let subnets = || network.subnets.iter().filter(|range| network.ipv6 || !range.subnet.is_v6());
    let gateways = subnets().filter_map(|subnet| {
        let gateway = subnet.gateway?;
        let hidden = options.inhibit_ipv4 && gateway.is_ipv4();
        (!hidden).then(|| subnet.subnet.with_address(gateway))
    });
    Ok(Bridge {
        network_id: network.id.clone(),
        addresses: gateways.collect(),
        mtu: options.mtu,
        icc: options.icc,
        zone: Zone {
            bridge: bridge_name(network, &options),
            subnets: subnets().map(|subnet| subnet.subnet).collect(),
            internal: network.internal,
            egress: options.egress,
            masquerade: options.masquerade,
            source_v4: options.host_ipv4.map(IpAddr::from),
            source_v6: options.host_ipv6.map(IpAddr::from),
            gateway_v4: options.gateway_mode_ipv4,
            gateway_v6: options.gateway_mode_ipv6,
        },
    })
}

impl From<isopod_network::Error> for Error {
    fn from(error: isopod_network::Error) -> Self {
        use isopod_network::Error as Network;
        let kind = match &error {
            Network::Invalid(_) => ErrorKind::InvalidParameter,
            Network::Forbidden(_) => ErrorKind::Forbidden,
            Network::NotFound(_) => ErrorKind::NotFound,
            // As in Docker, a resource that is taken or exhausted is no invalid parameter.
            Network::System { .. }
            | Network::Conflict(_)
            | Network::InUse(_)
            | Network::Exhausted(_) => ErrorKind::Internal,
        };
        let message = error.to_string();
        let error_out = Self::new(kind, message);
        match error {
            Network::System { source, .. } => error_out.because(source),
            _ => error_out,
        }
    }
}

/// Returns the span for an operation on a network.
fn span(network: &Network) -> Span {
    tracing::info_span!("network", network = %network.id, name = %network.name)
}
