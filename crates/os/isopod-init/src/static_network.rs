//! Static addresses, routes and name servers, and bonds, bridges and VLANs, for the `network` unit.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use isopod_init_config::RESOLV_CONF;
use isopod_init_config::network::{
    DEVICE_SOURCES, Device, DeviceKind, Interface, NETWORK_SETTINGS, Settings,
};

use crate::boot::sorted_entries;
use crate::console::{report, say};
use crate::{dhcp6, links, predictable_names, resolver, virtual_links};

const DEVICES: &str = "/sys/class/net";
/// Holds a file for each device on which the settings have turned IPv6 off.
const IPV6_DISABLED: &str = "/run/isopod/ipv6-disabled";

/// The settings of all interfaces, and the name servers of those that were found.
#[derive(Default)]
pub(crate) struct StaticNetwork {
    settings: Settings,
    /// The devices that have been set up.
    links: Vec<Link>,
    /// Lines for `resolv.conf`.
    pub(crate) resolver: String,
    pub(crate) has_address: bool,
    /// The clients of the devices on which DHCPv6 runs.
    pub(crate) dhcp6: Vec<dhcp6::Client>,
}

/// An Ethernet device.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) name: String,
    pub(crate) index: u32,
    /// The address that files match: a bond overwrites those of its ports.
    own_mac_address: String,
}

impl StaticNetwork {
    /// Reads the settings, and creates the bonds and bridges.
    pub(crate) fn load() -> Result<Self> {
        let Ok(text) = fs::read(NETWORK_SETTINGS) else { return Ok(Self::default()) };
        let settings: Settings = serde_json::from_slice(&text).context(NETWORK_SETTINGS)?;
        for device in &settings.devices {
            if !matches!(device.kind, DeviceKind::Vlan { .. }) {
                create(device, None);
            }
        }
        Ok(Self { settings, ..Self::default() })
    }

    /// Sets up the devices that have appeared, and returns those on which DHCP is to run.
    pub(crate) fn scan(&mut self) -> Vec<Link> {
        let mut dynamic = Vec::new();
        // Setting up a device can create VLANs.
        while let Some(link) = self.next_link() {
            self.resolve_predictable_names(&link);
            if self.configure(&link) {
                dynamic.push(link.clone());
            }
            for vlan in self.settings.vlans_on(&link.name, &link.own_mac_address) {
                create(vlan, Some(link.index));
            }
            self.links.push(link);
        }
        dynamic
    }

    /// Reports the settings that match none of the present devices.
    pub(crate) fn report_unused(&self) {
        for interface in self.settings.profiles.iter().map(|profile| &profile.interface) {
            if !self.links.iter().any(|link| interface.matches(&link.name, &link.own_mac_address)) {
                say(&format!("{} matches no network device so far", interface.source));
            }
        }
    }

    /// Returns a device that is not set up yet. Hardware comes first, because it gives a bond its
    /// address. Other programs' bridges and veths are left alone.
    fn next_link(&self) -> Option<Link> {
        let hardware =
            sorted_entries(DEVICES).into_iter().filter(|path| path.join("device").exists());
        let created = self.settings.devices.iter().map(|device| directory(&device.name));
        let is_new = |path: &PathBuf| !self.links.iter().any(|link| path.ends_with(&link.name));
        hardware.chain(created).filter(is_new).find_map(|path| Link::at(&path))
    }

    /// Makes the settings that name a device as udev would, such as `ens3`, apply to it.
    fn resolve_predictable_names(&mut self, link: &Link) {
        let names = predictable_names::of(Path::new("/sys"), &link.name, &link.own_mac_address);
        for interface in self.settings.profiles.iter_mut().map(|profile| &mut profile.interface) {
            let is_selected =
                names.iter().any(|name| interface.matches(name, &link.own_mac_address));
            if is_selected && !interface.names.is_empty() {
                interface.names.push(link.name.clone());
            }
        }
        for device in &mut self.settings.devices {
            if let DeviceKind::Vlan { parent: Some(parent), .. } = &mut device.kind
                && names.contains(parent)
            {
                parent.clone_from(&link.name);
            }
        }
    }

