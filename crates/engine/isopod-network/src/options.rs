//! Options of the drivers, under the names that docker gives them.

use crate::error::{Error, Result};
use crate::firewall::GatewayMode;
use crate::host_network::MacvlanMode;
use crate::links::NAME_LIMIT;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use isopod_base::units::parse_bool;

const MTU: &str = "com.docker.network.driver.mtu";
/// isopod's own option, which limits a bridge's route out to some TCP addresses.
pub const EGRESS_OPTION: &str = "io.isopod.network.egress";
const ICC: &str = "com.docker.network.bridge.enable_icc";
const INTERFACE_PREFIX: &str = "com.docker.network.container_iface_prefix";

/// Of the driver `bridge`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BridgeOptions {
    /// Name of the bridge's interface.
    pub name: Option<String>,
    /// Whether its containers may speak with each other.
    pub icc: bool,
    /// Whether the source of what leaves is changed to the host's.
    pub masquerade: bool,
    /// The default host address for published ports.
    pub host_binding: Option<IpAddr>,
    /// Largest packet in bytes; the usual one if it is not given.
    pub mtu: Option<u32>,
    /// Source of what leaves.
    pub host_ipv4: Option<Ipv4Addr>,
    /// Likewise in IPv6.
    pub host_ipv6: Option<Ipv6Addr>,
    /// IPv4 gateway mode, which decides how containers are reached from outside.
    pub gateway_mode_ipv4: GatewayMode,
    /// Likewise in IPv6.
    pub gateway_mode_ipv6: GatewayMode,
    /// The bridge gets no IPv4 address.
    pub inhibit_ipv4: bool,
    /// The only TCP addresses that its containers reach outside the network, if they are limited.
    pub egress: Option<Vec<SocketAddr>>,
    /// First part of the interfaces' names in containers.
    pub interface_prefix: String,
    /// The keys that the driver does not know.
    pub unknown: Vec<String>,
}

impl BridgeOptions {
    /// Parses the options. Unknown ones are accepted, as in Docker.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Self> {
        let mut parsed = Self {
            name: None,
            icc: true,
            masquerade: true,
            host_binding: None,
            mtu: None,
            host_ipv4: None,
            host_ipv6: None,
            gateway_mode_ipv4: GatewayMode::Nat,
            gateway_mode_ipv6: GatewayMode::Nat,
            inhibit_ipv4: false,
            egress: None,
            interface_prefix: "eth".into(),
            unknown: Vec::new(),
        };
        for (key, value) in options {
            match key.as_str() {
                "com.docker.network.bridge.name" => parsed.name = Some(interface_name(key, value)?),
                ICC => parsed.icc = switch(key, value)?,
                "com.docker.network.bridge.enable_ip_masquerade" => {
                    parsed.masquerade = switch(key, value)?;
                }
                "com.docker.network.bridge.host_binding_ipv4" => {
                    parsed.host_binding = Some(address::<IpAddr>(key, value)?);
                }
                "com.docker.network.bridge.inhibit_ipv4" => {
                    parsed.inhibit_ipv4 = switch(key, value)?;
                }
                "com.docker.network.bridge.gateway_mode_ipv4" => {
                    parsed.gateway_mode_ipv4 = gateway_mode(key, value)?;
                }
                "com.docker.network.bridge.gateway_mode_ipv6" => {
                    parsed.gateway_mode_ipv6 = gateway_mode(key, value)?;
                }
                // What the default network says of itself.
                "com.docker.network.bridge.default_bridge" => {
                    switch(key, value)?;
                }
                "com.docker.network.host_ipv4" => parsed.host_ipv4 = Some(address(key, value)?),
                "com.docker.network.host_ipv6" => parsed.host_ipv6 = Some(address(key, value)?),
                EGRESS_OPTION if value == "none" => parsed.egress = Some(Vec::new()),
                EGRESS_OPTION => {
                    let addresses =
                        value.split(',').map(str::parse).collect::<std::result::Result<_, _>>();
                    let expected = "none, or a list of ADDRESS:PORT, separated by commas";
                    parsed.egress = Some(addresses.map_err(|_| invalid(key, value, expected))?);
                }
                MTU => parsed.mtu = mtu(key, value)?,
                INTERFACE_PREFIX => parsed.interface_prefix = interface_prefix(key, value)?,
                _ => parsed.unknown.push(key.clone()),
            }
        }
        Ok(parsed)
    }
}

