//! Creating and attaching the container's mounts.
//!
//! A mount is created detached, given its attributes, and then attached to a descriptor. The mount
//! point is resolved inside the container's root only once, so swapping a symlink afterwards cannot
//! redirect the mount (CVE-2021-30465).

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;

use isopod_sys::mount_attr::{MountAttr, RDONLY, SLAVE, mount_setattr};
use rustix::fs::{FileType, OFlags, ResolveFlags};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MoveMountFlags, OpenTreeFlags,
};

use super::{Setup, cgroup_mount, copy_up};
use crate::error::{Error, Result};
use crate::mount_options::MountOptions;
use crate::plan::{MountKind, MountPlan};
use crate::{procfs, resolve};

/// The size of the longest string that `fsconfig(2)` accepts, including the final NUL.
const VALUE_LIMIT: usize = 256;

/// The files inside `/proc` that a configuration may mount over, such as those that LXCFS emulates.
/// A mount over any other could deceive a runtime that reads or writes there.
const INSIDE_PROC: [&str; 11] = [
    "/proc/cpuinfo",
    "/proc/diskstats",
    "/proc/meminfo",
    "/proc/stat",
    "/proc/swaps",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/slabinfo",
    "/proc/net/dev",
    "/proc/sys/kernel/ns_last_pid",
    "/proc/sys/crypto/fips_enabled",
];

/// Creates one mount of the configuration.
pub(super) fn mount(setup: &Setup<'_>, root: BorrowedFd<'_>, mount: &MountPlan) -> Result<()> {
    check_proc(mount)?;

    let failed = || Error::system(format!("mount {} ({})", mount.destination, mount.field));
    match &mount.kind {
        MountKind::Remount => return remount(root, mount).map_err(failed()),
        MountKind::Cgroup => cgroup_mount::mount(setup, root, mount)?,
        MountKind::Bind { source, recursive } => {
            bind(setup, root, mount, source, *recursive)?;
        }
        MountKind::FileSystem { kind, source } => {
            file_system(setup, root, mount, kind, source.as_deref())?;
        }
    }

    if !mount.options.propagation.is_empty() {
        let target = resolve::handle(root, &mount.destination).map_err(failed())?;
        propagate(target.as_fd(), &mount.options).map_err(failed())?;
    }
    Ok(())
}

/// Returns whether the process must be in its cgroups before this mount: the mount shows them, or
/// it copies files whose memory must be charged to them.
pub(super) fn needs_cgroups(mount: &MountPlan) -> bool {
    match &mount.kind {
        MountKind::Cgroup => true,
        MountKind::FileSystem { kind, .. } => kind.starts_with("cgroup") || mount.options.copy_up,
        MountKind::Bind { .. } | MountKind::Remount => false,
    }
}

/// Returns whether a read-only mount stays writable until the end of the setup, because devices and
/// mount points may still have to be created in it.
pub(super) fn readonly_is_deferred(mount: &MountPlan) -> bool {
    mount.options.attr.set & RDONLY != 0
        && match &mount.kind {
            MountKind::FileSystem { kind, .. } if kind == "tmpfs" => true,
            MountKind::FileSystem { .. } => clean(&mount.destination) == "/dev",
            _ => false,
        }
}

/// Normalises a mount's destination by its text alone. A relative one counts from the root.
fn clean(path: &str) -> String {
    isopod_base::path::resolve("/", path)
}

