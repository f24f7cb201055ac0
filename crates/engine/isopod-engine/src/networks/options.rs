//! Settings of the engine that concern its networks.

use isopod_network::pools::{Pool, default_pools};
use isopod_network::{FirewallMode, Subnet};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The defaults for networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkOptions {
    /// Ranges that subnets are cut from.
    pub pools: Vec<Pool>,
    /// Whether there is a default network.
    pub default_bridge: bool,
    /// Interface of the default network's bridge, made by somebody else.
    pub bridge_name: Option<String>,
    /// Address and subnet of the default network's bridge.
    pub bridge_address: Option<Subnet>,
    /// Likewise in IPv6.
    pub bridge_address_v6: Option<Subnet>,
    /// The part of the default network's subnet that is given out.
    pub fixed_range: Option<Subnet>,
    /// Likewise in IPv6.
    pub fixed_range_v6: Option<Subnet>,
    /// Gateway of containers on the default network.
    pub default_gateway: Option<IpAddr>,
    /// Likewise in IPv6.
    pub default_gateway_v6: Option<IpAddr>,
    /// Whether the default network has IPv6.
    pub ipv6: bool,
    /// Largest packet on the default network.
    pub mtu: Option<u32>,
    /// Whether containers of the default network may speak with each other.
    pub icc: bool,
    /// Whether the default network's source addresses are changed to the host's.
    pub masquerade: bool,
    /// The default host address for published ports.
    pub host_binding: Option<IpAddr>,
    /// Name servers of containers that name none.
    pub dns: Vec<String>,
    /// Likewise options of the resolver.
    pub dns_options: Vec<String>,
    /// Likewise search domains.
    pub dns_search: Vec<String>,
    /// The addresses of `host-gateway`; by default the default network's gateway.
    pub host_gateways: Vec<IpAddr>,
    /// Options of new networks that do not set them, by driver.
    pub driver_options: BTreeMap<String, BTreeMap<String, String>>,
    /// The treatment of the host's firewall.
    pub firewall_mode: FirewallMode,
    /// Whether the host forwards others' IPv6 packets too, once a network has turned forwarding on.
    pub forwards_all_ipv6: bool,
    /// Whether a port published on all addresses is proxied from IPv6 to an IPv4-only container.
    pub userland_proxy: bool,
}

impl NetworkOptions {
    /// Whether ports are published on `[::]` for IPv4-only containers. Strict mode does not do so,
    /// because proxied connections bypass the host's forward chains.
    pub(super) fn proxies_ipv6(&self) -> bool {
        self.userland_proxy
            && self.firewall_mode == FirewallMode::Cooperative
            && std::path::Path::new("/proc/sys/net/ipv6").exists()
    }
}

impl Default for NetworkOptions {
    fn default() -> Self {
        Self {
            pools: default_pools(),
            default_bridge: true,
            bridge_name: None,
            bridge_address: None,
            bridge_address_v6: None,
            fixed_range: None,
            fixed_range_v6: None,
            default_gateway: None,
            default_gateway_v6: None,
            ipv6: false,
            mtu: None,
            icc: true,
            masquerade: true,
            host_binding: None,
            dns: Vec::new(),
            dns_options: Vec::new(),
            dns_search: Vec::new(),
            host_gateways: Vec::new(),
            driver_options: BTreeMap::new(),
            firewall_mode: FirewallMode::default(),
            forwards_all_ipv6: false,
            userland_proxy: true,
        }
    }
}