/// Of the driver `macvlan`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MacvlanOptions {
    /// The host's interface.
    pub parent: Option<String>,
    /// The mode, which decides whether they reach each other.
    pub mode: MacvlanMode,
    /// First part of the interfaces' names in containers.
    pub interface_prefix: String,
    /// The keys that the driver does not know.
    pub unknown: Vec<String>,
}

impl MacvlanOptions {
    /// Parses the options. Unknown ones are accepted, as in Docker.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Self> {
        let mut parsed = Self {
            parent: None,
            mode: MacvlanMode::Bridge,
            interface_prefix: "eth".into(),
            unknown: Vec::new(),
        };
        for (key, value) in options {
            match key.as_str() {
                "parent" => parsed.parent = Some(interface_name(key, value)?),
                "macvlan_mode" => {
                    parsed.mode = match value.as_str() {
                        "" | "bridge" => MacvlanMode::Bridge,
                        "private" => MacvlanMode::Private,
                        "vepa" => MacvlanMode::Vepa,
                        "passthru" => MacvlanMode::Passthru,
                        _ => return Err(invalid(key, value, "bridge, private, vepa or passthru")),
                    };
                }
                INTERFACE_PREFIX => parsed.interface_prefix = interface_prefix(key, value)?,
                _ => parsed.unknown.push(key.clone()),
            }
        }
        Ok(parsed)
    }
}

/// Returns whether an option is meant to restrict access, so that no driver may ignore it.
#[must_use]
pub fn restricts_access(key: &str, value: &str) -> bool {
    match key {
        "com.docker.network.bridge.firewalld_zone" => !value.is_empty(),
        ICC => !matches!(switch(key, value), Ok(true)),
        // This is `egress`, or a misspelling of it.
        _ => key.starts_with("io.isopod.network."),
    }
}

/// Of a container's interface, whatever the driver.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointOptions {
    /// Name of the interface in the container.
    pub interface: Option<String>,
    /// The kernel's settings of the interface, by name below `net`, `IFNAME` being its name.
    pub sysctls: Vec<(String, String)>,
}

impl EndpointOptions {
    /// Reads them. Others are for whoever set them, and shown with the container.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Self> {
        let mut parsed = Self::default();
        for (key, value) in options {
            match key.as_str() {
                "com.docker.network.endpoint.ifname" => {
                    parsed.interface = Some(interface_name(key, value)?);
                }
                "com.docker.network.endpoint.sysctls" => {
                    let settings = value.split(',').filter(|setting| !setting.is_empty());
                    parsed.sysctls = settings
                        .map(|setting| interface_sysctl(key, setting))
                        .collect::<Result<_>>()?;
                }
                _ => {}
            }
        }
        Ok(parsed)
    }
}

/// `net.ipv4.conf.IFNAME.log_martians=1`: what concerns the interface, and nothing else.
fn interface_sysctl(key: &str, setting: &str) -> Result<(String, String)> {
    let bad = || {
        invalid(key, setting, "net.FAMILY.KIND.IFNAME.SETTING=VALUE, with the literal word IFNAME")
    };
    let (name, value) = setting.split_once('=').ok_or_else(bad)?;
    let parts: Vec<&str> = name.trim().splitn(5, '.').collect();
    let plain = |part: &&str| {
        !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
    };
    match parts[..] {
        // Docker's command writes it in small letters.
        ["net", family, kind, "IFNAME" | "ifname", setting]
            if [family, kind, setting].iter().all(plain) =>
        {
            Ok((format!("{family}.{kind}.IFNAME.{setting}"), value.trim().to_owned()))
        }
        _ => Err(bad()),
    }
}

fn invalid(key: &str, value: &str, expected: &str) -> Error {
    Error::invalid(format!(
        "invalid value \"{value}\" of network option {key}: expected {expected}"
    ))
}

fn switch(key: &str, value: &str) -> Result<bool> {
    match value {
        "" => Ok(true),
        _ => parse_bool(value).ok_or_else(|| invalid(key, value, "true or false")),
    }
}

fn address<T: std::str::FromStr>(key: &str, value: &str) -> Result<T> {
    value.parse().map_err(|_| invalid(key, value, "an IP address"))
}

