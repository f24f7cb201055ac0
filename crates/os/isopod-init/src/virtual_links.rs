//! Netlink requests that create bonds, bridges and VLANs, and attach their ports.

use std::io;

use isopod_init_config::network::{Bond, Bridge, Device, DeviceKind};
use isopod_netlink::{CREATE, Writer};

use crate::links::{
    IFF_UP, IFLA_IFNAME, IFLA_INFO_DATA, IFLA_INFO_KIND, IFLA_LINKINFO, IFLA_MTU, RTM_NEWLINK,
    link, request,
};

const IFLA_ADDRESS: u16 = 1;
const IFLA_LINK: u16 = 5;
const IFLA_MASTER: u16 = 10;
const IFLA_BOND_MODE: u16 = 1;
const IFLA_BOND_MIIMON: u16 = 3;
const IFLA_BOND_UPDELAY: u16 = 4;
const IFLA_BOND_DOWNDELAY: u16 = 5;
const IFLA_BOND_XMIT_HASH_POLICY: u16 = 14;
const IFLA_BOND_MIN_LINKS: u16 = 18;
const IFLA_BOND_AD_LACP_RATE: u16 = 21;
const IFLA_BR_FORWARD_DELAY: u16 = 1;
const IFLA_BR_STP_STATE: u16 = 5;
const IFLA_BR_PRIORITY: u16 = 6;
const IFLA_VLAN_ID: u16 = 1;
const BOND_MODE_8023AD: u8 = 4;

/// Creates a device, or sets the options of one that exists: loading the bonding driver creates
/// `bond0`. A VLAN needs the index of its parent.
pub(crate) fn create(device: &Device, parent: Option<u32>) -> io::Result<()> {
    let kind = match device.kind {
        DeviceKind::Bond(_) => "bond",
        DeviceKind::Bridge(_) => "bridge",
        DeviceKind::Vlan { .. } => "vlan",
    };
    request(RTM_NEWLINK, CREATE, &|writer| {
        link(writer, &device.name, 0);
        parent.into_iter().for_each(|index| writer.put_u32(IFLA_LINK, index));
        device.mac_address.iter().for_each(|octets| writer.put(IFLA_ADDRESS, octets));
        device.mtu.into_iter().for_each(|mtu| writer.put_u32(IFLA_MTU, mtu.into()));
        writer.nest(IFLA_LINKINFO, |writer| {
            writer.put_text(IFLA_INFO_KIND, kind);
            writer.nest(IFLA_INFO_DATA, |writer| match &device.kind {
                DeviceKind::Bond(bond) => put_bond(writer, bond),
                DeviceKind::Bridge(bridge) => put_bridge(writer, bridge),
                DeviceKind::Vlan { id, .. } => writer.put(IFLA_VLAN_ID, &id.to_ne_bytes()),
            });
        });
    })
}

/// Makes a device a port of a bond or bridge. It is taken down first, as a bond demands.
pub(crate) fn attach_port(name: &str, controller: u32) -> io::Result<()> {
    request(RTM_NEWLINK, 0, &|writer| {
        writer.raw(&[0, 0, 0, IFF_UP].map(u32::to_ne_bytes).concat());
        writer.put_text(IFLA_IFNAME, name);
    })?;
    request(RTM_NEWLINK, 0, &|writer| {
        link(writer, name, 0);
        writer.put_u32(IFLA_MASTER, controller);
    })
}

/// Writes the options that apply. The kernel refuses the others.
fn put_bond(writer: &mut Writer, bond: &Bond) {
    writer.put(IFLA_BOND_MODE, &[bond.mode]);
    writer.put(IFLA_BOND_XMIT_HASH_POLICY, &[bond.hash_policy]);
    if bond.monitor_ms > 0 {
        writer.put_u32(IFLA_BOND_MIIMON, bond.monitor_ms);
        writer.put_u32(IFLA_BOND_UPDELAY, bond.up_delay_ms);
        writer.put_u32(IFLA_BOND_DOWNDELAY, bond.down_delay_ms);
    }
    if bond.mode == BOND_MODE_8023AD {
        writer.put_u32(IFLA_BOND_MIN_LINKS, bond.min_links);
        writer.put(IFLA_BOND_AD_LACP_RATE, &[bond.lacp_rate]);
    }
}

fn put_bridge(writer: &mut Writer, bridge: &Bridge) {
    writer.put_u32(IFLA_BR_STP_STATE, bridge.stp.into());
    if let Some(delay_ms) = bridge.forward_delay_ms {
        // The unit is a hundredth of a second.
        writer.put_u32(IFLA_BR_FORWARD_DELAY, delay_ms / 10);
    }
    if let Some(priority) = bridge.priority {
        writer.put(IFLA_BR_PRIORITY, &priority.to_ne_bytes());
    }
}
