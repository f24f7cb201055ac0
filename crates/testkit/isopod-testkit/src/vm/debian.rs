//! A stock Debian system with systemd in a virtual machine, driven over SSH.
//!
//! The disk image is built once with `mmdebstrap` and cached; a machine's writes go to a
//! temporary overlay that lasts across its reboots. The machine has no route to any network: only
//! its SSH port and the ports asked for are forwarded, into a network namespace of its own.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use isopod_vm::{Architecture, Console, Disk, DiskBus, DiskFormat, Forward, Network, Nic};

use super::{IN_OWN_SESSION, SETPRIV, emulated_machine, kernel};
use crate::{Limited, NetworkSandbox, ProcessGuard, TempDir, is_root, peer, temp_dir};

const BUILD_SCRIPT: &str = include_str!("debian.sh");

/// Limits in seconds, sized for software emulation on a busy machine.
const BUILD_LIMIT_S: u64 = 1800;
const BOOT_LIMIT_S: u64 = 900;
const SCRIPT_LIMIT_S: u64 = 900;

const SSH_OPTIONS: [&str; 7] = [
    "-Fnone",
    "-oBatchMode=yes",
    "-oStrictHostKeyChecking=no",
    "-oUserKnownHostsFile=/dev/null",
    "-oLogLevel=ERROR",
    "-oConnectTimeout=60",
    // The default key exchange takes seconds under emulation.
    "-oKexAlgorithms=curve25519-sha256",
];

#[derive(Clone, Copy)]
struct Hardware {
    architecture: Architecture,
    cpus: u32,
    memory_mib: u64,
}

const SMALL: Hardware = Hardware { architecture: Architecture::X86_64, cpus: 1, memory_mib: 1536 };
const LARGE: Hardware = Hardware { cpus: 2, memory_mib: 4096, ..SMALL };
const ARM64: Hardware = Hardware { architecture: Architecture::Aarch64, ..SMALL };

/// Runs a command as the root of a user namespace that has the host's IDs, and of a PID namespace.
const IN_USER_NAMESPACE: &str = r#"
unshare --user sleep 600 & holder=$!
until [ "$(readlink /proc/$holder/ns/user)" != "$(readlink /proc/self/ns/user)" ]; do sleep 0.1; done
for map in uid_map gid_map; do echo '0 0 65536' >/proc/$holder/$map; done
exec 9</proc/$holder/ns/user; kill $holder
exec nsenter --user=/proc/self/fd/9 unshare --mount --pid --kill-child --mount-proc "$@"
"#;

/// A running machine with the accounts `root` and `ann`. It is switched off when dropped.
#[derive(Debug)]
pub struct Debian {
    _qemu: ProcessGuard,
    network: NetworkSandbox,
    image: PathBuf,
    scratch: TempDir,
    started: Instant,
}

impl Debian {
    /// Returns the first prerequisite that the host lacks.
    #[must_use]
    pub fn missing_prerequisite() -> Option<String> {
        let programs = ["qemu-system-x86_64", "mmdebstrap", "mke2fs", "ssh", "curl"];
        let missing = programs.into_iter().find(|name| peer(name).is_none());
        missing.or((!is_root()).then_some("root")).map(|what| format!("needs {what}"))
    }

    /// Boots `suite` with the extra `packages`, forwards the TCP `ports`, and waits for SSH. A copy
    /// of the directory `files` is at `/srv`, on a disk: SSH is too slow for large files.
    pub fn boot(suite: &str, packages: &[&str], ports: &[u16], files: &Path) -> Result<Self> {
        Self::boot_sized(suite, packages, ports, files, SMALL)
    }

    /// Like [`Self::boot`], with room for several simulated hosts.
    pub fn boot_large(suite: &str, packages: &[&str], files: &Path) -> Result<Self> {
        Self::boot_sized(suite, packages, &[], files, LARGE)
    }

    /// Like [`Self::boot`], on an emulated arm64 processor.
    pub fn boot_arm64(suite: &str, packages: &[&str], ports: &[u16], files: &Path) -> Result<Self> {
        Self::boot_sized(suite, packages, ports, files, ARM64)
    }

    /// Returns the directory that `debian.sh` has filled, for a test that starts its own machines.
    pub fn image(suite: &str, packages: &[&str]) -> Result<PathBuf> {
        cached_image(Architecture::X86_64, suite, packages)
    }

    fn boot_sized(
        suite: &str,
        packages: &[&str],
        ports: &[u16],
        files: &Path,
        hardware: Hardware,
    ) -> Result<Self> {
        let started = Instant::now();
        let image = cached_image(hardware.architecture, suite, packages)?;
        let (network, scratch) = (NetworkSandbox::new()?, temp_dir("debian")?);
        let forwards = [22].iter().chain(ports).map(|&port| Forward::tcp(port, port)).collect();
        let files_disk = scratch.path().join("files.img");
        make_files_disk(files, &files_disk)?;

        let disk = |file: PathBuf| Disk::new(file, DiskFormat::Raw).discarding_writes();
        let arguments = "root=/dev/nvme0n1 rw mitigations=off";
        let mut vm =
            emulated_machine(hardware.architecture, image.join("vmlinuz"), None, arguments);
        // The oldest processors that we support. The Cortex-A72 is that of a Raspberry Pi 4.
        let is_x86 = hardware.architecture == Architecture::X86_64;
        vm.cpu_model = Some(if is_x86 { "qemu64" } else { "cortex-a72" }.to_owned());
        (vm.cpus, vm.memory_mib) = (hardware.cpus, hardware.memory_mib);
        vm.console = Console::File(scratch.path().join("console"));
        vm.disks = vec![disk(image.join("root.img")).on(DiskBus::Nvme), disk(files_disk)];
        vm.nics = vec![Nic::new(Network::User { forwards, restricted: true })];

        let mut command = network.command(SETPRIV);
        command.args(IN_OWN_SESSION).arg(hardware.architecture.program());
        command.args(vm.arguments()?).stdin(Stdio::null());
        let qemu = ProcessGuard::spawn(&mut command)?;
        let machine = Self { _qemu: qemu, network, image, scratch, started };
        machine.wait_for("SSH", || machine.run("root", "true").is_ok())?;

        // Without lingering, every login would start root's user manager again.
        let prepare = "echo '/dev/vda /srv ext4 defaults' >>/etc/fstab; mount /srv
                       loginctl enable-linger root";
        machine.run("root", prepare)?;
        Ok(machine)
    }

