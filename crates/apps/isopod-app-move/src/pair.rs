//! The two directories of a volume that moves, and the renamings that keep every version of it.
//!
//! Each function can be repeated after a kill.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_base::files::{FileError, remove_tree, sync_directory};
use serde::{Deserialize, Serialize};

use crate::mirror::{Mirror, Pass, ensure_room, used_bytes};
use crate::verdict::Verdict;

/// A directory of data, and the place of its copy. The paths have no symbolic links, which must go on leading to the data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pair {
    /// The data.
    pub source: PathBuf,
    /// The copy.
    pub destination: PathBuf,
    /// The time of the move, which names what it sets aside.
    time_s: i64,
}

impl Pair {
    /// Resolves the links in both paths, as far as they exist.
    pub fn new(source: PathBuf, destination: PathBuf, time_s: i64) -> Self {
        let resolve = |path: PathBuf| path.canonicalize().unwrap_or(path);
        Self { source: resolve(source), destination: resolve(destination), time_s }
    }

    /// Returns the place of the destination's earlier content.
    pub fn aside(&self) -> PathBuf {
        self.beside(&self.destination, "before-move")
    }

    /// Returns the place of the source's content, once the copy has been taken back.
    fn original(&self) -> PathBuf {
        self.beside(&self.source, "before-move")
    }

    /// Makes room for the copy without deleting anything.
    pub fn set_aside(&self) -> Result<()> {
        let destination = &self.destination;
        let create = || {
            let created = std::fs::create_dir_all(destination);
            created.with_context(|| format!("cannot create {}", destination.display()))
        };

        create()?;
        if !exists(&self.aside())? {
            rename(destination, &self.aside())?;
        }
        create()?;
        Ok(sync_directory(&destination.join(".."))?)
    }

    /// Undoes [`Self::set_aside`], and deletes the copy.
    pub fn put_back(&self) -> Result<()> {
        match exists(&self.aside()) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            // This disk may be why the move has failed, and must not keep it from ending.
            Err(error) => {
                tracing::warn!("a copy is left in place: {}", isopod_base::chain(&error));
                return Ok(());
            }
        }
        remove_tree(&self.destination)?;
        rename(&self.aside(), &self.destination)
    }

    /// Puts the copy in the place of the source, whose content is renamed and not changed.
    fn take_back(&self) -> Result<()> {
        let staged = self.staged();
        if !exists(&self.original())? {
            if !exists(&staged)? {
                self.stage(&staged)?;
            }
            rename(&self.source, &self.original())?;
        }
        if exists(&staged)? {
            rename(&staged, &self.source)?;
        }
        Ok(())
    }

    /// Takes the copy back if the verdict says so, and returns a line for the user about `name`.
    pub fn follow(&self, name: &str, verdict: &mut Verdict) -> Result<Option<String>> {
        if *verdict != Verdict::TakeBack {
            return Ok(None);
        }

        let original = self.original();
        Ok(Some(match self.take_back() {
            Ok(()) => format!(
                "{name} returns with what was written in the new place. Its data from before the \
                 move is in {}.",
                original.display()
            ),
            // The source is untouched, and a full disk must not keep the project down.
            Err(error) if !exists(&original)? => {
                *verdict = Verdict::KeepOld;
                format!("The writes to {name} cannot be brought back: {error:#}")
            }
            Err(error) => return Err(error),
        }))
    }

    /// Deletes what was set aside if that is nothing, or else returns a line for the user.
    pub fn drop_empty_aside(&self) -> Option<String> {
        let aside = self.aside();
        // Only an empty directory can be removed this way.
        let stays = std::fs::remove_dir(&aside).is_err() && !matches!(exists(&aside), Ok(false));
        stays.then(|| format!("The data that was in its place is in {}.", aside.display()))
    }

    /// Saves the copy from [`Self::put_back`], and returns its place.
    pub fn keep_copy(&self) -> Result<PathBuf> {
        let kept = self.beside(&self.destination, "failed-move");
        if exists(&self.staged())? {
            return Ok(self.staged());
        }
        if !exists(&kept)? {
            rename(&self.destination, &kept)?;
        }
        Ok(kept)
    }

    /// Returns the place beside the source that has the whole copy, or does not exist.
    fn staged(&self) -> PathBuf {
        self.beside(&self.source, "failed-move")
    }

    fn stage(&self, staged: &Path) -> Result<()> {
        // The rename must not outlast a power cut that the files do not.
        rustix::fs::syncfs(std::fs::File::open(&self.destination)?)?;
        match std::fs::rename(&self.destination, staged) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
            renamed => {
                return renamed.with_context(|| format!("cannot create {}", staged.display()));
            }
        }

        let partial = self.beside(&self.source, "partial");
        let copy = || {
            remove_tree(&partial)?;
            std::fs::create_dir(&partial)?;
            ensure_room(&partial, used_bytes(&self.destination)?)?;
            Mirror::new(self.destination.clone(), partial.clone()).copy(Pass::Final)?;
            rename(&partial, staged)
        };
        copy().inspect_err(|_| drop(remove_tree(&partial)))
    }

    fn beside(&self, path: &Path, suffix: &str) -> PathBuf {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".{suffix}-{}", self.time_s));
        name.into()
    }
}

