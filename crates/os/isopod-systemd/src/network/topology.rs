//! Bonds, bridges and VLANs, from systemd.netdev(5) and NetworkManager's keyfiles, and the references
//! between all network files.

use std::collections::BTreeMap;

use isopod_base::chain;
use isopod_init_config::network::{Bond, Bridge, Device, DeviceKind, Profile, Settings};

use super::{NetworkError, ignored_key, keyfile_profile, networkd_profile, number};
use crate::error::ValueError;
use crate::syntax::{Assignment, parse};
use crate::values::{boolean, milliseconds};

/// The values of bond options, in the order of the kernel's numbers.
const BOND_MODES: &str =
    "balance-rr active-backup balance-xor broadcast 802.3ad balance-tlb balance-alb";
const HASH_POLICIES: &str = "layer2 layer3+4 layer2+3 encap2+3 encap3+4";
const LACP_RATES: &str = "slow fast";

/// The longest name of a network device.
const MAX_NAME_BYTES: usize = 15;

/// A file's path, and a part of it that is not honoured.
type Note = (String, String);

/// Reads `.netdev`, `.network` and `.nmconnection` files, given as paths and texts in their order of
/// precedence. Returns the settings, and the parts of the files that are not honoured.
#[must_use]
pub fn read_network(files: &[(String, String)]) -> (Settings, Vec<Note>) {
    let mut reader = Reader::default();
    for (path, text) in files {
        let messages = match reader.add(path, text) {
            Ok(ignored) => ignored,
            Err(error) => vec![format!("{}; the file is not applied", chain(&error))],
        };
        reader.notes.extend(messages.into_iter().map(|message| (path.clone(), message)));
    }
    reader.resolve_references();
    reader.report_unconnected();
    (reader.settings, reader.notes)
}

#[derive(Default)]
struct Reader {
    settings: Settings,
    /// Device names by the ids and UUIDs of NetworkManager's connections.
    connections: BTreeMap<String, String>,
    notes: Vec<Note>,
}

