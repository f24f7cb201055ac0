//! The steps before the first unit and after the last one.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_init_config::{RESOLV_CONF, RUNTIME_UNITS};
use rustix::mount::{MountFlags, UnmountFlags, mount_remount, unmount};
use rustix::process::{Signal, WaitOptions};
use rustix::system::{RebootCommand, reboot};

use crate::console::{report, say};
use crate::modules::{HELPER, Loader};
use crate::mounts::{mount, mount_points};
use crate::root;

const RESTRICTED: &[&str] = &["nosuid", "nodev", "noexec"];
/// The two types of file system that an initramfs can have, as statfs(2) names them.
const RAMFS_MAGIC: u64 = 0x8584_58f6;
const TMPFS_MAGIC: u64 = 0x0102_1994;

/// Tests whether a container engine started init, by systemd's convention. The engine then owns
/// the kernel's file systems, the devices and the network.
pub(crate) fn in_container() -> bool {
    std::env::var_os("container").is_some()
}

/// Returns the last value of a kernel parameter; it is empty for a bare word.
pub(crate) fn kernel_argument(key: &str) -> Option<String> {
    let line = fs::read_to_string("/proc/cmdline").ok()?;
    let mut pairs = line.split_whitespace().map(|word| word.split_once('=').unwrap_or((word, "")));
    pairs.rfind(|(name, _)| *name == key).map(|(_, value)| value.to_owned())
}

/// Returns the entries of a directory in order; none if it is missing.
pub(crate) fn sorted_entries(directory: &str) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Prepares the machine for units. Returns the module loader, except in a container.
pub(crate) fn prepare() -> Result<Option<Loader>> {
    rustix::process::umask(0o022.into());
    let loader = if in_container() {
        mount_run()?;
        None
    } else {
        Some(prepare_kernel()?)
    };
    mount("tmpfs", "/tmp", "tmpfs", &["nosuid", "nodev", "mode=1777"])?;
    mount("tmpfs", "/var", "tmpfs", &["nosuid", "nodev", "mode=755"])?;
    for name in ["cache", "empty", "lib", "local", "lock", "log", "opt", "spool", "tmp"] {
        create_directory(format!("/var/{name}"))?;
    }
    fs::set_permissions("/var/tmp", fs::Permissions::from_mode(0o1777))
        .context("cannot set the mode of /var/tmp")?;
    symlink("/run", "/var/run").context("cannot create /var/run")?;
    for volume in sorted_entries("/containers/volumes") {
        report(mount_volume(&volume));
    }
    Ok(loader)
}

fn prepare_kernel() -> Result<Loader> {
    let is_initrd = Path::new("/etc/initrd-release").exists();
    let root_type = rustix::fs::statfs("/").context("cannot examine /")?.f_type as u64;
    if !is_initrd && [RAMFS_MAGIC, TMPFS_MAGIC].contains(&root_type) {
        root::rebind_initramfs()?;
    }
    // After a switch from the initrd these are already in place.
    if !Path::new("/proc/self").exists() {
        mount("proc", "/proc", "proc", RESTRICTED)?;
        mount("sysfs", "/sys", "sysfs", RESTRICTED)?;
        if !Path::new("/dev/null").exists() {
            mount("devtmpfs", "/dev", "devtmpfs", &["nosuid", "mode=755"])?;
        }
        mount_run()?;
        symlink("/init", HELPER).with_context(|| format!("cannot create {HELPER}"))?;
        // A kernel without modules has no such file.
        fs::write("/proc/sys/kernel/modprobe", HELPER).ok();
    }
    let mut loader = Loader::new();
    loader.coldplug();
    if is_initrd {
        root::switch_to_disk(&mut loader)?;
    }
    loader.create_static_nodes();
    report(
        mount_remount("/", MountFlags::BIND | MountFlags::RDONLY, "")
            .context("cannot make / read-only"),
    );
    report(mount("/", "/", "", &["rshared"]));
    report(mount(
        "devpts",
        "/dev/pts",
        "devpts",
        &["nosuid", "noexec", "gid=5", "mode=620", "ptmxmode=666"],
    ));
    report(mount("shm", "/dev/shm", "tmpfs", RESTRICTED));
    report(mount("cgroup2", "/sys/fs/cgroup", "cgroup2", RESTRICTED));
    for (kind, target) in [
        ("mqueue", "/dev/mqueue"),
        ("bpf", "/sys/fs/bpf"),
        ("securityfs", "/sys/kernel/security"),
        ("efivarfs", "/sys/firmware/efi/efivars"),
    ] {
        // Each of these depends on the kernel or the firmware, and the boot needs none.
        mount(kind, target, kind, RESTRICTED).ok();
    }
    for (name, target) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
        // The early initramfs or a container runtime may have made the link already.
        symlink(format!("/proc/self/fd{target}"), format!("/dev/{name}")).ok();
    }
    configure(&mut loader);
    Ok(loader)
}

