//! Tells the settings that a host OS image supplies from those of the machine.
//!
//! On such an image `/etc` is an overlay, whose upper directory has all that was added or changed.

use std::path::{Path, PathBuf};

use crate::mounts;

const ETC: &str = "/etc";
/// The directories to which both an image and its machine add files.
const SHARED_DIRECTORIES: [&str; 3] =
    ["/etc/isopod/health.d", "/etc/isopod/units", "/etc/isopod/update-keys"];

pub(crate) struct HostImage {
    /// The overlay's mount point and its upper directory. Other operating systems have none.
    overlay: Option<(PathBuf, PathBuf)>,
}

impl HostImage {
    pub(crate) fn of_this_machine() -> Self {
        // The upper directory may be out of reach, as in a container. All files then count as the
        // machine's own, so none is left out of a backup.
        let upper = mounts::upper_directory(Path::new(ETC)).filter(|upper| upper.is_dir());
        Self { overlay: upper.map(|upper| (ETC.into(), upper)) }
    }

    /// Returns whether a directory is saved and restored file by file, and never replaced.
    pub(crate) fn shares(directory: &Path) -> bool {
        SHARED_DIRECTORIES.iter().any(|shared| directory == Path::new(shared))
    }

    /// Returns whether a path exists, and is as the image has it.
    pub(crate) fn owns(&self, path: &Path) -> bool {
        let Some((point, upper)) = &self.overlay else { return false };
        let Ok(relative) = path.strip_prefix(point) else { return false };

        let changed = upper.join(relative).symlink_metadata();
        changed.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
            && path.symlink_metadata().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_owns_what_the_upper_directory_lacks() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = |name: &str| directory.path().join(name);
        for name in ["etc/units/image", "etc/units/own", "upper/units/own"] {
            std::fs::create_dir_all(path(name))?;
        }

        let image = HostImage { overlay: Some((path("etc"), path("upper"))) };
        let owned = ["etc/units/image", "etc/units/own", "etc/units", "etc/none", "upper"]
            .map(|name| image.owns(&path(name)));
        assert_eq!(owned, [true, false, false, false, false]);
        assert!(!HostImage { overlay: None }.owns(&path("etc/units/image")));
        Ok(())
    }
}
