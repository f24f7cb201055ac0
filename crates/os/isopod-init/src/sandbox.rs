//! The limits, namespaces and capabilities of a unit's process, set between fork and exec.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use isopod_init_config::extended::{Access, Limit, Process, Sandbox};
use isopod_sys::clone::{NEW_MOUNT, NEW_NETWORK, NEW_UTS, unshare};
use isopod_sys::mount_attr::{MountAttr, RDONLY, mount_setattr};
use rustix::fs::CWD;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::thread::{self, CapabilitySet};

use crate::mounts::mount;

/// The directories that hold each unit's `/tmp` and `/var/tmp`.
const PRIVATE_TMP: [(&str, &str); 2] =
    [("/tmp", "/run/isopod/private-tmp"), ("/var/tmp", "/var/cache/isopod-private-tmp")];
/// An empty file without permissions, which covers inaccessible files.
const INACCESSIBLE_FILE: &str = "/run/isopod/inaccessible";
const PSEUDO_DEVICES: [&str; 8] =
    ["full", "null", "pts", "random", "shm", "tty", "urandom", "zero"];

/// A change to the mount namespace at one path.
enum Change {
    /// A detached copy of a tree, taken before anything became read-only.
    Attach(OwnedFd),
    EmptyDev,
    ReadOnly,
    Hide,
}

/// Sets the attributes that apply to privileged commands too.
pub(crate) fn set_attributes(process: &Process) -> Result<()> {
    let Process { umask, nice, oom_score_adjust, limits } = process;
    if let Some(umask) = umask {
        rustix::process::umask((*umask).into());
    }
    if let Some(nice) = nice {
        rustix::process::setpriority_process(None, *nice).context("cannot set the priority")?;
    }
    if let Some(score) = oom_score_adjust {
        match fs::write("/proc/self/oom_score_adj", score.to_string()) {
            // Like systemd, this runs the unit in a container that may not lower the score.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            written => written.context("cannot adjust the OOM score")?,
        }
    }
    limits.iter().try_for_each(|limit| {
        set_limit(limit).with_context(|| format!("cannot set RLIMIT_{}", limit.resource))
    })
}

fn set_limit(limit: &Limit) -> Result<()> {
    let resource = match limit.resource.as_str() {
        "AS" => Resource::As,
        "CORE" => Resource::Core,
        "DATA" => Resource::Data,
        "FSIZE" => Resource::Fsize,
        "MEMLOCK" => Resource::Memlock,
        "NOFILE" => Resource::Nofile,
        "NPROC" => Resource::Nproc,
        "STACK" => Resource::Stack,
        _ => bail!("it is not supported"),
    };
    let set_below = |ceiling: Option<u64>| {
        let lower = |value: Option<u64>| value.into_iter().chain(ceiling).min();
        setrlimit(resource, Rlimit { current: lower(limit.soft), maximum: lower(limit.hard) })
    };

    // Like systemd, this takes the closest value that the kernel allows.
    let ceiling = if resource == Resource::Nofile { max_open_files() } else { None };
    Ok(set_below(ceiling).or_else(|_| set_below(getrlimit(resource).maximum))?)
}

/// Returns the kernel's ceiling for `RLIMIT_NOFILE`.
fn max_open_files() -> Option<u64> {
    fs::read_to_string("/proc/sys/fs/nr_open").ok()?.trim().parse().ok()
}

/// Enters the namespaces and narrows the bounding set. The process must still be root.
pub(crate) fn enter(name: &str, sandbox: &Sandbox) -> Result<()> {
    if sandbox.private_network {
        unshare(NEW_NETWORK)?;
        isopod_sys::loopback::bring_up()?;
    }
    if sandbox.private_hostname {
        unshare(NEW_UTS)?;
    }
    if sandbox.private_tmp || sandbox.private_devices || !sandbox.paths.is_empty() {
        unshare(NEW_MOUNT)?;
        mount("/", "/", "", &["rslave"])?;
        change_mounts(name, sandbox)?;
    }
    for capability in in_bounding_set(sandbox.dropped_capabilities) {
        thread::remove_capability_from_bounding_set(capability)?;
    }
    if sandbox.ambient_capabilities != 0 {
        thread::set_keep_capabilities(true)?;
    }
    Ok(())
}

/// Applies the settings that must follow the change of user.
pub(crate) fn finish(sandbox: &Sandbox) -> Result<()> {
    let ambient = sandbox.ambient_capabilities & !sandbox.dropped_capabilities;
    for capability in in_bounding_set(ambient) {
        let mut sets = thread::capabilities(None)?;
        sets.inheritable |= capability;
        thread::set_capabilities(None, sets)?;
        thread::configure_capability_in_ambient_set(capability, true)?;
    }
    if sandbox.no_new_privileges {
        thread::set_no_new_privs(true)?;
    }
    Ok(())
}

/// Removes a unit's private temporary directories.
pub(crate) fn remove_private_tmp(name: &str) {
    for (_, parent) in PRIVATE_TMP {
        // They are missing if no command has entered the sandbox.
        fs::remove_dir_all(Path::new(parent).join(name)).ok();
    }
}

/// Returns the capabilities of a mask that are in the bounding set. The query fails for a
/// capability that this kernel does not know, and no process can have such a capability.
fn in_bounding_set(mask: u64) -> impl Iterator<Item = CapabilitySet> {
    let bits = (0..u64::BITS).map(|number| 1 << number).filter(move |bit| mask & bit != 0);
    bits.map(CapabilitySet::from_bits_retain)
        .filter(|capability| thread::capability_is_in_bounding_set(*capability).unwrap_or(false))
}

