//! The mounts that the parent opens for the child: ID-mapped mounts, and those whose source the
//! root of a user namespace may be unable to reach.

use std::os::fd::{AsFd, OwnedFd};

use isopod_oci::runtime::NamespaceKind;
use isopod_sys::mount_attr::{MountAttr, PRIVATE, SLAVE, mount_setattr};

use crate::error::{Error, Result};
use crate::init::attach::open_tree;
use crate::mapping;
use crate::mount_options::Scope;
use crate::plan::{MountKind, MountPlan, Plan, UserNamespace};

/// Opens those mounts as detached trees, and stores them in `plan` and `rootfs`.
pub(crate) fn mounts(plan: &mut Plan, rootfs: &mut Option<OwnedFd>) -> Result<()> {
    let foreign = plan.user != UserNamespace::Own && rustix::process::geteuid().is_root();
    let shares = plan.shares_mounts();

    if foreign && rootfs.is_none() {
        let tree = open_tree(&plan.rootfs, true)?;
        // No mount below the root may propagate to the host.
        let propagation = if shares { PRIVATE } else { SLAVE };
        let attr = MountAttr { propagation, ..MountAttr::default() };
        mount_setattr(tree.as_fd(), c"", true, &attr, None)
            .map_err(Error::file("prepare", &plan.rootfs))?;
        *rootfs = Some(tree);
    }

    for index in 0..plan.mounts.len() {
        let mount = &plan.mounts[index];
        let MountKind::Bind { source, recursive } = &mount.kind else { continue };
        let idmap = mount.idmap();
        if mount.prepared.is_some() || (!foreign && idmap.is_none()) {
            continue;
        }

        let tree = open_tree(source, *recursive)?;
        if let Some(scope) = idmap {
            let recursive = scope == Scope::Recursive;
            let namespace = namespace_for(plan, mount)?;
            mount_setattr(
                tree.as_fd(),
                c"",
                recursive,
                &MountAttr::default(),
                Some(namespace.as_fd()),
            )
            .map_err(Error::system(format!(
                "shift the ids of {} ({})",
                source.display(),
                mount.field
            )))?;
        }
        plan.mounts[index].prepared = Some(tree);
    }
    Ok(())
}

/// Returns the user namespace for an ID-mapped mount: one with the mount's maps, or the
/// container's.
fn namespace_for(plan: &Plan, mount: &MountPlan) -> Result<OwnedFd> {
    if !mount.uid_mappings.is_empty() {
        return mapping::user_namespace(&mount.uid_mappings, &mount.gid_mappings);
    }
    match plan.joined.iter().find(|joined| joined.kind == NamespaceKind::User) {
        Some(joined) => joined.file.try_clone().map_err(Error::file("open", &joined.path)),
        None => mapping::user_namespace(&plan.linux.uid_mappings, &plan.linux.gid_mappings),
    }
}