/// Fails if a disk cannot take the copies that go to it. Each is a destination and its bytes.
pub fn check_space<'a>(copies: impl IntoIterator<Item = (&'a Path, u64)>) -> Result<()> {
    let mut needed = HashMap::<u64, u64>::new();
    for (destination, size_bytes) in copies {
        let place = destination.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
        let total = needed.entry(rustix::fs::stat(place)?.st_dev).or_default();
        *total += size_bytes;
        ensure_room(place, *total)?;
    }
    Ok(())
}

/// Like [`Path::exists`], but fails if the answer is unknown, as after `EIO` or `ESTALE`.
pub(crate) fn exists(path: &Path) -> Result<bool, FileError> {
    match path.metadata() {
        Ok(_) => Ok(true),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::InvalidFilename => {
                Ok(false)
            }
            _ => Err(FileError::at("read", path)(error)),
        },
    }
}

pub(crate) fn rename(from: &Path, to: &Path) -> Result<()> {
    std::fs::rename(from, to).with_context(|| format!("cannot rename {}", from.display()))?;
    Ok(sync_directory(&to.join(".."))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(directory: &Path) -> String {
        std::fs::read_to_string(directory.join("f")).unwrap()
    }

    /// Returns a pair whose destination held `earlier`, and whose copy is `new`.
    fn after_a_failed_start(source_root: &Path, destination_root: &Path) -> Pair {
        let pair = Pair::new(source_root.join("s"), destination_root.join("d"), 1);
        for (directory, text) in [(&pair.source, "old"), (&pair.destination, "earlier")] {
            std::fs::create_dir(directory).unwrap();
            std::fs::write(directory.join("f"), text).unwrap();
        }
        pair.set_aside().unwrap();
        std::fs::write(pair.destination.join("f"), "new").unwrap();
        pair
    }

    #[test]
    fn taking_back_keeps_every_version_wherever_it_was_interrupted() {
        // /dev/shm is another file system.
        for (parent, renames) in [(None, 0), (None, 1), (None, 2), (None, 3), (Some("/dev/shm"), 0)]
        {
            let root = tempfile::tempdir().unwrap();
            let other = tempfile::tempdir_in(parent.map_or(root.path(), Path::new)).unwrap();
            let pair = after_a_failed_start(root.path(), other.path());
            let (staged, original) = (pair.staged(), pair.original());
            let steps =
                [(&pair.destination, &staged), (&pair.source, &original), (&staged, &pair.source)];
            steps[..renames].iter().for_each(|(from, to)| rename(from, to).unwrap());

            pair.take_back().unwrap();
            pair.put_back().unwrap();
            let found = [&pair.source, &original, &pair.destination].map(|it| read(it));
            assert_eq!(found, ["new", "old", "earlier"]);
        }
    }

    #[test]
    fn a_copy_that_is_kept_survives_a_repeated_cleanup() {
        let root = tempfile::tempdir().unwrap();
        let pair = after_a_failed_start(root.path(), root.path());
        for _ in 0..2 {
            let kept = pair.keep_copy().unwrap();
            pair.put_back().unwrap();
            let found = [&pair.source, &kept, &pair.destination].map(|it| read(it));
            assert_eq!(found, ["old", "new", "earlier"]);
        }
    }

    #[test]
    fn a_source_that_may_be_renamed_does_not_count_as_untouched() {
        let root = tempfile::tempdir().unwrap();
        let pair = after_a_failed_start(root.path(), root.path());
        // A link to itself cannot be read, even by root.
        std::os::unix::fs::symlink(pair.original(), pair.original()).unwrap();

        let mut verdict = Verdict::TakeBack;
        assert!(pair.follow("data", &mut verdict).is_err());
        assert_eq!(verdict, Verdict::TakeBack);
    }
}
