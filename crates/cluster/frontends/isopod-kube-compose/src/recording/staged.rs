//! A *stage* is a directory that holds a project's files at their absolute paths, as if it were the
//! root of the machine that deployed the project. A restore passes the files between the engine and
//! a cluster in this form.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};

use super::Files;

impl Files {
    /// Returns the files of a stage. A path that the stage lacks is read from this machine.
    #[must_use]
    pub fn staged_in(stage: &Path) -> Self {
        Self { stage: Some(stage.to_owned()), ..Self::default() }
    }

    /// Returns the place of a path in a stage. `..` is dropped, so the result stays within it.
    #[must_use]
    pub fn staged_path(stage: &Path, path: &Path) -> PathBuf {
        let names = path.components().filter(|part| matches!(part, Component::Normal(_)));
        stage.components().chain(names).collect()
    }

    /// Writes the replayed files into a stage.
    ///
    /// # Errors
    /// A content is missing, or a file cannot be written.
    pub fn write_below(&self, stage: &Path) -> io::Result<()> {
        let write = |path: &Path, bytes: &[u8], mode: u32| {
            let path = Self::staged_path(stage, path);
            fs::create_dir_all(path.parent().unwrap_or(stage))?;
            fs::write(&path, bytes)?;
            fs::set_permissions(&path, Permissions::from_mode(mode & 0o777)).map(|()| path)
        };

        let recording = self.recording();
        for path in recording.files.keys() {
            // Compose's default for secrets and configs.
            write(path, &self.read_file(path)?, 0o444)?;
        }
        for (root, _) in recording.trees.iter().filter(|(_, entries)| entries.is_ok()) {
            for entry in self.read_tree(root)? {
                let path = write(&root.join(&entry.path), &entry.bytes, entry.file.mode)?;
                chown(path, Some(entry.file.uid), Some(entry.file.gid))?;
            }
        }
        Ok(())
    }

    /// Returns the place to read a path from: the stage if it has the path, or else this machine.
    pub(super) fn actual_path(&self, path: &Path) -> PathBuf {
        let Some(stage) = &self.stage else { return path.to_owned() };
        let staged = Self::staged_path(stage, path);
        // After an error the stage may have the path, so this machine's file must not replace it.
        // Reading the staged path then reports the error.
        if staged.try_exists().unwrap_or(true) { staged } else { path.to_owned() }
    }
}
