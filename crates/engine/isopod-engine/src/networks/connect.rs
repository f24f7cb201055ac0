//! Connects containers to networks and disconnects them, at creation and afterwards.

use super::NetworkService;
use super::attach::{Joined, default_gateways, gateway_rank, interface_prefix};
use crate::background::blocking;
use crate::container_store::{Container, Record, split_link};
use crate::error::{Error, ErrorKind, Result};
use crate::trace::traced;
use crate::{
    ContainerNetworks, Endpoint, EndpointSettings, GATEWAY_NETWORK, Network, NetworkDriver,
    NetworkMode, OverlayNetwork,
};
use isopod_network::{EndpointOptions, Namespace, Publication};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

const NO_FIXED_ADDRESS: &str =
    "user specified IP address is supported on user defined networks only";

impl NetworkService {
    /// The endpoints of a container that is being created.
    pub(crate) fn plan_endpoints(
        &self,
        mode: &NetworkMode,
        mut asked: BTreeMap<String, EndpointSettings>,
        links: &[String],
    ) -> Result<ContainerNetworks> {
        let mut networks = ContainerNetworks::default();
        let NetworkMode::Named(first) = mode else {
            if asked.values().any(has_fixed_address) {
                return Err(Error::invalid(NO_FIXED_ADDRESS));
            }
            let own = asked.keys().find(|name| {
                **name != mode.to_string() && !matches!(name.as_str(), "default" | "")
            });
            return match own {
                Some(name) => Err(Error::invalid(format_args!(
                    "conflicting options: cannot connect a container of network mode {mode} to network {name}"
                ))),
                None => Ok(networks),
            };
        };

        if let Some(settings) = asked.remove("default") {
            asked.entry(first.clone()).or_insert(settings);
        }
        // As in Docker, a network need not exist until the container starts.
        let find = |name: &str| match self.find(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        };
        let canonical = |name: &str| Ok::<_, Error>(find(name)?.map_or(name.into(), |n| n.name));
        if first == "container" && find(first)?.is_none() {
            return Err(Error::invalid(
                "invalid network mode: invalid container format container:<name|id>",
            ));
        }
        let primary = canonical(first)?;
        if !asked.keys().any(|name| canonical(name).is_ok_and(|name| name == primary)) {
            asked.insert(primary.clone(), EndpointSettings::default());
        }

        for (name, mut settings) in asked {
            let (name, network_id) = match find(&name)? {
                Some(network) => {
                    self.check(&network, &settings)?;
                    (network.name, network.id)
                }
                None => (name, String::new()),
            };
            if name == primary && name != "bridge" {
                settings.links.extend(links.iter().cloned());
            }
            networks.endpoints.insert(name, Endpoint { network_id, settings, active: None });
        }
        Ok(networks)
    }

    /// Replaces the name in a link by the container's ID, so that the link survives a rename. In a
    /// user-defined network the container need not exist yet, and the link then keeps its name.
    pub(crate) fn resolve_link(&self, link: &str, mode: &NetworkMode) -> Result<String> {
        let (name, alias) = split_link(link);
        let found = self.containers.find(name);
        if found.is_err() && *mode != NetworkMode::Named("bridge".into()) {
            return Ok(link.to_owned());
        }
        let linked = found.map_err(|error| {
            Error::invalid(format_args!("could not get container for {name}: {error}"))
        })?;

        // A container that shares another's network namespace has that one's addresses.
        let linked = linked.record();
        let owner = self.containers.network_owners(&linked).pop().unwrap_or(linked);
        if let NetworkMode::Container(next) = &owner.host.network_mode {
            self.containers.find(next)?;
            return Err(Error::invalid(format_args!(
                "cannot link to {name}: its --network container:NAME settings lead in a circle"
            )));
        }
        if owner.host.network_mode == NetworkMode::Host {
            return Err(Error::invalid(
                "conflicting options: host type networking can't be used with links. This would result in undefined behavior",
            ));
        }
        Ok(format!("{}:{alias}", owner.id))
    }

    /// Puts a container into a network.
    pub async fn connect_network(
        self: &Arc<Self>,
        network: &str,
        container: &str,
        settings: EndpointSettings,
    ) -> Result<()> {
        let container = self.containers.find(container)?;
        traced(container.span(), "connect the container to a network", async {
            if let Some(overlay) = OverlayNetwork::of(&settings)? {
                let _operation = container.operation.lock().await;
                check_mode(&container.record(), &Network::default())?;
                return self.connect_overlay(&container, overlay).await;
            }

            let network = self.find(network)?;
            let _operation = container.operation.lock().await;
            let record = container.record();
            self.check(&network, &settings)?;
            check_mode(&record, &network)?;
            // As in Docker, a container that does not run gets the new settings.
            if record.state.status.is_alive() && record.networks.endpoints.contains_key(&network.name) {
                return Err(Error::new(
                    ErrorKind::Forbidden,
                    format_args!(
                        "endpoint with name {} already exists in network {}",
                        record.name, network.name
                    ),
                ));
            }

            let endpoint = Endpoint { network_id: network.id.clone(), settings, active: None };
            if !record.state.status.is_alive() {
                let record = container.change(|record| {
                    record.networks.endpoints.insert(network.name.clone(), endpoint);
                });
                return self.containers.commit(&record).await;
            }

            let service = Arc::clone(self);
            let target = Arc::clone(&container);
            let joined = network.clone();
            blocking(move || service.connect_running(&target, &joined, endpoint)).await?;
            self.containers.commit(&container.record()).await?;
            self.update_services().await;
            self.refresh_names(&container).await;
            if let Err(error) = self.resume_names_of(&container).await {
                tracing::warn!(container = %container.id, error = %error.full_message(), "cannot start the container's DNS server");
            }
            self.network_event(&network, "connect", &[("container", container.id.clone())]);
            Ok(())
        })
        .await
    }

