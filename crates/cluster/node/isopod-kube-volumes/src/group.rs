//! The volume that a group of pods shares, as the task groups of a Mesos executor share its sandbox.
//!
//! Each member's directory has a link to the volume. The last member to leave deletes it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use isopod_base::{Digest, lock};

use crate::directory::remove_tree;
use crate::{Error, PodDirectory, at};

const LINK: &str = "group";

/// Keeps a pod from joining a volume while the last member deletes it.
static MEMBERSHIP: Mutex<()> = Mutex::new(());

impl PodDirectory {
    /// Joins a group of a Kubernetes namespace, and returns the path for its volume.
    /// A pod stays in the group that it joined first.
    pub fn join_group(&self, namespace: &str, name: &str) -> Result<PathBuf, Error> {
        let _alone = lock(&MEMBERSHIP);
        if let Some(volume) = self.group_volume() {
            return Ok(volume);
        }

        let digest = Digest::sha256(format!("{namespace}/{name}").as_bytes());
        let volume = self.root().join("pod-groups").join(digest.hex());
        let link = self.path().join(LINK);
        fs::create_dir_all(self.path())
            .and_then(|()| std::os::unix::fs::symlink(&volume, &link))
            .map_err(at("create", &link))?;
        Ok(volume)
    }

    pub(crate) fn leave_group(&self) -> Result<(), Error> {
        let Some(volume) = self.group_volume() else { return Ok(()) };
        let _alone = lock(&MEMBERSHIP);
        let pods = Self::list(self.root()).into_iter().map(|uid| Self::new(self.root(), &uid));
        let members = pods.filter(|pod| pod.group_volume().as_ref() == Some(&volume));

        // The link goes last, so that a crash leaves a member that deletes the rest.
        if members.count() == 1 {
            remove_tree(&volume)?;
        }
        let link = self.path().join(LINK);
        fs::remove_file(&link).map_err(at("remove", &link))
    }

    /// Returns the volume of the group that the pod has joined.
    pub fn group_volume(&self) -> Option<PathBuf> {
        fs::read_link(self.path().join(LINK)).ok()
    }

    fn root(&self) -> &Path {
        self.path().ancestors().nth(2).expect("the path is ROOT/pods/UID")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Medium, create_volume};

    #[test]
    fn the_volume_lasts_until_the_last_member_leaves() -> Result<(), Error> {
        let root = tempfile::tempdir().unwrap();
        let [first, second, stranger] =
            ["1", "2", "3"].map(|uid| PodDirectory::new(root.path(), uid));
        let volume = first.join_group("a", "g")?;
        create_volume(&volume, Medium::Disk, None)?;

        assert_eq!(second.join_group("a", "g")?, volume);
        assert_eq!(second.join_group("a", "renamed")?, volume);
        assert_ne!(stranger.join_group("b", "g")?, volume);

        first.remove()?;
        assert!(volume.exists());
        second.remove_volumes()?;
        assert!(!volume.exists());
        stranger.remove()
    }
}
