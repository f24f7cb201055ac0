//! A disk's names in `/dev/disk/by-id`, as udev's rules for persistent storage form them.

use std::fs;
use std::path::Path;

/// The kinds of designators in SCSI's page 0x83 that udev uses, the preferred one first.
const NAA: u8 = 3;
const EUI_64: u8 = 2;
const T10_VENDOR: u8 = 1;
const VENDOR_SPECIFIC: u8 = 0;
const BINARY: u8 = 1;

/// Returns the names of the disk whose directory in sysfs this is.
pub(crate) fn of(disk: &Path) -> Vec<String> {
    let text = |name: &str| word(&fs::read(disk.join(name)).ok()?);
    let name = disk.file_name().unwrap_or_default().to_string_lossy();
    let mut names = Vec::new();

    if name.starts_with("vd") {
        names.extend(text("serial").map(|serial| format!("virtio-{serial}")));
    } else if name.starts_with("nvme") {
        names.extend(text("wwid").map(|id| format!("nvme-{id}")));
        if let (Some(model), Some(serial)) = (text("device/model"), text("device/serial")) {
            let namespace = text("nsid").unwrap_or_else(|| "1".into());
            names.extend((namespace == "1").then(|| format!("nvme-{model}_{serial}")));
            names.push(format!("nvme-{model}_{serial}_{namespace}"));
        }
    } else if let Ok(page) = fs::read(disk.join("device/vpd_pg83")) {
        let product = [text("device/vendor"), text("device/model")].map(Option::unwrap_or_default);
        names.extend(scsi_names(&page, &product.join("_")));
    }
    names
}

/// Returns the names from the page "Device Identification" of SPC-4.
fn scsi_names(page: &[u8], product: &str) -> Vec<String> {
    let mut designators = Vec::new();
    let mut rest = page.get(4..).unwrap_or_default();
    while let [encoding, kind, _, length, tail @ ..] = rest
        && let Some((value, next)) = tail.split_at_checked(usize::from(*length))
    {
        // Other associations describe the port or the enclosure, which several disks share.
        let is_of_disk = kind & 0x30 == 0;
        let hexadecimal = || value.iter().map(|byte| format!("{byte:02x}")).collect();
        let value = if encoding & 0xf == BINARY { Some(hexadecimal()) } else { word(value) };
        designators.extend(value.filter(|_| is_of_disk).map(|value| (kind & 0xf, value)));
        rest = next;
    }

    let find = |kind: u8| designators.iter().find(|(own, _)| *own == kind).map(|(_, value)| value);
    let serial = [NAA, EUI_64, T10_VENDOR]
        .into_iter()
        .find_map(|kind| find(kind).map(|value| format!("scsi-{kind}{value}")));
    let serial = serial.or_else(|| Some(format!("scsi-0{product}_{}", find(VENDOR_SPECIFIC)?)));
    serial.into_iter().chain(find(NAA).map(|value| format!("wwn-0x{value}"))).collect()
}

/// Trims a value, and replaces its spaces and unusual characters with underscores.
fn word(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes).replace('\0', " ");
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "#+-.:=@_".contains(letter);
    let joined = text.split_whitespace().collect::<Vec<_>>().join("_");
    Some(joined.replace(|letter| !is_plain(letter), "_")).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scsi_disks_are_named_by_their_best_designator() {
        let volume = b"\0\x83\0\x0a\x02\x00\0\x06 a/b c";
        assert_eq!(scsi_names(volume, "HC_Volume"), ["scsi-0HC_Volume_a_b_c"]);

        let port = b"\x01\x13\0\x02\xff\xff";
        let world_wide = b"\x01\x03\0\x08\x50\x01\x4e\x2e\xb5\x07\xfc\xdf";
        let page = [&volume[..], port, world_wide].concat();
        assert_eq!(scsi_names(&page, ""), ["scsi-350014e2eb507fcdf", "wwn-0x50014e2eb507fcdf"]);
        for length in 0..volume.len() {
            assert!(scsi_names(&volume[..length], "").is_empty());
        }
    }
}
