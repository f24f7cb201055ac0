//! A container's overlay networks, which belong to a swarm.
//!
//! The engine keeps no list of them. The swarm's member process marks the endpoints of a request
//! with a driver option, and creates a pod for the container. An [`OverlayDriver`] lends that pod's
//! address to the container, as one interface for all of its overlay networks. That interface leads
//! only into the cluster: as in Docker, the default route and published ports use a bridge.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Weak};

use isopod_network::{Namespace, Publication, Subnet, Translation};
use serde::{Deserialize, Serialize};

use crate::containers::{Container, Record};
use crate::engine::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::{
    ActiveEndpoint, ContainerNetworks, CreateNetwork, Endpoint, EndpointSettings, Engine,
    NetworkMode,
};

/// The driver option whose value is an [`OverlayNetwork`] in JSON.
pub(crate) const OVERLAY_OPTION: &str = "io.isopod.overlay";
/// The bridge of the containers that have no other way out. Its members cannot reach each other.
pub(super) const GATEWAY_NETWORK: &str = "docker_gwbridge";

/// The overlay networks of a container or a task.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Overlay {
    /// The networks, in the order in which names are searched.
    pub networks: Vec<OverlayNetwork>,
    /// The interface of its present or last run.
    pub link: Option<OverlayLink>,
    /// The node's ports that lead to a task.
    pub published: Vec<Publication>,
    /// Whether the engine connected it to the gateway network by itself.
    pub has_gateway: bool,
}

/// A membership in an overlay network.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OverlayNetwork {
    /// The network's ID in the swarm.
    pub id: String,
    /// The network's name.
    pub name: String,
    /// The domain under which cluster DNS has the network's names; empty if it has none.
    pub domain: String,
    /// Whether the network has no route to the outside.
    pub internal: bool,
    /// The container's further names.
    pub aliases: Vec<String>,
    /// The address that the user chose.
    pub ipv4: Option<Ipv4Addr>,
}

/// An interface on the cluster's pod network.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OverlayLink {
    /// The interface.
    pub interface: ActiveEndpoint,
    /// The address of cluster DNS.
    pub dns: Option<IpAddr>,
    /// Its further addresses, one for each network that has subnets.
    #[serde(default)]
    pub subnet_addresses: Vec<SubnetAddress>,
}

/// An address in the subnet of an overlay network.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubnetAddress {
    /// The network's ID in the swarm.
    pub network_id: String,
    /// The address, with the subnet's prefix.
    pub address: Subnet,
}

/// The source of containers' interfaces on the pod network.
#[doc(hidden)]
pub trait OverlayDriver: Send + Sync {
    /// Returns the ID of the endpoint that a container would get, if its pod is ready.
    fn endpoint_id(&self, container_id: &str) -> Option<String>;

    /// Creates that endpoint's interface in a namespace, and removes it from any other. It blocks.
    fn attach(&self, container_id: &str, namespace: &Namespace, name: &str) -> Result<OverlayLink>;

    /// Returns whether the node's agent has stopped or removed a pod's sandbox.
    fn is_stopped(&self, sandbox_id: &str) -> bool;

    /// Removes what [`Self::attach`] left in a namespace beside the interface. It blocks.
    fn detach(&self, _namespace: &Namespace) -> Result<()> {
        Ok(())
    }

    /// Returns an endpoint's view of the networks that have subnets.
    fn translation(&self, _endpoint_id: &str) -> Option<Arc<Translation>> {
        None
    }
}

impl OverlayLink {
    /// Returns the addresses of the container's host name.
    pub fn own_addresses(&self) -> Vec<Subnet> {
        match &self.subnet_addresses[..] {
            [] => self.interface.addresses.clone(),
            leased => leased.iter().map(|own| own.address).collect(),
        }
    }