    /// Logs in as `user`, runs a shell script with `set -ex`, and returns its trimmed output.
    pub fn run(&self, user: &str, script: &str) -> Result<String> {
        self.run_within(SCRIPT_LIMIT_S, user, script)
    }

    /// Like [`Self::run`], for a script that counts as hung only after `seconds`.
    pub fn run_within(&self, seconds: u64, user: &str, script: &str) -> Result<String> {
        self.log(&format!("{user}$ {}", script.lines().next().unwrap_or_default()));
        let mut ssh = self.network.command("ssh");
        ssh.args(SSH_OPTIONS).arg("-i").arg(self.image.join("key"));
        ssh.arg(format!("{user}@127.0.0.1")).arg(format!("set -ex\n{script}"));
        succeed(&mut ssh, seconds)
    }

    /// Returns the namespace in which the forwarded ports listen on 127.0.0.1.
    #[must_use]
    pub fn network(&self) -> &NetworkSandbox {
        &self.network
    }

    /// Polls `condition` for as long as a boot may take. The error shows the console.
    pub fn wait_for(&self, what: &str, mut condition: impl FnMut() -> bool) -> Result<()> {
        self.log(&format!("waiting for {what}"));
        let poll = || {
            let holds = condition();
            if !holds {
                std::thread::sleep(Duration::from_secs(1));
            }
            holds
        };
        Limited::seconds(BOOT_LIMIT_S).until(what, poll).with_context(|| {
            let console = fs::read(self.scratch.path().join("console")).unwrap_or_default();
            format!("the console shows:\n{}", String::from_utf8_lossy(&console))
        })
    }

    /// Bypasses the test harness's capture, so that the log of a killed test shows its last step.
    fn log(&self, step: &str) {
        writeln!(std::io::stderr(), "{:>5} s  {step}", self.started.elapsed().as_secs()).ok();
    }
}

/// Creates an ext4 image with a copy of the directory `files`.
fn make_files_disk(files: &Path, disk: &Path) -> Result<()> {
    let mut mke2fs = Command::new(peer("mke2fs").context("mke2fs is not installed")?);
    mke2fs.args(["-q", "-t", "ext4", "-d"]).arg(files).arg(disk).arg("2G");
    succeed(&mut mke2fs, BUILD_LIMIT_S)?;
    Ok(())
}

/// Returns the directory with the image, which is built if it is not in the cache.
fn cached_image(architecture: Architecture, suite: &str, packages: &[&str]) -> Result<PathBuf> {
    let cache = kernel::cache_dir()?.with_file_name("debian");
    let mut hasher = DefaultHasher::new();
    (BUILD_SCRIPT, architecture.oci_name(), packages).hash(&mut hasher);
    let image = cache.join(format!("{suite}-{:016x}", hasher.finish()));
    fs::create_dir_all(&cache).with_context(|| format!("cannot make {}", cache.display()))?;

    let lock = File::create(image.with_extension("lock"))?;
    lock.lock()?;
    if image.try_exists().with_context(|| format!("cannot look for {}", image.display()))? {
        return Ok(image);
    }

    let work = tempfile::Builder::new().prefix("build-").tempdir_in(&cache)?;
    // The namespace keeps the bootstrap's mounts from outliving it.
    let mut build = Command::new("unshare");
    build.arg("--mount");
    // A foreign architecture's programs need an emulator in binfmt_misc. Unless the host is seen to
    // have one, the script registers it within a user namespace, which leaves the host unchanged.
    let is_registered =
        Path::new(&format!("/proc/sys/fs/binfmt_misc/qemu-{architecture}")).exists();
    if architecture != Architecture::HOST && !is_registered {
        build.args(["sh", "-ec", IN_USER_NAMESPACE, "sh"]);
        build.env("REGISTER_EMULATOR", format!("/usr/lib/binfmt.d/qemu-{architecture}.conf"));
    }
    build.args(["sh", "-c", BUILD_SCRIPT, "debian.sh"]);
    build.arg(work.path()).args([architecture.oci_name(), suite]).args(packages);
    succeed(&mut build, BUILD_LIMIT_S).with_context(|| format!("cannot build Debian {suite}"))?;
    fs::rename(work.keep(), &image)?;
    Ok(image)
}

/// Runs a command that must succeed, and returns its trimmed output.
fn succeed(command: &mut Command, limit_s: u64) -> Result<String> {
    let output = Limited::seconds(limit_s).output(command)?;
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    if !output.status.success() {
        bail!("{}\n{stdout}\n{stderr}", output.status);
    }
    Ok(stdout.trim().to_owned())
}
