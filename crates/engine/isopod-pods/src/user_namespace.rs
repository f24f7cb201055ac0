//! A sandbox's user namespace.
//!
//! A process with threads can neither create nor enter a user namespace. So a short-lived
//! `isopod pod-init unshare` creates it, together with the namespaces that it must own.

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Child, Stdio};

use isopod_engine::{Error, ErrorKind, IdMapping, IdMappings, Result};
use rustix::process::{Gid, Uid};

use crate::namespaces::{init_command, pin};
use crate::{PidScope, SandboxConfig, failed, groups, init};

/// The first Linux with idmapped mounts of tmpfs, which holds a pod's Secrets and `/etc` files.
const OLDEST_KERNEL: (u32, u32) = (6, 3);
/// The one namespaced sysctl whose value is a range of groups.
const PING_GROUPS: &str = "net/ipv4/ping_group_range";

/// Fails unless this host can give pods user namespaces.
pub fn check_user_namespaces() -> Result<()> {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let limit = fs::read_to_string("/proc/sys/user/max_user_namespaces").ok();
    obstacle(&release, limit.as_deref()).map_or(Ok(()), |obstacle| {
        let message = format!("user namespaces (hostUsers: false) need {obstacle}");
        Err(Error::new(ErrorKind::Conflict, message))
    })
}

/// Returns what a kernel lacks, given its release and its limit on user namespaces.
fn obstacle(release: &str, limit: Option<&str>) -> Option<String> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(|it| it.parse().ok());
    let version = numbers.next().flatten().zip(numbers.next().flatten());
    let (major, minor) = OLDEST_KERNEL;
    if version < Some(OLDEST_KERNEL) {
        return Some(format!("Linux {major}.{minor} or newer, and this is {release}"));
    }
    match limit.map(str::trim) {
        None => Some("a kernel with CONFIG_USER_NS".to_owned()),
        Some("0") => Some("the sysctl user.max_user_namespaces above 0".to_owned()),
        Some(_) => None,
    }
}

/// Refuses mappings that would not confine a sandbox, or that it cannot work with.
pub(crate) fn check(mappings: &IdMappings, config: &SandboxConfig) -> Result<()> {
    let mut ranges = mappings.uids.iter().chain(&mappings.gids);
    let problem = if config.host_network || config.host_ipc || config.pid == PidScope::Node {
        "cannot share the node's network, IPC or PID namespace"
    } else if groups::group_of(config).is_some() {
        "cannot join a pod group"
    } else if root_of(mappings).is_none() {
        "must map user 0 and group 0"
    } else if ranges.any(|range| range.host_id == 0) {
        "must not map the node's root"
    } else {
        return check_user_namespaces();
    };
    let message = format!("a pod with a user namespace {problem}");
    Err(Error::new(ErrorKind::InvalidParameter, message))
}

/// Creates and pins the user namespace. The calling thread enters the new network, UTS and IPC
/// namespaces that belong to it.
pub(crate) fn create(directory: &Path, mappings: &IdMappings, program: &Path) -> Result<()> {
    let mut command = init_command(program);
    let spawned = command.arg(init::UNSHARE).stdin(Stdio::piped()).spawn();
    let mut child = spawned.map_err(failed("start the creator of the user namespace"))?;
    let outcome = adopt(&mut child, directory, mappings);

    // This closes its standard input, which ends it.
    let complaint = child.wait_with_output().map(|output| output.stderr).unwrap_or_default();
    match (outcome, String::from_utf8_lossy(&complaint).trim()) {
        (Err(_), complaint) if !complaint.is_empty() => {
            let message = format!("create the user namespace: {complaint}");
            Err(Error::new(ErrorKind::Internal, message))
        }
        (outcome, _) => outcome,
    }
}

/// Takes the engine's side of the exchange with [`init::create_namespaces`].
fn adopt(child: &mut Child, directory: &Path, mappings: &IdMappings) -> Result<()> {
    let process = format!("/proc/{}", child.id());
    let input = child.stdin.as_mut().expect("it is piped");
    let output = child.stdout.as_mut().expect("it is piped");

    output.read_exact(&mut [0]).map_err(failed("create the user namespace"))?;
    for (file, ranges) in [("uid_map", &mappings.uids), ("gid_map", &mappings.gids)] {
        let line = |it: &IdMapping| format!("{} {} {}\n", it.container_id, it.host_id, it.size);
        let text: String = ranges.iter().map(line).collect();
        let action = format!("write the {file} {:?}", text.trim());
        fs::write(format!("{process}/{file}"), text).map_err(failed(action))?;
    }

    let created = input.write_all(b"\n").and_then(|()| output.read_exact(&mut [0]));
    created.map_err(failed("create namespaces in the user namespace"))?;
    for name in ["net", "uts", "ipc"] {
        let enter = |file: fs::File| isopod_sys::clone::enter_namespaces(file.as_fd(), 0);
        let entered = fs::File::open(format!("{process}/ns/{name}")).and_then(enter);
        entered.map_err(failed(format!("enter the {name} namespace")))?;
    }

    let file = directory.join("user");
    pin(&format!("{process}/ns/user"), &file)?;
    mappings.store_beside(&file).map_err(failed("store the ID mappings"))
}

