//! The network of a pod, and the ports that it publishes.

use isopod_kube_types::Meta;
use isopod_kube_types::core::{ContainerPort, Protocol};

use super::pod::{host_alias, insert};
use super::{Draft, Process, Translation};
use crate::caller::Rights;
use crate::error::{Checked, FieldError, require};
use crate::messages::{IpAddress, NetworkInfo, PortMapping};

const PORTS_MAX: usize = 256;

/// The network that a task has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Network {
    Unspecified,
    Host,
    Pod,
}

impl<'a> Translation<'a> {
    /// Takes the `network_infos` of a container, and returns their port mappings.
    pub(super) fn add_networks(
        &mut self,
        infos: &'a [NetworkInfo],
    ) -> Checked<Vec<&'a PortMapping>> {
        let mut mappings = Vec::new();
        for info in infos {
            let NetworkInfo { groups, labels, ip_addresses, name, port_mappings } = info;
            let problem = "isolation groups are not supported; use a NetworkPolicy";
            require(groups.is_empty(), "network_infos.groups", problem)?;
            self.network = Network::Pod;
            mappings.extend(port_mappings);

            if name.is_some() || labels.is_some() {
                self.ignore("container.network_infos.name and labels", "there is one pod network");
            }
            for IpAddress { ip_address, protocol: _ /* the pod gets every family */ } in
                ip_addresses
            {
                if ip_address.is_some() {
                    self.ignore("container.network_infos.ip_addresses", "the node assigns them");
                }
            }
        }
        Ok(mappings)
    }

    /// Publishes the ports of a process on its node: as its mappings say, or else under the same
    /// number. The first container also takes the ports and mappings of the default executor.
    pub(super) fn add_ports(
        &mut self,
        process: &Process<'a>,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let held = self.site.resources.ports();
        if held.iter().count() > PORTS_MAX {
            let problem = format!("a pod can take at most {PORTS_MAX} ports");
            return Err(FieldError::new("resources", problem));
        }
        let is_held = |port: u32| held.iter().any(|own| own == port);
        let is_first = draft.index == 0;
        let mut unmapped = process.resources.ports();
        if is_first {
            unmapped = unmapped.union(&self.site.executor_resources()?.ports());
        }

        let shared = self.shared_mappings.iter().map(|mapping| (*mapping, is_first));
        let own = draft.mappings.iter().map(|mapping| (*mapping, true));
        for (mapping, is_published) in shared.chain(own) {
            let &PortMapping { host_port, container_port, ref protocol } = mapping;
            if !is_held(host_port) {
                let problem = format!("the host_port {host_port} is not among the task's ports");
                return Err(FieldError::new("container", problem));
            }
            unmapped = unmapped.without(&[host_port].into_iter().collect());
            if is_published {
                let protocol = protocol.as_deref().unwrap_or("TCP").to_uppercase();
                let port = published(host_port, container_port, protocol.as_str().into());
                insert(&mut draft.container.ports, port);
            }
        }

        for port in unmapped.iter().filter(|port| is_held(*port)) {
            for protocol in [Protocol::Tcp, Protocol::Udp] {
                draft.container.ports.push(published(port, port, protocol));
            }
        }
        Ok(())
    }

    /// Gives the pod its node's network, if that is asked for and possible.
    pub(super) fn choose_network(&mut self) {
        let wants_host = match self.network {
            Network::Unspecified => self.site.prefers_host_network,
            Network::Host => true,
            Network::Pod => false,
        };
        if wants_host {
            let Some(obstacle) = self.host_network_obstacle() else {
                self.spec.host_network = true;
                if !std::mem::take(&mut self.spec.hostname).is_empty() {
                    self.ignore("container.hostname", "the task is on the host's network");
                }
                return;
            };
            self.ignore("container.docker.network=HOST", obstacle);
        }

        // Executors such as Toil's resolve their agent's host name, which cluster DNS lacks.
        let node = self.site.node;
        self.spec.host_aliases.extend(node.address.clone().map(|ip| host_alias(ip, node.name())));
    }

    fn host_network_obstacle(&self) -> Option<&'static str> {
        let site = self.site;
        let mut ports = self.spec.containers.iter().flat_map(|container| &container.ports);
        if site.executor.is_some() && site.default_executor().is_none() {
            Some("an executor is recognized by the address of its pod")
        } else if matches!(site.rights, Rights::Account(_)) && !site.prefers_host_network {
            // A local user has no claim to the loopback ports of every node.
            Some("the framework has not authenticated")
        } else if !site.allows_host_access {
            Some("the Pod Security level of the namespace forbids it")
        } else if ports.any(|port| port.host_port != port.container_port) {
            Some("port mappings need the pod network")
        } else {
            None
        }
    }
}

fn published(host_port: u32, container_port: u32, protocol: Protocol) -> ContainerPort {
    ContainerPort {
        host_port: host_port.into(),
        container_port: container_port.into(),
        protocol: Some(protocol),
        ..ContainerPort::default()
    }
}