    pub(super) fn connect_running(
        &self,
        container: &Container,
        network: &Network,
        mut endpoint: Endpoint,
    ) -> Result<()> {
        let record = container.record();
        let namespace = Namespace::of_process(record.state.pid)?;
        let prefix = interface_prefix(network)?;
        let present = namespace.interfaces()?;
        let options = EndpointOptions::parse(&endpoint.settings.driver_options)?;
        // Checked first, because undoing a failed attempt removes the interface of that name.
        if let Some(name) = options.interface.as_ref().filter(|name| present.contains(name)) {
            return Err(Error::conflict(format_args!(
                "error renaming interface to {name}: file exists: the container has an interface of that name"
            )));
        }

        let mut active = self.take(network, &record, &endpoint)?;
        active.interface = options.interface.clone().unwrap_or_else(|| {
            (0..)
                .map(|number| format!("{prefix}{number}"))
                .find(|name| !present.contains(name))
                .expect("numbers do not end")
        });

        let joined = Joined {
            network: network.clone(),
            endpoint: active.clone(),
            options,
            link_local: endpoint.settings.link_local.clone(),
        };
        endpoint.active = Some(active);
        let mut networks = record.networks.clone();
        networks.endpoints.insert(network.name.clone(), endpoint);

        let outcome = self
            .make_interface(&namespace, &joined)
            .and_then(|()| self.choose_default(&namespace, &record, &mut networks));
        if let Err(error) = outcome {
            // The interface may not exist, and the first error is the one to report.
            let _ = namespace.remove_interface(&joined.endpoint.interface);
            let alone = ContainerNetworks {
                endpoints: networks
                    .endpoints
                    .into_iter()
                    .filter(|(name, _)| *name == network.name)
                    .collect(),
                published: Vec::new(),
            };
            self.release_endpoints(&alone);
            return Err(error);
        }
        container.change(|record| record.networks = networks);
        Ok(())
    }

    /// Takes a container out of a network.
    pub async fn disconnect_network(
        self: &Arc<Self>,
        network: &str,
        container: &str,
        force: bool,
    ) -> Result<()> {
        let span = tracing::info_span!("disconnect", %network, %container);
        traced(span, "disconnect the container", async {
            // A name that is no local network may be one of the container's overlay networks.
            let local = self.find(network);
            if local.is_err()
                && let Ok(container) = self.containers.find(container)
            {
                let _operation = container.operation.lock().await;
                let record = container.record();
                if let Some(position) =
                    record.overlay.find(network).filter(|_| record.pod.is_none())
                {
                    return self.disconnect_overlay(&container, position).await;
                }

                // A stopped container could never start again with a network that was removed.
                let is_member = record.networks.endpoints.contains_key(network);
                if force && is_member && !record.state.status.is_alive() {
                    let record = container.change(|record| {
                        record.networks.endpoints.remove(network);
                    });
                    return self.containers.commit(&record).await;
                }
            }

            let network = local?;
            let container = match self.containers.find(container) {
                Err(_) if force => return Ok(()),
                found => found?,
            };
            let _operation = container.operation.lock().await;
            let record = container.record();
            if record.host.network_mode == NetworkMode::Host {
                return Err(Error::new(
                    ErrorKind::Forbidden,
                    "cannot disconnect container from host network - container was created in host network mode",
                ));
            }
            let Some(endpoint) = record.networks.endpoints.get(&network.name).cloned() else {
                return Err(Error::new(
                    ErrorKind::Forbidden,
                    format_args!(
                        "container {} is not connected to network {}",
                        container.id, network.name
                    ),
                ));
            };

            let active = endpoint.active.is_some() && record.state.status.is_alive();
            let disconnected = if active {
                let service = Arc::clone(self);
                let target = Arc::clone(&container);
                let left = network.clone();
                blocking(move || service.disconnect_running(&target, &left)).await
            } else {
                container.change(|record| {
                    record.networks.endpoints.remove(&network.name);
                });
                Ok(())
            };
            // If only the new default route has failed, the interface and its address are gone all
            // the same, and the record must say so.
            if container.look(|record| record.networks.endpoints.contains_key(&network.name)) {
                return disconnected;
            }

            if network.name == GATEWAY_NETWORK {
                container.change(|record| record.overlay.has_gateway = false);
            }
            let settled = self.settle_gateway(&container).await;
            self.containers.commit(&container.record()).await?;

            if active {
                self.update_services().await;
                self.refresh_names(&container).await;
                self.network_event(&network, "disconnect", &[("container", container.id.clone())]);
            }
            disconnected.and(settled)
        })
        .await
    }

