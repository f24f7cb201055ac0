//! Static settings of Ethernet devices, from systemd.network(5) and nm-settings-keyfile(5).
//!
//! Both readers return the settings and the keys that they ignore. An error means that the file
//! cannot be applied at all, because it would then configure the wrong device or half a bond.

mod error;
mod topology;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use isopod_init_config::network::{Prefix, Profile, Route};

use self::error::NetworkError;
pub use self::topology::read_network;
use crate::syntax::{Assignment, parse};
use crate::values::boolean;

fn networkd_profile(text: &str) -> Result<(Profile, Vec<String>), NetworkError> {
    let mut profile = Profile::default();
    let mut ignored = Vec::new();
    let mut has_match = false;

    // `[Route]` may be repeated, so each section is parsed alone.
    let text = format!("\n{}", text.lines().map(str::trim).collect::<Vec<_>>().join("\n"));
    for section in text.split("\n[").skip(1) {
        let lines = parse(&format!("[{section}"))?;
        for line in &lines {
            let is_known = networkd_key(&mut profile, line).map_err(|error| error.in_line(line))?;
            ignored.extend((!is_known).then(|| ignored_key(line)));
            has_match |= line.section == "Match" && !line.value.is_empty();
        }
        if section.starts_with("Route]") {
            let value =
                |key| lines.iter().rfind(|line| line.key == key).map(|line| line.value.as_str());
            let route = route(value("Destination"), value("Gateway"), value("Metric"))?;
            profile.interface.routes.push(route);
        }
    }

    // networkd skips such a file too. Applied to every device, it would turn DHCP off on all.
    if !has_match {
        return Err(NetworkError::EmptyMatch);
    }
    Ok((without_addresses_if_port(profile, &mut ignored), ignored))
}

/// A port's traffic arrives at its bond or bridge, so an address on it would be dead.
fn without_addresses_if_port(mut profile: Profile, ignored: &mut Vec<String>) -> Profile {
    let interface = &mut profile.interface;
    if profile.controller.is_some() {
        if !interface.addresses.is_empty() || !interface.routes.is_empty() {
            ignored.push("the addresses and routes of a port are ignored".into());
        }
        interface.dhcp = false;
        interface.dhcp6 = false;
        interface.addresses.clear();
        interface.routes.clear();
    }
    profile
}

/// Applies a line of a `.network` file, and returns whether it is supported.
fn networkd_key(profile: &mut Profile, line: &Assignment) -> Result<bool, NetworkError> {
    let interface = &mut profile.interface;
    let value = line.value.as_str();
    let words = value.split_whitespace();
    match (line.section.as_str(), line.key.as_str()) {
        ("Match", "Name") if !value.starts_with('!') => {
            interface.names.extend(words.map(Into::into))
        }
        ("Match", "MACAddress" | "PermanentMACAddress") => {
            interface.mac_addresses.extend(words.map(str::to_lowercase));
        }
        ("Match", "Type") if value == "ether" => profile.hardware_only = true,
        ("Match", _) => return Err(NetworkError::NetworkdMatch),
        ("Network", "Bond" | "Bridge") => profile.controller = words.map(Into::into).next(),
        ("Network", "VLAN") => profile.vlans.extend(words.map(Into::into)),
        ("Link", "Unmanaged") if boolean(value)? => {}
        ("Link", "MTUBytes") => interface.mtu = Some(number(value)?),
        ("Network", "Description") | ("Route", "Destination" | "Gateway" | "Metric") => {}
        ("Network", "DHCP") if matches!(value, "ipv4" | "ipv6") => {
            (interface.dhcp, interface.dhcp6) = (value == "ipv4", value == "ipv6");
        }
        ("Network", "DHCP") => {
            interface.dhcp = value == "both" || boolean(value)?;
            interface.dhcp6 = interface.dhcp;
        }
        ("Network" | "Address", "Address") => interface.addresses.push(prefix(value)?),
        ("Network", "Gateway") => interface.routes.push(route(None, Some(value), None)?),
        ("Network", "DNS") => {
            interface.name_servers.extend(words.map(address).collect::<Result<Vec<_>, _>>()?);
        }
        ("Network", "Domains") if !value.contains('~') => {
            interface.search_domains.extend(words.map(Into::into));
        }
        // Every gateway counts as on the link.
        ("Route", "GatewayOnLink") => {}
        ("Route", _) => return Err(NetworkError::RouteKey),
        _ => return Ok(false),
    }
    Ok(true)
}

