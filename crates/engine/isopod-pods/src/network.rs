//! The built-in pod network: the bridge `cni0`, its addresses and host ports.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, Weak};

use isopod_engine::{Engine, Error, ErrorKind, Result, SubnetAddress};
use isopod_network::{
    Attachment, Bridge, ContainerPort, GatewayMode, HostNetwork, Mac, Namespace, Publication,
    PublishRequest, Subnet, Watch, Zone,
};
use serde::{Deserialize, Serialize};

use crate::Sandbox;

const BRIDGE: &str = "cni0";

/// The settings of the pod network, and the journal's record `pod-network`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkConfig {
    /// This node's pod CIDRs, one for each family.
    pub node: Vec<Subnet>,
    /// The pod CIDRs of the whole cluster.
    pub cluster: Vec<Subnet>,
    /// The MTU of the bridge and of new pods; 1500 by default.
    pub mtu: Option<u32>,
    /// Whether pods wait for a CNI plugin instead of using the bridge.
    pub requires_cni: bool,
}

/// The bridge and its rules, in a table apart from Docker's networks.
#[derive(Debug)]
pub(crate) struct Network {
    host_network: HostNetwork,
    bridge: Bridge,
}

impl Network {
    /// Creates or repairs the bridge and the rules for the sandboxes that are ready.
    pub(crate) fn open(
        engine: &Engine,
        settings: &NetworkConfig,
        all: &[Arc<Sandbox>],
    ) -> Result<Arc<Self>> {
        enable_bridge_netfilter();
        let config = engine.config();
        // The bridge is the node's, whichever data root has pods on it.
        let host_network =
            HostNetwork::new("pods", "isopod-pods", config.exec_root.join("pod-network"))
                .with_firewall_mode(config.network.firewall_mode)
                .for_cluster(settings.cluster.clone());
        let bridge = Bridge {
            // Other CIDRs make it another network, whose old bridge `reconcile` removes.
            network_id: Vec::from_iter(settings.node.iter().map(Subnet::to_string)).join(","),
            addresses: settings.node.iter().map(gateway).collect(),
            mtu: settings.mtu,
            icc: true,
            zone: Zone {
                bridge: BRIDGE.into(),
                subnets: settings.node.clone(),
                internal: false,
                egress: None,
                masquerade: true,
                source_v4: None,
                source_v6: None,
                gateway_v4: GatewayMode::NatUnprotected,
                gateway_v6: GatewayMode::NatUnprotected,
            },
        };
        let ready = || all.iter().filter(|sandbox| sandbox.ready && sandbox.cni.is_none());
        let ports: BTreeMap<_, _> =
            ready().map(|one| (one.host_interface(), BRIDGE.into())).collect();
        let published: Vec<_> = ready().flat_map(|one| one.published.iter().copied()).collect();
        host_network.retake(&published);
        let bridges = std::slice::from_ref(&bridge);
        host_network.reconcile(bridges, bridges, &ports, &published)?;
        let network = Arc::new(Self { host_network, bridge });
        let watched = Arc::downgrade(&network);
        std::thread::spawn(move || {
            if let Err(error) = watch_rules(&watched) {
                tracing::warn!(%error, "cannot watch the pods' firewall rules");
            }
        });
        Ok(network)
    }

    /// Chooses a free address in each CIDR. Addresses rotate, so that connection tracking and
    /// stale endpoints do not lead to a new pod.
    pub(crate) fn allocate(&self, all: &[Arc<Sandbox>], cursor: &mut u128) -> Result<Vec<Subnet>> {
        let start = *cursor;
        let mut addresses = Vec::new();
        for cidr in &self.bridge.zone.subnets {
            // The network address, the gateway and the broadcast address are reserved.
            let size = (cidr.last() - cidr.first()).saturating_sub(2);
            let at = |turn: u128| cidr.with_address(cidr.with_bits(cidr.first() + 2 + turn % size));
            let is_free = |turn: &u128| !all.iter().any(|one| one.addresses.contains(&at(*turn)));
            let turn = (start..start.saturating_add(size)).find(is_free).ok_or_else(|| {
                Error::new(
                    ErrorKind::Conflict,
                    format!("no IP addresses available in range {cidr}"),
                )
            })?;
            *cursor = turn + 1;
            addresses.push(at(turn));
        }
        Ok(addresses)
    }

