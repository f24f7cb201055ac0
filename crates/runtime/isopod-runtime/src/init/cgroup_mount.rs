//! The `cgroup` mount type: the container's view of the control groups.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use isopod_cgroups::{Hierarchy, Manager, Mode, V1Mount};
use isopod_sys::mount_attr::{ATIME, MountAttr, NODEV, NOEXEC, NOSUID, PRIVATE, mount_setattr};

use rustix::fs::OFlags;
use rustix::io::Errno;

use super::{Setup, attach};
use crate::error::{Error, Result};
use crate::plan::{MountKind, MountPlan};
use crate::resolve;

/// Mounts cgroup v2 as one tree, or cgroup v1 as a directory with a mount for each hierarchy.
pub(super) fn mount(setup: &Setup<'_>, root: BorrowedFd<'_>, mount: &MountPlan) -> Result<()> {
    let hierarchy = setup.hierarchy.ok_or_else(|| {
        Error::unsupported(format!("{}.type", mount.field), "no cgroups are mounted on the host")
    })?;
    match hierarchy.mode() {
        Mode::V2 => unified(setup, root, mount),
        Mode::V1 | Mode::Hybrid => legacy(setup, hierarchy, root, mount),
    }
}

fn unified(setup: &Setup<'_>, root: BorrowedFd<'_>, mount: &MountPlan) -> Result<()> {
    let failed = || Error::system(format!("mount cgroup2 to {}", mount.destination));
    let attr = mount.options.attr.set;

    // In a user namespace, mounting cgroup2 needs a cgroup namespace too. Without one, bind mount
    // the container's own cgroup instead, as runc does.
    let tree =
        attach::new_file_system("cgroup2", None, &mount.options.data, attr).or_else(|error| {
            match setup.cgroup.and_then(|cgroup| cgroup.paths().of("")) {
                Some(group) => {
                    let tree = attach::open_tree(group, true)?;
                    set_attributes(tree.as_fd(), attr).map_err(failed())?;
                    Ok(tree)
                }
                None => Err(failed()(error)),
            }
        })?;

    let target = resolve::make_directory(root, &mount.destination).map_err(failed())?;
    attach::attach(tree.as_fd(), target.as_fd()).map_err(failed())
}

fn set_attributes(tree: BorrowedFd<'_>, attributes: u64) -> std::io::Result<()> {
    let attr = MountAttr { set: attributes, ..MountAttr::default() };
    if attr.set == 0 { Ok(()) } else { mount_setattr(tree, c"", false, &attr, None) }
}

fn legacy(
    setup: &Setup<'_>,
    hierarchy: &Hierarchy,
    root: BorrowedFd<'_>,
    mount: &MountPlan,
) -> Result<()> {
    let failed = || Error::system(format!("mount cgroups to {}", mount.destination));
    let target = resolve::make_directory(root, &mount.destination).map_err(failed())?;
    if let Some(tree) = setup.cgroup_tree.take() {
        return attach::attach(tree.as_fd(), target.as_fd()).map_err(failed());
    }

    let base = directory().map_err(failed())?;
    attach::attach(base.as_fd(), target.as_fd()).map_err(failed())?;
    fill(base.as_fd(), hierarchy, setup.cgroup, mount)
}

/// Builds the cgroup v1 mount tree in the parent, which has less to do than the child.
///
/// Returns `None` if there is no cgroup mount, or on any error, such as before Linux 6.15, which
/// cannot mount onto a detached mount. The child then builds the tree and reports errors.
pub(crate) fn prebuild(
    hierarchy: &Hierarchy,
    cgroup: &Manager,
    mounts: &[MountPlan],
) -> Option<OwnedFd> {
    let mount = mounts.iter().find(|mount| matches!(mount.kind, MountKind::Cgroup))?;
    let base = directory().ok()?;
    fill(base.as_fd(), hierarchy, Some(cgroup), mount).ok()?;
    Some(base)
}

/// Creates the tmpfs that holds a directory for each hierarchy.
fn directory() -> std::io::Result<OwnedFd> {
    let mode = [("mode".to_owned(), Some("0755".to_owned()))];
    attach::new_file_system("tmpfs", Some("cgroup"), &mode, NOSUID | NODEV | NOEXEC)
}

/// Mounts the container's cgroup of each hierarchy below `base`.
fn fill(
    base: BorrowedFd<'_>,
    hierarchy: &Hierarchy,
    cgroup: Option<&Manager>,
    mount: &MountPlan,
) -> Result<()> {
    for v1 in hierarchy.v1_mounts() {
        mount_hierarchy(base, cgroup, mount, v1)?;
    }

    // One recursive call sets the attributes of all mounts. They are private, so that no mount
    // propagates between the host's cgroups and these.
    let set = mount.options.attr.set;
    let clear = if set & ATIME == 0 { 0 } else { ATIME };
    let attr = MountAttr { set, clear, propagation: PRIVATE };
    let failed = Error::system(format!("mount cgroups to {}", mount.destination));
    mount_setattr(base, c"", true, &attr, None).map_err(failed)
}

/// Creates and opens a hierarchy's mount point. `base` is a new tmpfs that only this process can
/// reach, so names in it can be trusted.
fn make_mount_point(base: BorrowedFd<'_>, name: &str) -> std::io::Result<OwnedFd> {
    match rustix::fs::mkdirat(base, name, rustix::fs::Mode::from_raw_mode(0o755)) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(base, name, flags, rustix::fs::Mode::empty())?)
}

/// Bind mounts the container's cgroup in one v1 hierarchy below `base`.
fn mount_hierarchy(
    base: BorrowedFd<'_>,
    cgroup: Option<&Manager>,
    mount: &MountPlan,
    v1: &V1Mount,
) -> Result<()> {
    let Some(name) = v1.mountpoint.file_name().and_then(|name| name.to_str()) else {
        return Ok(());
    };
    let failed = || Error::system(format!("mount cgroup {name} to {}", mount.destination));

    let group = v1.controllers.first().and_then(|controller| cgroup?.paths().of(controller));
    // A hierarchy in which the container has no cgroup stays hidden.
    let Some(group) = group else { return Ok(()) };

    // In a cgroup namespace a new mount would show the same tree, but a bind mount is cheaper.
    let tree = attach::open_tree(group, true)?;
    let target = make_mount_point(base, name).map_err(failed())?;
    attach::attach(tree.as_fd(), target.as_fd()).map_err(failed())?;

    if v1.controllers.len() > 1 {
        // Link `cpu` to `cpu,cpuacct`, as programs expect.
        for controller in v1.controllers.iter().filter(|controller| *controller != name) {
            match rustix::fs::symlinkat(name, base, controller.as_str()) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(error) => return Err(failed()(error.into())),
            }
        }
    }
    Ok(())
}
