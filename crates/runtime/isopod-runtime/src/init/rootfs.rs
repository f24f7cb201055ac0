//! The root file system: attaching it, filling it with mounts and devices, and pivoting into it.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use isopod_oci::runtime::{NamespaceKind, Status};
use isopod_sys::mount_attr::{MountAttr, RDONLY, SLAVE, mount_setattr};
use rustix::fs::{Mode, OFlags};
use rustix::mount::{MountPropagationFlags, UnmountFlags};

use super::{Setup, attach, devices, parent_exited, paths};
use crate::channel::ToParent;
use crate::error::{Error, Result};
use crate::mount_options::Propagation;
use crate::plan::Plan;
use crate::{hooks, resolve};

/// Sets up the container's root, makes it the process's own, and returns a descriptor of it.
pub(super) fn prepare(setup: &mut Setup<'_>) -> Result<OwnedFd> {
    let plan = setup.plan;
    if !plan.isolated(NamespaceKind::Mount) {
        super::join_late_cgroups(setup)?;
        run_hooks(setup)?;
        return change_root(&plan.rootfs);
    }

    // Propagation comes first, so that no later mount reaches the host by accident.
    set_propagation(plan)?;
    let root = attach_root(plan, setup.rootfs.take())?;

    // Mounts are created in the listed order (`config.md`, "Mounts").
    for mount in &plan.mounts {
        if attach::needs_cgroups(mount) {
            super::join_late_cgroups(setup)?;
        }
        attach::mount(setup, root.as_fd(), mount)?;
    }

    if sets_up_dev(plan) {
        devices::make(root.as_fd(), plan)?;
    }
    resolve::make_directory(root.as_fd(), &plan.process.cwd)
        .map_err(Error::file("make working directory", &plan.process.cwd))?;

    // The hooks run after the mounts and before the pivot, while the host's files are in reach.
    super::join_late_cgroups(setup)?;
    run_hooks(setup)?;
    // The mask for `maskedPaths` comes from the host too.
    let null = paths::host_null()?;
    if setup.no_pivot {
        move_root(&root)?;
    } else {
        pivot(root.as_fd())?;
    }

    // The root's own propagation is set last, because `pivot_root(2)` refuses a shared root.
    if let Some(propagation) = plan.propagation {
        propagation
            .apply(root.as_fd())
            .map_err(Error::system("set the propagation of the root"))?;
    }
    paths::restrict(root.as_fd(), &plan.linux, null)?;
    Ok(root)
}

/// Makes mounts and the root read-only, which must wait until the terminal exists.
pub(super) fn finish(setup: &Setup<'_>, root: &OwnedFd) -> Result<()> {
    let plan = setup.plan;
    if !plan.isolated(NamespaceKind::Mount) {
        return Ok(());
    }

    let readonly = MountAttr { set: RDONLY, ..MountAttr::default() };
    for mount in plan.mounts.iter().filter(|mount| attach::readonly_is_deferred(mount)) {
        let target = resolve::handle(root.as_fd(), &mount.destination)
            .map_err(Error::file("open", &mount.destination))?;
        mount_setattr(target.as_fd(), c"", false, &readonly, None)
            .map_err(Error::file("make read-only", &mount.destination))?;
    }

    if plan.readonly_root {
        mount_setattr(root.as_fd(), c"", false, &readonly, None)
            .map_err(Error::system("make the root file system read-only"))?;
    }
    Ok(())
}

/// Returns whether to populate `/dev`. One that is bind mounted from the host is left alone.
fn sets_up_dev(plan: &Plan) -> bool {
    !plan.mounts.iter().any(|mount| {
        matches!(mount.kind, crate::plan::MountKind::Bind { .. })
            && mount.destination.trim_end_matches('/') == "/dev"
    })
}

/// Sets propagation so that the container's mounts reach the host only on request.
fn set_propagation(plan: &Plan) -> Result<()> {
    let Propagation { kind, recursive } =
        plan.propagation.unwrap_or(Propagation { kind: SLAVE, recursive: true });
    let attr = MountAttr { propagation: kind, ..MountAttr::default() };
    mount_setattr(rustix::fs::CWD, c"/", recursive, &attr, None)
        .map_err(Error::system("set the propagation of the mounts"))
}

