//! Detached mounts that the engine opens for a container before its start. The container's own
//! process could not reach their sources, or would resolve a path that somebody may change
//! meanwhile.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use isopod_oci::runtime::Mount;
use isopod_runtime::mounts::{attach_below, open_bind};
use isopod_sys::mount_attr::{MountAttr, RDONLY, mount_setattr};
use isopod_sys::rooted::openat2;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags};
use rustix::thread::{LinkNameSpaceType, UnshareFlags};

use crate::error::{Error, Result};

const CLONE: OpenTreeFlags = OpenTreeFlags::OPEN_TREE_CLONE.union(OpenTreeFlags::OPEN_TREE_CLOEXEC);

/// Clones the mount that a process has at `path`, with additional flags for `open_tree(2)`.
pub(crate) fn mount_of(pid: i32, path: &str, flags: OpenTreeFlags) -> Result<OwnedFd> {
    let namespace = std::fs::File::open(format!("/proc/{pid}/ns/mnt"));
    let failed = || format!("share {path} of process {pid}");
    let namespace = namespace.map_err(Error::io(failed()))?;
    on_own_thread(move || {
        rustix::thread::move_into_link_name_space(
            namespace.as_fd(),
            Some(LinkNameSpaceType::Mount),
        )?;
        Ok(rustix::mount::open_tree(CWD, path, CLONE | flags)?)
    })
    .map_err(Error::io(failed()))
}

/// Clones the mount tree at `path` below `directory`. Links cannot lead out of the directory.
pub(super) fn below(directory: &Path, path: &str) -> Result<OwnedFd> {
    let failed = || format!("cannot access path {}/{path}", directory.display());
    let opened = std::fs::File::open(directory).map_err(Error::io(failed()))?;
    clone_below(opened.as_fd(), path).map_err(Error::io(failed()))
}

/// Like [`below`], for a detached mount, which error messages call `shown`.
pub(super) fn below_detached(mount: OwnedFd, shown: &str, path: &str) -> Result<OwnedFd> {
    while_attached(&mount, |root| clone_below(root, path))
        .map_err(Error::io(format_args!("cannot access path {path} of {shown}")))
}

/// Returns a copy of the detached mount `root` with `binds` mounted in it. A bind's descriptor, if
/// it has one, stands in for its source.
pub(super) fn assemble(
    root: &OwnedFd,
    binds: Vec<(Mount, Option<OwnedFd>)>,
    read_only: bool,
) -> io::Result<OwnedFd> {
    let mut trees = Vec::new();
    for (mount, prepared) in binds {
        trees.push((open_bind(&mount, prepared).map_err(io::Error::other)?, mount.destination));
    }
    while_attached(root, |root| {
        for (tree, destination) in &trees {
            attach_below(root, destination, tree.as_fd()).map_err(io::Error::other)?;
        }
        if read_only {
            mount_setattr(
                root,
                c"",
                false,
                &MountAttr { set: RDONLY, ..MountAttr::default() },
                None,
            )?;
        }
        clone_below(root, ".")
    })
}

/// Runs `work` while `mount` is attached in a private mount namespace. Before Linux 6.15, a detached
/// mount can be neither cloned nor mounted upon.
fn while_attached(
    mount: &OwnedFd,
    work: impl FnOnce(BorrowedFd<'_>) -> io::Result<OwnedFd> + Send,
) -> io::Result<OwnedFd> {
    on_own_thread(|| {
        #[expect(deprecated, reason = "this flag does not touch the table of descriptors")]
        rustix::thread::unshare(UnshareFlags::NEWNS)?;
        let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
        rustix::mount::mount_change("/", private)?;

        // `/proc` only serves as a mount point that is sure to exist. No other thread sees it covered.
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
        rustix::mount::move_mount(mount, c"", CWD, c"/proc", flags)?;
        rustix::mount::mount_change("/proc", private)?;
        let outcome = work(mount.as_fd());

        // Unmount explicitly, since the namespace outlives the join of its thread by a moment.
        rustix::mount::unmount("/proc", UnmountFlags::DETACH)?;
        outcome
    })
}

fn clone_below(root: BorrowedFd<'_>, path: &str) -> io::Result<OwnedFd> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let found = openat2(root, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve)
        .map_err(|errno| match errno {
            Errno::XDEV => io::Error::other("path concatenation escapes the base directory"),
            errno => errno.into(),
        })?;
    let flags = CLONE | OpenTreeFlags::AT_EMPTY_PATH | OpenTreeFlags::AT_RECURSIVE;
    Ok(rustix::mount::open_tree(found, c"", flags)?)
}

/// Runs `work` on a new thread that may change its mount namespace.
fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            // A thread that shares its root directory with others may not change namespaces.
            #[expect(deprecated, reason = "this flag does not touch the table of descriptors")]
            rustix::thread::unshare(UnshareFlags::FS)?;
            work()
        });
        thread.join().map_err(|_| io::Error::other("a thread of the engine failed"))?
    })
}
