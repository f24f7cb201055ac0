//! One host through provisioning, updates, a rollback and power cuts.

use std::process::Stdio;

use anyhow::Result;
use isopod_testkit::ProcessGuard;

use super::{Firmware, Guest, SYSTEM};

const CONFIG: &str = r#"
variant: fcos
version: 1.5.0
kernel_arguments: {should_exist: [provisioned=yes]}
passwd:
  users:
    - {name: root, ssh_authorized_keys_local: [login.pub]}
    - {name: ada, ssh_authorized_keys_local: [login.pub]}
storage:
  files:
    - {path: /etc/hostname, contents: {inline: first}}
    - {path: /etc/isopod/update-keys/test.pub, contents: {local: signing.pub}}
    - path: /etc/isopod/host.yaml
      contents: {inline: "{insecure_registry: true, healthy_for: 2s, health_timeout: 45s}"}
systemd:
  units:
    - name: counter.service
      enabled: true
      contents: |
        [Unit]
        Requires=docker.service
        After=docker.service
        [Service]
        Type=oneshot
        ExecStartPre=sh -c 'docker image inspect box || tar c /bin/isobox | docker import - box'
        ExecStart=docker run --rm --network none -v data:/data box /bin/isobox sh -c 'echo boot >> /data/log'
        StandardOutput=journal+console
        [Install]
        WantedBy=multi-user.target
"#;

/// One more entry of `files`, which is the last section of the system.
const FAILING_CHECK: &str = "  - {path: etc/isopod/health.d/check, symlink: /bin/false}\n";
const COUNT_BOOTS: &str = "cat $(docker volume inspect -f '{{.Mountpoint}}' data)/log | wc -l";

/// Builds versions 1 to 3, of which the last is unhealthy, and installs the first.
fn installed_guest(firmware: Firmware) -> Result<Guest> {
    let guest = Guest::new(firmware)?;
    guest.scratch.write("good.yml", SYSTEM)?;
    guest.scratch.write("broken.yml", format!("{SYSTEM}{FAILING_CHECK}"))?;
    guest.scratch.write("config.bu", CONFIG)?;
    guest.prepare(
        "build --version 1 --kernel linux-image-*.deb good.yml v1
        build --version 2 good.yml v2
        build --version 3 broken.yml v3
        ./isopod host keygen signing
        ./isopod host translate -d . config.bu > config.ign
        truncate -s 2G disk
        ./isopod host install --from v1 disk",
    )?;
    Ok(guest)
}

fn power_on(guest: &Guest) -> Result<ProcessGuard> {
    let mut machine = guest.machine()?;
    machine.fw_cfg.push(("opt/com.coreos/config".into(), guest.scratch.path("config.ign")));
    ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))
}

#[test]
fn a_host_provisions_updates_rolls_back_and_survives_power_cuts() -> Result<()> {
    update_and_cut_power(Firmware::Uefi)
}

#[test]
#[cfg(target_arch = "x86_64")]
fn so_does_a_host_with_a_bios() -> Result<()> {
    update_and_cut_power(Firmware::Bios)
}

fn update_and_cut_power(firmware: Firmware) -> Result<()> {
    let guest = installed_guest(firmware)?;
    let mut machine = power_on(&guest)?;
    let (_registry, address) = guest.scratch.registry()?;
    guest.prepare(&format!(
        "for v in v2 v3; do ./isopod host publish -k signing.key $v {address}/os:$v; done"
    ))?;
    let release = isopod_update::Directory::open(&guest.scratch.path("v2"))?;
    isopod_update::publish(&release, &format!("{address}/os:unsigned"), None)?;
    // QEMU's user network shows the test's loopback interface at this address.
    let update = format!("isopod host update {}/os", address.replace("127.0.0.1", "10.0.2.2"));
    let status = "isopod host status";

    guest.expect("isopod-init status | grep counter", "finished")?;
    assert_eq!(
        guest.ssh("ada", "id -un; hostname; grep -c provisioned=yes /proc/cmdline")?,
        "ada first 1"
    );
    assert_eq!(guest.ssh("root", COUNT_BOOTS)?, "1");
    guest.expect(&format!("{update}:unsigned"), "is not signed")?;

    guest.ssh("root", &format!("{update}:v2 --reboot"))?;
    guest.expect(status, "B 2 good yes yes A 1 good no no")?;
    assert_eq!(guest.ssh("root", COUNT_BOOTS)?, "2");

    guest.ssh("root", &format!("{update}:v3 --reboot"))?;
    guest.expect(status, "B 2 good yes yes A 3 rejected no no")?;

    // Cut while the root is written, while the kernel is, and once the entry appears.
    for moment in [
        "test $(ls /boot/loader/entries/*.conf | wc -l) = 1",
        "test /boot/isopod/a.efi -nt /tmp/start",
        "ls /boot/loader/entries/*+3.conf",
    ] {
        let script = format!(
            "touch /tmp/start; {update}:v3 --force >/dev/null 2>&1 & until {moment}; do sleep 0.1; done"
        );
        guest.ssh("root", &script)?;
        drop(machine);
        machine = power_on(&guest)?;
        guest.expect(status, "B 2 good yes yes")?;
    }
    Ok(())
}