impl Reader {
    fn add(&mut self, path: &str, text: &str) -> Result<Vec<String>, NetworkError> {
        let lines = parse(text)?;
        let (device, profile, ignored) = if path.ends_with(".netdev") {
            let (device, ignored) = read_netdev(&lines)?;
            (Some(device), None, ignored)
        } else if path.ends_with(".network") {
            let (profile, ignored) = networkd_profile(text)?;
            (None, Some(profile), ignored)
        } else {
            let (device, profile, ignored) = self.read_connection(&lines)?;
            (device, Some(profile), ignored)
        };

        if let Some(device) = device {
            let name = &device.name;
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
            if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
                return Err(NetworkError::DeviceName(name.clone()));
            }
            if self.settings.device(name).is_some() {
                return Err(NetworkError::DuplicateDevice(name.clone()));
            }
            if let DeviceKind::Vlan { id, .. } = device.kind
                && !(1..=4094).contains(&id)
            {
                return Err(NetworkError::VlanId);
            }
            self.settings.devices.push(Device { source: path.into(), ..device });
        }
        if let Some(mut profile) = profile {
            profile.interface.source = path.into();
            self.settings.profiles.push(profile);
        }
        Ok(ignored)
    }

    /// Reads a keyfile, which both creates a device and configures it.
    fn read_connection(
        &mut self,
        lines: &[Assignment],
    ) -> Result<(Option<Device>, Profile, Vec<String>), NetworkError> {
        let type_name = value_of(lines, "connection", "type").unwrap_or_default();
        // These are NetworkManager's defaults, which differ from the kernel's.
        let mut kind = match type_name {
            "bond" => Some(DeviceKind::Bond(Bond { monitor_ms: 100, ..Bond::default() })),
            "bridge" => Some(DeviceKind::Bridge(Bridge { stp: true, ..Bridge::default() })),
            "vlan" => Some(DeviceKind::Vlan { id: 0, parent: None }),
            _ => None,
        };

        let mut rest = Vec::new();
        let mut mac_address = None;
        for line in lines {
            let is_taken = match (&mut kind, line.section.as_str(), line.key.as_str()) {
                (Some(_), "connection", "type") => true,
                (Some(_), "bridge", "mac-address") => {
                    mac_address = Some(mac(&line.value)?);
                    true
                }
                (Some(kind), ..) => device_key(kind, line).map_err(|error| error.in_line(line))?,
                (None, ..) => false,
            };
            rest.extend((!is_taken).then(|| line.clone()));
        }
        let (mut profile, ignored) = keyfile_profile(&rest)?;

        let name = match (value_of(lines, "connection", "interface-name"), &kind) {
            (Some(name), _) => name.to_owned(),
            (None, Some(DeviceKind::Vlan { id, parent: Some(parent) })) => format!("{parent}.{id}"),
            (None, _) => String::new(),
        };
        for key in ["id", "uuid"].into_iter().filter(|_| !name.is_empty()) {
            let alias = value_of(lines, "connection", key);
            self.connections.extend(alias.map(|alias| (alias.into(), name.clone())));
        }

        let Some(kind) = kind else { return Ok((None, profile, ignored)) };
        if !profile.interface.mac_addresses.is_empty() {
            return Err(NetworkError::ParentByMacAddress);
        }
        profile.interface.names = vec![name.clone()];
        let device = Device { source: String::new(), name, kind, mac_address, mtu: None };
        Ok((Some(device), profile, ignored))
    }

    /// Replaces the names of connections by those of devices, and drops the ports of a missing one.
    fn resolve_references(&mut self) {
        let Settings { devices, profiles } = &mut self.settings;
        for device in devices.iter_mut() {
            if let DeviceKind::Vlan { parent: Some(parent), .. } = &mut device.kind {
                // A parent is a device's name or a connection's UUID, which is too long for one.
                let named = self.connections.get(parent).filter(|_| parent.len() > MAX_NAME_BYTES);
                *parent = named.unwrap_or(parent).clone();
            }
        }

        let is_vlan = |name: &str| {
            let device = devices.iter().find(|device| device.name == name);
            device.map(|device| matches!(device.kind, DeviceKind::Vlan { .. }))
        };
        profiles.retain_mut(|profile| {
            let mut note = |text| self.notes.push((profile.interface.source.clone(), text));
            for vlan in profile.vlans.iter().filter(|vlan| is_vlan(vlan) != Some(true)) {
                note(format!("no file creates the VLAN {vlan}"));
            }
            let Some(controller) = &mut profile.controller else { return true };
            if is_vlan(controller).is_none() {
                *controller = self.connections.get(controller).unwrap_or(controller).clone();
            }
            let exists = is_vlan(controller) == Some(false);
            if !exists {
                note(format!(
                    "no file creates the bond or bridge {controller}; the file is not applied"
                ));
            }
            exists
        });
    }

    fn report_unconnected(&mut self) {
        let profiles = &self.settings.profiles;
        for Device { source, name, kind, .. } in &self.settings.devices {
            let has_port = profiles.iter().any(|profile| profile.controller.as_ref() == Some(name));
            let has_parent = profiles.iter().any(|profile| profile.vlans.contains(name));
            let message = match kind {
                DeviceKind::Bond(_) if !has_port => "no file gives the bond a port",
                DeviceKind::Vlan { parent: None, .. } if !has_parent => "the VLAN has no parent",
                _ => continue,
            };
            self.notes.push((source.clone(), message.into()));
        }
    }
}

fn read_netdev(lines: &[Assignment]) -> Result<(Device, Vec<String>), NetworkError> {
    let kind = match value_of(lines, "NetDev", "Kind").unwrap_or_default() {
        "bond" => DeviceKind::Bond(Bond::default()),
        "bridge" => DeviceKind::Bridge(Bridge::default()),
        "vlan" => DeviceKind::Vlan { id: 0, parent: None },
        other => return Err(NetworkError::NetdevKind(other.into())),
    };
    let mut device =
        Device { source: String::new(), name: String::new(), kind, mac_address: None, mtu: None };

    let mut ignored = Vec::new();
    for line in lines {
        let is_known = netdev_key(&mut device, line).map_err(|error| error.in_line(line))?;
        ignored.extend((!is_known).then(|| ignored_key(line)));
    }
    Ok((device, ignored))
}