/// Writes a sysctl as the namespace's root would. `path` is relative to `/proc/sys`.
pub(crate) fn write_sysctl(mappings: &IdMappings, path: &str, value: &str) -> io::Result<()> {
    let file = Path::new("/proc/sys").join(path);
    if path == PING_GROUPS {
        let unmapped = || io::Error::other("the pod's user namespace does not have these groups");
        return fs::write(file, host_groups(&mappings.gids, value).ok_or_else(unmapped)?);
    }

    match (fs::write(&file, value), root_of(mappings)) {
        // Newer kernels give the IPC sysctls to the namespace's root alone.
        (Err(error), Some((uid, gid))) if error.kind() == io::ErrorKind::PermissionDenied => {
            let write_as_root = || {
                rustix::thread::set_thread_res_gid(None, Gid::from_raw(gid), None)?;
                rustix::thread::set_thread_res_uid(None, Uid::from_raw(uid), None)?;
                fs::write(&file, value)
            };
            // A new thread has this one's namespaces, and takes the other IDs with it when it ends.
            let joined = std::thread::scope(|scope| scope.spawn(write_as_root).join());
            joined.unwrap_or(Err(error))
        }
        (outcome, _) => outcome,
    }
}

/// Returns the `ping_group_range` with the groups of the range that begins with root's.
pub(crate) fn all_groups(mappings: &IdMappings) -> String {
    let first = mappings.gids.iter().find(|range| range.container_id == 0);
    format!("0 {}", first.map_or(0, |range| range.size.saturating_sub(1)))
}

/// Translates a list of groups, because the kernel reads it in the writer's user namespace.
fn host_groups(ranges: &[IdMapping], groups: &str) -> Option<String> {
    let translate = |group: &str| Some(to_host(ranges, group.parse().ok()?)?.to_string());
    let translated: Option<Vec<_>> = groups.split_whitespace().map(translate).collect();
    Some(translated?.join(" "))
}

fn root_of(mappings: &IdMappings) -> Option<(u32, u32)> {
    to_host(&mappings.uids, 0).zip(to_host(&mappings.gids, 0))
}

fn to_host(ranges: &[IdMapping], id: u32) -> Option<u32> {
    ranges.iter().find_map(|range| {
        let offset = id.checked_sub(range.container_id).filter(|offset| *offset < range.size)?;
        range.host_id.checked_add(offset)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(container_id: u32, host_id: u32) -> Vec<IdMapping> {
        vec![IdMapping { container_id, host_id, size: 65_536 }]
    }

    #[test]
    fn a_kernel_that_cannot_is_named() {
        for (release, limit, expected) in [
            ("6.3.0", Some("100\n"), ""),
            ("6.12-rc1", Some("100\n"), ""),
            ("6.1.0-28-amd64", Some("100\n"), "Linux 6.3 or newer, and this is 6.1.0-28-amd64"),
            ("7.0.1", Some("0\n"), "the sysctl user.max_user_namespaces above 0"),
            ("7.0.1", None, "a kernel with CONFIG_USER_NS"),
        ] {
            assert_eq!(obstacle(release, limit).unwrap_or_default(), expected);
        }
    }

    #[test]
    fn mappings_that_do_not_confine_are_refused() {
        let on_host = SandboxConfig { host_network: true, ..SandboxConfig::default() };
        for (uids, config, expected) in [
            (range(0, 0), SandboxConfig::default(), "must not map the node's root"),
            (range(1, 65_536), SandboxConfig::default(), "must map user 0"),
            (Vec::new(), SandboxConfig::default(), "must map user 0"),
            (range(0, 65_536), on_host, "cannot share the node's network"),
        ] {
            let error = check(&IdMappings { uids, gids: range(0, 65_536) }, &config).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn ping_groups_are_those_of_the_namespace() {
        let ranges = range(0, 100_000);
        assert_eq!(host_groups(&ranges, "0\t65535").as_deref(), Some("100000 165535"));
        assert_eq!(host_groups(&ranges, "0 65536"), None);
    }
}
