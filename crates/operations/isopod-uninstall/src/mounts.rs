//! The mount table, and the installation's mounts in it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_base::path::from_mount_table;
use rustix::fs::{AtFlags, CWD, statat};
use rustix::io::Errno;
use rustix::mount::{
    MountPropagationFlags, OpenTreeFlags, UnmountFlags, mount_change, open_tree, unmount,
};

use crate::data;
use crate::files::resolve;
use crate::installation::Installation;
use crate::phase::Step;

/// A line of `/proc/self/mounts`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Mount {
    source: PathBuf,
    pub(crate) point: PathBuf,
}

pub(crate) fn table() -> Result<Vec<Mount>> {
    Ok(parse(&fs::read("/proc/self/mounts").context("cannot read the mount table")?))
}

/// Unmounts the pods' volumes and namespaces, and the disks of sized volumes.
///
/// Everything below the run-time directories is isopod's. Below the data directories only its own
/// disks are: any other mount there was made by the user.
pub(crate) fn survey(installation: &Installation) -> Result<Vec<Step>> {
    // A rootless engine's mounts are in a namespace that ends with its processes.
    if installation.is_rootless {
        return Ok(Vec::new());
    }

    let clusters = || installation.clusters.iter();
    let mut run_time = data::exec_root_entries(installation);
    run_time.extend(clusters().flat_map(|cluster| cluster.kubelet_entries(installation)));

    let data_root = Some(&installation.data_root).filter(|_| installation.owns_data_root);
    let stores = data_root.into_iter().flat_map(|root| [root.join("volumes"), root.join("images")]);
    let stores = stores.map(|path| resolve(&path)).chain(clusters().map(|it| it.storage.clone()));
    let stores = Vec::from_iter(stores);

    let (mut mounts, others): (Vec<_>, Vec<_>) = table()?.into_iter().partition(|mount| {
        is_below(&mount.point, &run_time) || (is_below(&mount.point, &stores) && mount.is_disk())
    });

    // Where mounts are private, the agent binds its directory onto itself in order to share it.
    // The bind stays for a kubelet, and for any mount of the user's inside it.
    for cluster in clusters().filter(|it| it.has_node(installation) && !it.shares_kubelet_root()) {
        let inside = others.iter().filter(|mount| mount.point.starts_with(&cluster.kubelet_root));
        if let [mount] = Vec::from_iter(inside)[..]
            && mount.point == cluster.kubelet_root
            && mount.is_bound_onto_itself().unwrap_or(false)
        {
            mounts.push(mount.clone());
        }
    }

    // Unmounting a mount takes those below it along. Disks go last, since pods' mounts lead to them.
    let points = Vec::from_iter(mounts.iter().map(|mount| mount.point.clone()));
    mounts.retain(|mount| !is_below(&mount.point, &points));
    mounts.sort_by_key(Mount::is_disk);

    let step = |mount: Mount| {
        Step::new(format!("unmount {}", mount.point.display()), move || mount.remove())
    };
    Ok(mounts.into_iter().map(step).collect())
}

fn is_below(path: &Path, directories: &[PathBuf]) -> bool {
    directories.iter().any(|directory| path != directory && path.starts_with(directory))
}

impl Mount {
    /// Returns whether this is the loop device of the `disk.img` beside it.
    fn is_disk(&self) -> bool {
        let is_loop = self.source.to_str().is_some_and(|source| source.starts_with("/dev/loop"));
        is_loop && self.point.with_file_name("disk.img").is_file()
    }

    /// Returns whether this shows the very directory that it covers.
    fn is_bound_onto_itself(&self) -> Result<bool> {
        let (parent, name) = self.point.parent().zip(self.point.file_name()).context("the root")?;
        // A clone that is not recursive shows what the mounts in it cover.
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let covered = statat(open_tree(CWD, parent, flags)?, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let shown = fs::metadata(&self.point)?;
        Ok((covered.st_dev, covered.st_ino) == (shown.dev(), shown.ino()))
    }

    fn remove(&self) -> Result<()> {
        if self.is_disk() {
            // A disk that somebody still has open is only detached, which writes nothing.
            rustix::fs::syncfs(File::open(&self.point)?)?;
        }

        // Below a shared bind of the user's directory, unmounting would reach the original too.
        let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
        let flags = UnmountFlags::DETACH | UnmountFlags::NOFOLLOW;
        match mount_change(&self.point, private).and_then(|()| unmount(&self.point, flags)) {
            // It went with its peer.
            Ok(()) | Err(Errno::INVAL | Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn parse(table: &[u8]) -> Vec<Mount> {
    let mount = |line: &[u8]| {
        let mut fields = line.split(|byte| *byte == b' ').map(from_mount_table);
        Some(Mount { source: fields.next()?, point: fields.next()? })
    };
    table.split(|byte| *byte == b'\n').filter_map(mount).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_in_the_table_are_decoded() {
        let mounts = parse(b"/dev/loop1 /a\\040b/\\134040\\012 ext4 rw 0 0\n");
        assert_eq!(mounts[0], Mount { source: "/dev/loop1".into(), point: "/a b/\\040\n".into() });
        assert_eq!(from_mount_table(b"/c\\"), Path::new("/c\\"));
    }

    #[test]
    fn a_directory_is_not_below_itself_or_a_prefix_of_its_name() {
        let directories = [PathBuf::from("/run/isopod/pods")];
        for (path, expected) in [
            ("/run/isopod/pods/a/net", true),
            ("/run/isopod/pods", false),
            ("/run/isopod/pods2/a", false),
        ] {
            assert_eq!(is_below(Path::new(path), &directories), expected, "{path}");
        }
    }
}