fn netdev_key(device: &mut Device, line: &Assignment) -> Result<bool, NetworkError> {
    let value = line.value.as_str();
    match (line.section.as_str(), line.key.as_str()) {
        ("Match", _) => return Err(NetworkError::NetdevMatch),
        ("NetDev", "Kind" | "Description") => {}
        ("NetDev", "Name") => device.name = value.into(),
        ("NetDev", "MTUBytes") => device.mtu = Some(number(value)?),
        ("NetDev", "MACAddress") if value == "none" => device.mac_address = None,
        ("NetDev", "MACAddress") => device.mac_address = Some(mac(value)?),
        _ => return device_key(&mut device.kind, line),
    }
    Ok(true)
}

/// Applies a key of a device's own section, in the spelling of either format.
fn device_key(kind: &mut DeviceKind, line: &Assignment) -> Result<bool, NetworkError> {
    let value = line.value.as_str();
    match (kind, line.section.to_lowercase().as_str(), line.key.as_str()) {
        (DeviceKind::Bond(bond), "bond", key) => match key {
            "Mode" | "mode" => bond.mode = choice(value, BOND_MODES)?,
            "TransmitHashPolicy" | "xmit_hash_policy" => {
                bond.hash_policy = choice(value, HASH_POLICIES)?;
            }
            "LACPTransmitRate" | "lacp_rate" => bond.lacp_rate = choice(value, LACP_RATES)?,
            "MinLinks" | "min_links" => bond.min_links = number(value)?,
            "MIIMonitorSec" => bond.monitor_ms = span_ms(value)?,
            "UpDelaySec" => bond.up_delay_ms = span_ms(value)?,
            "DownDelaySec" => bond.down_delay_ms = span_ms(value)?,
            "miimon" => bond.monitor_ms = number(value)?,
            "updelay" => bond.up_delay_ms = number(value)?,
            "downdelay" => bond.down_delay_ms = number(value)?,
            _ => return Ok(false),
        },
        (DeviceKind::Bridge(bridge), "bridge", key) => match key {
            "STP" | "stp" => bridge.stp = boolean(value)?,
            "Priority" | "priority" => bridge.priority = Some(number(value)?),
            "ForwardDelaySec" | "forward-delay" => bridge.forward_delay_ms = Some(span_ms(value)?),
            "VLANFiltering" | "vlan-filtering" if boolean(value)? => {
                return Err(NetworkError::VlanFiltering);
            }
            _ => return Ok(false),
        },
        (DeviceKind::Vlan { id, parent }, "vlan", key) => match key {
            "Id" | "id" => *id = number(value)?,
            "parent" => *parent = Some(value.into()),
            "Protocol" | "protocol" if value.eq_ignore_ascii_case("802.1q") => {}
            "Protocol" | "protocol" => return Err(NetworkError::VlanProtocol),
            // The flag 1, for reordered headers, is the kernel's default.
            "flags" if value == "1" => {}
            "egress-priority-map" | "ingress-priority-map" if value.is_empty() => {}
            _ => return Ok(false),
        },
        _ => return Ok(false),
    }
    Ok(true)
}

fn value_of<'a>(lines: &'a [Assignment], section: &str, key: &str) -> Option<&'a str> {
    let line = lines.iter().rfind(|line| line.section == section && line.key == key)?;
    Some(line.value.as_str()).filter(|value| !value.is_empty())
}

/// Returns the number of a value that is given by name or by number.
fn choice(value: &str, names: &'static str) -> Result<u8, NetworkError> {
    let mut numbered = (0u8..).zip(names.split(' '));
    let found = numbered.find(|(number, name)| *name == value || number.to_string() == value);
    found.map(|(number, _)| number).ok_or(NetworkError::Choice { allowed: names })
}

fn span_ms(text: &str) -> Result<u32, ValueError> {
    let span = milliseconds(text)?.and_then(|span| span.try_into().ok());
    span.ok_or_else(|| ValueError::TimeSpanTooLong(text.into()))
}

