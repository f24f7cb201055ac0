//! A container's memberships in the overlay networks of a swarm.

use crate::error::{Error, Result};
use crate::{ActiveEndpoint, ContainerNetworks, Endpoint, EndpointSettings, NetworkMode};
use isopod_network::{Publication, Subnet};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// The driver option whose value is an [`OverlayNetwork`] in JSON.
pub(crate) const OVERLAY_OPTION: &str = "io.isopod.overlay";

/// The bridge of the containers that have no other way out. Its members cannot reach each other.
pub(crate) const GATEWAY_NETWORK: &str = "docker_gwbridge";

/// The overlay networks of a container or a task.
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
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubnetAddress {
    /// The network's ID in the swarm.
    pub network_id: String,
    /// The address, with the subnet's prefix.
    pub address: Subnet,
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
        if let Some(own) = self.subnet_addresses.iter().find(|own| own.network_id == network_id) {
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
    pub(crate) fn scope(&self) -> Option<(IpAddr, Vec<String>)> {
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
    pub(crate) fn of(settings: &EndpointSettings) -> Result<Option<Self>> {
        let Some(text) = settings.driver_options.get(OVERLAY_OPTION) else { return Ok(None) };
        let network: Self = serde_json::from_str(text).map_err(|error| {
            Error::invalid(format_args!("invalid driver option {OVERLAY_OPTION}: {error}"))
        })?;
        Ok(Some(Self { aliases: settings.aliases.clone(), ipv4: settings.ipv4, ..network }))
    }
}
