//! A service's networks, names and published ports.

use std::net::IpAddr;

use isopod_compose::container_name;
use isopod_kube_workload::{Attachment, Mode, Port, Protocol, PublishMode, Workload, object_name};

use crate::fields::NO_LABELS;
use crate::reader::Pairs;
use crate::spec::{self, Endpoint, Ipam, Network, Networking, ServiceSpec};
use crate::{Converter, Result, egress};

const ONE_INTERFACE: &str = "a pod has one interface, with a changing address";
const CLUSTER_RANGE: &str = "addresses come from the cluster's range";

impl Converter<'_> {
    pub(crate) fn add_networks(&mut self, workload: &mut Workload) -> Result<()> {
        let Networking {
            network_mode,
            networks,
            ports,
            expose: _,         // Every port is open to the service's networks.
            links: _,          // They are aliases of the other services.
            container_name: _, // It is `container_name()`.
            publish_all,
            proxy: _, // See `ingress`.
        } = &self.spec.networking;
        let name = &self.service.name;

        match network_mode.as_str() {
            "host" => workload.host_network = true,
            "none" => {
                let network = format!("none-{name}");
                workload.networks.push(Attachment { network, aliases: Vec::new(), internal: true });
            }
            // A container on the default bridge has no names, and reaches only published ports.
            "" | "bridge" | "default" => {}
            _ => self.omit("network_mode", "name the network under networks"),
        }
        for (key, endpoint) in &networks.0 {
            workload.networks.push(self.attachment(key, endpoint)?);
        }

        if workload.host_network {
            if !ports.is_empty() {
                self.omit("ports", "on the host network, the container's own ports are open");
            }
            return Ok(());
        }

        // For a server that binds to its service's name, the name must resolve to the pod's address
        // and not to the virtual IP. Making it the hostname achieves that.
        let hostname = &mut workload.container.hostname;
        if hostname.is_empty() && workload.mode == Mode::Replicated(1) && object_name(name) == *name
        {
            hostname.clone_from(name);
        }

        for (index, port) in ports.iter().enumerate() {
            workload.ports.push(self.port(&format!("ports[{index}]"), port)?);
        }
        if *publish_all {
            workload.ports.extend(self.image_ports().into_iter().filter_map(exposed_port));
        }
        Ok(())
    }

    fn attachment(&mut self, key: &str, endpoint: &Endpoint) -> Result<Attachment> {
        let Endpoint {
            aliases,
            driver_opts,
            gw_priority,
            interface_name,
            ipv4_address,
            ipv6_address,
            link_local_ips,
            mac_address,
            priority,
        } = endpoint;
        self.ignore(&[ipv4_address, ipv6_address, link_local_ips, mac_address], ONE_INTERFACE);
        self.ignore(&[interface_name, driver_opts, gw_priority, priority], ONE_INTERFACE);

        let network = self.all.networks.get(key);
        if let Some(network) = network {
            self.check_network(key, network)?;
        }

        let mut aliases = aliases.clone();
        let hostname = &self.spec.process.hostname;
        if !hostname.is_empty() {
            aliases.push(hostname.clone());
        }
        if self.service.scale() == 1 {
            aliases.push(container_name(self.project, self.service, 1));
        }
        let enabled = self.project.services.keys().filter_map(|name| self.all.services.get(name));
        for link in enabled.flat_map(|other| &other.networking.links) {
            let own = link.split_once(':').filter(|(name, _)| *name == self.service.name);
            aliases.extend(own.map(|(_, alias)| alias.to_owned()));
        }

        let internal =
            network.is_some_and(|it| it.internal || it.driver_opts.get(egress::OPTION).is_some());
        Ok(Attachment { network: key.to_owned(), aliases, internal })
    }

    /// Reports or refuses the settings of a network.
    fn check_network(&mut self, key: &str, network: &Network) -> Result<()> {
        let field = &format!("networks.{key}");
        let Network {
            attachable: _, // It concerns only the engine's containers.
            name,
            driver,
            driver_opts,
            enable_ipv4,
            enable_ipv6,
            external,
            internal: _, // It is part of the attachment.
            ipam: Ipam { driver: ipam_driver, config, options },
            labels,
        } = network;

        // `PROJECT_default` is another project's default network, which that project does not share.
        if *external && name.ends_with("_default") {
            let text = "reaches another project only if that gives the network another name, or marks it external";
            self.warn(field, text);
        }
        if !matches!(driver.as_str(), "" | "bridge" | "overlay") {
            self.omit(field, &format!("pods use the cluster's network, not {driver}"));
        }
        self.check_driver_options(key, driver_opts)?;

        if config.0.is_some() {
            self.omit(field, &format!("its subnets have no effect: {CLUSTER_RANGE}"));
        }
        if !matches!(ipam_driver.as_str(), "" | "default") {
            self.omit(field, &format!("its IPAM driver has no effect: {CLUSTER_RANGE}"));
        }
        if *enable_ipv4 == Some(false) {
            self.omit(field, &format!("its enable_ipv4 has no effect: {CLUSTER_RANGE}"));
        }
        self.ignore(&[enable_ipv6, options], CLUSTER_RANGE);
        self.ignore(&[labels], NO_LABELS);
        Ok(())
    }

    /// Checks a network's `driver_opts`. Only [`egress::OPTION`] has an effect on pods.
    ///
    /// A security option is refused if the service would lose its protection, and is otherwise
    /// accepted. Every other option gets a warning.
    fn check_driver_options(&mut self, key: &str, options: &Pairs) -> Result<()> {
        let field = &format!("networks.{key}");
        let networking = &self.spec.networking;
        let opens_on_default_address =
            networking.publish_all || networking.ports.iter().any(|port| port.host_ip.is_empty());
        let is_member =
            |it: &&ServiceSpec| it.networking.networks.0.iter().any(|(own, _)| own == key);
        let has_peers =
            self.has_replicas() || self.all.services.values().filter(is_member).count() > 1;

        for (name, value) in options.iter() {
            let is_false = ["0", "f", "false"].contains(&&*value.to_ascii_lowercase());
            let is_one_address = value.parse::<IpAddr>().is_ok_and(|it| !it.is_unspecified());
            let danger = match name.trim_start_matches("com.docker.network.bridge.") {
                "encrypted" if !is_false => {
                    "traffic between nodes is not encrypted; connect them by a VPN, and omit the option"
                }
                "enable_icc" if is_false && has_peers => {
                    "the pods of a network reach each other; give each service its own network"
                }
                "host_binding_ipv4" if is_one_address && opens_on_default_address => {
                    "the ports would open on every address; give each port its own"
                }
                "encrypted" | "enable_icc" | "host_binding_ipv4" | egress::OPTION => continue,
                _ => {
                    self.omit(field, &format!("its option {name} has no effect on pods"));
                    continue;
                }
            };
            return Err(self.refusal(field, &format!("it has the option {name}, but {danger}")));
        }
        Ok(())
    }

    fn port(&mut self, field: &str, port: &spec::Port) -> Result<Port> {
        let spec::Port {
            name: _, // These two are informational.
            app_protocol: _,
            mode,
            target,
            host_ip,
            published,
            protocol: protocol_name,
        } = port;
        let target = u16::try_from(*target).map_err(|_| self.refusal(field, "it has no target"))?;

        // An address belongs to one machine, so a port with an address opens only on the pod's node.
        let address = match host_ip.trim_matches(['[', ']']) {
            "" => None,
            text => Some(text.parse::<IpAddr>().map_err(|_| {
                self.refusal(field, &format!("its host_ip {host_ip:?} is not an IP address"))
            })?),
        };
        let address = address.filter(|address| !address.is_unspecified());
        if let Some(address) = address {
            let is_bound = !self.is_global() && self.target.local_node.is_some();
            let follows_copies = is_bound && self.project.is_replicated()?;
            // Every node has the loopback addresses.
            if follows_copies && !address.is_loopback() {
                let reason = format!(
                    "only one machine has the address {address}, so the port could not follow a \
                     second copy; publish it on 127.0.0.1, or without an address"
                );
                return Err(self.refusal(field, &reason));
            }
            self.needs_local_node |= is_bound && !follows_copies;
            if follows_copies || self.target.local_node.is_none() {
                let text = format!("opens only on {address} of the node that runs the pod");
                self.warn(field, &text);
            }
        }

        // Any port of a range will do.
        let first = published.split('-').next().unwrap_or_default();
        let number = first.parse().ok();
        if number.is_none() && !published.is_empty() {
            self.omit(&format!("{field}.published"), "expected a port or a range");
        }

        let is_host_mode = mode == "host" || address.is_some();
        Ok(Port {
            target,
            published: number.unwrap_or(0),
            protocol: protocol(protocol_name),
            mode: if is_host_mode { PublishMode::Host(address) } else { PublishMode::Ingress },
        })
    }
}

/// Converts an image's `PORT[/PROTOCOL]`.
fn exposed_port(exposed: &str) -> Option<Port> {
    let (number, name) = exposed.split_once('/').unwrap_or((exposed, "tcp"));
    Some(Port { target: number.parse().ok()?, protocol: protocol(name), ..Port::default() })
}

fn protocol(name: &str) -> Protocol {
    match name {
        "udp" => Protocol::Udp,
        "sctp" => Protocol::Sctp,
        _ => Protocol::Tcp,
    }
}
