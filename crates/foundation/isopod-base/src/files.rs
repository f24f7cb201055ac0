//! Files that may be missing, and files that are the old or the new ones after a crash, never halves.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// An operation on a file failed.
#[derive(Debug, thiserror::Error)]
#[error("{action} {}", path.display())]
pub struct FileError {
    /// The operation, such as `write`.
    pub action: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// Why it failed.
    #[source]
    pub source: io::Error,
}

impl From<FileError> for io::Error {
    fn from(error: FileError) -> Self {
        Self::new(error.source.kind(), crate::chain(&error).to_string())
    }
}

impl FileError {
    /// For use with `map_err`: names the action and the path.
    pub fn at(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self { action, path: path.to_path_buf(), source }
    }
}

/// Replaces the file at `path` by `bytes`, durably: temporary file in the same directory,
/// fsync, rename, fsync of the directory. `mode` holds the permission bits of the new file.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    write_beside(path, bytes, mode, true)?;
    sync_directory(parent(path))
}

/// Like [`replace`] but without waiting for the disk: for state that need not survive a power
/// cut (on a tmpfs, or rebuilt at start). Readers still never see half of it.
pub fn replace_volatile(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    write_beside(path, bytes, mode, false)
}

/// Waits until the entries of a directory are on the disk.
pub fn sync_directory(path: &Path) -> Result<(), FileError> {
    // Windows cannot sync a directory, and journals its entries.
    if cfg!(windows) {
        return Ok(());
    }
    File::open(path).and_then(|dir| dir.sync_all()).map_err(FileError::at("sync directory", path))
}

/// Reads a file, if it exists.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    optional(fs::read(path)).map_err(FileError::at("cannot read", path))
}

/// Reads a file as [`text::read`](crate::text::read) does, if it exists.
pub fn read_text(path: &Path) -> Result<Option<String>, FileError> {
    optional(crate::text::read(path)).map_err(FileError::at("cannot read", path))
}

/// Lists a directory in order. One that is missing is empty.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let paths = directory.read_dir().and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let paths = optional(paths).map_err(FileError::at("cannot list", directory))?;
    let mut paths: Vec<PathBuf> = paths.unwrap_or_default();
    paths.sort();
    Ok(paths)
}

/// Like [`list`], but returns only the names, and only those that are UTF-8.
pub fn names(directory: &Path) -> Result<Vec<String>, FileError> {
    let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
    Ok(list(directory)?.iter().filter_map(name).collect())
}

/// Removes a file, if it exists.
pub fn remove(path: &Path) -> Result<(), FileError> {
    ignore_missing(fs::remove_file(path)).map_err(FileError::at("cannot remove", path))
}

/// Removes a directory with its content, if it exists.
pub fn remove_tree(path: &Path) -> Result<(), FileError> {
    ignore_missing(fs::remove_dir_all(path)).map_err(FileError::at("cannot remove", path))
}

/// Returns `None` for a file that does not exist. Any other failure stays one.
pub fn optional<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Accepts a removal that failed because there was nothing to remove.
pub fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    optional(removed).map(drop)
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// On Windows a new file has the permissions of its directory.
#[cfg_attr(not(unix), expect(unused_variables))]
fn create(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    options.write(true).create_new(true).open(path)
}

fn write_beside(path: &Path, bytes: &[u8], mode: u32, sync: bool) -> Result<(), FileError> {
    let mut name = std::ffi::OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(format!(".{}", crate::hex::encode(crate::id::random_bytes::<6>())));
    let temporary = parent(path).join(name);
    let result = (|| {
        let mut file = create(&temporary, mode).map_err(FileError::at("create", &temporary))?;
        file.write_all(bytes).map_err(FileError::at("write", &temporary))?;
        if sync {
            file.sync_all().map_err(FileError::at("sync", &temporary))?;
        }
        fs::rename(&temporary, path).map_err(FileError::at("replace", path))
    })();
    if result.is_err() {
        // The first error is the one to report; a leftover is only untidy.
        let _ = fs::remove_file(&temporary);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_nothing_is_left_beside_it() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("state.json");
        replace(&path, b"one", 0o600).expect("first");
        replace(&path, b"two", 0o600).expect("second");
        assert_eq!(fs::read(&path).expect("reads"), b"two");
        assert_eq!(fs::read_dir(dir.path()).expect("lists").count(), 1);
    }

    #[test]
    fn only_a_missing_directory_is_listed_as_empty() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        assert!(list(&a).expect("missing").is_empty());
        fs::write(&b, b"").and_then(|()| fs::write(&a, b"")).expect("writes");
        assert_eq!(names(dir.path()).expect("lists"), ["a", "b"]);
        assert!(list(&a).is_err());
    }

    #[test]
    fn a_failure_names_the_path_and_leaves_nothing() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("dir");
        fs::create_dir(&path).expect("makes");
        fs::write(path.join("x"), b"").expect("writes");
        let error = replace(&path, b"one", 0o600).expect_err("a directory is in the way");
        assert!(error.to_string().ends_with("/dir"), "{error}");
        assert_eq!(fs::read_dir(dir.path()).expect("lists").count(), 1);
    }
}