    /// Describes the interface as a member of one network.
    fn on_network(&self, network_id: &str) -> ActiveEndpoint {
        let mut interface = self.interface.clone();
        if let Some(own) = self.subnet_addresses.iter().find(|it| it.network_id == network_id) {
            interface.addresses = vec![own.address];
            interface.gateways.clear();
        }
        interface
    }
}

impl Overlay {
    pub(crate) fn is_empty(&self) -> bool {
        self.networks.is_empty() && !self.has_gateway
    }

    /// Takes the marked endpoints out of a request to create a container.
    pub(crate) fn take_from(
        endpoints: &mut BTreeMap<String, EndpointSettings>,
        mode: &NetworkMode,
    ) -> Result<Self> {
        let mut networks = Vec::new();
        for settings in endpoints.values() {
            networks.extend(OverlayNetwork::of(settings)?);
        }
        endpoints.retain(|_, settings| !settings.driver_options.contains_key(OVERLAY_OPTION));

        if let Some(network) = networks.first().filter(|_| !matches!(mode, NetworkMode::Named(_))) {
            return Err(Error::invalid(format_args!(
                "conflicting options: cannot connect a container of network mode {mode} to network {}",
                network.name
            )));
        }
        networks.sort_by_key(|network| network.name != mode.to_string());
        Ok(Self { networks, ..Self::default() })
    }

    /// Returns the position of a network, by its name or a prefix of its ID.
    pub(crate) fn find(&self, term: &str) -> Option<usize> {
        let by_name = self.networks.iter().position(|network| network.name == term);
        let is_prefix = |network: &OverlayNetwork| !term.is_empty() && network.id.starts_with(term);
        by_name.or_else(|| self.networks.iter().position(is_prefix))
    }

    /// Returns cluster DNS, and the domains to search there.
    pub(super) fn scope(&self) -> Option<(IpAddr, Vec<String>)> {
        let domains = self.networks.iter().map(|network| network.domain.clone());
        Some((self.link.as_ref()?.dns?, domains.collect()))
    }

    /// Adds the networks to those that clients see, and hides the gateway network.
    pub(crate) fn show(&self, shown: &mut ContainerNetworks, is_running: bool) {
        if self.has_gateway {
            shown.endpoints.remove(GATEWAY_NETWORK);
        }
        let link = self.link.as_ref().filter(|_| is_running);
        for network in &self.networks {
            let endpoint = Endpoint {
                network_id: network.id.clone(),
                settings: EndpointSettings {
                    aliases: network.aliases.clone(),
                    ipv4: network.ipv4,
                    ..EndpointSettings::default()
                },
                active: link.map(|link| link.on_network(&network.id)),
            };
            shown.endpoints.insert(network.name.clone(), endpoint);
        }
        shown.published.extend(self.published.iter().filter(|_| is_running));
    }
}

impl OverlayNetwork {
    /// Returns the network for which an endpoint's settings are marked.
    pub(super) fn of(settings: &EndpointSettings) -> Result<Option<Self>> {
        let Some(text) = settings.driver_options.get(OVERLAY_OPTION) else { return Ok(None) };
        let network: Self = serde_json::from_str(text).map_err(|error| {
            Error::invalid(format_args!("invalid driver option {OVERLAY_OPTION}: {error}"))
        })?;
        Ok(Some(Self { aliases: settings.aliases.clone(), ipv4: settings.ipv4, ..network }))
    }
}

/// Returns whether the engine gives a container its overlay interface. A task has its pod's.
pub(super) fn is_attached(record: &Record) -> bool {
    record.pod.is_none() && !record.overlay.networks.is_empty()
}

impl Engine {
    /// Sets the source of overlay interfaces. Only the first call counts.
    #[doc(hidden)]
    pub fn set_overlay_driver(&self, driver: Weak<dyn OverlayDriver>) {
        self.networks.overlay_driver.get_or_init(|| driver);
    }

