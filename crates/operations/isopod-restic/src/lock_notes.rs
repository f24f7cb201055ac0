//! Local notes of the locks that this machine has written to repositories.
//!
//! A lock's host name and process ID prove nothing after a reboot. So its holder first creates an empty
//! file of the same name here, and keeps a `flock` on that. A note that nobody has locked names a lock
//! whose holder has ended. Notes only shorten a wait: without one, a lock becomes stale with its age.
//! That is why every failure here is passed over.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// By this age a note's lock is stale anyway.
const MAX_AGE: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone)]
pub(crate) struct LockNotes {
    directory: PathBuf,
}

impl LockNotes {
    pub(crate) fn open(directory: &Path) -> Option<Self> {
        fs::create_dir_all(directory).ok()?;
        for entry in directory.read_dir().ok()?.flatten() {
            let age = entry.metadata().and_then(|it| it.modified()).map(|time| time.elapsed());
            if matches!(age, Ok(Ok(age)) if age > MAX_AGE) {
                fs::remove_file(entry.path()).ok();
            }
        }
        Some(Self { directory: directory.to_owned() })
    }

    /// Notes a lock that is about to be written. It counts as held while the returned file is open.
    pub(crate) fn add(&self, lock_path: &str) -> Option<File> {
        let note = File::create(self.path(lock_path)).ok()?;
        if note.try_lock().is_err() {
            // A note without its flock would give the lock away.
            self.remove(lock_path);
            return None;
        }
        isopod_base::files::sync_directory(&self.directory).ok();
        Some(note)
    }

    pub(crate) fn remove(&self, lock_path: &str) {
        fs::remove_file(self.path(lock_path)).ok();
    }

    /// Returns whether a lock is this machine's, and its holder has ended.
    pub(crate) fn is_abandoned(&self, lock_path: &str) -> bool {
        File::open(self.path(lock_path)).is_ok_and(|note| note.try_lock_shared().is_ok())
    }

    fn path(&self, lock_path: &str) -> PathBuf {
        self.directory.join(Path::new(lock_path).file_name().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_noted_lock_without_a_holder_is_abandoned() {
        let directory = tempfile::tempdir().expect("a directory");
        let notes = LockNotes::open(directory.path()).expect("the notes");
        let note = notes.add("locks/own").expect("a note");
        assert!(!notes.is_abandoned("locks/own") && !notes.is_abandoned("locks/foreign"));

        note.unlock().expect("it unlocks");
        assert!(notes.is_abandoned("locks/own") && !notes.is_abandoned("locks/foreign"));
    }
}
