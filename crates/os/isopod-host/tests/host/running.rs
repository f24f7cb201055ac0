//! A release's root with its init as process 1 of a namespace. `apply` stands in for the first boot.

use anyhow::Result;
use isopod_testkit::{is_root, skip};

use crate::Scratch;

/// Boots the host, in which `on SCRIPT` runs. The directory `kept` outlives it, as `/kept`.
const MACHINE: &str = r#"
mkdir -p k/boot k/DEBIAN; chmod 755 k/DEBIAN; echo kernel >k/boot/vmlinuz-1; echo stand-in >program
printf 'Package: k\nVersion: 1\nArchitecture: %s\nMaintainer: k\nDescription: k\n' $(dpkg --print-architecture) >k/DEBIAN/control
dpkg-deb -b k k.deb >/dev/null
echo '{kernel: {image: "isopod/kernel:host"}, init: [isopod/init, isopod/toolbox]}' >host.yml
# The programs are mounted over stand-ins, so that nothing large is compressed.
printf '#!/bin/sh\nexec %s "$@"\n' "$ISOBOX_BIN" >toolbox; chmod +x toolbox
ISOPOD_INIT_BIN=program ISOBOX_BIN=./toolbox isopod host build --version 1 --minimal --cache cache \
    --kernel k.deb --program program host.yml release >/dev/null 2>&1
unsquashfs -q -n -d os release/root.img
mount --bind os os
rm os/etc/isopod/units/host-*.json
mkdir os/kept os/old
mount --bind "$ISOPOD" os/usr/bin/isopod
mount --bind "$ISOBOX_BIN" os/bin/isobox
mount --bind "$ISOPOD_INIT_BIN" os/sbin/isopod-init
mount --rbind /sys os/sys; mount --rbind /dev os/dev; mount --bind kept os/kept
unshare --pid --net --uts --fork --kill-child --mount sh -c 'cd os; ip link set lo up; mount -t proc p proc; pivot_root . old; umount -l /old
    exec env -i container=test /sbin/isopod-init' >console 2>&1 &
machine=$!
on() { nsenter -t "$(pgrep -P $machine)" -m -n -p -r -w env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root sh -c "$1"; }
until on 'test -S /run/isopod/init.sock && test -d /kept' 2>/dev/null; do sleep 0.1; done
on 'mkdir -p /var/lib/isopod-host /var/mnt /var/roothome
    echo "{\"ignition\":{\"version\":\"3.4.0\"}}" >/var/lib/isopod-host/config.ign
    isopod host apply /kept/host.bu' >apply.log 2>&1 || cat apply.log
"#;

fn check(test: &str, config: &str, script: &str, expected: &str) -> Result<()> {
    if !is_root() {
        skip(test, "needs root");
        return Ok(());
    }
    let scratch = Scratch::new()?;
    scratch.write("kept/host.bu", format!("variant: fcos\nversion: 1.5.0\n{config}"))?;
    let output = scratch.script(&format!("{MACHINE}{script}"))?;
    assert!(
        output == expected,
        "{output}\nExpected:\n{expected}\nThe console:\n{}",
        scratch.read("console")?
    );
    Ok(())
}

#[test]
fn a_missing_disk_holds_back_the_engine_and_status_says_why() -> Result<()> {
    // A bind mount creates a missing source, as under systemd. Below a file it cannot.
    let config = r#"
systemd:
  units:
    - {name: var-mnt-a.mount, enabled: true, contents: "[Mount]\nWhat=/kept/host.bu/disk\nWhere=/var/mnt/a\nOptions=bind\n[Install]\nRequiredBy=local-fs.target"}
    - {name: db.service, contents: "[Service]\nExecStart=sh -c 'echo serving; exec sleep 600'\n[Install]\nWantedBy=multi-user.target"}
"#;
    let script = r#"
on 'systemctl enable --now db; echo $?
    systemctl start sshd systemd-timesyncd
    systemctl is-active sshd db
    systemctl is-enabled db
    docker ps 2>&1 | grep -o "requires var-mnt-a.mount"
    test ! -e /var/lib/isopod || echo an engine ran
    isopod host status 2>&1 | grep -o -e "var-mnt-a.mount failed" -e "Held back: db.service, docker.service" -e "clock drifts"
    rm /kept/host.bu
    mkdir -p /kept/host.bu/disk
    systemctl start db
    until journalctl -u db -o cat | grep serving; do sleep 0.1; done
    systemctl disable --now db
    systemctl status db >/dev/null; echo $?
    systemctl -q is-enabled db; echo $?
    systemctl reload db'
"#;
    let expected = "isopod: db.service failed: it requires var-mnt-a.mount, which failed\n1\n\
        active\nfailed\nenabled\nrequires var-mnt-a.mount\nvar-mnt-a.mount failed\n\
        Held back: db.service, docker.service\nclock drifts\nserving\n3\n1\n\
        isopod: ExecReload= is not supported: use restart\n";
    check("a_missing_disk_holds_back_the_engine_and_status_says_why", config, script, expected)
}