fn keyfile_profile(lines: &[Assignment]) -> Result<(Profile, Vec<String>), NetworkError> {
    let mut profile = Profile::default();
    profile.interface.dhcp = true;
    let mut ignored = Vec::new();
    for line in lines {
        let is_known = keyfile_key(&mut profile, line).map_err(|error| error.in_line(line))?;
        ignored.extend((!is_known).then(|| ignored_key(line)));
    }
    Ok((without_addresses_if_port(profile, &mut ignored), ignored))
}

/// Applies a line of a keyfile, and returns whether it is supported.
fn keyfile_key(profile: &mut Profile, line: &Assignment) -> Result<bool, NetworkError> {
    let interface = &mut profile.interface;
    let value = line.value.as_str();
    let items = || value.split([';', ',']).map(str::trim).filter(|item| !item.is_empty());

    // Addresses and routes are numbered: `address1`, `route2`.
    let key = line.key.trim_end_matches(|letter: char| letter.is_ascii_digit());
    match (line.section.as_str(), key) {
        _ if value.is_empty() => {}
        ("connection", "id" | "uuid") => {}
        ("connection", "type") if matches!(value, "ethernet" | "802-3-ethernet") => {
            profile.hardware_only = true;
        }
        ("connection", "type") => {
            return Err(NetworkError::ConnectionType);
        }
        ("connection", "master" | "controller") => profile.controller = Some(value.into()),
        // The controller has the type, and all ports are always attached.
        ("connection", "slave-type" | "port-type" | "autoconnect-slaves" | "autoconnect-ports") => {
        }
        ("connection", "autoconnect") if boolean(value)? => {}
        ("connection", "autoconnect") => return Err(NetworkError::NoAutoconnect),
        ("connection" | "match", "interface-name") => {
            interface.names.extend(items().map(Into::into))
        }
        ("match", _) => return Err(NetworkError::KeyfileMatch),
        ("ethernet" | "802-3-ethernet", "mac-address") => {
            interface.mac_addresses.push(value.to_lowercase());
        }
        ("ethernet" | "802-3-ethernet", "mtu") => interface.mtu = Some(number(value)?),
        ("ipv4", "method") if matches!(value, "auto" | "manual" | "disabled") => {
            interface.dhcp = value == "auto";
        }
        // Units wait for an IPv4 address in either case, and never for an IPv6 one.
        ("ipv4", "may-fail") => _ = boolean(value)?,
        ("ipv6", "may-fail") if boolean(value)? => {}
        ("ipv6", "addr-gen-mode") if matches!(value, "eui64" | "0") => {}
        // The kernel takes addresses from router advertisements by itself.
        ("ipv6", "method")
            if matches!(value, "auto" | "dhcp" | "manual" | "ignore" | "disabled") =>
        {
            interface.dhcp6 = value == "dhcp";
            profile.disable_ipv6 = value == "disabled";
        }
        ("ipv4" | "ipv6", "address" | "addresses") => {
            let mut items = items();
            interface.addresses.push(prefix(items.next().unwrap_or_default())?);
            for gateway in items {
                interface.routes.push(route(None, Some(gateway), None)?);
            }
        }
        ("ipv4" | "ipv6", "gateway") => interface.routes.push(route(None, Some(value), None)?),
        ("ipv4" | "ipv6", "route") => {
            let mut items = value.split(',').map(|item| Some(item).filter(|item| !item.is_empty()));
            let mut next = || items.next().flatten();
            interface.routes.push(route(next(), next(), next())?);
        }
        ("ipv4" | "ipv6", "dns") => {
            interface.name_servers.extend(items().map(address).collect::<Result<Vec<_>, _>>()?);
        }
        ("ipv4" | "ipv6", "dns-search") => interface.search_domains.extend(items().map(Into::into)),
        _ => return Ok(false),
    }
    Ok(true)
}

fn route(
    destination: Option<&str>,
    gateway: Option<&str>,
    metric: Option<&str>,
) -> Result<Route, NetworkError> {
    let gateway = gateway.map(address).transpose()?;
    let destination = match (destination, gateway) {
        (Some(destination), _) => prefix(destination)?,
        (None, Some(IpAddr::V4(_))) => (Ipv4Addr::UNSPECIFIED.into(), 0),
        (None, Some(IpAddr::V6(_))) => (Ipv6Addr::UNSPECIFIED.into(), 0),
        (None, None) => return Err(NetworkError::EmptyRoute),
    };
    let gateway = gateway.filter(|gateway| !gateway.is_unspecified());
    Ok(Route { destination, gateway, metric: metric.map(number).transpose()? })
}