/// Refuses mounts over parts of `/proc`, through which security labels are set (CVE-2019-16884).
fn check_proc(mount: &MountPlan) -> Result<()> {
    let destination = clean(&mount.destination);
    let refuse = |reason: &str| {
        Err(Error::config(
            format!("{}.destination", mount.field),
            format!(
                "{:?} cannot be mounted because it is inside /proc: {reason}",
                mount.destination
            ),
        ))
    };

    if destination == "/proc" {
        return match &mount.kind {
            MountKind::FileSystem { kind, .. } if kind == "proc" => Ok(()),
            MountKind::Remount => Ok(()),
            MountKind::Bind { source, .. }
                if rustix::fs::statfs(source).is_ok_and(|stat| stat.f_type == procfs::MAGIC) =>
            {
                Ok(())
            }
            _ => refuse("only a procfs can be mounted there"),
        };
    }

    if destination.starts_with("/proc/")
        && !INSIDE_PROC.contains(&destination.as_str())
        && !matches!(mount.kind, MountKind::Remount)
    {
        return refuse("only files such as /proc/cpuinfo may be covered");
    }
    Ok(())
}

/// Repeats [`check_proc`] on the resolved target, because a symlink may have led into `/proc`.
fn check_target(mount: &MountPlan, target: BorrowedFd<'_>) -> Result<()> {
    let destination = clean(&mount.destination);
    let stat = rustix::fs::fstatfs(target).map_err(Error::file("stat", &mount.destination))?;
    if stat.f_type != procfs::MAGIC
        || destination == "/proc"
        || INSIDE_PROC.contains(&destination.as_str())
    {
        return Ok(());
    }

    Err(Error::Unsafe {
        what: format!("mount point {}", mount.destination),
        reason: "it leads into /proc".into(),
    })
}

/// Returns a detached bind mount of a host path.
pub(crate) fn open_tree(path: &Path, recursive: bool) -> Result<OwnedFd> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    if recursive {
        flags |= OpenTreeFlags::AT_RECURSIVE;
    }
    rustix::mount::open_tree(rustix::fs::CWD, path, flags).map_err(Error::file("bind mount", path))
}

/// Returns a detached bind mount of an open file.
pub(super) fn open_tree_at(fd: BorrowedFd<'_>, recursive: bool) -> io::Result<OwnedFd> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    if recursive {
        flags |= OpenTreeFlags::AT_RECURSIVE;
    }
    Ok(rustix::mount::open_tree(fd, c"", flags)?)
}

/// Attaches a detached mount on top of `target`.
pub(crate) fn attach(tree: BorrowedFd<'_>, target: BorrowedFd<'_>) -> io::Result<()> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    Ok(rustix::mount::move_mount(tree, c"", target, c"", flags)?)
}

/// Returns a detached tmpfs that is empty and read-only.
pub(super) fn empty_directory() -> io::Result<OwnedFd> {
    let context = rustix::mount::fsopen(c"tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?;
    rustix::mount::fsconfig_set_string(&context, c"source", c"tmpfs")?;
    rustix::mount::fsconfig_set_string(&context, c"mode", c"0755")?;
    rustix::mount::fsconfig_set_flag(&context, c"ro")?;
    rustix::mount::fsconfig_create(&context)?;

    Ok(rustix::mount::fsmount(
        &context,
        FsMountFlags::FSMOUNT_CLOEXEC,
        MountAttrFlags::MOUNT_ATTR_RDONLY,
    )?)
}

/// Covers a path of the host with an empty directory.
pub(super) fn cover(path: &CStr) -> io::Result<()> {
    let target = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, rustix::fs::Mode::empty())?;
    attach(empty_directory()?.as_fd(), target.as_fd())
}

