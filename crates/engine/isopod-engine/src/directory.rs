//! Creation and removal of the engine's own directories.

use crate::error::{Error, Result};
use std::path::Path;

use isopod_base::files::ignore_missing;

pub(crate) fn make_directory(path: &Path, mode: u32) -> Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(mode)
        .create(path)
        .map_err(Error::io(format_args!("make directory {}", path.display())))
}

pub(crate) fn names_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

/// Removes a directory that is no longer needed. A failure is only logged, since it costs nothing
/// but space. Blocks.
pub(crate) fn remove_tree(path: &Path) {
    if let Err(error) = ignore_missing(std::fs::remove_dir_all(path)) {
        tracing::warn!(path = %path.display(), %error, "failed to remove a directory");
    }
}