fn mtu(key: &str, value: &str) -> Result<Option<u32>> {
    match value.parse() {
        Ok(0) => Ok(None),
        Ok(mtu @ 68..=65535) => Ok(Some(mtu)),
        _ => Err(invalid(key, value, "a number of bytes from 68 to 65535")),
    }
}

fn gateway_mode(key: &str, value: &str) -> Result<GatewayMode> {
    match value {
        "" | "nat" => Ok(GatewayMode::Nat),
        "nat-unprotected" => Ok(GatewayMode::NatUnprotected),
        "routed" => Ok(GatewayMode::Routed),
        _ => Err(invalid(key, value, "nat, nat-unprotected or routed")),
    }
}

fn interface_name(key: &str, value: &str) -> Result<String> {
    let valid = !value.is_empty()
        && value.len() <= NAME_LIMIT
        && value != "."
        && value != ".."
        && !value.chars().any(|c| c == '/' || c == ':' || c.is_whitespace() || c.is_control());
    if valid {
        Ok(value.to_owned())
    } else {
        Err(invalid(key, value, "a name of 1 to 15 bytes without slashes, colons or spaces"))
    }
}

fn interface_prefix(key: &str, value: &str) -> Result<String> {
    interface_name(key, value)
        .ok()
        .filter(|name| name.len() < NAME_LIMIT - 2)
        .ok_or_else(|| invalid(key, value, "an interface name prefix of at most 12 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bridge(key: &str, value: &str) -> Result<BridgeOptions> {
        BridgeOptions::parse(&BTreeMap::from([(key.to_owned(), value.to_owned())]))
    }

    #[test]
    fn options_are_docker_s() {
        assert!(!bridge("com.docker.network.bridge.enable_icc", "false").expect("valid").icc);
        assert_eq!(bridge(MTU, "1400").expect("valid").mtu, Some(1400));
        assert_eq!(bridge("mtu", "1450").expect("not the driver's").mtu, None);
        for (key, value) in [
            ("com.docker.network.bridge.enable_icc", "maybe"),
            ("com.docker.network.bridge.name", "a name that is too long"),
            ("com.docker.network.bridge.host_binding_ipv4", "1.2.3"),
            (MTU, "10"),
            (EGRESS_OPTION, ""),
            (EGRESS_OPTION, "192.0.2.1:443,example.com:443"),
        ] {
            let error = bridge(key, value).expect_err(key).to_string();
            assert!(error.contains(key), "{error}");
        }
    }

    #[test]
    fn options_of_interfaces() {
        let parse = |key: &str, value: &str| {
            EndpointOptions::parse(&BTreeMap::from([(key.to_owned(), value.to_owned())]))
        };
        let sysctls = "com.docker.network.endpoint.sysctls";
        let both = "net.ipv4.conf.IFNAME.log_martians=1,net.ipv6.conf.ifname.mtu=1400";
        let parsed = parse(sysctls, both).expect("valid").sysctls;
        assert_eq!(parsed[1], ("ipv6.conf.IFNAME.mtu".to_owned(), "1400".to_owned()));
        for (key, value) in [
            (sysctls, "net.ipv4.ip_forward=1"),
            (sysctls, "net.ipv4.conf.IFNAME.x/../y=1"),
            (sysctls, "kernel.conf.x.IFNAME.y=1"),
            ("com.docker.network.endpoint.ifname", "a/b"),
        ] {
            assert!(parse(key, value).is_err(), "{key}={value}");
        }
        assert_eq!(parse("com.example.note", "1").expect("valid"), EndpointOptions::default());
    }

    #[test]
    fn a_driver_lists_the_options_that_it_does_not_know() {
        let options = [(ICC, "false"), (EGRESS_OPTION, "none"), ("mtu", "1450")];
        let options = BTreeMap::from(options.map(|(key, value)| (key.into(), value.into())));
        assert_eq!(BridgeOptions::parse(&options).expect("valid").unknown, ["mtu"]);

        let unknown = MacvlanOptions::parse(&options).expect("valid").unknown;
        let guards = unknown.iter().filter(|key| restricts_access(key, &options[*key]));
        assert_eq!(Vec::from_iter(guards), [ICC, EGRESS_OPTION]);
        assert!(!restricts_access(ICC, "true"));
    }
}