#[test]
fn the_units_of_the_package_work_as_in_the_guides() -> Result<()> {
    let script = r#"
printf '[Timer]\nOnCalendar=\nOnCalendar=2099-01-02 04:00\n' >kept/later
on 'systemctl enable --now isopod-backup.timer
    systemctl is-active isopod-backup.timer
    systemctl list-timers | grep -c "03:00.*isopod-backup.service"
    EDITOR="cp /kept/later" systemctl edit isopod-backup.timer
    systemctl list-timers | grep -o 2099-01-02
    echo nonsense | systemctl edit --stdin isopod-backup.timer 2>&1 | grep -o "is unchanged"
    systemctl cat isopod-backup.timer | grep -c ^OnCalendar
    systemctl is-enabled isopod; systemctl start isopod-server 2>&1 | grep -o "was not started"
    systemctl start isopod-backup 2>/dev/null
    isopod host status 2>&1 | grep -o -e "isopod-backup.service failed"
    mkdir -p /etc/isopod/server.yaml.d; echo "[" >/etc/isopod/server.yaml.d/a.yaml
    systemctl start isopod-server 2>&1 | grep -q "was not started" || echo started'
"#;
    let expected = "active\n1\n2099-01-02\nis unchanged\n3\nenabled\nwas not started\n\
        isopod-backup.service failed\nstarted\n";
    check("the_units_of_the_package_work_as_in_the_guides", "", script, expected)
}

/// The database takes longer than init gives the processes that no unit has stopped.
#[test]
fn quadlet_files_run_and_a_reboot_waits_for_a_database() -> Result<()> {
    let config = r#"
storage:
  files:
    - {path: /etc/containers/systemd/shop.network, contents: {inline: "[Network]\nSubnet=10.77.0.0/24"}}
    - {path: /etc/containers/systemd/rows.volume, contents: {inline: "[Volume]"}}
    - {path: /etc/containers/systemd/app.pod, contents: {inline: "[Pod]\nNetwork=shop.network"}}
    - path: /etc/containers/systemd/web.container
      contents:
        inline: |
          [Container]
          Image=box
          Pod=app.pod
          Volume=rows.volume:/data:Z
          Secret=key
          Secret=key,type=env,target=KEY
          Notify=healthy
          HealthCmd=test -s /data/ready
          HealthInterval=1s
          StopSignal=SIGKILL
          Exec=sh -c 'sleep 1; echo $$KEY $(cat /run/secrets/key) $(ip -4 -o address show eth0 | grep -o 10.77) >/data/ready; sleep 600'
"#;
    let script = r#"
echo 'trap "sleep 7; echo flushed >/kept/state; exit" INT; echo running >/kept/state; while :; do sleep 0.1; done' >kept/db
on 'systemctl start docker
    tar -c -C / bin/isobox bin/sh | docker import - box >/dev/null
    printf word | podman secret create key -
    systemctl start app-pod
    until systemctl -q is-active web || systemctl -q is-failed web; do sleep 0.2; done
    cut -d" " -f1-3 $(docker volume inspect -f "{{.Mountpoint}}" systemd-rows)/ready
    podman run -d --network none --stop-signal INT --stop-timeout 600 -v /kept:/kept box sh /kept/db >/dev/null
    until test -s /kept/state; do sleep 0.1; done; systemctl stop docker; systemctl reboot'
wait $machine; cat kept/state
"#;
    let expected = "key\nword word 10.77\nflushed\n";
    check("quadlet_files_run_and_a_reboot_waits_for_a_database", config, script, expected)
}