    /// Configures a device, and returns whether DHCP is to run on it.
    fn configure(&mut self, link: &Link) -> bool {
        let name = &link.name;
        let profile = self.settings.profile(name, &link.own_mac_address).cloned();
        let source = profile.as_ref().map_or("", |profile| &profile.interface.source);
        report(record(DEVICE_SOURCES, name, source).context(DEVICE_SOURCES));

        // This precedes bringing the device up, which would give it a link-local address.
        let is_disabled = profile.as_ref().is_some_and(|profile| profile.disable_ipv6);
        let switched = if is_disabled { disable_ipv6(name) } else { restore_ipv6(name) };
        report(switched.with_context(|| format!("cannot switch IPv6 on {name}")));

        let Some(profile) = profile else {
            report(links::set_up(name, None).with_context(|| format!("cannot bring up {name}")));
            return self.settings.device(name).is_none();
        };
        let interface = &profile.interface;
        let failed = |what: &str| format!("{}: cannot {what} {name}", interface.source);

        if let Some(controller) = &profile.controller {
            report(attach(link, controller).with_context(|| failed(&format!("give {controller}"))));
        }
        report(links::set_up(name, None).with_context(|| failed("bring up")));
        if interface.mtu.is_some() {
            report(links::set_up(name, interface.mtu).with_context(|| failed("set the MTU of")));
        }
        if !interface.dhcp {
            // DHCP ran before the settings could be read.
            links::flush_addresses(link.index);
        }
        self.add_addresses(link, interface);
        self.dhcp6.extend(interface.dhcp6.then(|| dhcp6::Client::start(link)));
        interface.dhcp
    }

    fn add_addresses(&mut self, Link { name, index, .. }: &Link, interface: &Interface) {
        let failed = |what: &str| format!("{}: cannot set {what} on {name}", interface.source);
        for &(address, length) in &interface.addresses {
            let added = links::add_static_address(*index, (address, length));
            if added.is_ok() {
                say(&format!("{name} has address {address}/{length}"));
                self.has_address = true;
            }
            report(added.with_context(|| failed(&address.to_string())));
        }
        for route in &interface.routes {
            report(links::add_static_route(*index, route).with_context(|| failed("a route")));
        }

        for server in &interface.name_servers {
            self.resolver += &format!("nameserver {server}\n");
        }
        if !interface.search_domains.is_empty() {
            self.resolver += &format!("search {}\n", interface.search_domains.join(" "));
        }
        if !self.resolver.is_empty() {
            let text = |_: &str| Ok(format!("{}{}", self.resolver, dhcp6::resolver_lines()));
            report(resolver::update(text).context(RESOLV_CONF));
        }
    }
}

impl Link {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::at(&directory(name))
    }

    fn at(path: &Path) -> Option<Self> {
        let own_mac_address =
            attribute(path, "bonding_slave/perm_hwaddr").or_else(|| attribute(path, "address"))?;
        let name = path.file_name()?.to_str()?.to_owned();
        let link = Self { name, index: attribute(path, "ifindex")?.parse().ok()?, own_mac_address };
        link.mac_address().map(|_| link)
    }

    /// Returns the present MAC address. That of a bond or bridge changes with its ports.
    pub(crate) fn mac_address(&self) -> Option<[u8; 6]> {
        let text = attribute(&directory(&self.name), "address")?;
        isopod_base::hex::decode(&text.replace(':', ""))?.try_into().ok()
    }
}

/// Creates a device, unless an earlier run of this unit has brought it up.
fn create(device: &Device, parent: Option<u32>) {
    let flags = attribute(&directory(&device.name), "flags");
    let flags = flags.and_then(|text| u32::from_str_radix(text.trim_start_matches("0x"), 16).ok());
    if flags.is_none_or(|flags| flags & links::IFF_UP == 0) {
        let failed = || format!("{}: cannot create {}", device.source, device.name);
        report(virtual_links::create(device, parent).with_context(failed));
    }
}

/// Makes a device a port, unless it is one already.
fn attach(port: &Link, controller: &str) -> Result<()> {
    let controller = Link::at(&directory(controller)).context("it does not exist")?;
    if attribute(&directory(&port.name), "master/ifindex") != Some(controller.index.to_string()) {
        virtual_links::attach_port(&port.name, controller.index)?;
    }
    Ok(())
}

fn disable_ipv6(name: &str) -> io::Result<()> {
    // A kernel without IPv6 has no such switch, and needs none.
    if !Path::new("/proc/sys/net/ipv6").exists() {
        return Ok(());
    }
    record(IPV6_DISABLED, name, "")?;
    fs::write(ipv6_switch(name), "1")
}

/// Undoes [`disable_ipv6`]. A switch that `sysctl.d` has set is left alone.
fn restore_ipv6(name: &str) -> io::Result<()> {
    match fs::remove_file(Path::new(IPV6_DISABLED).join(name)) {
        Ok(()) => fs::write(ipv6_switch(name), "0"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

fn ipv6_switch(name: &str) -> String {
    format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6")
}

/// Writes a device's file in one of the directories below `/run`.
fn record(directory: &str, name: &str, text: &str) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    fs::write(Path::new(directory).join(name), text)
}

fn directory(name: &str) -> PathBuf {
    Path::new(DEVICES).join(name)
}

fn attribute(directory: &Path, name: &str) -> Option<String> {
    Some(fs::read_to_string(directory.join(name)).ok()?.trim().to_owned())
}