    pub(super) fn disconnect_running(
        &self,
        container: &Container,
        network: &Network,
    ) -> Result<()> {
        let record = container.record();
        let namespace = Namespace::of_process(record.state.pid)?;
        let mut networks = record.networks.clone();
        let endpoint =
            networks.endpoints.remove(&network.name).expect("the container is connected");
        let active = endpoint.active.clone().expect("a running container's endpoint is active");
        namespace.remove_interface(&active.interface)?;

        let chosen = self.choose_default(&namespace, &record, &mut networks);
        // No port may lead to an address that another container can get.
        let is_left =
            |port: &Publication| active.addresses.iter().any(|own| own.address() == port.container);
        let stranded = Vec::from_iter(networks.published.extract_if(.., |port| is_left(port)));
        let chosen = chosen.and(self.withdraw_ports(&stranded));

        self.release_endpoints(&ContainerNetworks {
            endpoints: BTreeMap::from([(network.name.clone(), endpoint)]),
            published: Vec::new(),
        });
        container.change(|record| record.networks = networks);
        chosen
    }

    /// Selects the network for the default route, and moves the published ports to it.
    fn choose_default(
        &self,
        namespace: &Namespace,
        record: &Record,
        networks: &mut ContainerNetworks,
    ) -> Result<()> {
        let mut candidates = Vec::new();
        for (name, endpoint) in
            networks.endpoints.iter().filter(|(_, endpoint)| endpoint.active.is_some())
        {
            let network = self.find(&endpoint.network_id)?;
            if !network.internal {
                candidates.push((gateway_rank(&network, endpoint), name.clone(), network));
            }
        }
        let best = candidates.into_iter().min_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        let Some((_, best, network)) = best else { return Ok(()) };
        if networks.endpoints[&best].active.as_ref().is_some_and(|active| active.is_default) {
            return Ok(());
        }

        let before = Record { networks: networks.clone(), ..record.clone() };
        for (name, endpoint) in &mut networks.endpoints {
            if let Some(active) = &mut endpoint.active {
                active.is_default = *name == best;
            }
        }

        // The ports keep their numbers on the host, also those that the engine chose.
        let after = Record { networks: networks.clone(), ..record.clone() };
        networks.published = self.move_ports(&before, &after)?;
        let active = networks.endpoints[&best].active.as_ref().expect("only such ones are chosen");
        Ok(namespace.set_gateways(&active.interface, &default_gateways(&network, active))?)
    }
}

fn has_fixed_address(settings: &EndpointSettings) -> bool {
    settings.ipv4.is_some() || settings.ipv6.is_some()
}

/// Whether a container of such a network mode can be in a network besides.
fn check_mode(record: &Record, network: &Network) -> Result<()> {
    let forbidden = |text: &str| Err(Error::new(ErrorKind::Forbidden, text));
    if record.pod.is_some() {
        return forbidden(
            "a task or a pod's container cannot join further networks: use docker service update --network-add",
        );
    }

    match (&record.host.network_mode, network.driver) {
        (NetworkMode::Host, _) | (_, NetworkDriver::Host) => forbidden(
            "cannot connect container to host network - container must be created in host network mode",
        ),
        (NetworkMode::None, _) | (_, NetworkDriver::Null) => forbidden(
            "container cannot be connected to multiple networks with one of the networks in private (none) mode",
        ),
        (NetworkMode::Container(_), _) => forbidden(
            "container sharing network namespace with another container or host cannot be connected to any other network",
        ),
        _ => Ok(()),
    }
}

impl NetworkService {
    /// Whether a network can give what is asked for.
    fn check(&self, network: &Network, settings: &EndpointSettings) -> Result<()> {
        let is_of_link = |address: &&IpAddr| match address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        if let Some(other) = settings.link_local.iter().find(|address| !is_of_link(address)) {
            return Err(Error::invalid(format_args!(
                "invalid link-local IP address: {other}, expected one of 169.254.0.0/16 or fe80::/10"
            )));
        }
        EndpointOptions::parse(&settings.driver_options)?;
        if has_fixed_address(settings) && network.is_predefined() {
            return Err(Error::invalid(NO_FIXED_ADDRESS));
        }
        if !settings.aliases.is_empty() && network.is_predefined() {
            return Err(Error::invalid(
                "network-scoped alias is supported only for containers in user defined networks",
            ));
        }
        let addresses =
            settings.ipv4.map(Into::into).into_iter().chain(settings.ipv6.map(Into::into));
        for address in addresses {
            if !network.subnets.iter().any(|subnet| subnet.subnet.contains(address)) {
                return Err(Error::invalid(format_args!(
                    "no configured subnet or ip-range contain the IP address {address}"
                )));
            }
        }
        Ok(())
    }
}
