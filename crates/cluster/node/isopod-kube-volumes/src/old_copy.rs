//! The mark of a directory whose data has moved to another node.
//!
//! A restored snapshot of the cluster may name the directory again, and no pod may then start on it. The
//! mark is inside, so it goes when the directory is deleted, renamed or replaced.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use isopod_base::files::{FileError, remove, sync_directory};

use crate::Error;

const MARK: &str = ".isopod-old-copy";

/// Marks a directory, if it exists.
pub fn mark(directory: &Path) -> Result<(), FileError> {
    let path = directory.join(MARK);
    // A pod has written here, and `create_new` follows none of its links.
    match File::create_new(&path) {
        Err(error) if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) => {
            Ok(())
        }
        Err(error) => Err(FileError::at("create", &path)(error)),
        Ok(_) => sync_directory(directory),
    }
}

/// Lets pods use a directory again.
pub fn unmark(directory: &Path) -> Result<(), FileError> {
    remove(&directory.join(MARK))
}

/// Fails if a path lies in a marked directory.
pub fn refuse(path: &Path) -> Result<(), Error> {
    let mut marks = path.ancestors().map(|directory| directory.join(MARK));
    marks.find(|mark| mark.symlink_metadata().is_ok()).map_or(Ok(()), |it| Err(Error::OldCopy(it)))
}
