//! A host in a cloud: user data from a mock of the metadata service, `sudo`, a bridge and a VLAN on
//! a bond, a socket unit, the default units, a firewall, a watchdog that resets the machine when
//! init hangs, and the power button.

use std::process::Stdio;

use anyhow::{Context, Result};
use isopod_testkit::{Limited, ProcessGuard};
use isopod_vm::{Nic, Qmp};

use super::{Firmware, Guest, SYSTEM};
use crate::metadata::{HETZNER, mock};

const CONFIG: &str = r#"
variant: fcos
version: 1.5.0
passwd:
  users:
    - {name: core, ssh_authorized_keys: ["KEY"]}
    - {name: guest, ssh_authorized_keys: ["KEY"]}
storage:
  files:
    - path: /etc/sudoers.d/guest
      contents: {inline: "guest ALL=NOPASSWD: /usr/bin/id -u"}
    - path: /etc/modules-load.d/watchdog.conf
      contents: {inline: softdog}
    - path: /etc/systemd/system.conf.d/watchdog.conf
      contents: {inline: "[Manager]\nRuntimeWatchdogSec=20"}
    - path: /etc/systemd/network/bond0.netdev
      contents: {inline: "[NetDev]\nName=bond0\nKind=bond\n[Bond]\nMode=active-backup\nMIIMonitorSec=0.1"}
    - path: /etc/systemd/network/br0.netdev
      contents: {inline: "[NetDev]\nName=br0\nKind=bridge"}
    - path: /etc/systemd/network/eth.network
      contents: {inline: "[Match]\nName=eth*\n[Network]\nBond=bond0"}
    - path: /etc/systemd/network/bond0.network
      contents: {inline: "[Match]\nName=bond0\n[Network]\nBridge=br0"}
    - path: /etc/systemd/network/br0.network
      contents: {inline: "[Match]\nName=br0\n[Network]\nDHCP=yes"}
    - path: /etc/NetworkManager/system-connections/vlan.nmconnection
      contents:
        inline: "[connection]\ntype=vlan\n[vlan]\nid=7\nparent=bond0\n[ipv4]\nmethod=manual\naddress1=10.7.0.1/24"
    - path: /etc/systemd/timesyncd.conf
      contents: {inline: "[Time]\nNTP=127.0.0.1"}
    - path: /etc/sysconfig/nftables.conf
      contents:
        inline: |
          table inet filter {
            chain input {
              type filter hook input priority filter
              ct state established,related accept
              tcp dport 81 limit rate 9/second log reject with tcp reset
            }
          }
systemd:
  units:
    - {name: nftables.service, enabled: true}
    - name: note.socket
      enabled: true
      contents: "[Socket]\nListenDatagram=/dev/log\n[Install]\nWantedBy=sockets.target"
    - name: note.service
      contents: "[Service]\nExecStart=sh -c 'dd count=1 <&3 >/run/note'"
"#;

/// Freezes process 1, which no signal can stop.
const HANG: &str = "sudo sh -c 'sync; cd /sys/fs/cgroup; mkdir hang; echo 1 >hang/cgroup.procs; \
    echo 1 >hang/cgroup.freeze'";

#[test]
fn a_host_is_provisioned_from_user_data_and_operated_without_root() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    let config = CONFIG.replace("KEY", guest.scratch.read("login.pub")?.trim());
    // In QEMU's network, 10.0.2.2 is the loopback interface of the machine that runs the test.
    let url = format!("http://10.0.2.2:{}", mock(&[(HETZNER, 200, &config)])?);
    let arguments = format!("cmdline: ignition.platform.id=hetzner isopod.metadata.url={url}");
    guest.scratch.write("host.yml", SYSTEM.replace("cmdline:", &arguments))?;
    guest.scratch.write("host.bu", &config)?;
    guest.prepare(
        "./isopod host validate --strict host.bu
        build --version 1 --kernel linux-image-*.deb host.yml release
        truncate -s 4G disk; ./isopod host install --from release disk",
    )?;

    let mut machine = guest.machine()?;
    machine.nics.push(Nic::user(Vec::new()));
    machine.qmp = Some(guest.scratch.path("qmp"));
    let mut process = ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))?;
    let boots = |count: usize| {
        let is_up = || guest.console().matches("sshd.service started").count() >= count;
        Limited::seconds(900).until("sshd", is_up).context(guest.console())
    };
    boots(1)?;

    guest.expect_as("core", "sudo -i sh -c 'id -u; pwd'", "0 /var/roothome")?;
    guest.expect_as("guest", "sudo id -u; sudo id -g", "0 sudo: guest may not run")?;
    guest.expect_as("core", "logger knock; cat /run/note", "knock")?;
    check_default_units(&guest)?;
    check_network(&guest)?;
    guest.ssh("core", "sudo isopod-init restart network")?;
    check_network(&guest)?;
    assert!(!guest.console().contains("cannot"), "{}", guest.console());

    let timeout = "cat /sys/class/watchdog/watchdog0/state /sys/class/watchdog/watchdog0/timeout";
    guest.expect_as("core", &format!("sleep 25; {timeout}"), "active 20")?;
    assert_eq!(guest.console().matches("has a timeout of 20 s").count(), 1);
    guest.ssh("core", HANG)?;
    boots(2)?;

    check_default_units(&guest)?;
    Qmp::connect(&guest.scratch.path("qmp"))?.execute("system_powerdown", serde_json::json!({}))?;
    Limited::seconds(900).wait(&mut process).with_context(|| guest.console())?;
    assert!(guest.console().contains("the power button was pressed"), "{}", guest.console());
    Ok(())
}

/// A default unit that fails or restarts would make every update fall back.
fn check_default_units(guest: &Guest) -> Result<()> {
    let units = "sudo isopod-init status | awk '/^(docker|isopod-journal|isopod-power|nftables|systemd-time)/ \
        {print $2, $3}'";
    guest.expect_as("core", units, ["active 0"; 5].join(" ").as_str())?;
    guest.expect_as("core", "ps -o user,args | grep 'ntp[d]'", "65534 ntpd -n -p 127.0.0.1")?;
    let ports =
        "for port in 81 82; do sudo httpd -p $port -h /tmp; nc -z 127.0.0.1 $port; echo $?; done";
    guest.expect_as("core", &format!("({ports}) 2>/dev/null"), "1 0")?;
    let paths = "ls /dev/input/event0 /run/systemd/journal/socket /etc/ssl/certs/ca-certificates.crt \
        >/dev/null && readlink /mnt";
    guest.expect_as("core", paths, "/var/mnt")
}

fn check_network(guest: &Guest) -> Result<()> {
    let script = "cd /sys/class/net; cat bond0/bonding/mode bond0/bonding/slaves; ls br0/brif; \
        sudo awk '/VID/ {print $3}' /proc/net/vlan/bond0.7; \
        ip -o -4 address | awk '$2 != \"lo\" && $2 !~ /isopod|docker/ {print $2, $4}'";
    let expected = "active-backup 1 eth0 eth1 bond0 7 br0 10.0.2.15/24 bond0.7 10.7.0.1/24";
    guest.expect_as("core", script, expected)
}
