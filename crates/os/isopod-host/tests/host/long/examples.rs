//! What people put into Butane files, on a running host: kernel settings, a static address, a data
//! disk and containers. Then a damaged file system, and the debugging container.

use std::process::Stdio;

use anyhow::Result;
use isopod_testkit::{Limited, ProcessGuard};
use isopod_vm::{Disk, DiskFormat};

use super::{Firmware, Guest, SYSTEM};

const CONFIG: &str = r#"
variant: fcos
version: 1.5.0
passwd: {users: [{name: root, ssh_authorized_keys_local: [login.pub]}]}
storage:
  filesystems:
    - {device: /dev/vdb, format: ext4, label: data, path: /var/mnt/data, with_mount_unit: true}
  files:
    - {path: /etc/sysctl.d/90-my.conf, contents: {inline: "vm.max_map_count = 262144"}}
    - {path: /etc/modules-load.d/my.conf, contents: {inline: macvlan}}
    - {path: /etc/tmpfiles.d/my.conf, contents: {inline: "d /run/mine 0750 root root -"}}
    - {path: /root/.toolboxrc, contents: {inline: TOOLBOX_DOCKER_IMAGE=isopod/toolbox}}
    - path: /etc/NetworkManager/system-connections/lan.nmconnection
      contents:
        inline: |
          [connection]
          type=ethernet
          interface-name=enp0s*
          [ipv4]
          method=manual
          may-fail=false
          address1=10.0.2.50/24,10.0.2.2
          address2=10.0.2.15/24
    - path: /etc/containers/systemd/app.container
      contents:
        inline: |
          [Container]
          Image=isopod/toolbox
          Exec=sleep 1000
          [Service]
          TimeoutStopSec=1
          [Install]
          WantedBy=multi-user.target
systemd:
  units:
    - name: device.service
      enabled: true
      contents: |
        [Service]
        Type=oneshot
        ExecStart=/bin/cp -P /dev/disk/by-label/data /run/device
        [Install]
        WantedBy=multi-user.target
    - name: web.service
      enabled: true
      contents: |
        [Unit]
        After=docker.service
        Requires=docker.service
        [Service]
        ExecStartPre=-/usr/bin/docker rm --force web
        ExecStart=/usr/bin/docker run --name web -p 80:80 isopod/toolbox httpd -f
        [Install]
        WantedBy=multi-user.target
"#;

/// Leaves both file systems marked as damaged, with a wrong link count of the root directory.
const DAMAGE: &str = r#"
start=$(sgdisk -i 6 disk | awk '/First sector/ {print $3 * 512}')
for image in extra "disk?offset=$start"; do
    printf 'sif / links_count 77\nssv state 2\n' | debugfs -w -f - "$image"
done"#;

#[test]
fn a_configuration_takes_effect_and_damage_is_repaired() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    guest.scratch.write("host.yml", SYSTEM)?;
    guest.scratch.write("host.bu", CONFIG)?;
    guest.prepare(
        "./isopod host validate --strict -d . host.bu
        build --version 1 --kernel linux-image-*.deb --image isopod/toolbox host.yml release
        truncate -s 4G disk; truncate -s 256M extra
        ./isopod host install --from release -d . --ignition host.bu disk",
    )?;
    let mut machine = guest.machine()?;
    machine.disks.push(Disk::new(guest.scratch.path("extra"), DiskFormat::Raw));
    let mut process = ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))?;
    check_configuration(&guest)?;

    let debug =
        "toolbox sh -c 'cat /media/root/proc/1/comm; pidof httpd | wc -w; echo kept >/note'";
    let init = guest.ssh("root", "cat /proc/1/comm")?;
    assert_eq!(guest.ssh("root", debug)?, format!("{init} 1"));
    assert_eq!(guest.ssh("root", "toolbox cat /note; toolbox false; echo $?")?, "kept 1");

    guest.ssh("root", "isopod-init poweroff")?;
    Limited::seconds(900).wait(&mut process)?;
    guest.prepare(DAMAGE)?;
    let _process = ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))?;
    check_configuration(&guest)?;
    assert_eq!(guest.ssh("root", "stat -c %h /var /var/mnt/data | grep -c 77")?, "0");
    assert!(guest.console().contains("ref count is 77"), "{}", guest.console());
    Ok(())
}

fn check_configuration(guest: &Guest) -> Result<()> {
    guest.expect("docker ps --format '{{.Names}}' | grep -v toolbox | sort", "systemd-app web")?;
    for (command, expected) in [
        ("awk '$2 == \"/var/mnt/data\" {print $1}' /proc/mounts", "/dev/vdb"),
        ("cat /proc/sys/vm/max_map_count", "262144"),
        ("grep -c ^macvlan /proc/modules", "1"),
        ("stat -c %a /run/mine", "750"),
        ("ip -o -4 address show eth0 | awk '{print $4}'", "10.0.2.50/24 10.0.2.15/24"),
        ("readlink /run/device", "/dev/vdb"),
        ("stat -L -c %F /var/run/docker.sock", "socket"),
        ("grep -c 'Unable to find' /var/log/web.service.log", "0"),
    ] {
        assert_eq!(guest.ssh("root", command)?, expected, "{command}");
    }
    Ok(())
}