fn mount_run() -> Result<()> {
    mount("tmpfs", "/run", "tmpfs", &["nosuid", "nodev", "mode=755", "size=20%"])?;
    create_directory(RUNTIME_UNITS)?;
    create_directory("/run/resolvconf")?;
    fs::write(RESOLV_CONF, "").with_context(|| format!("cannot create {RESOLV_CONF}"))
}

fn create_directory(path: impl AsRef<Path>) -> Result<()> {
    let path = path.as_ref();
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

/// Applies the files in `/etc` for modules, kernel parameters and the host name.
fn configure(loader: &mut Loader) {
    crate::kernel_settings::apply(loader);
    let hostname = fs::read_to_string("/etc/hostname").unwrap_or_else(|_| "isopod".into());
    report(
        rustix::system::sethostname(hostname.trim().as_bytes()).context("cannot set the host name"),
    );
    report(isopod_sys::loopback::bring_up().context("cannot bring up the loopback interface"));
    // Ctrl-Alt-Del then arrives as SIGINT. In a container the call fails, and there are no keys.
    reboot(RebootCommand::CadOff).ok();
}

fn mount_volume(volume: &Path) -> Result<()> {
    let base = volume.display();
    mount("tmpfs", volume.join("tmp"), "tmpfs", &[])?;
    create_directory(volume.join("tmp/upper"))?;
    create_directory(volume.join("tmp/work"))?;
    let options = [
        format!("lowerdir={base}/lower"),
        format!("upperdir={base}/tmp/upper"),
        format!("workdir={base}/tmp/work"),
    ];
    mount("overlay", volume.join("merged"), "overlay", &options.each_ref().map(String::as_str))
}

/// Ends the remaining processes, unmounts, and reboots or powers off.
pub(crate) fn finish(action: RebootCommand) -> Result<()> {
    for signal in [Signal::TERM, Signal::KILL] {
        // It fails if no other process is left.
        isopod_sys::caught::kill(-1, signal.as_raw()).ok();
        let deadline = Instant::now() + Duration::from_secs(5);
        while Instant::now() < deadline {
            match rustix::process::wait(WaitOptions::NOHANG) {
                Ok(Some(_)) => {}
                Ok(None) => std::thread::sleep(Duration::from_millis(10)),
                Err(_) => break,
            }
        }
    }
    if in_container() {
        return Ok(());
    }
    rustix::fs::sync();
    for target in mount_points().iter().rev().filter(|target| *target != Path::new("/")) {
        if unmount(target, UnmountFlags::empty()).is_err() {
            // This is the last resort: the data is synced, and the reboot must go on.
            mount_remount(target, MountFlags::RDONLY, "").ok();
        }
    }
    say(if action == RebootCommand::Restart { "rebooting" } else { "powering off" });
    reboot(action).context("cannot stop the machine")
}
