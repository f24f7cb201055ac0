//! One machine from the installer ISO to pods: a config drive, a second disk, `apply`, a
//! configuration from a URL, and a cluster on cgroup v2.

use std::fs::File;
use std::io::Write;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use isopod_testkit::{Limited, ProcessGuard};
use isopod_vm::{Console, Disk, DiskBus, DiskFormat};

use super::{Firmware, Guest, SYSTEM};
use crate::free_address;

const DRIVE_CONFIG: &str = r#"
variant: fcos
version: 1.5.0
passwd: {users: [{name: root, ssh_authorized_keys: ["KEY"]}]}
storage:
  disks: [{device: /dev/vdb, partitions: [{number: 1, label: extra}]}]
  filesystems:
    - {device: /dev/disk/by-partlabel/extra, format: ext4, path: /var/extra, with_mount_unit: true}
  files: [{path: /var/extra/origin, contents: {inline: drive}}]
systemd:
  units:
    - name: word.service
      enabled: true
      contents: |
        [Service]
        ExecStart=sh -c 'echo first >/run/word; exec sleep 9999'
        [Install]
        WantedBy=multi-user.target
"#;

const URL_CONFIG: &str = r#"
variant: fcos
version: 1.5.0
storage:
  files:
    - {path: /etc/isopod/server.yaml, contents: {inline: "node-name: from-url"}}
    - {path: /etc/pods.yaml, contents: {source: "URL/pods.yaml"}}
"#;

#[test]
fn a_machine_goes_from_the_iso_to_pods() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    let address = free_address()?;
    let url = format!("http://{}", address.replace("127.0.0.1", "10.0.2.2"));
    let config = DRIVE_CONFIG.replace("KEY", guest.scratch.read("login.pub")?.trim());
    guest.scratch.write("host.yml", SYSTEM)?;
    guest.scratch.write("drive/openstack/latest/user_data", &config)?;
    guest.scratch.write("www/url.bu", URL_CONFIG.replace("URL", &url))?;
    guest.scratch.write("www/pods.yaml", include_str!("pods.yaml"))?;
    let arguments =
        format!("kernel_arguments: {{should_exist: [ignition.config.url={url}/url.bu]}}");
    guest.scratch.write("www/changed.bu", config.replace("first", "second") + &arguments)?;
    guest.prepare(
        "build --version 1 --kernel linux-image-*.deb --image isopod/toolbox \
             --iso host.iso host.yml release
        xorriso -as mkisofs -quiet -R -V config-2 -o drive.iso drive
        truncate -s 4G disk; truncate -s 64M extra",
    )?;
    let mut httpd = std::process::Command::new(isopod_testkit::isobox());
    httpd.args(["httpd", "-f", "-p", &address, "-h"]).arg(guest.scratch.path("www"));
    let _httpd = ProcessGuard::spawn(&mut httpd)?;
    install(&guest, Disk::cdrom(guest.scratch.path("host.iso")), "holds 6 partitions")?;

    let mut machine = guest.machine()?;
    machine.disks.push(Disk::new(guest.scratch.path("extra"), DiskFormat::Raw));
    machine.disks.push(Disk::cdrom(guest.scratch.path("drive.iso")));
    let _machine = ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))?;
    guest.expect("cat /run/word /var/extra/origin", "first drive")?;
    guest.expect("grep /var/extra /proc/mounts", "/dev/vdb1 /var/extra ext4")?;

    let changes =
        guest.ssh("root", &format!("wget -qO- {url}/changed.bu | isopod host apply -"))?;
    assert!(changes.contains("change file /etc/systemd/system/word.service"), "{changes}");
    guest.expect("cat /run/word", "second")?;

    // Without the records, the next boot is a first one, and follows the new kernel argument.
    guest.ssh("root", "rm /var/lib/isopod-host/config.ign /boot/isopod/access-1.tar; reboot")?;
    guest.expect("isopod kubectl get nodes", "from-url Ready")?;
    check_pods(&guest)
}

#[test]
#[cfg(target_arch = "x86_64")]
fn one_installer_boots_with_both_firmwares_from_a_cd_and_a_stick() -> Result<()> {
    let mut guest = Guest::new(Firmware::Bios)?;
    guest.scratch.write("host.yml", SYSTEM)?;
    guest
        .prepare("build --version 1 --kernel linux-image-*.deb --iso host.iso host.yml release")?;

    let iso = guest.scratch.path("host.iso");
    for (firmware, medium) in [
        (Firmware::Bios, Disk::cdrom(&iso)),
        (Firmware::Bios, Disk::new(&iso, DiskFormat::Raw)),
        (Firmware::Uefi, Disk::cdrom(&iso)),
    ] {
        guest.firmware = firmware;
        guest.prepare("rm -f disk; truncate -s 2G disk")?;
        install(&guest, medium, "holds 7 partitions")?;
    }
    Ok(())
}

/// Boots the ISO, and types the command that its console suggests twice.
fn install(guest: &Guest, medium: Disk, refusal: &str) -> Result<()> {
    let mut machine = guest.machine()?;
    // SeaBIOS tries only the first hard disk.
    let target = if medium.bus == DiskBus::Cdrom { "vda" } else { "vdb" };
    machine.disks.insert(0, medium);
    machine.console = Console::Stdio;
    let console = File::create(guest.scratch.path("console"))?;
    let mut qemu = ProcessGuard::spawn(machine.command()?.stdin(Stdio::piped()).stdout(console))?;
    let mut keyboard = qemu.child().stdin.take().context("piped")?;
    let await_text = |text: &str| {
        let is_decided = || [text, "Kernel panic"].iter().any(|it| guest.console().contains(it));
        Limited::seconds(900).until(text, is_decided).context(guest.console())?;
        ensure!(guest.console().contains(text), "{}", guest.console());
        Ok(())
    };
    await_text("To install")?;
    for expected in ["Installed version 1", refusal] {
        writeln!(keyboard, "isopod host install /dev/{target}")?;
        await_text(expected)?;
    }
    Ok(())
}

fn check_pods(guest: &Guest) -> Result<()> {
    guest.expect("isopod kubectl apply -f /etc/pods.yaml", "pod/greedy")?;
    guest.expect("isopod kubectl logs client", "served")?;
    guest.expect("isopod kubectl get pod greedy", "OOMKilled")?;
    let limits = "isopod kubectl exec deployment/web -- \
        cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max";
    guest.expect(limits, "67108864 50000 100000")?;
    guest.expect("cat /sys/fs/cgroup/kubepods/burstable/pod*/memory.max", "67108864")?;
    guest.ssh("root", "isopod kubectl delete -f /etc/pods.yaml")?;
    guest.expect("echo groups $(find /sys/fs/cgroup/kubepods -name 'pod*' | wc -l)", "groups 0")
}
