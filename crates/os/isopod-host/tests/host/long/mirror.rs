//! A host on two boot disks, with XFS on LUKS on RAID on two more. Its disks fail, return and are replaced.

use anyhow::Result;

use super::{Firmware, Guest};

const CONFIG: &str = r#"
    - {path: /var/data/rows, contents: {inline: precious}}
    - {path: /etc/systemd/zram-generator.conf, contents: {inline: "[zram0]\nzram-size = 64"}}
  raid: [{name: pair, level: raid1, devices: [/dev/vdc, /dev/vdd], options: [--assume-clean]}]
  luks: [{name: vault, device: /dev/md/pair, label: vault, discard: true}]
  filesystems: [{device: /dev/mapper/vault, format: xfs, path: /var/data, with_mount_unit: true}]
boot_device: {mirror: {devices: [/dev/vda, /dev/vdb]}}
systemd:
  units:
    - {name: docker.service, mask: true}
    - name: db.service
      enabled: true
      contents: |
        [Service]
        ExecStart=bash -c 'echo started >>/var/data/log; exec sleep 9999'
        [Install]
        WantedBy=multi-user.target
"#;

const STATUS: &str = "isopod host status";
const DEGRADED: &str = "the boot disks' mirror lacks a disk";
const IS_COMPLETE: &str = "array=/sys/block/$(basename $(readlink /dev/md/isopod-data))/md
echo degraded $(cat $array/degraded $array/sync_action)";
const READ_DATA: &str = "cat /var/data/rows; echo; wc -l </var/data/log";
/// Takes the first disk away from the running kernel, and all that it has cached of the root.
const UNPLUG: &str =
    "sync; echo 1 >/sys/block/vda/device/../remove; echo 3 >/proc/sys/vm/drop_caches";

#[test]
#[cfg(target_arch = "x86_64")]
fn a_host_outlives_each_of_its_disks() -> Result<()> {
    let mut guest = Guest::new(Firmware::Bios)?;
    guest.install("first second", CONFIG)?;
    guest.prepare("truncate -s 400M one other; truncate -s 1100M new")?;

    lose_the_first_disk(&guest)?;
    boot_the_first_disk_alone(&guest)?;
    boot_without_the_first_disk(&guest)?;
    replace_the_first_disk(&guest)?;

    // The copy on the new disk is complete for the other firmware too.
    guest.firmware = Firmware::Uefi;
    let _machine = guest.power_on(["new", "one"].map(|name| guest.disk(name)))?;
    guest.expect(STATUS, "B 2 good yes yes A 1 good no no")?;
    guest.expect("cat /var/rows", "both second")
}

/// The host outlives the disk that it has booted from, and can still be updated.
fn lose_the_first_disk(guest: &Guest) -> Result<()> {
    let machine = guest.power_on(["first", "second", "one", "other"].map(|it| guest.disk(it)))?;
    let (_registry, address) = guest.scratch.registry()?;
    let update = guest.publish(&address, 2, "")?;
    guest.expect(READ_DATA, "precious 1")?;
    guest.expect("grep /var/data /proc/mounts", "xfs")?;
    guest.expect("cat /proc/swaps", "/dev/zram0")?;
    guest.check("ln -s ../usr/share/zoneinfo/Asia/Tokyo /etc/localtime; date +%z", "+0900")?;
    guest.expect(IS_COMPLETE, "degraded 0 idle")?;

    guest.ssh("root", &format!("echo both >/var/rows; {UNPLUG}"))?;
    guest.ssh("root", "echo second >>/var/rows; sync")?;
    guest.expect("curl --version", "libcurl/")?;
    guest.expect("ls /boot/loader/entries", "isopod-1.conf")?;
    guest.expect(STATUS, DEGRADED)?;
    guest.expect(&update, "The next boot uses version 2")?;
    guest.power_off(machine)?;
    guest.prepare("if grep -q precious one other; then exit 1; fi")
}

/// The data disks are missing too.
fn boot_the_first_disk_alone(guest: &Guest) -> Result<()> {
    let _machine = guest.power_on([guest.disk("first").discarding_writes()])?;
    guest.expect("cat /var/rows; echo .", "both .")?;
    guest.expect(STATUS, "Held back: db.service")?;
    guest.expect(STATUS, "cannot assemble the array pair")?;
    guest.expect("echo files: $(ls /var/data) .", "files: .")
}

fn boot_without_the_first_disk(guest: &Guest) -> Result<()> {
    let disks = ["second", "one", "other"].map(|name| guest.disk(name).discarding_writes());
    let _machine = guest.power_on(disks)?;
    guest.expect("cat /var/rows", "both second")?;
    guest.expect(STATUS, DEGRADED)?;
    guest.expect("cat /var/data/rows", "precious")
}

/// The firmware starts the first disk, which has missed the update and the last row.
fn replace_the_first_disk(guest: &Guest) -> Result<()> {
    let machine = guest.power_on(["first", "second", "new", "other"].map(|it| guest.disk(it)))?;
    guest.expect(STATUS, "B 2 good yes yes")?;
    assert!(guest.console().contains("had missed an update"), "{}", guest.console());
    guest.expect("cat /var/rows", "both second")?;
    guest.expect(READ_DATA, "precious 2")?;
    guest.expect(STATUS, "the array pair lacks a disk")?;

    guest.expect("isopod host mirror /dev/vda", "use --wipe")?;
    guest.ssh("root", "isopod host mirror /dev/vdc")?;
    guest.expect(IS_COMPLETE, "degraded 0 idle")?;
    guest.power_off(machine)
}
