//! Waiting for devices, which systemd does by `.device` units.

use isopod_init_config::Command;

use crate::names::unescape;

/// Waits for the path `$0` for systemd's `DefaultDeviceTimeoutSec`, 90 seconds.
const WAIT: &str = r#"for _ in $(seq 450); do [ ! -e "$0" ] || exit 0; sleep 0.2; done
echo "the device $0 did not appear" >&2; exit 1"#;

/// Returns the path in `/dev` that a unit's name stands for, such as `dev-sdb.device`.
pub(crate) fn path_of(unit: &str) -> Option<String> {
    let below = unit.strip_prefix("dev-")?.strip_suffix(".device")?;
    Some(format!("/dev/{}", unescape(below)))
}

/// Returns a command that ends when the device exists, and fails if it does not appear.
pub(crate) fn wait_for(path: &str) -> Command {
    Command::new(["sh", "-c", WAIT, path])
}

#[cfg(test)]
mod tests {
    use isopod_init_config::Unit;

    use super::*;
    use crate::{Entry, UnitDirectory, translate};

    fn units(files: &[(&str, &str)]) -> Vec<Unit> {
        let mut directory = UnitDirectory::default();
        for (name, text) in files {
            directory.entries.insert((*name).into(), Entry::File((*text).into()));
        }
        let (units, notes) = translate(&directory);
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
