//! A container's overlay networks, which belong to a swarm.
//!
//! The engine keeps no list of them. The swarm's member process marks the endpoints of a request
//! with a driver option, and creates a pod for the container. An [`OverlayDriver`] lends that pod's
//! address to the container, as one interface for all of its overlay networks. That interface leads
//! only into the cluster: as in Docker, the default route and published ports use a bridge.

use std::sync::{Arc, Weak};

use isopod_network::{Namespace, Translation};

use super::NetworkService;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::error::{Error, ErrorKind, Result};
use crate::{CreateNetwork, Endpoint, GATEWAY_NETWORK, OverlayLink, OverlayNetwork};

/// The source of containers' interfaces on the pod network.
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

/// Returns whether the engine gives a container its overlay interface. A task has its pod's.
pub(super) fn is_attached(record: &Record) -> bool {
    record.pod.is_none() && !record.overlay.networks.is_empty()
}

impl NetworkService {
    /// Sets the source of overlay interfaces. Only the first call counts.
    pub fn set_overlay_driver(&self, driver: Weak<dyn OverlayDriver>) {
        self.overlay_driver.get_or_init(|| driver);
    }

    /// Gives a running container the interface of its pod, unless it has it already. This is for a pod
    /// that comes after the container's start, as after a reboot or a change of its networks.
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

        let service = Arc::clone(self);
        let target = Arc::clone(container);
        blocking(move || {
            service.remove_overlay_link(&target)?;
            service.add_overlay_link(&target, &Namespace::of_process(record.state.pid)?)
        })
        .await?;
        self.containers.commit(&container.record()).await?;
        self.refresh_names(container).await;
        self.resume_names_of(container).await
    }

    /// Returns whether the node's agent is known to be done with a task's sandbox.
    pub(crate) fn is_sandbox_stopped(&self, sandbox_id: &str) -> bool {
        self.overlay_driver().is_some_and(|driver| driver.is_stopped(sandbox_id))
    }

    /// Returns the process ID and the overlay interface of a container that runs.
    pub fn running_overlay_link(&self, container_id: &str) -> Option<(i32, OverlayLink)> {
        self.containers.find(container_id).ok()?.look(|record| {
            let link = record.overlay.link.as_ref().filter(|_| record.state.status.is_alive())?;
            Some((record.state.pid, link.clone()))
        })
    }

    pub(super) fn overlay_driver(&self) -> Option<Arc<dyn OverlayDriver>> {
        self.overlay_driver.get()?.upgrade()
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
        self.host_network.detach(&link.interface.host_interface)?;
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
        let joined = record.overlay.networks.iter().position(|joined| joined.name == network.name);
        if let Some(index) = joined {
            if record.state.status.is_alive() {
                let message = format!(
                    "container {} is already attached to network {}",
                    record.name, network.name
                );
                return Err(Error::new(ErrorKind::Forbidden, message));
            }
            let record = container.change(|record| record.overlay.networks[index] = network);
            return self.containers.commit(&record).await;
        }

        container.change(|record| record.overlay.networks.push(network));
        if let Err(error) = self.settle_gateway(container).await {
            container.change(|record| drop(record.overlay.networks.pop()));
            return Err(error);
        }
        self.containers.commit(&container.record()).await?;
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
            let service = Arc::clone(self);
            let target = Arc::clone(container);
            blocking(move || service.remove_overlay_link(&target)).await?;
        }
        self.settle_gateway(container).await?;
        self.containers.commit(&container.record()).await?;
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
                && self.find(name).is_ok_and(|network| !network.internal)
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
        let service = Arc::clone(self);
        let target = Arc::clone(container);
        blocking(move || {
            match (is_running, is_needed) {
                (true, true) => service.connect_running(&target, &network, endpoint)?,
                (true, false) => service.disconnect_running(&target, &network)?,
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
        if let Ok(network) = self.find(GATEWAY_NETWORK) {
            return Ok(network);
        }
        let request = CreateNetwork {
            name: GATEWAY_NETWORK.to_owned(),
            options: [("com.docker.network.bridge.enable_icc".into(), "false".into())].into(),
            ..CreateNetwork::default()
        };
        // Another container may have been faster.
        let created = self.create_network(request).await;
        created.or_else(|error| self.find(GATEWAY_NETWORK).map_err(|_| error))
    }
}
