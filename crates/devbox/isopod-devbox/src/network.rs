//! Forwarded ports and private networks.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};

use anyhow::{Context, Result, bail};
use isopod_vagrantfile::text;
use isopod_vm::{Forward, Protocol};

use crate::host::short_hash;
use crate::project::Machine;

/// A NIC on a private network.
pub(crate) struct Interface {
    pub(crate) address: Ipv4Addr,
    pub(crate) prefix: u32,
    pub(crate) mac: String,
    /// The name of its port on the project's switch.
    pub(crate) port: String,
    /// The part of that name which all ports of one network share.
    pub(crate) segment: String,
    pub(crate) is_configured: bool,
    /// Whether the network is for machines only, without the host.
    pub(crate) is_internal: bool,
}

/// Returns the private NICs. `type: "dhcp"` gets a fixed address from the machine's position.
pub(crate) fn interfaces(machine: &Machine<'_>) -> Result<Vec<Interface>> {
    let position = machine.project.names.iter().position(|name| *name == machine.name).unwrap_or(0);
    let mut interfaces = Vec::new();
    for network in
        machine.config.networks.iter().filter(|network| network.kind == "private_network")
    {
        let options = &network.options;
        let index = interfaces.len();
        let address = text(&options["ip"])
            .unwrap_or_else(|| format!("172.28.{}.{}", 128 + index, 3 + position));
        let address: Ipv4Addr = address
            .parse()
            .with_context(|| format!("the private address {address} is not IPv4"))?;
        let mask = text(&options["netmask"]).unwrap_or_else(|| "24".to_owned());
        let prefix = mask
            .parse()
            .or_else(|_| mask.parse().map(|mask: Ipv4Addr| mask.to_bits().count_ones()));
        let prefix = prefix
            .ok()
            .filter(|bits| (1..=32).contains(bits))
            .with_context(|| format!("invalid netmask {mask}"))?;
        let named =
            options["virtualbox__intnet"].as_str().or(options["libvirt__network_name"].as_str());
        let segment =
            named.map_or_else(|| (address.to_bits() >> (32 - prefix)).to_string(), str::to_owned);
        let segment = short_hash(&segment)[..6].to_owned();
        let port = format!("{}-{segment}-{index}", short_hash(&machine.name));
        let mac = text(&options["mac"]).filter(|mac| mac != "auto");
        let mac = parse_mac(&mac.unwrap_or_else(|| format!("52{}", &short_hash(&port)[..10])))?;
        interfaces.push(Interface {
            address,
            prefix,
            mac,
            port,
            segment,
            is_internal: text(&options["virtualbox__intnet"]).is_some()
                || options["libvirt__forward_mode"] == "veryisolated",
            is_configured: options["auto_config"] != false,
        });
    }
    Ok(interfaces)
}

/// Returns a MAC address with colons, as Linux prints it. VirtualBox writes it without.
pub(crate) fn parse_mac(text: &str) -> Result<String> {
    let digits = text.replace([':', '-'], "").to_lowercase();
    if digits.len() != 12 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        bail!("the MAC address {text} does not have twelve hexadecimal digits");
    }
    Ok(Vec::from_iter((0..6).map(|byte| &digits[2 * byte..][..2])).join(":"))
}

/// Chooses free host ports. The caller keeps other machines from starting until QEMU has bound them.
pub(crate) fn forwards(machine: &Machine<'_>) -> Result<Vec<Forward>> {
    let range = machine.config.vm.text("usable_port_range").unwrap_or_default();
    let (first, last) = range
        .split_once("..")
        .and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()))
        .unwrap_or((2200, 2250));
    let mut forwards: Vec<Forward> = Vec::new();
    let ports =
        machine.config.networks.iter().filter(|network| {
            network.kind == "forwarded_port" && network.options["disabled"] != true
        });
    // The engine chooses a container's SSH port.
    let ports = ports.filter(|port| !machine.is_container() || port.options["id"] != "ssh");
    for options in ports.map(|network| &network.options) {
        let port = |name: &str| options[name].as_u64().unwrap_or(0) as u16;
        let address = text(&options["host_ip"])
            .map_or(Ok(Ipv4Addr::LOCALHOST), |address| address.parse())
            .context("host_ip is not an IPv4 address")?;
        let protocol = if options["protocol"] == "udp" { Protocol::Udp } else { Protocol::Tcp };
        let is_free = |host: &SocketAddrV4| {
            let binds = if protocol == Protocol::Udp {
                UdpSocket::bind(host).is_ok()
            } else {
                TcpListener::bind(host).is_ok()
            };
            binds
                && !forwards
                    .iter()
                    .any(|forward| forward.protocol == protocol && forward.host == *host)
        };
        let may_move = options["auto_correct"].as_bool().unwrap_or(options["id"] == "ssh");
        let candidates = [port("host")].into_iter().chain((first..=last).filter(|_| may_move));
        let Some(host) = candidates.map(|port| SocketAddrV4::new(address, port)).find(is_free)
        else {
            bail!(
                "the host port {} is in use or privileged: choose another, or add `auto_correct: true`",
                port("host")
            );
        };
        machine.say(&format!("Forwarding {host} to the guest's port {}", port("guest")));
        forwards.push(Forward { protocol, host, guest_port: port("guest") });
    }
    Ok(forwards)
}
