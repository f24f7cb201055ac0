//! The host OS in an emulated machine, from installation through updates and power cuts.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_testkit::{Limited, ProcessGuard};
use isopod_vm::{
    Accelerator, Architecture, Console, Disk, DiskFormat, Forward, Machine, Nic, Uefi,
};

use crate::{Scratch, free_address};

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
      contents: {inline: "{insecure_registry: true, healthy_for: 2s, health_timeout: 90s}"}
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

const FAILING_CHECK: &str = "files: [{path: etc/isopod/health.d/check, symlink: /bin/false}]\n";
const COUNT_BOOTS: &str = "cat $(docker volume inspect -f '{{.Mountpoint}}' data)/log | wc -l";

struct Guest {
    scratch: Scratch,
    ssh_port: u16,
}

impl Guest {
    /// Runs a script on the test's side, in which `isopod` is a stripped copy.
    fn prepare(&self, script: &str) -> Result<()> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.scratch.path(""));
        shell.envs([
            ("ISOPOD_INIT_BIN", "./isopod-init"),
            ("ISOBOX_BIN", "./isobox"),
            ("LINUXKIT_CACHE", "cache"),
        ]);
        let output = Limited::seconds(900).output(&mut shell)?;
        ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn power_on(&self) -> Result<ProcessGuard> {
        let mut machine = Machine::new(Architecture::HOST, Accelerator::Tcg);
        machine.uefi = Some(Uefi::find(Architecture::HOST)?);
        machine.disks.push(Disk::new(self.scratch.path("disk"), DiskFormat::Raw));
        machine.nics.push(Nic::user(vec![Forward::tcp(self.ssh_port, 22)]));
        machine.fw_cfg.push(("opt/com.coreos/config".into(), self.scratch.path("config.ign")));
        machine.console = Console::File(self.scratch.path("console"));
        ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))
    }

    /// Returns a command's standard output and standard error.
    fn ssh(&self, user: &str, command: &str) -> Result<String> {
        let mut ssh = Command::new("ssh");
        ssh.args(
            "-F none -i login -o BatchMode=yes -o IdentitiesOnly=yes -o IdentityAgent=none"
                .split(' '),
        );
        ssh.args("-o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=known".split(' '));
        ssh.args("-o LogLevel=error -o ConnectTimeout=20 -o ServerAliveInterval=20".split(' '));
        ssh.args(["-p", &self.ssh_port.to_string(), "-l", user, "127.0.0.1", command]);
        let output = Limited::seconds(600).output(ssh.current_dir(self.scratch.path("")))?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// Repeats a command as root until its output contains `expected`.
    fn expect(&self, command: &str, expected: &str) -> Result<()> {
        let mut last = String::new();
        let outcome = Limited::seconds(900).until(expected, || {
            std::thread::sleep(Duration::from_secs(3));
            last = self.ssh("root", command).unwrap_or_default();
            last.contains(expected)
        });
        outcome.with_context(|| {
            format!("{command}: {last}\n{}", self.scratch.read("console").unwrap_or_default())
        })
    }
}

/// Builds versions 1 to 3, of which the last is unhealthy, and installs the first.
fn installed_guest() -> Result<Guest> {
    let ssh_port = free_address()?.rsplit(':').next().context("no port")?.parse()?;
    let guest = Guest { scratch: Scratch::new()?, ssh_port };
    let programs: [(PathBuf, &str); 3] = [
        (isopod_testkit::isopod(), "isopod"),
        (isopod_testkit::init(), "isopod-init"),
        (isopod_testkit::isobox(), "isobox"),
    ];
    for (program, name) in programs {
        guest.prepare(&format!("strip -o {name} {}", program.display()))?;
    }
    let system = include_str!("../../../../../examples/os/host.yml");
    guest.scratch.write("good.yml", system)?;
    guest.scratch.write("broken.yml", format!("{system}{FAILING_CHECK}"))?;
    guest.scratch.write("config.bu", CONFIG)?;
    guest.prepare(
        "apt-get download $(apt-cache depends linux-image-cloud-amd64 | awk '/Depends/ {print $2}')
        ./isopod assemble kernel -m 'nf_tables,nft_*' linux-image-*.deb
        ./isopod host build --version 1 good.yml v1
        ./isopod host build --version 2 good.yml v2
        ./isopod host build --version 3 broken.yml v3
        ./isopod host keygen signing
        ssh-keygen -q -N '' -t ed25519 -f login
        ./isopod host translate -d . config.bu > config.ign
        truncate -s 2G disk
        ./isopod host install --from v1 disk",
    )?;
    Ok(guest)
}

#[test]
fn a_host_provisions_updates_rolls_back_and_survives_power_cuts() -> Result<()> {
    let guest = installed_guest()?;
    let mut machine = guest.power_on()?;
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
        machine = guest.power_on()?;
        guest.expect(status, "B 2 good yes yes")?;
    }
    Ok(())
}