fn mac(text: &str) -> Result<[u8; 6], NetworkError> {
    let octets = isopod_base::hex::decode(&text.replace([':', '-'], "").to_lowercase());
    octets
        .and_then(|octets| octets.try_into().ok())
        .ok_or_else(|| NetworkError::MacAddress(text.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &str)]) -> (Settings, Vec<String>) {
        let file = |(path, text): &(&str, &str)| (path.to_string(), text.replace(' ', "\n"));
        let (settings, notes) = read_network(&files.iter().map(file).collect::<Vec<_>>());
        (settings, notes.iter().map(|(path, message)| format!("{path}: {message}")).collect())
    }

    #[test]
    fn both_formats_stack_a_vlan_on_a_bond() {
        let networkd = [
            (
                "a.netdev",
                "[NetDev] Name=bond0 Kind=bond [Bond] Mode=802.3ad MIIMonitorSec=0.1 \
                 LACPTransmitRate=fast TransmitHashPolicy=layer3+4",
            ),
            ("b.netdev", "[NetDev] Name=lan Kind=vlan [VLAN] Id=7"),
            ("c.network", "[Match] Name=* Type=ether [Network] Bond=bond0"),
            ("d.network", "[Match] Name=bond0 [Network] VLAN=lan"),
            ("e.network", "[Match] Name=lan [Network] DHCP=yes"),
        ];
        let keyfiles = [
            ("a.nmconnection", "[connection] type=ethernet master=uplink slave-type=bond"),
            (
                "b.nmconnection",
                "[connection] id=uplink uuid=0123-4567-89ab-cdef type=bond interface-name=bond0 \
                 [bond] mode=4 lacp_rate=1 xmit_hash_policy=layer3+4 [ipv4] method=disabled \
                 [ipv6] method=disabled",
            ),
            (
                "c.nmconnection",
                "[connection] type=vlan interface-name=lan [vlan] id=7 parent=0123-4567-89ab-cdef",
            ),
        ];

        for files in [&networkd[..], &keyfiles] {
            let (settings, notes) = read(files);
            let profile = |name| settings.profile(name, "").unwrap();

            assert_eq!(notes, [""; 0]);
            let bond =
                Bond { mode: 4, monitor_ms: 100, lacp_rate: 1, hash_policy: 1, ..Bond::default() };
            assert_eq!(settings.devices[0].kind, DeviceKind::Bond(bond));
            assert_eq!(profile("eth1").controller.as_deref(), Some("bond0"));
            assert!(profile("bond0").controller.is_none() && !profile("bond0").interface.dhcp);
            assert!(profile("lan").interface.dhcp && !profile("lan").disable_ipv6);
            assert_eq!(profile("bond0").disable_ipv6, files == keyfiles);
            let vlans =
                |name| settings.vlans_on(name, "").map(|vlan| &vlan.name).collect::<Vec<_>>();
            assert_eq!((vlans("bond0"), vlans("eth0").len()), (vec![&"lan".to_owned()], 0));
        }
    }

    #[test]
    fn half_a_topology_is_reported() {
        for (path, text, expected) in [
            ("a.netdev", "[NetDev] Name=a Kind=wireguard", "only bond, bridge and vlan"),
            ("a.netdev", "[NetDev] Name=../a Kind=bridge", "is not a device name"),
            ("a.netdev", "[NetDev] Name=a Kind=vlan", "needs an id"),
            ("a.netdev", "[NetDev] Name=a Kind=vlan [VLAN] Id=1", "has no parent"),
            ("a.netdev", "[NetDev] Name=a Kind=bond", "no file gives the bond a port"),
            ("a.netdev", "[NetDev] Name=a Kind=bond [Bond] Mode=7", "the values are"),
            ("a.netdev", "[NetDev] Name=a Kind=bridge [Bridge] VLANFiltering=1", "not applied"),
            ("a.netdev", "[NetDev] Name=a Kind=bridge [Bridge] MaxAgeSec=9", "is ignored"),
            ("a.network", "[Match] Name=eth0 [Network] Bridge=a", "no file creates the bond or"),
            ("a.network", "[Match] Name=eth0 [Network] VLAN=a", "no file creates the VLAN"),
            ("a.nmconnection", "[connection] type=bond", "is not a device name"),
            ("a.nmconnection", "[connection] type=team interface-name=a", "not applied"),
        ] {
            let (settings, notes) = read(&[(path, text)]);
            assert!(notes.len() == 1 && notes[0].contains(expected), "{text}: {notes:?}");
            assert_eq!(notes[0].contains("not applied"), settings == Settings::default(), "{text}");
        }
    }
}