fn prefix(text: &str) -> Result<Prefix, NetworkError> {
    let (host, length) =
        text.split_once('/').ok_or_else(|| NetworkError::MissingPrefixLength(text.into()))?;
    let host = address(host)?;
    match number(length)? {
        length if length <= if host.is_ipv4() { 32 } else { 128 } => Ok((host, length)),
        _ => Err(NetworkError::PrefixTooLong(text.into())),
    }
}

fn address(text: &str) -> Result<IpAddr, NetworkError> {
    text.parse().map_err(|_| NetworkError::Address(text.into()))
}

fn number<T: std::str::FromStr>(text: &str) -> Result<T, NetworkError> {
    text.parse().map_err(|_| NetworkError::Number(text.into()))
}

fn ignored_key(line: &Assignment) -> String {
    format!("[{}] {}={} is not supported and is ignored", line.section, line.key, line.value)
}

#[cfg(test)]
mod tests {
    use isopod_init_config::network::Interface;

    use super::*;

    type Outcome = Result<(Interface, Vec<String>), String>;

    fn read_networkd(text: &str) -> Outcome {
        let (profile, ignored) = networkd_profile(text).map_err(|error| error.to_string())?;
        Ok((profile.interface, ignored))
    }

    fn read_keyfile(text: &str) -> Outcome {
        let lines = parse(text).unwrap();
        let (profile, ignored) = keyfile_profile(&lines).map_err(|error| error.to_string())?;
        Ok((profile.interface, ignored))
    }

    #[test]
    fn both_formats_give_the_same_settings() {
        let networkd = "[Match]\nName=eth*\n[Network]\nAddress=10.0.2.50/24\nGateway=10.0.2.2\n\
            DNS=10.0.2.3 ::1\nLLDP=yes\n[Route]\nGateway=10.0.2.9\nDestination=10.9.0.0/16\n\
            [Route]\nDestination=10.8.0.0/16\nMetric=5";
        let keyfile = "[connection]\nid=a\ntype=ethernet\ninterface-name=eth*\n[ipv4]\n\
            method=manual\naddress1=10.0.2.50/24,10.0.2.2\ndns=10.0.2.3;::1;\n\
            route1=10.9.0.0/16,10.0.2.9\nroute2=10.8.0.0/16,,5";

        let (interface, ignored) = read_networkd(networkd).unwrap();
        assert_eq!(ignored, ["[Network] LLDP=yes is not supported and is ignored"]);
        assert_eq!(read_keyfile(keyfile), Ok((interface.clone(), Vec::new())));
        assert!(
            !interface.dhcp && interface.matches("eth1", "") && !interface.matches("wlan0", "")
        );
        assert_eq!(interface.addresses, [([10, 0, 2, 50].into(), 24)]);
        assert_eq!(interface.routes[0].destination, ([0, 0, 0, 0].into(), 0));
        assert_eq!(interface.routes[2].metric, Some(5));
    }

    #[test]
    fn each_version_of_dhcp_can_be_chosen() {
        let versions = |(interface, _): (Interface, _)| (interface.dhcp, interface.dhcp6);
        for (value, expected) in
            [("yes", (true, true)), ("ipv4", (true, false)), ("ipv6", (false, true))]
        {
            let text = format!("[Match]\nName=*\n[Network]\nDHCP={value}");
            assert_eq!(read_networkd(&text).map(versions), Ok(expected));
        }
        assert_eq!(read_keyfile("[ipv6]\nmethod=dhcp").map(versions), Ok((true, true)));
    }

    #[test]
    fn a_file_that_would_configure_the_wrong_thing_is_refused() {
        for text in [
            "[Match]\nDriver=e1000",
            "[Match]\nName=*\n[Network]\nAddress=1.2.3.4/33",
            "[Match]\nName=\n[Network]\nDNS=10.0.2.3",
            "# [Match]\n# Name=eth0",
        ] {
            assert!(read_networkd(text).is_err(), "{text}");
        }
        for text in ["[connection]\ntype=bond", "[ipv4]\ndns=x"] {
            assert!(read_keyfile(text).is_err(), "{text}");
        }
    }
}
