//! Gives a trial's containers the fixed IPv4 addresses by which they know each other.
//!
//! The original's network usually has the subnet, so the trial's gets another. Each container of the
//! trial then translates between the two inside its own network namespace. No packet with a saved
//! address leaves it, so none can reach the original.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_docker_types::{ContainerInspect, EndpointSettings, Filters, NetworkInspect};
use isopod_network::{Namespace, Subnet, TranslatedNetwork, Translation};

use crate::engine::{Engine, name_of};
use crate::manifest::Manifest;
use crate::output::warn;

#[derive(Default)]
pub(super) struct FixedAddresses {
    networks: Vec<FixedNetwork>,
    /// The processes of the containers when the translations were last written.
    installed: Vec<i64>,
}

/// A network of the trial whose saved subnet is taken.
struct FixedNetwork {
    name: String,
    subnets: Vec<Subnet>,
    /// The saved address of each container, by its name in the trial.
    addresses: BTreeMap<String, Ipv4Addr>,
}

impl FixedAddresses {
    /// `trial` is the renamed `saved`. It gets back each fixed subnet that is free on this machine.
    pub(super) fn plan(engine: &Engine, saved: &Manifest, trial: &mut Manifest) -> Result<Self> {
        let existing = engine.run(engine.client.networks().list(&Filters::default()))?;
        let taken = Vec::from_iter(existing.iter().flat_map(subnets_of));

        let mut fixed = Self::default();
        for (old, new) in saved.networks.iter().zip(&mut trial.networks) {
            let endpoints =
                saved.containers.iter().map(|it| it.network_settings.networks.get(&old.name));
            if endpoints.clone().flatten().all(|endpoint| fixed_address(endpoint).is_none()) {
                continue;
            }

            let subnets = subnets_of(old);
            let is_taken = subnets.iter().any(|own| taken.iter().any(|other| other.overlaps(own)));
            // The subnet of another driver is one of the host's.
            let is_free = !is_taken && old.driver == "bridge" && !old.enable_ipv6;
            if is_free {
                new.ipam = old.ipam.clone();
            }

            let mut addresses = BTreeMap::new();
            for (endpoint, container) in endpoints.zip(&mut trial.containers) {
                let Some(endpoint) = endpoint else { continue };
                let address = fixed_address(endpoint).or(endpoint.ip_address.parse().ok());
                addresses.extend(address.map(|it| (name_of(container).to_owned(), it)));

                let own = container.network_settings.networks.get_mut(&new.name);
                if let Some(own) = own.filter(|_| is_free) {
                    own.ipam_config.clone_from(&endpoint.ipam_config);
                }
            }
            if !is_free {
                fixed.networks.push(FixedNetwork { name: new.name.clone(), subnets, addresses });
            }
        }
        Ok(fixed)
    }

    /// Writes the translations, if a container has started since the last time.
    pub(super) fn install(&mut self, containers: &[ContainerInspect]) {
        let processes = Vec::from_iter(containers.iter().map(|container| container.state.pid));
        if self.networks.is_empty() || processes == self.installed {
            return;
        }

        for container in containers.iter().filter(|container| container.state.running) {
            let installed = self.install_in(container, containers);
            // One that has just ended gets its addresses at its next start.
            let is_alive = Path::new(&format!("/proc/{}", container.state.pid)).exists();
            if let (Err(error), true) = (installed, is_alive) {
                // A rootless engine's namespaces are out of reach, and names may be enough.
                warn(format!("container/{} lacks its addresses: {error:#}", name_of(container)));
            }
        }
        self.installed = processes;
    }

    fn install_in(&self, container: &ContainerInspect, all: &[ContainerInspect]) -> Result<()> {
        let joined = self.networks.iter().filter_map(|it| Some((it, it.pair_of(container)?)));
        let joined = Vec::from_iter(joined);
        let Some(&(_, (_, pod_address))) = joined.first() else { return Ok(()) };

        let translate = |&(network, (own, _)): &(&FixedNetwork, (Ipv4Addr, Ipv4Addr))| {
            let peers = all.iter().filter_map(|peer| network.pair_of(peer));
            let peers = peers.filter(|(saved, _)| *saved != own).collect();
            TranslatedNetwork { subnets: network.subnets.clone(), own, peers }
        };
        let networks = joined.iter().map(translate).collect();
        let namespace = Namespace::of_process(container.state.pid.try_into()?)?;
        Translation { pod_address, networks, is_announced: true }.install(&namespace, None)?;

        for (network, (saved, actual)) in joined {
            let subnet = network.subnets.iter().find(|subnet| subnet.contains(saved.into()));
            let subnet =
                subnet.with_context(|| format!("{saved} is in no subnet of its network"))?;
            namespace.add_address_beside(actual.into(), subnet.with_address(saved.into()))?;
        }
        Ok(())
    }
}

impl FixedNetwork {
    /// Returns a running container's saved address, and the one that it has in the trial.
    fn pair_of(&self, container: &ContainerInspect) -> Option<(Ipv4Addr, Ipv4Addr)> {
        let saved = self.addresses.get(name_of(container))?;
        let actual =
            container.network_settings.networks.get(&self.name)?.ip_address.parse().ok()?;
        Some((*saved, actual))
    }
}

fn fixed_address(endpoint: &EndpointSettings) -> Option<Ipv4Addr> {
    endpoint.ipam_config.as_ref()?.ipv4_address.parse().ok()
}

fn subnets_of(network: &NetworkInspect) -> Vec<Subnet> {
    let subnets = network.ipam.config.iter().filter_map(|pool| pool.subnet.parse::<Subnet>().ok());
    subnets.filter(|subnet| !subnet.is_v6()).collect()
}