fn change_mounts(name: &str, sandbox: &Sandbox) -> Result<()> {
    let mut changes = plan(name, sandbox)?;
    // Parents come first. The sort is stable, so at one path the stricter change stays last.
    changes.sort_by(|(a, _), (b, _)| a.cmp(b));

    let mut hidden: Vec<&Path> = Vec::new();
    for (path, change) in &changes {
        if hidden.iter().any(|above| path.starts_with(above)) {
            continue;
        }
        apply(path, change).with_context(|| format!("cannot protect {}", path.display()))?;
        if matches!(change, Change::Hide) {
            hidden.push(path.as_path());
        }
    }
    Ok(())
}

/// Returns the changes of the mount namespace. Of those for `paths`, the strictest come last.
fn plan(name: &str, sandbox: &Sandbox) -> Result<Vec<(PathBuf, Change)>> {
    let mut changes = Vec::new();
    let mut paths = sandbox.paths.clone();
    paths.sort_by_key(|(_, access)| *access);
    for (path, access) in paths {
        let path = match fs::canonicalize(path.trim_start_matches('-')) {
            Err(error) if path.starts_with('-') => {
                warn_unless_missing(&path, &error);
                continue;
            }
            found => found.with_context(|| format!("cannot find {path}"))?,
        };
        let change = match access {
            Access::ReadWrite => detach(&path)?,
            Access::ReadOnly => Change::ReadOnly,
            // If a directory is taken for a file, the mount fails and the unit does not start.
            Access::Inaccessible if path.is_dir() => Change::Hide,
            Access::Inaccessible => {
                File::create(INACCESSIBLE_FILE)?
                    .set_permissions(PermissionsExt::from_mode(0o000))?;
                changes.push((path.clone(), detach(INACCESSIBLE_FILE.as_ref())?));
                Change::ReadOnly
            }
        };
        changes.push((path, change));
    }

    if sandbox.private_tmp {
        for (path, parent) in PRIVATE_TMP {
            let directory = Path::new(parent).join(name);
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            fs::set_permissions(&directory, PermissionsExt::from_mode(0o1777))?;
            changes.push((path.into(), detach(&directory)?));
        }
    }
    if sandbox.private_devices {
        let mut devices = Vec::new();
        for path in PSEUDO_DEVICES.map(|device| Path::new("/dev").join(device)) {
            // A device that cannot be examined is left out, which only restricts the unit further.
            if path.exists() {
                devices.push((path.clone(), detach(&path)?));
            }
        }
        changes = with_private_dev(devices, changes);
    }
    Ok(changes)
}

/// Puts a `/dev` that holds only `devices` before `changes`, which can then restrict those devices.
/// Changes elsewhere in `/dev` are dropped: they would fail, or bring the host's devices back.
fn with_private_dev(
    devices: Vec<(PathBuf, Change)>,
    mut changes: Vec<(PathBuf, Change)>,
) -> Vec<(PathBuf, Change)> {
    changes.retain(|(path, _)| {
        !path.starts_with("/dev") || devices.iter().any(|(device, _)| path.starts_with(device))
    });
    let empty_dev = (PathBuf::from("/dev"), Change::EmptyDev);
    std::iter::once(empty_dev).chain(devices).chain(changes).collect()
}

/// Reports an optional path that may exist, but gets no mount because it cannot be resolved.
fn warn_unless_missing(path: &str, error: &std::io::Error) {
    if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
        // A warning that cannot be written must not stop the unit.
        writeln!(std::io::stderr(), "the sandbox skips {path}: {error}").ok();
    }
}

fn detach(path: &Path) -> Result<Change> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE;
    let tree = open_tree(CWD, path, flags);
    Ok(Change::Attach(tree.with_context(|| format!("cannot bind {}", path.display()))?))
}

fn apply(path: &Path, change: &Change) -> Result<()> {
    match change {
        Change::Attach(tree) => {
            if !path.exists() {
                let is_directory = File::from(tree.try_clone()?).metadata()?.is_dir();
                if is_directory { fs::create_dir_all(path) } else { fs::write(path, "") }?;
            }
            move_mount(tree, "", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        }
        Change::EmptyDev => {
            mount("tmpfs", path, "tmpfs", &["nosuid", "noexec", "mode=755"])?;
            symlink("pts/ptmx", path.join("ptmx"))?;
            for (name, fd) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
                symlink(format!("/proc/self/fd{fd}"), path.join(name))?;
            }
        }
        Change::ReadOnly => {
            if path != Path::new("/") {
                rustix::mount::mount_bind_recursive(path, path)?;
            }
            let read_only = MountAttr { set: RDONLY, ..MountAttr::default() };
            mount_setattr(
                CWD,
                &CString::new(path.as_os_str().as_bytes())?,
                true,
                &read_only,
                None,
            )?;
        }
        Change::Hide => mount("tmpfs", path, "tmpfs", &["ro", "mode=000"])?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_dev_keeps_the_restrictions_of_its_devices() {
        let tree = OwnedFd::from(tempfile::tempfile().unwrap());
        let devices = vec![(PathBuf::from("/dev/shm"), Change::Attach(tree))];
        let hidden = ["/dev/kmsg", "/dev/shm", "/home"].map(|it| (PathBuf::from(it), Change::Hide));

        let changes = with_private_dev(devices, Vec::from(hidden));

        let paths: Vec<_> = changes.iter().map(|(path, _)| path.to_str().unwrap()).collect();
        assert_eq!(paths, ["/dev", "/dev/shm", "/dev/shm", "/home"]);
        assert!(matches!(changes[2].1, Change::Hide));
    }
}