/// Creates a bind mount, and its mount point if that is missing.
fn bind(
    setup: &Setup<'_>,
    root: BorrowedFd<'_>,
    mount: &MountPlan,
    source: &Path,
    recursive: bool,
) -> Result<()> {
    let opened;
    let tree = match &mount.prepared {
        Some(tree) => tree,
        None => {
            opened = open_tree(source, recursive)?;
            &opened
        }
    };

    let failed = || {
        Error::system(format!(
            "bind mount {} to {} ({})",
            source.display(),
            mount.destination,
            mount.field
        ))
    };

    if mount.prepared.is_some() && !setup.plan.shares_mounts() {
        // The tree was cloned in the host's namespace, so it may be a peer of the host's mounts.
        let attr = MountAttr { propagation: SLAVE, ..MountAttr::default() };
        mount_setattr(tree.as_fd(), c"", true, &attr, None).map_err(failed())?;
    }
    // The attributes are set while the mount is detached, so it is never visible without them.
    set_attributes(tree.as_fd(), &mount.options).map_err(failed())?;

    // A directory can be mounted only on a directory, and a file only on a file.
    let directory = resolve::file_type(tree.as_fd()).map_err(failed())? == FileType::Directory;
    let target = if directory {
        resolve::make_directory(root, &mount.destination)
    } else {
        resolve::make_file(root, &mount.destination)
    };
    let target = target.map_err(failed())?;

    check_target(mount, target.as_fd())?;
    attach(tree.as_fd(), target.as_fd()).map_err(failed())
}

/// Applies the recursive attributes and then the mount's own, which therefore win.
pub(crate) fn set_attributes(tree: BorrowedFd<'_>, options: &MountOptions) -> io::Result<()> {
    for (attr, recursive) in [(&options.recursive_attr, true), (&options.attr, false)] {
        if attr.set | attr.clear != 0 {
            mount_setattr(tree, c"", recursive, attr, None)?;
        }
    }
    Ok(())
}

fn propagate(target: BorrowedFd<'_>, options: &MountOptions) -> io::Result<()> {
    for propagation in &options.propagation {
        propagation.apply(target)?;
    }
    Ok(())
}

fn remount(root: BorrowedFd<'_>, mount: &MountPlan) -> io::Result<()> {
    let target = resolve::handle(root, &mount.destination)?;
    set_attributes(target.as_fd(), &mount.options)?;
    propagate(target.as_fd(), &mount.options)
}

/// Mounts a new file system, such as a tmpfs or procfs.
fn file_system(
    setup: &Setup<'_>,
    root: BorrowedFd<'_>,
    mount: &MountPlan,
    kind: &str,
    source: Option<&str>,
) -> Result<()> {
    let failed =
        || Error::system(format!("mount {kind} to {} ({})", mount.destination, mount.field));

    let present = if matches!(kind, "proc" | "sysfs") {
        plain_directory(root, mount, kind)?
    } else {
        resolve::directory(root, &mount.destination).map_err(failed())?
    };
    let existed = present.is_some();
    let target = match present {
        Some(target) => target,
        None => resolve::make_directory(root, &mount.destination).map_err(failed())?,
    };
    check_target(mount, target.as_fd())?;

    let mut data = mount.options.data.clone();
    if kind == "tmpfs" && existed && !data.iter().any(|(key, _)| key == "mode") {
        // As in runc, a tmpfs takes the mode of the directory that it covers.
        let stat = rustix::fs::fstat(&target).map_err(Error::file("stat", &mount.destination))?;
        let mode = stat.st_mode & 0o7777;
        data.push(("mode".into(), Some(format!("{mode:04o}"))));
    }

    let label = setup.plan.linux.mount_label.as_deref().filter(|label| !label.is_empty());
    if let Some(label) = label
        && !matches!(kind, "proc" | "sysfs" | "mqueue" | "cgroup2")
    {
        data.push(("context".into(), Some(label.to_owned())));
    }

    let mut attr = mount.options.attr;
    if readonly_is_deferred(mount) {
        attr.set &= !RDONLY;
    }

    // Try a single `mount(2)` first. If that fails, the slower path below gives the better error.
    let needs_mount_api = attr.clear & !isopod_sys::mount_attr::ATIME != 0
        || mount.options.recursive_attr.set != 0
        || (mount.options.copy_up && existed)
        || (attr.set & RDONLY != 0 && is_virtual(kind));
    if !needs_mount_api && mount_on_cwd(target.as_fd(), kind, source, &data, attr.set).is_ok() {
        return Ok(());
    }
    if data.iter().any(|(_, value)| value.as_ref().is_some_and(|value| value.len() >= VALUE_LIMIT))
    {
        return mount_with_long_options(&target, kind, source, &data, attr.set).map_err(failed());
    }

    let tree = new_file_system(kind, source, &data, attr.set).map_err(failed())?;
    if attr.clear & !isopod_sys::mount_attr::ATIME != 0 || mount.options.recursive_attr.set != 0 {
        let options = MountOptions { attr, ..mount.options.clone() };
        set_attributes(tree.as_fd(), &options).map_err(failed())?;
    }
    if mount.options.copy_up && existed {
        let from =
            resolve::open(root, &mount.destination, OFlags::DIRECTORY, ResolveFlags::empty())
                .map_err(failed())?;
        copy_up::copy(from.as_fd(), tree.as_fd())
            .map_err(Error::file("copy up", &mount.destination))?;
    }

    attach(tree.as_fd(), target.as_fd()).map_err(failed())
}

