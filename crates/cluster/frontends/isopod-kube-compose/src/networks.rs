//! A service's networks, names and published ports.

use std::net::IpAddr;

use isopod_compose::{Node, container_name};
use isopod_kube_workload::{Attachment, Mode, Port, Protocol, PublishMode, Workload, object_name};

use crate::{Converter, is_on, text};

/// The settings of an attachment that a pod cannot have.
const FIXED_ADDRESSING: [&str; 6] = [
    "ipv4_address",
    "ipv6_address",
    "link_local_ips",
    "mac_address",
    "interface_name",
    "driver_opts",
];

impl Converter<'_> {
    pub(crate) fn add_networks(&mut self, workload: &mut Workload) {
        let service = self.service;
        workload.host_network = self.text("network_mode") == "host";
        if self.text("network_mode") == "none" {
            let network = format!("none-{}", service.name);
            workload.networks.push(Attachment { network, aliases: Vec::new(), internal: true });
        }
        for (key, settings) in service.references("networks") {
            let attachment = self.attachment(key, settings);
            workload.networks.push(attachment);
        }
        // A server that binds to its own name must find its own address there, not the virtual IP.
        let hostname = &mut workload.container.hostname;
        if hostname.is_empty()
            && workload.mode == Mode::Replicated(1)
            && !workload.host_network
            && object_name(&service.name) == service.name
        {
            hostname.clone_from(&service.name);
        }
        if workload.host_network {
            return;
        }
        for (index, port) in service.items("ports").iter().enumerate() {
            workload.ports.extend(self.port(index, port));
        }
        for exposed in self.exposed_ports() {
            let (number, name) = exposed.split_once('/').unwrap_or((&exposed, "tcp"));
            let port = |target| Port { target, protocol: protocol(name), ..Port::default() };
            workload.ports.extend(number.parse().map(port));
        }
    }

    fn attachment(&mut self, key: &str, settings: &Node) -> Attachment {
        let field = format!("networks.{key}");
        for name in FIXED_ADDRESSING.iter().filter(|name| settings.get(name).is_some()) {
            self.omit(
                &format!("{field}.{name}"),
                "a pod has one interface, with a changing address",
            );
        }
        let network = self.project.networks.get(key);
        if network.is_some_and(|network| is_on(network, "external")) {
            self.warn(
                &field,
                "is external, but on a cluster it connects only this namespace's services",
            );
        }
        match network.map_or("", |network| text(network, "driver")) {
            "" | "bridge" | "overlay" => {}
            driver => self.omit(&field, &format!("pods use the cluster's network, not {driver}")),
        }
        if network.is_some_and(|network| network.at("ipam.config").is_some()) {
            self.omit(
                &field,
                "its subnets have no effect: addresses come from the cluster's range",
            );
        }
        let listed = settings.get("aliases").map(Node::items).unwrap_or_default();
        let mut aliases = Vec::from_iter(listed.iter().filter_map(Node::as_str).map(str::to_owned));
        aliases.extend(self.service.text("hostname").map(str::to_owned));
        if self.service.scale() == 1 {
            aliases.push(container_name(self.project, self.service, 1));
        }
        for link in self.project.services.values().flat_map(|other| other.words("links")) {
            let own = link.split_once(':').filter(|(name, _)| *name == self.service.name);
            aliases.extend(own.map(|(_, alias)| alias.to_owned()));
        }
        let internal = network.is_some_and(|network| is_on(network, "internal"));
        Attachment { network: key.to_owned(), aliases, internal }
    }

    fn port(&mut self, index: usize, node: &Node) -> Option<Port> {
        let field = format!("ports[{index}]");
        let target = node.get("target").and_then(Node::as_int)?.try_into().ok()?;
        let first = text(node, "published").split('-').next().unwrap_or_default();
        let address =
            text(node, "host_ip").parse::<IpAddr>().ok().filter(|it| !it.is_unspecified());
        let is_host_mode = text(node, "mode") == "host" || address.is_some();
        // An address belongs to one machine, and a loopback port must not open on all of them.
        if let Some(address) = address {
            self.needs_local_node |= self.text("deploy.mode") != "global";
            if self.target.local_node.is_none() {
                self.warn(
                    &field,
                    &format!("opens only on {address} of the node that runs the pod"),
                );
            }
        }
        Some(Port {
            target,
            published: first.parse().unwrap_or(0),
            protocol: protocol(text(node, "protocol")),
            mode: if is_host_mode { PublishMode::Host(address) } else { PublishMode::Ingress },
        })
    }
}

fn protocol(name: &str) -> Protocol {
    match name {
        "udp" => Protocol::Udp,
        "sctp" => Protocol::Sctp,
        _ => Protocol::Tcp,
    }
}
