//! The names that udev would give an Ethernet device, as in systemd.net-naming-scheme(7).
//!
//! Devices keep the kernel's names here. Network files may select them by these too.

use std::fs;
use std::path::Path;

/// udev takes a larger index for an error of the firmware.
const MAX_ONBOARD_INDEX: u32 = 65535;
/// The offset of the header type in a PCI device's configuration space.
const HEADER_TYPE: usize = 0x0e;
const MULTI_FUNCTION: u8 = 0x80;

/// Returns the names of the device `name` by MAC address, and for a PCI device by onboard index,
/// slot and path. `sysfs` is the mount point.
pub(crate) fn of(sysfs: &Path, name: &str, mac_address: &str) -> Vec<String> {
    let link = sysfs.join("class/net").join(name);
    let Ok(device) = fs::canonicalize(link.join("device")) else { return Vec::new() };
    let mut names = vec![format!("enx{}", mac_address.replace(':', ""))];

    // A virtio device is named after the PCI device that carries it.
    let is_virtio = file_name(&device).starts_with("virtio");
    let pci = device.parent().filter(|_| is_virtio).unwrap_or(&device);
    let Some(address) = PciAddress::parse(file_name(pci)) else { return names };

    let port = match (read(&link, "phys_port_name"), number(&link, "dev_port")) {
        (Some(port), _) => format!("n{port}"),
        (None, Some(port @ 1..)) => format!("d{port}"),
        _ => String::new(),
    };
    let configuration = fs::read(pci.join("config")).unwrap_or_default();
    let is_multi_function =
        configuration.get(HEADER_TYPE).is_some_and(|header| header & MULTI_FUNCTION != 0);
    let function = match address.function {
        0 if !is_multi_function => String::new(),
        function => format!("f{function}"),
    };
    let domain = if address.domain == 0 { String::new() } else { format!("P{}", address.domain) };

    let onboard = number(pci, "acpi_index").or_else(|| number(pci, "index"));
    let onboard = onboard.filter(|index| *index <= MAX_ONBOARD_INDEX);
    names.extend(onboard.map(|index| format!("eno{index}{port}")));
    names.extend(slot(sysfs, pci).map(|slot| format!("en{domain}s{slot}{function}{port}")));
    names.push(format!("en{domain}p{}s{}{function}{port}", address.bus, address.device));
    names
}

struct PciAddress {
    domain: u32,
    bus: u32,
    device: u32,
    function: u32,
}

impl PciAddress {
    /// Reads `0000:00:1f.6`.
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split([':', '.']).map(|part| u32::from_str_radix(part, 16).ok());
        let mut next = || numbers.next().flatten();
        Some(Self { domain: next()?, bus: next()?, device: next()?, function: next()? })
    }
}

/// Returns the number of the hotplug slot that holds the device.
fn slot(sysfs: &Path, pci: &Path) -> Option<u32> {
    let (address, _function) = file_name(pci).rsplit_once('.')?;
    let slots = fs::read_dir(sysfs.join("bus/pci/slots")).ok()?.flatten().map(|entry| entry.path());
    let own = slots.filter(|slot| read(slot, "address").as_deref() == Some(address));
    own.filter_map(|slot| file_name(&slot).parse().ok()).find(|number| *number > 0)
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn read(directory: &Path, name: &str) -> Option<String> {
    let text = fs::read_to_string(directory.join(name)).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn number(directory: &Path, name: &str) -> Option<u32> {
    read(directory, name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names, without that by MAC address, in a sysfs with these files.
    fn names(device: &str, files: &[(&str, &[u8])]) -> String {
        let sysfs = isopod_testkit::temp_dir("sysfs").unwrap();
        let path = |name: &str| sysfs.path().join(name);
        for directory in [device, "class/net/eth0", "bus/pci/slots/3"] {
            fs::create_dir_all(path(directory)).unwrap();
        }
        std::os::unix::fs::symlink(path(device), path("class/net/eth0/device")).unwrap();
        files.iter().for_each(|(name, bytes)| fs::write(path(name), bytes).unwrap());

        let names = of(sysfs.path(), "eth0", "78:e7:d1:ea:46:da");
        assert_eq!(names[0], "enx78e7d1ea46da");
        names[1..].join(" ")
    }

    #[test]
    fn names_follow_the_place_on_the_bus() {
        let slot: &[(&str, &[u8])] = &[("bus/pci/slots/3/address", b"0000:00:03\n")];
        assert_eq!(names("0000:00:03.0/virtio0", slot), "ens3 enp0s3");
        assert_eq!(names("0000:00:19.0", &[("0000:00:19.0/acpi_index", b"1\n")]), "eno1 enp0s25");
        assert_eq!(names("0000:02:00.0", &[("0000:02:00.0/config", &[0x80; 64])]), "enp2s0f0");
        assert_eq!(names("0001:00:0a.2", &[("class/net/eth0/dev_port", b"2")]), "enP1p0s10f2d2");
        assert_eq!(names("0000:00:1d.0/usb2/2-1/2-1:1.0", slot), "");
    }
}