    /// Gives a running container the interface of its pod, unless it has that one. This is for a pod
    /// that comes after the container's start, as after a reboot or a change of its networks.
    #[doc(hidden)]
    pub async fn refresh_overlay(self: &Arc<Self>, container_id: &str) -> Result<()> {
        let Ok(container) = self.containers.find(container_id) else { return Ok(()) };
        let _operation = container.operation.lock().await;
        self.refresh_link(&container).await
    }

    async fn refresh_link(self: &Arc<Self>, container: &Arc<Container>) -> Result<()> {
        let record = container.record();
        let present = record.overlay.link.as_ref().map(|link| &link.interface.id);
        let offered = self.offered_endpoint(&record);
        if !record.state.status.is_alive() || offered.is_none() || offered.as_ref() == present {
            return Ok(());
        }

        let engine = Arc::clone(self);
        let target = Arc::clone(container);
        blocking(move || {
            engine.remove_overlay_link(&target)?;
            engine.add_overlay_link(&target, &Namespace::of_process(record.state.pid)?)
        })
        .await?;
        self.commit_record(&container.record()).await?;
        self.refresh_names(container).await;
        self.resume_names_of(container).await
    }

    /// Returns whether the node's agent is known to be done with a task's sandbox.
    pub(crate) fn is_sandbox_stopped(&self, sandbox_id: &str) -> bool {
        self.overlay_driver().is_some_and(|driver| driver.is_stopped(sandbox_id))
    }

    /// Returns the process ID and the overlay interface of a container that runs.
    #[doc(hidden)]
    pub fn running_overlay_link(&self, container_id: &str) -> Option<(i32, OverlayLink)> {
        self.containers.find(container_id).ok()?.look(|record| {
            let link = record.overlay.link.as_ref().filter(|_| record.state.status.is_alive())?;
            Some((record.state.pid, link.clone()))
        })
    }

    pub(super) fn overlay_driver(&self) -> Option<Arc<dyn OverlayDriver>> {
        self.networks.overlay_driver.get()?.upgrade()
    }

    fn offered_endpoint(&self, record: &Record) -> Option<String> {
        self.overlay_driver().filter(|_| is_attached(record))?.endpoint_id(&record.id)
    }

    /// Refuses to start a container whose overlay networks are not available.
    pub(crate) fn check_overlay(&self, record: &Record) -> Result<()> {
        match record.overlay.networks.first() {
            Some(network) if is_attached(record) && self.offered_endpoint(record).is_none() => {
                Err(Error::not_found(format_args!(
                    "could not attach to network {}: this node is not ready, or has left the swarm",
                    network.name
                )))
            }
            _ => Ok(()),
        }
    }

    /// Creates the overlay interface in a container's namespace, if its pod is ready. It blocks.
    pub(super) fn add_overlay_link(
        &self,
        container: &Container,
        namespace: &Namespace,
    ) -> Result<()> {
        let is_offered = self.offered_endpoint(&container.record()).is_some();
        let mut link = None;
        if let Some(driver) = self.overlay_driver().filter(|_| is_offered) {
            let present = namespace.interfaces()?;
            let mut names = (0..).map(|number| format!("eth{number}"));
            let name = names.find(|name| !present.contains(name)).expect("numbers do not end");
            link = Some(driver.attach(&container.id, namespace, &name)?);
        }
        container.change(|record| record.overlay.link = link);
        Ok(())
    }

    fn remove_overlay_link(&self, container: &Container) -> Result<()> {
        let record = container.record();
        let Some(link) = record.overlay.link else { return Ok(()) };
        self.networks.fabric.detach(&link.interface.host_interface)?;
        container.change(|record| record.overlay.link = None);

        let has_rules = record.state.status.is_alive() && !link.subnet_addresses.is_empty();
        if let Some(driver) = self.overlay_driver().filter(|_| has_rules) {
            driver.detach(&Namespace::of_process(record.state.pid)?)?;
        }
        Ok(())
    }

