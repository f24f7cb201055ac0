//! Static settings of network interfaces, which the `network` unit reads when it starts.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// [`Settings`] as JSON. The file is written at every boot, for the init of the same release.
pub const NETWORK_SETTINGS: &str = "/run/isopod/network.json";

/// Exists once units that wait for the network may start.
pub const READY_FILE: &str = "/run/isopod/network-ready";

/// The NTP servers of the last DHCP lease that named any, one a line.
pub const DHCP_TIME_SERVERS: &str = "/run/isopod/ntp-servers";

/// Exists once units are responsible for the clock. Until then, each DHCP lease sets it.
pub const CLOCK_HANDED_OVER: &str = "/run/isopod/clock-handed-over";

/// Holds a file for each device that has been set up, with the path of the file that applies to it.
/// That of a device without settings is empty.
pub const DEVICE_SOURCES: &str = "/run/isopod/network-devices";

/// The settings of all devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The devices to create.
    pub devices: Vec<Device>,
    /// The first profile that matches a device applies to it.
    pub profiles: Vec<Profile>,
}

/// The addresses of the devices that match, and their place among the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Profile {
    /// The devices, and their addresses.
    pub interface: Interface,
    /// Whether bonds, bridges and VLANs are left out even if their names match.
    pub hardware_only: bool,
    /// The bond or bridge of which they are ports.
    pub controller: Option<String>,
    /// The names of the VLANs on them.
    pub vlans: Vec<String>,
    /// Whether they have no IPv6 at all, not even a link-local address.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disable_ipv6: bool,
}

/// A bond, bridge or VLAN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Device {
    /// The file that the settings come from.
    pub source: String,
    /// The device's name.
    pub name: String,
    /// Its type and options.
    pub kind: DeviceKind,
    /// The MAC address. The default is that of a port or the parent.
    pub mac_address: Option<[u8; 6]>,
    /// The MTU in bytes.
    pub mtu: Option<u16>,
}

/// The type and options of a [`Device`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeviceKind {
    /// A bond.
    Bond(Bond),
    /// A bridge.
    Bridge(Bridge),
    /// An 802.1Q VLAN.
    Vlan {
        /// The tag.
        id: u16,
        /// The device that carries it, unless a [`Profile`] lists the VLAN.
        parent: Option<String>,
    },
}

/// The options of a bond, with the kernel's numbers for choices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Bond {
    /// `mode`.
    pub mode: u8,
    /// `xmit_hash_policy`.
    pub hash_policy: u8,
    /// `lacp_rate`.
    pub lacp_rate: u8,
    /// `min_links`.
    pub min_links: u32,
    /// `miimon`: the time between checks of the ports' carriers. 0 turns them off.
    pub monitor_ms: u32,
    /// `updelay`.
    pub up_delay_ms: u32,
    /// `downdelay`.
    pub down_delay_ms: u32,
}

/// The options of a bridge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Bridge {
    /// Whether the spanning tree protocol runs.
    pub stp: bool,
    /// The bridge's priority in that protocol.
    pub priority: Option<u16>,
    /// The time that a port spends listening, and then learning.
    pub forward_delay_ms: Option<u32>,
}

/// The settings of the Ethernet devices that match.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Interface {
    /// The file that the settings come from.
    pub source: String,
    /// Patterns of device names; none matches every device.
    pub names: Vec<String>,
    /// MAC addresses in lower case; none matches every device.
    pub mac_addresses: Vec<String>,
    /// Whether DHCPv4 runs.
    pub dhcp: bool,
    /// Whether DHCPv6 runs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dhcp6: bool,
    /// Static addresses.
    pub addresses: Vec<Prefix>,
    /// Static routes, including the default ones.
    pub routes: Vec<Route>,
    /// DNS servers, which come before those from DHCP.
    pub name_servers: Vec<IpAddr>,
    /// DNS search domains.
    pub search_domains: Vec<String>,
    /// The MTU in bytes.
    pub mtu: Option<u16>,
}

/// An address and the length of its network's prefix.
pub type Prefix = (IpAddr, u8);

/// A static route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The network that is reached.
    pub destination: Prefix,
    /// The next hop; none for a network on the link.
    pub gateway: Option<IpAddr>,
    /// The priority; lower ones are preferred.
    pub metric: Option<u32>,
}

impl Settings {
    /// Returns the bond, bridge or VLAN with this name.
    #[must_use]
    pub fn device(&self, name: &str) -> Option<&Device> {
        self.devices.iter().find(|device| device.name == name)
    }

    /// Returns the profile that applies to a device.
    #[must_use]
    pub fn profile(&self, name: &str, mac_address: &str) -> Option<&Profile> {
        // A created device borrows the MAC address of hardware, so only a name can select it.
        let is_hardware = self.device(name).is_none();
        let selects_created = |Profile { interface, hardware_only, controller, .. }: &Profile| {
            let is_by_name = !interface.names.is_empty() && interface.mac_addresses.is_empty();
            is_by_name && !hardware_only && controller.as_deref() != Some(name)
        };
        let mut matching =
            self.profiles.iter().filter(|profile| profile.interface.matches(name, mac_address));
        matching.find(|profile| is_hardware || selects_created(profile))
    }

    /// Returns the VLANs that a device carries.
    pub fn vlans_on(&self, name: &str, mac_address: &str) -> impl Iterator<Item = &Device> {
        let listed = self.profile(name, mac_address).map_or(&[][..], |profile| &profile.vlans);
        self.devices.iter().filter(move |device| match &device.kind {
            DeviceKind::Vlan { parent: Some(parent), .. } => parent == name,
            DeviceKind::Vlan { parent: None, .. } => listed.contains(&device.name),
            DeviceKind::Bond(_) | DeviceKind::Bridge(_) => false,
        })
    }
}

impl Interface {
    /// Tests whether the settings apply to a device.
    #[must_use]
    pub fn matches(&self, name: &str, mac_address: &str) -> bool {
        let has_name = |pattern: &String| crate::pattern::matches(pattern, name);
        (self.names.is_empty() || self.names.iter().any(has_name))
            && (self.mac_addresses.is_empty()
                || self.mac_addresses.iter().any(|own| own == mac_address))
    }
}