/// Opens the mount point of a procfs or sysfs, or returns `None` if it is missing.
///
/// Symlinks are refused, because the image could otherwise redirect the mount (CVE-2019-19921).
fn plain_directory(root: BorrowedFd<'_>, mount: &MountPlan, kind: &str) -> Result<Option<OwnedFd>> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW;
    match resolve::open(root, &mount.destination, flags, ResolveFlags::NO_SYMLINKS) {
        Ok(directory) => Ok(Some(directory)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(_) => Err(Error::config(
            format!("{}.destination", mount.field),
            format!(
                "filesystem {kind:?} must be mounted on ordinary directory, and {:?} is none",
                mount.destination
            ),
        )),
    }
}

/// Mounts a file system with `mount(2)`, in a third of the system calls of the new mount API.
///
/// The target becomes the working directory and is named as `.`, so no path is resolved.
fn mount_on_cwd(
    target: BorrowedFd<'_>,
    kind: &str,
    source: Option<&str>,
    data: &[(String, Option<String>)],
    attributes: u64,
) -> io::Result<()> {
    let flags = mount_flags(attributes)?;
    let data = joined(data)?;

    rustix::process::fchdir(target)?;
    let source = source.filter(|source| !source.is_empty()).unwrap_or("none");
    Ok(rustix::mount::mount(source, c".", kind, flags, data.as_c_str())?)
}

/// Translates `MOUNT_ATTR_*` bits to `MS_*` flags. Fails with `EINVAL` on any other bit.
pub(crate) fn mount_flags(attributes: u64) -> io::Result<MountFlags> {
    use isopod_sys::mount_attr as attr;
    const KNOWN: [(u64, MountFlags); 7] = [
        (attr::RDONLY, MountFlags::RDONLY),
        (attr::NOSUID, MountFlags::NOSUID),
        (attr::NODEV, MountFlags::NODEV),
        (attr::NOEXEC, MountFlags::NOEXEC),
        (attr::NOATIME, MountFlags::NOATIME),
        (attr::STRICTATIME, MountFlags::STRICTATIME),
        (attr::NODIRATIME, MountFlags::NODIRATIME),
    ];

    let known = KNOWN.iter().filter(|(bit, _)| attributes & bit != 0);
    let (bits, flags) = known
        .fold((0, MountFlags::empty()), |(bits, flags), (bit, flag)| (bits | bit, flags | *flag));
    if bits == attributes { Ok(flags) } else { Err(rustix::io::Errno::INVAL.into()) }
}

/// Joins options into the data argument of `mount(2)`. Fails with `EINVAL` if one has a comma.
pub(crate) fn joined(data: &[(String, Option<String>)]) -> io::Result<CString> {
    let mut text = String::new();
    for (key, value) in data {
        if key.contains(',') || value.as_deref().is_some_and(|value| value.contains(',')) {
            return Err(rustix::io::Errno::INVAL.into());
        }

        if !text.is_empty() {
            text.push(',');
        }
        text.push_str(key);
        if let Some(value) = value {
            text.push('=');
            text.push_str(value);
        }
    }
    Ok(CString::new(text)?)
}

/// Creates a file system, and returns a detached mount of it.
pub(crate) fn new_file_system(
    kind: &str,
    source: Option<&str>,
    data: &[(String, Option<String>)],
    attributes: u64,
) -> io::Result<OwnedFd> {
    let context = rustix::mount::fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;

    let configured = (|| {
        if let Some(source) = source.filter(|source| !source.is_empty()) {
            rustix::mount::fsconfig_set_string(&context, c"source", source)?;
        }
        if attributes & RDONLY != 0 && !is_virtual(kind) {
            rustix::mount::fsconfig_set_flag(&context, c"ro")?;
        }
        for (key, value) in data {
            match value {
                Some(value) => {
                    rustix::mount::fsconfig_set_string(&context, key.as_str(), value.as_str())?;
                }
                None => rustix::mount::fsconfig_set_flag(&context, key.as_str())?,
            }
        }
        rustix::mount::fsconfig_create(&context)
    })();
    configured.map_err(|error| explain(&context, error))?;

    let attributes = u32::try_from(attributes).map_err(|_| rustix::io::Errno::INVAL)?;
    Ok(rustix::mount::fsmount(
        &context,
        FsMountFlags::FSMOUNT_CLOEXEC,
        MountAttrFlags::from_bits_retain(attributes),
    )?)
}

/// Returns whether a file system type has no disk behind it. Its superblock may be shared with the
/// host, so `ro` applies only to the mount.
fn is_virtual(kind: &str) -> bool {
    matches!(
        kind,
        "proc"
            | "sysfs"
            | "tmpfs"
            | "ramfs"
            | "devpts"
            | "mqueue"
            | "cgroup"
            | "cgroup2"
            | "bpf"
            | "debugfs"
            | "tracefs"
            | "securityfs"
            | "hugetlbfs"
            | "devtmpfs"
    )
}

/// Adds the kernel's message from the file system context to an error, if there is one.
fn explain(context: &OwnedFd, error: rustix::io::Errno) -> io::Error {
    let mut log = [0; 512];
    match rustix::io::read(context, &mut log) {
        // A message starts with a letter for its severity and a space (`fsopen(2)`).
        Ok(length) if length > 2 => {
            let text = String::from_utf8_lossy(&log[2..length]);
            io::Error::other(format!("{}: {}", text.trim_end(), error))
        }
        _ => error.into(),
    }
}

/// Mounts with `mount(2)`, for option values that are too long for `fsconfig(2)`.
fn mount_with_long_options(
    target: &OwnedFd,
    kind: &str,
    source: Option<&str>,
    data: &[(String, Option<String>)],
    attributes: u64,
) -> io::Result<()> {
    // Long values may hold commas that are meant to separate options, as those of overlay.
    let joined: Vec<String> = data
        .iter()
        .map(|(key, value)| match value {
            Some(value) => format!("{key}={value}"),
            None => key.clone(),
        })
        .collect();
    let flags = mount_flags(attributes)?;
    let data = CString::new(joined.join(","))?;

    // This runs before `pivot_root(2)`, so `/proc` is still the host's and can be trusted.
    let path = format!("/proc/self/fd/{}", target.as_raw_fd());
    Ok(rustix::mount::mount(source.unwrap_or(kind), path, kind, flags, data.as_c_str())?)
}

#[cfg(test)]
mod tests {
    use super::clean;

    #[test]
    fn paths_are_cleaned_lexically() {
        for (path, expected) in [
            ("/proc", "/proc"),
            ("//proc/./self/", "/proc/self"),
            ("/a/../proc", "/proc"),
            ("../../proc", "/proc"),
            ("/", "/"),
        ] {
            assert_eq!(clean(path), expected, "{path}");
        }
    }
}