    /// Reserves the sandbox's host ports.
    pub(crate) fn take_ports(&self, sandbox: &Sandbox) -> Result<Vec<Publication>> {
        let requests = sandbox.config.ports.iter().map(|port| {
            let pairs = sandbox.addresses.iter().filter_map(|pod| {
                let any: IpAddr = if pod.is_v6() {
                    Ipv6Addr::UNSPECIFIED.into()
                } else {
                    Ipv4Addr::UNSPECIFIED.into()
                };
                let host = port.host_ip.unwrap_or(any);
                (host.is_ipv6() == pod.is_v6()).then_some((host, pod.address()))
            });
            PublishRequest {
                addresses: pairs.collect(),
                host_ports: Some(port.host_port..=port.host_port),
                port: ContainerPort { port: port.container_port, protocol: port.protocol },
            }
        });
        Ok(self.host_network.ports.take(&requests.collect::<Vec<_>>())?)
    }

    /// Gives the namespace its `eth0`, unless its pod group has one, and publishes the host ports.
    pub(crate) fn attach(&self, sandbox: &Sandbox, namespace: &Namespace) -> Result<()> {
        let gateways = self.bridge.addresses.iter().map(Subnet::address).collect();
        let attachment = with_subnets(attachment(sandbox, "eth0"), &sandbox.swarm.addresses);
        let attachment = Attachment { gateways, ..attachment };
        if sandbox.founder.is_none() {
            self.host_network.attach(namespace, &self.bridge, &attachment)?;
        }
        Ok(self.host_network.publish(&sandbox.published)?)
    }

    /// Moves the sandbox's interface, without its default route, to another namespace.
    pub(crate) fn lend(
        &self,
        sandbox: &Sandbox,
        namespace: &Namespace,
        name: &str,
        leased: &[SubnetAddress],
    ) -> Result<()> {
        self.host_network.detach(&sandbox.host_interface())?;
        let attachment = with_subnets(attachment(sandbox, name), leased);
        Ok(self.host_network.attach(namespace, &self.bridge, &attachment)?)
    }

    /// Withdraws and frees the host ports, as far as they were taken.
    pub(crate) fn release_ports(&self, sandbox: &Sandbox) -> Result<()> {
        self.host_network.withdraw(&sandbox.published)?;
        self.host_network.ports.release(&sandbox.published);
        Ok(())
    }

    /// Removes the sandbox's interface, if it has one.
    pub(crate) fn detach(&self, sandbox: &Sandbox) -> Result<()> {
        Ok(self.host_network.detach(&sandbox.host_interface())?)
    }
}

/// Returns the node's address in a pod CIDR.
pub(crate) fn gateway(cidr: &Subnet) -> Subnet {
    cidr.with_address(cidr.with_bits(cidr.first() + 1))
}

/// Describes a sandbox's interface, without a default route.
pub(crate) fn attachment(sandbox: &Sandbox, name: &str) -> Attachment {
    // A MAC address that follows from the IP address keeps neighbours' caches right.
    let mac = match sandbox.addresses.first().map(Subnet::address) {
        Some(IpAddr::V4(address)) => Mac::of_address(address),
        _ => Mac::local(isopod_base::id::random_bytes()),
    };
    Attachment {
        host_name: sandbox.host_interface(),
        name: name.to_owned(),
        mac,
        addresses: sandbox.addresses.clone(),
        gateways: Vec::new(),
    }
}

/// Puts subnet addresses before the pod's, for programs that take an interface's first address.
fn with_subnets(mut attachment: Attachment, leased: &[SubnetAddress]) -> Attachment {
    attachment.addresses.splice(..0, leased.iter().map(|own| own.address));
    attachment
}

/// Services and NetworkPolicy need bridged packets to pass netfilter.
fn enable_bridge_netfilter() {
    let directory = std::path::Path::new("/proc/sys/net/bridge");
    if !directory.exists() {
        // The warning below covers a module that does not load.
        let _ = std::process::Command::new("modprobe").arg("br_netfilter").output();
    }
    // A kernel without IPv6 lacks this one.
    let _ = std::fs::write(directory.join("bridge-nf-call-ip6tables"), "1");
    if let Err(error) = std::fs::write(directory.join("bridge-nf-call-iptables"), "1") {
        tracing::warn!(%error, "no br_netfilter: NetworkPolicy does not apply between this node's pods");
    }
}

/// Restores the rules after a reload of the host's firewall.
fn watch_rules(network: &Weak<Network>) -> isopod_network::Result<()> {
    let watch = Watch::open()?;
    loop {
        let changed = watch.wait()?;
        let Some(network) = network.upgrade() else { return Ok(()) };
        if changed && let Err(error) = network.host_network.repair() {
            tracing::error!(error = %isopod_base::chain(&error), "cannot restore the pods' rules");
        }
    }
}
