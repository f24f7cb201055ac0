//! Tests a unit's conditions and assertions.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use isopod_init_config::extended::Check;
use isopod_init_config::{Condition, pattern};
use rustix::fs::StatVfsMountFlags;
use rustix::system::{sysinfo, uname};

use crate::{boot, mounts};

/// Hypervisors by a word in the firmware's vendor or product name.
const HYPERVISORS: [(&str, &str); 8] = [
    ("Amazon EC2", "amazon"),
    ("Google Compute", "google"),
    ("Hyper-V", "microsoft"),
    ("Virtual Machine", "microsoft"),
    ("Parallels", "parallels"),
    ("VirtualBox", "oracle"),
    ("VMware", "vmware"),
    ("Xen", "xen"),
];

pub(crate) fn holds(condition: &Condition) -> bool {
    match condition {
        Condition::PathExists(path) => path.exists(),
        Condition::PathIsDirectory(path) => path.is_dir(),
        Condition::PathIsMountPoint(path) => mounts::mount_points().contains(path),
        Condition::DirectoryNotEmpty(path) => {
            path.read_dir().is_ok_and(|mut entries| entries.next().is_some())
        }
        Condition::FileNotEmpty(path) => {
            path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0)
        }
        Condition::FileIsExecutable(path) => path
            .metadata()
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0),
        Condition::KernelCommandLine(word) => match word.split_once('=') {
            Some((key, value)) => boot::kernel_argument(key).is_some_and(|actual| actual == value),
            None => boot::kernel_argument(word).is_some(),
        },
        Condition::Not(inner) => !holds(inner),
        Condition::Any(inner) => inner.iter().any(holds),
    }
}

pub(crate) fn passes(check: &Check) -> bool {
    let system = uname();
    let release = system.release().to_string_lossy();
    match check {
        Check::Basic(condition) => holds(condition),
        Check::Constant(outcome) => *outcome,
        Check::PathExistsGlob(pattern) => !glob(pattern).is_empty(),
        Check::PathIsSymbolicLink(path) => path.is_symlink(),
        Check::PathIsReadWrite(path) => rustix::fs::statvfs(path)
            .is_ok_and(|found| !found.f_flag.contains(StatVfsMountFlags::RDONLY)),
        Check::Virtualization(kind) => {
            virtualization().is_some_and(|(class, name)| kind == class || *kind == name)
        }
        Check::Host(name) => {
            let hostname = system.nodename().to_string_lossy().to_lowercase();
            pattern::matches(&name.to_lowercase(), &hostname) || read("/etc/machine-id") == *name
        }
        Check::Architecture(name) => system.machine().to_bytes() == name.as_bytes(),
        Check::OsRelease(assignment) => {
            read("/etc/os-release").lines().any(|line| line.replace('"', "") == *assignment)
        }
        Check::KernelRelease(wanted) => pattern::matches(wanted, &release),
        Check::KernelBefore(version) => numbers(&release) < numbers(version),
        Check::MemoryAtLeast(bytes) => {
            let memory = sysinfo();
            memory.totalram.saturating_mul(memory.mem_unit.into()) >= *bytes
        }
        Check::CpusAtLeast(count) => rustix::thread::sched_getaffinity(None)
            .is_ok_and(|set| u64::from(set.count()) >= *count),
        Check::Not(inner) => !passes(inner),
        Check::Any(inner) => inner.iter().any(passes),
    }
}

/// Returns the existing paths that match an absolute pattern.
pub(crate) fn glob(pattern: &str) -> Vec<PathBuf> {
    let mut paths = vec![PathBuf::from("/")];
    for component in pattern.split('/').filter(|component| !component.is_empty()) {
        if !component.contains(['*', '?', '[']) {
            paths.iter_mut().for_each(|path| path.push(component));
            continue;
        }
        let is_match = |entry: &fs::DirEntry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            (component.starts_with('.') || !name.starts_with('.'))
                && pattern::matches(component, &name)
        };
        let entries = paths.iter().flat_map(fs::read_dir).flatten().flatten();
        paths = entries.filter(is_match).map(|entry| entry.path()).collect();
    }
    paths.retain(|path| path.symlink_metadata().is_ok());
    paths
}

/// Returns `vm` or `container` and the technology's name, or nothing on bare metal.
fn virtualization() -> Option<(&'static str, String)> {
    if let Ok(name) = std::env::var("container") {
        return Some(("container", name));
    }
    let firmware =
        read("/sys/class/dmi/id/sys_vendor") + " " + &read("/sys/class/dmi/id/product_name");
    let clocks = read("/sys/devices/system/clocksource/clocksource0/available_clocksource");
    let name = match HYPERVISORS.iter().find(|(word, _)| firmware.contains(word)) {
        _ if firmware.contains(".metal") => return None,
        Some((_, name)) => name,
        None if clocks.contains("kvm-clock") || firmware.contains("KVM") => "kvm",
        None if firmware.contains("QEMU") => "qemu",
        None if read("/proc/cpuinfo").contains(" hypervisor") => "vm-other",
        None => return None,
    };
    Some(("vm", name.to_owned()))
}

fn numbers(version: &str) -> Vec<u64> {
    let parts = version.split(|letter: char| !letter.is_ascii_digit());
    parts.filter_map(|part| part.parse().ok()).collect()
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_see_this_machine() {
        for (check, expected) in [
            (Check::PathExistsGlob("/pro?/s[a-f]lf/stat*".into()), true),
            (Check::PathExistsGlob("/proc/self/[!s]tatus".into()), false),
            (Check::PathIsSymbolicLink("/proc/self".into()), true),
            (Check::PathIsSymbolicLink("/proc".into()), false),
            (Check::PathIsReadWrite("/no/such".into()), false),
            (Check::Architecture(std::env::consts::ARCH.into()), true),
            (Check::KernelBefore("3.10".into()), false),
            (Check::KernelBefore("100".into()), true),
            (Check::MemoryAtLeast(1 << 20), true),
            (Check::CpusAtLeast(1 << 20), false),
            (Check::Host("*".into()), true),
        ] {
            assert_eq!(passes(&check), expected, "{check:?}");
        }
    }
}
