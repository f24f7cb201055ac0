//! Lists directories without mistaking an unreadable one for an empty one.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Reports whether a path is a directory with something in it.
pub(crate) fn has_entries(path: &Path) -> io::Result<bool> {
    match path.read_dir() {
        Err(error) if is_absent(&error) => Ok(false),
        listed => Ok(listed?.next().is_some()),
    }
}

/// Like [`has_entries`], for checks that protect data: an unreadable directory counts as not empty.
pub(crate) fn may_have_entries(path: &Path) -> bool {
    has_entries(path).unwrap_or(true)
}

/// Returns the paths in a directory. A path that is no directory has none.
pub(crate) fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    match path.read_dir() {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        listed => listed?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_directory_is_not_empty() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("loop");
        assert!(!may_have_entries(directory.path()));
        assert!(!may_have_entries(&path));

        std::os::unix::fs::symlink("loop", &path).unwrap();
        assert!(may_have_entries(&path));
    }
}
