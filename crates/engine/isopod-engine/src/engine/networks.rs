//! The public methods for networks.

use super::Engine;
use crate::error::Result;
use crate::{
    CreateNetwork, EndpointSettings, Filters, Network, NetworkDetails, OverlayDriver, OverlayLink,
    TakeOver,
};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

impl Engine {
    /// Puts a container into a network.
    pub async fn connect_network(
        self: &Arc<Self>,
        network: &str,
        container: &str,
        settings: EndpointSettings,
    ) -> Result<()> {
        self.networks.connect_network(network, container, settings).await
    }

    /// Takes a container out of a network.
    pub async fn disconnect_network(
        self: &Arc<Self>,
        network: &str,
        container: &str,
        force: bool,
    ) -> Result<()> {
        self.networks.disconnect_network(network, container, force).await
    }

    /// Makes a network and its bridge.
    pub async fn create_network(self: &Arc<Self>, request: CreateNetwork) -> Result<Network> {
        self.networks.create_network(request).await
    }

    /// Lists the networks that pass the filters.
    pub fn networks(&self, filters: &Filters) -> Result<Vec<NetworkDetails>> {
        self.networks.networks(filters)
    }

    /// Returns a network with its running containers.
    pub fn network(&self, name: &str) -> Result<NetworkDetails> {
        self.networks.network(name)
    }

    /// Returns the addresses of `host-gateway`.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        self.networks.host_gateways()
    }

    /// Sets the source of overlay interfaces. Only the first call counts.
    pub fn set_overlay_driver(&self, driver: Weak<dyn OverlayDriver>) {
        self.networks.set_overlay_driver(driver);
    }

    /// Gives a running container the interface of its pod, unless it has it already. This is for a pod
    /// that comes after the container's start, as after a reboot or a change of its networks.
    pub async fn refresh_overlay(self: &Arc<Self>, container_id: &str) -> Result<()> {
        self.networks.refresh_overlay(container_id).await
    }

    /// Returns the process ID and the overlay interface of a container that runs.
    pub fn running_overlay_link(&self, container_id: &str) -> Option<(i32, OverlayLink)> {
        self.networks.running_overlay_link(container_id)
    }

    /// Removes a network that no running container is in.
    pub async fn remove_network(self: &Arc<Self>, name: &str) -> Result<()> {
        self.reserve.make_room().await;
        self.networks.remove_network(name).await
    }

    /// Removes networks that no container names, by the filters `label label! until`; returns
    /// their names.
    pub async fn prune_networks(self: &Arc<Self>, filters: &Filters) -> Result<Vec<String>> {
        self.reserve.make_room().await;
        self.networks.prune_networks(filters).await
    }

    /// Returns the name servers of a container without `--dns`.
    pub fn name_servers(&self) -> Vec<SocketAddr> {
        self.networks.name_servers()
    }

    /// Gives a container its ports and aliases, takes the predecessor's away, and swaps their names.
    /// Then waits for the predecessor's connections to end; it keeps running.
    pub async fn take_over(self: &Arc<Self>, name: &str, request: TakeOver) -> Result<()> {
        self.networks.take_over(name, request).await
    }

    /// Takes a container's aliases away, and waits for its connections to end. It keeps running.
    pub async fn drain_container(self: &Arc<Self>, name: &str, timeout: Duration) -> Result<()> {
        self.networks.drain_container(name, timeout).await
    }
}
