//! Waiting for devices, which systemd does by `.device` units.

use isopod_init_config::Command;

use crate::names::unescape;

/// Waits for the path `$0` for systemd's `DefaultDeviceTimeoutSec`, 90 seconds.
const WAIT: &str = r#"for _ in $(seq 450); do [ ! -e "$0" ] || exit 0; sleep 0.2; done
echo "the device $0 did not appear" >&2; exit 1"#;

/// Returns the path that exists while a unit's device does, such as `/dev/sdb` for `dev-sdb.device`.
pub(crate) fn path_of(unit: &str) -> Option<String> {
    let stem = unit.strip_suffix(".device")?;
    if let Some(interface) = stem.strip_prefix("sys-subsystem-net-devices-") {
        // Interfaces keep the kernel's names here, so one of udev's would never appear.
        let is_udev_name = ["en", "wlp", "wlx"].iter().any(|start| interface.starts_with(start));
        return (!is_udev_name).then(|| format!("/sys/class/net/{}", unescape(interface)));
    }
    Some(format!("/dev/{}", unescape(stem.strip_prefix("dev-")?)))
}

/// Returns a command that ends when the device exists, and fails if it does not appear.
pub(crate) fn wait_for(path: &str) -> Command {
    Command::new(["sh", "-c", WAIT, path])
}

#[cfg(test)]
mod tests {
    use isopod_init_config::Unit;

    use super::*;
    use crate::{Entry, Note, UnitDirectory, translate};

    fn translated(files: &[(&str, &str)]) -> (Vec<Unit>, Vec<Note>) {
        let mut directory = UnitDirectory::default();
        for (name, text) in files {
            directory.entries.insert((*name).into(), Entry::File((*text).into()));
        }
        let (files, notes) = translate(&directory);
        (files.into_iter().map(|file| file.unit).collect(), notes)
    }

    fn units(files: &[(&str, &str)]) -> Vec<Unit> {
        let (units, notes) = translated(files);
        assert_eq!(notes, []);
        units
    }

    #[test]
    fn a_service_waits_for_the_device_that_it_requires() {
        let device = r"dev-disk-by\x2dlabel-data.device";
        let service =
            format!("[Unit]\nRequires={device}\nAfter={device}\n[Service]\nExecStart=true");
        let units = units(&[("format.service", &service)]);
        assert_eq!(units[0].start, [wait_for("/dev/disk/by-label/data")]);
        assert_eq!([&units[1].requires, &units[1].after], [&[device]; 2]);
    }

    #[test]
    fn a_service_waits_for_the_interface_that_it_requires() {
        let service =
            "[Unit]\nRequires=sys-subsystem-net-devices-eth1.device\n[Service]\nExecStart=true";
        let units = units(&[("a.service", service)]);
        assert_eq!(units[1].start, [wait_for("/sys/class/net/eth1")]);
    }

    #[test]
    fn a_device_that_cannot_be_awaited_is_reported() {
        for device in ["sys-subsystem-net-devices-ens3.device", "sys-module-fuse.device"] {
            let service = format!("[Unit]\nRequires={device}\n[Service]\nExecStart=true");
            let (_, notes) = translated(&[("a.service", &service)]);
            assert!(notes.len() == 1 && notes[0].message.contains(device), "{notes:?}");
        }
    }

    #[test]
    fn a_mount_waits_for_another_device_and_services_still_follow_it() {
        let mount = "[Unit]\nRequires=dev-sdc.device\nAfter=dev-sdc.device\n[Mount]\nWhat=/dev/sdb\nWhere=/srv";
        let units = units(&[("a.service", "[Service]\nExecStart=true"), ("srv.mount", mount)]);
        assert_eq!(units[0].after, ["srv.mount"]);
        assert_eq!([&units[2].requires, &units[2].after], [&["dev-sdc.device"]; 2]);
    }

    #[test]
    fn an_order_alone_waits_for_no_device() {
        let units =
            units(&[("a.service", "[Unit]\nAfter=dev-sdb.device\n[Service]\nExecStart=true")]);
        assert!(units.len() == 1 && units[0].after.is_empty());
    }

    #[test]
    fn services_still_follow_a_mount_that_names_its_device() {
        let mount = "[Unit]\nRequires=dev-sdb.device\nAfter=dev-sdb.device\n[Mount]\nWhat=/dev/sdb\nWhere=/srv";
        let units = units(&[("a.service", "[Service]\nExecStart=true"), ("srv.mount", mount)]);
        assert_eq!(units[0].after, ["srv.mount"]);
    }

    #[test]
    fn swap_waits_for_a_device_and_not_for_a_file() {
        let units =
            units(&[("a.swap", "[Swap]\nWhat=/dev/sdb1"), ("b.swap", "[Swap]\nWhat=/var/swap")]);
        assert_eq!(units[0].start, [wait_for("/dev/sdb1"), Command::new(["swapon", "/dev/sdb1"])]);
        assert_eq!(units[1].start, [Command::new(["swapon", "/var/swap"])]);
    }
}
