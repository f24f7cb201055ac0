//! The host OS in emulated machines.

mod cloud;
mod damage;
mod examples;
mod installer;
mod mirror;
mod postgres;
mod updates;

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_testkit::{Limited, ProcessGuard};
use isopod_update::{Directory, Source};
use isopod_vm::{
    Accelerator, Architecture, Console, Disk, DiskFormat, Forward, Machine, Nic, Uefi,
};

use crate::{Scratch, free_address};

const SYSTEM: &str = include_str!("../../../../../../examples/os/host.yml");

/// A configuration that lets the test log in and update. Tests append to `storage.files`.
const BASE_CONFIG: &str = r#"
variant: fcos
version: 1.5.0
passwd: {users: [{name: root, ssh_authorized_keys_local: [login.pub]}]}
storage:
  files:
    - {path: /etc/isopod/update-keys/test.pub, contents: {local: signing.pub}}
    - path: /etc/isopod/host.yaml
      contents: {inline: "{insecure_registry: true, healthy_for: 2s, health_timeout: 10m}"}
"#;

#[derive(Clone, Copy)]
enum Firmware {
    Uefi,
    Bios,
}

struct Guest {
    firmware: Firmware,
    scratch: Scratch,
    ssh_port: u16,
}

impl Guest {
    /// Prepares a directory with the programs, a kernel package and the SSH key `login`.
    fn new(firmware: Firmware) -> Result<Self> {
        let ssh_port = free_address()?.rsplit(':').next().context("no port")?.parse()?;
        let guest = Self { firmware, scratch: Scratch::new()?, ssh_port };
        std::os::unix::fs::symlink(isopod_testkit::isopod(), guest.scratch.path("isopod"))?;
        for (program, name) in [
            (isopod_testkit::isopod(), "guest"),
            (isopod_testkit::init(), "isopod-init"),
            (isopod_testkit::isobox(), "isobox"),
        ] {
            guest.prepare(&format!("strip -o {name} {}", program.display()))?;
        }
        guest.prepare(
            "apt-get download $(apt-cache depends linux-image-cloud-amd64 | awk '/Depends/ {print $2}')
            ssh-keygen -q -N '' -t ed25519 -f login",
        )?;
        Ok(guest)
    }

    /// Runs a script on the test's side, in which `build` builds a release.
    fn prepare(&self, script: &str) -> Result<()> {
        let mut shell = Command::new("sh");
        let flag = if matches!(self.firmware, Firmware::Bios) { "--bios" } else { "" };
        let build = format!(r#"build() {{ ./isopod host build --program guest {flag} "$@"; }}"#);
        shell.args(["-ec", &format!("{build}; {script}")]).current_dir(self.scratch.path(""));
        shell.envs([
            ("ISOPOD_INIT_BIN", "./isopod-init"),
            ("ISOBOX_BIN", "./isobox"),
            ("LINUXKIT_CACHE", "cache"),
        ]);
        let output = Limited::seconds(900).output(&mut shell)?;
        ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Installs version 1 on these images, with `more` after [`BASE_CONFIG`].
    ///
    /// `ISOPOD_HOST_RELEASE` may name a build of that version with `--bios`, to save the time.
    fn install(&self, disks: &str, more: &str) -> Result<()> {
        self.scratch.write("host.yml", SYSTEM)?;
        self.scratch.write("config.bu", format!("{BASE_CONFIG}{more}"))?;
        self.prepare(&format!(
            r#"if [ -n "$ISOPOD_HOST_RELEASE" ]; then ln -sfn "$ISOPOD_HOST_RELEASE" v1
            else build --version 1 --kernel linux-image-*.deb host.yml v1; fi
            ./isopod host keygen signing
            truncate -s 1G {disks}
            ./isopod host install --from v1 -d . --ignition config.bu {disks}"#
        ))
    }

    /// Publishes version 1 under another number, and returns the command that stages it.
    fn publish(&self, registry: &str, version: u8, kernel_arguments: &str) -> Result<String> {
        let read = |name: &str| std::fs::read(self.scratch.path("v1").join(name));
        // A block behind the file system gives the root another hash.
        let mut root = read("root.img")?;
        root.extend([version; 4096]);
        let first = Directory::open(&self.scratch.path("v1"))?;
        let cmdline = format!("{} {kernel_arguments}", first.release().cmdline);
        let files = [&root[..], &read("kernel.efi")?, &read("loader.efi")?];
        Directory::create(&self.scratch.path("next"), &version.to_string(), &cmdline, files)?;

        self.prepare(&format!(
            "./isopod host publish -k signing.key next {registry}/os:{version}; rm -r next"
        ))?;
        // QEMU's user network shows the test's loopback interface at this address.
        Ok(format!("isopod host update {}/os:{version}", registry.replace("127.0.0.1", "10.0.2.2")))
    }

    fn disk(&self, name: &str) -> Disk {
        Disk::new(self.scratch.path(name), DiskFormat::Raw)
    }

    fn power_on(&self, disks: impl IntoIterator<Item = Disk>) -> Result<ProcessGuard> {
        let mut machine = self.machine()?;
        machine.disks = disks.into_iter().collect();
        ProcessGuard::spawn(machine.command()?.stdin(Stdio::null()))
    }

    fn power_off(&self, mut machine: ProcessGuard) -> Result<()> {
        self.ssh("root", "poweroff")?;
        let has_ended = || !matches!(machine.child().try_wait(), Ok(None));
        Limited::seconds(900).until("the power-off", has_ended).with_context(|| self.console())
    }

    fn machine(&self) -> Result<Machine> {
        let mut machine = Machine::new(Architecture::HOST, Accelerator::Tcg);
        if matches!(self.firmware, Firmware::Uefi) {
            machine.uefi = Some(Uefi::find(Architecture::HOST)?);
        }
        machine.disks.push(Disk::new(self.scratch.path("disk"), DiskFormat::Raw));
        machine.nics.push(Nic::user(vec![Forward::tcp(self.ssh_port, 22)]));
        machine.console = Console::File(self.scratch.path("console"));
        Ok(machine)
    }

    fn console(&self) -> String {
        let bytes = std::fs::read(self.scratch.path("console")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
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
        // An update hashes a whole system, on a share of one emulated processor.
        let output = Limited::seconds(3600).output(ssh.current_dir(self.scratch.path("")))?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// Runs a command once as root. Its output must contain `expected`.
    fn check(&self, command: &str, expected: &str) -> Result<()> {
        let output = self.ssh("root", command)?;
        ensure!(output.contains(expected), "{command}: {output}\n{}", self.console());
        Ok(())
    }

    /// Repeats a command as root until its output contains `expected`.
    fn expect(&self, command: &str, expected: &str) -> Result<()> {
        self.expect_as("root", command, expected)
    }

    fn expect_as(&self, user: &str, command: &str, expected: &str) -> Result<()> {
        let mut last = String::new();
        let outcome = Limited::seconds(900).until(expected, || {
            std::thread::sleep(Duration::from_secs(3));
            last = self.ssh(user, command).unwrap_or_default();
            last.contains(expected)
        });
        outcome.with_context(|| format!("{command}: {last}\n{}", self.console()))
    }
}
