//! The pod network between nodes: VXLAN, WireGuard or direct routes, and probes of its paths.
//!
//! Everything follows from the Node objects, so nodes exchange no other state. This crate talks to
//! the kernel and never to the API. Every call blocks.
//!
//! ```no_run
//! # use std::sync::Arc;
//! # use isopod_kube_network::NodeView;
//! # fn example(node: &NodeView, nodes: &[Arc<NodeView>]) -> std::io::Result<()> {
//! use isopod_kube_network::overlay::{Member, peers_among};
//! use isopod_kube_overlay::Backend;
//!
//! let own = Member::of(node).expect("a registered node");
//! let peers = peers_among(&own, nodes, &["10.42.0.0/16".parse().expect("a CIDR")]);
//! let unreachable = isopod_kube_overlay::connect(Backend::Vxlan, &own, &peers, &[])?;
//! # Ok(()) }
//! ```

pub mod diagnosis;
pub mod floating;
mod links;
mod ping;
pub mod probe;
mod routes;
mod routing;
pub mod wireguard;

use std::io;
use std::net::IpAddr;

pub use links::{interface_addresses, is_relevant_event, subscribe};
pub use routing::{connect, disconnect};

const ETHERNET_MTU: u32 = 1500;

/// The way in which pod traffic crosses nodes. The names are flannel's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// A VXLAN tunnel to each node.
    #[default]
    Vxlan,
    /// An encrypted tunnel to each node, which [`wireguard`] sets up.
    WireGuard,
    /// A route through each node, which must be on the same link.
    HostGateway,
    /// A CNI plugin does it.
    None,
}

impl std::str::FromStr for Backend {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name {
            "vxlan" => Ok(Self::Vxlan),
            "wireguard-native" => Ok(Self::WireGuard),
            "host-gw" => Ok(Self::HostGateway),
            "none" => Ok(Self::None),
            _ => Err("expected vxlan, wireguard-native, host-gw or none"),
        }
    }
}

impl Backend {
    /// Returns the MTU for the pods of a node: that of the interface with its address, less the
    /// tunnel's headers. A single node leaves room for them too, since others may join later.
    pub fn pod_mtu(self, node_address: IpAddr) -> io::Result<u32> {
        let link = links::Links::open()?.with_address(node_address)?;
        let link_mtu = link.filter(|link| !link.is_loopback).map_or(ETHERNET_MTU, |link| link.mtu);
        Ok(link_mtu.saturating_sub(self.overhead(node_address)))
    }

    /// Returns the bytes that are added to each packet: IP, UDP and the tunnel's headers.
    fn overhead(self, node_address: IpAddr) -> u32 {
        match self {
            Self::Vxlan if node_address.is_ipv6() => 70,
            Self::Vxlan => 50,
            Self::WireGuard => wireguard::OVERHEAD,
            Self::HostGateway | Self::None => 0,
        }
    }
}