/// Mounts the root file system on its own path, because `pivot_root(2)` needs a mount point.
fn attach_root(plan: &Plan, given: Option<OwnedFd>) -> Result<OwnedFd> {
    if plan.propagation.is_some() {
        make_parent_private(&plan.rootfs)?;
    }

    let tree = match given {
        Some(tree) => {
            // Cloned on a host with shared mounts, it is a peer of the original: `pivot_root(2)`
            // would refuse it, and the container's mounts would appear on the host.
            let attr = MountAttr { propagation: SLAVE, ..MountAttr::default() };
            mount_setattr(tree.as_fd(), c"", true, &attr, None)
                .map_err(Error::system("set the propagation of the root file system"))?;
            tree
        }
        None => attach::open_tree(&plan.rootfs, true)?,
    };

    let target = rustix::fs::open(&plan.rootfs, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let target = match target {
        Ok(target) => target,
        // The root of a user namespace may not be allowed to traverse the path. Any mount point
        // will do, so use `/`.
        Err(rustix::io::Errno::ACCESS) => {
            rustix::fs::open(c"/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())
                .map_err(Error::file("open", "/"))?
        }
        Err(error) => return Err(Error::file("open", &plan.rootfs)(error)),
    };

    attach::attach(tree.as_fd(), target.as_fd())
        .map_err(Error::file("mount the root file system at", &plan.rootfs))?;
    Ok(tree)
}

/// Makes the mount that contains `rootfs` private.
///
/// `pivot_root(2)` refuses a new root whose parent mount is shared, and an unbindable mount could
/// not be cloned.
fn make_parent_private(rootfs: &Path) -> Result<()> {
    for path in rootfs.ancestors() {
        match rustix::mount::mount_change(path, MountPropagationFlags::PRIVATE) {
            Ok(()) => return Ok(()),
            // This is not a mount point, so try its parent.
            Err(rustix::io::Errno::INVAL) => {}
            // Out of reach for the root of a user namespace, so `attach_root` covers `/` instead.
            Err(rustix::io::Errno::ACCESS) if path.parent().is_some() => {
                return make_parent_private(Path::new("/"));
            }
            Err(error) => return Err(Error::file("make private the mount of", path)(error)),
        }
    }
    Ok(())
}

/// Has the parent run the `prestart` and `createRuntime` hooks, then runs `createContainer`.
fn run_hooks(setup: &mut Setup<'_>) -> Result<()> {
    let Some(hooks) = &setup.plan.spec.hooks else { return Ok(()) };
    if !hooks.prestart.is_empty() || !hooks.create_runtime.is_empty() {
        setup.channel.send_message(&ToParent::RuntimeHooks, None)?;
        if !setup.channel.wait_to_proceed()? {
            return Err(parent_exited());
        }
    }

    if hooks.create_container.is_empty() {
        return Ok(());
    }
    rustix::process::chdir(&setup.plan.rootfs)
        .map_err(Error::file("change directory to", &setup.plan.rootfs))?;
    setup.state.pid = Some(rustix::process::getpid().as_raw_nonzero().get());
    setup.state.status = Status::Creating;
    hooks::run_all("createContainer", &hooks.create_container, &setup.state)
}

/// Makes `root` the root of the mount namespace, and unmounts the old root.
///
/// `pivot_root(".", ".")` stacks the old root on top of the new one, so the container needs no
/// directory for it (`pivot_root(2)`, NOTES).
fn pivot(root: BorrowedFd<'_>) -> Result<()> {
    let failed = || Error::system("pivot_root");
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let old = rustix::fs::open(c"/", flags, Mode::empty()).map_err(failed())?;

    rustix::process::fchdir(root).map_err(failed())?;
    rustix::process::pivot_root(c".", c".").map_err(failed())?;

    rustix::process::fchdir(&old).map_err(failed())?;
    // Make the old root a slave, so that unmounting it does not propagate to the host.
    rustix::mount::mount_change(
        c".",
        MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC,
    )
    .map_err(Error::system("detach the old root from the host"))?;
    rustix::mount::unmount(c".", UnmountFlags::DETACH)
        .map_err(Error::system("unmount the old root"))?;

    rustix::process::chdir(c"/").map_err(failed())
}

/// Moves the new root over the old one, where `pivot_root(2)` is refused, as on an initramfs.
///
/// The host's `/proc` and `/sys` are unmounted first. While a full mount of them remains in the
/// namespace, the kernel lets the container mount new ones without the masks.
fn move_root(root: &OwnedFd) -> Result<()> {
    let failed = || Error::system("move the root mount");

    for path in [c"/proc", c"/sys"] {
        // Several mounts may be stacked on the path.
        loop {
            match rustix::mount::unmount(path, UnmountFlags::DETACH) {
                Ok(()) => {}
                Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOENT) => break,
                // A user namespace cannot unmount what it inherited, but it can cover it.
                Err(rustix::io::Errno::PERM) => {
                    attach::cover(path).map_err(Error::system("cover a mount of the host"))?;
                    break;
                }
                Err(error) => return Err(failed()(error)),
            }
        }
    }

    rustix::process::fchdir(root).map_err(failed())?;
    rustix::mount::mount_move(c".", c"/").map_err(failed())?;
    rustix::process::chroot(c".").map_err(failed())?;
    rustix::process::chdir(c"/").map_err(failed())
}

/// Changes only the process's root, for a container without a mount namespace.
fn change_root(rootfs: &Path) -> Result<OwnedFd> {
    let failed = || Error::file("change root to", rootfs);
    rustix::process::chdir(rootfs).map_err(failed())?;
    rustix::process::chroot(c".").map_err(failed())?;
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(c"/", flags, Mode::empty()).map_err(failed())
}
