//! Mounts outside containers, with the same options as in an OCI configuration.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use isopod_oci::runtime::Mount;
use isopod_sys::mount_attr::{MountAttr, PRIVATE, mount_setattr};
use rustix::fs::FileType;

use crate::error::{Error, Result};
use crate::init::attach;
use crate::mount_options::{MountOptions, Scope};
use crate::resolve;

/// Mounts a file system of type `kind` on the directory `target`; `options` are fstab's.
pub fn mount(kind: &str, source: &str, options: &[String], target: &Path) -> io::Result<()> {
    let MountOptions { attr, data, .. } = MountOptions::parse(options);
    let in_one_call = || -> io::Result<()> {
        let flags = attach::mount_flags(attr.set)?;
        let data = attach::joined(&data)?;
        Ok(rustix::mount::mount(source, target, kind, flags, data.as_c_str())?)
    };

    match in_one_call() {
        // The new mount API accepts commas in values, and says which option is wrong.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            let tree = attach::new_file_system(kind, Some(source), &data, attr.set)?;
            attach::attach(tree.as_fd(), std::fs::File::open(target)?.as_fd())
        }
        outcome => outcome,
    }
}

/// Returns a detached bind mount of the mount's source, or of `prepared`.
///
/// It is always private, so nothing that is mounted in it reaches the original.
pub fn open_bind(mount: &Mount, prepared: Option<OwnedFd>) -> Result<OwnedFd> {
    let options = MountOptions::parse(&mount.options);
    let source = Path::new(mount.source.as_deref().unwrap_or_default());
    let tree = match prepared {
        Some(tree) => tree,
        None => attach::open_tree(source, options.bind == Some(Scope::Recursive))?,
    };

    let private = MountAttr { propagation: PRIVATE, ..MountAttr::default() };
    mount_setattr(tree.as_fd(), c"", true, &private, None)
        .and_then(|()| attach::set_attributes(tree.as_fd(), &options))
        .map_err(Error::file("bind mount", source))?;
    Ok(tree)
}

/// Attaches a detached mount at `path`, which is resolved inside `root` and created if missing.
pub fn attach_below(root: BorrowedFd<'_>, path: &str, tree: BorrowedFd<'_>) -> Result<()> {
    let target = resolve::file_type(tree).and_then(|kind| match kind {
        FileType::Directory => resolve::make_directory(root, path),
        _ => resolve::make_file(root, path),
    });
    target
        .and_then(|target| attach::attach(tree, target.as_fd()))
        .map_err(Error::file("mount", path))
}