    /// Adds an overlay network. The caller holds the container's operation lock.
    pub(super) async fn connect_overlay(
        self: &Arc<Self>,
        container: &Arc<Container>,
        network: OverlayNetwork,
    ) -> Result<()> {
        let record = container.record();
        if record.overlay.networks.iter().any(|joined| joined.name == network.name) {
            let message = format!(
                "endpoint with name {} already exists in network {}",
                record.name, network.name
            );
            return Err(Error::new(ErrorKind::Forbidden, message));
        }

        container.change(|record| record.overlay.networks.push(network));
        if let Err(error) = self.settle_gateway(container).await {
            container.change(|record| drop(record.overlay.networks.pop()));
            return Err(error);
        }
        self.commit_record(&container.record()).await?;
        // The pod from before a recent disconnection may still be there.
        self.refresh_link(container).await
    }

    /// Removes an overlay network by its position. The caller holds the operation lock.
    pub(super) async fn disconnect_overlay(
        self: &Arc<Self>,
        container: &Arc<Container>,
        position: usize,
    ) -> Result<()> {
        let record = container.change(|record| drop(record.overlay.networks.remove(position)));
        if record.overlay.networks.is_empty() {
            let engine = Arc::clone(self);
            let target = Arc::clone(container);
            blocking(move || engine.remove_overlay_link(&target)).await?;
        }
        self.settle_gateway(container).await?;
        self.commit_record(&container.record()).await?;
        if record.state.status.is_alive() {
            self.refresh_names(container).await;
        }
        Ok(())
    }

    /// Connects a container to the gateway network while only an overlay network entitles it to a
    /// route to the outside, and disconnects it afterwards. The caller commits the record.
    pub(super) async fn settle_gateway(self: &Arc<Self>, container: &Arc<Container>) -> Result<()> {
        let record = container.record();
        let has_gateway = record.overlay.has_gateway;
        let is_running = record.state.status.is_alive();
        let is_way_out = |name: &String| {
            !(has_gateway && name == GATEWAY_NETWORK)
                && self.networks.find(name).is_ok_and(|network| !network.internal)
        };
        let has_own_way = record.networks.endpoints.keys().any(is_way_out);
        // A running container keeps the gateway, since its connections go through it.
        let is_needed = is_attached(&record)
            && record.overlay.networks.iter().any(|network| !network.internal)
            && (!has_own_way || has_gateway && is_running);
        if !is_needed && !has_gateway {
            return Ok(());
        }

        let network = self.gateway_network().await?;
        if is_needed == has_gateway {
            return Ok(());
        }
        let endpoint = Endpoint { network_id: network.id.clone(), ..Endpoint::default() };
        let engine = Arc::clone(self);
        let target = Arc::clone(container);
        blocking(move || {
            match (is_running, is_needed) {
                (true, true) => engine.connect_running(&target, &network, endpoint)?,
                (true, false) => engine.disconnect_running(&target, &network)?,
                (false, _) => drop(target.change(|record| {
                    record.networks.endpoints.remove(GATEWAY_NETWORK);
                    record.networks.endpoints.extend(is_needed.then_some((network.name, endpoint)));
                })),
            }
            target.change(|record| record.overlay.has_gateway = is_needed);
            Ok(())
        })
        .await
    }

    /// Returns the gateway network. It is created on first use, and again after a prune.
    async fn gateway_network(self: &Arc<Self>) -> Result<crate::Network> {
        if let Ok(network) = self.networks.find(GATEWAY_NETWORK) {
            return Ok(network);
        }
        let request = CreateNetwork {
            name: GATEWAY_NETWORK.to_owned(),
            options: [("com.docker.network.bridge.enable_icc".into(), "false".into())].into(),
            ..CreateNetwork::default()
        };
        // Another container may have been faster.
        let created = self.create_network(request).await;
        created.or_else(|error| self.networks.find(GATEWAY_NETWORK).map_err(|_| error))
    }
}
