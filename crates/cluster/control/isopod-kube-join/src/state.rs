//! The private files in which a machine keeps its own state.

use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use isopod_base::files::{self, FileError};
use isopod_base::stored;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The name of a server's kubeconfig, in its data directory.
pub const KUBECONFIG_FILE: &str = "kubeconfig";

/// The format version of the JSON files.
const VERSION: u32 = 1;

/// Returns whether a file exists. Unlike [`Path::exists`], it fails if that cannot be found out.
pub fn exists(path: &Path) -> Result<bool, FileError> {
    Ok(unless_missing(std::fs::metadata(path), path)?.is_some())
}

/// Reads a file, if it exists.
pub fn read_bytes(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    unless_missing(std::fs::read(path), path)
}

/// Reads a JSON file, if it exists.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, FileError> {
    let Some(bytes) = read_bytes(path)? else { return Ok(None) };
    let decoded = stored::decode(&bytes, VERSION).map_err(io::Error::from);
    decoded.map(Some).map_err(FileError::at("cannot read", path))
}

/// Writes a JSON object durably and privately, with its format version.
pub fn write(path: &Path, state: &impl Serialize) -> Result<(), FileError> {
    let encoded = serde_json::to_value(state).map_err(io::Error::from);
    let mut state = encoded.map_err(FileError::at("cannot write", path))?;
    state["version"] = VERSION.into();
    files::replace(path, format!("{state:#}\n").as_bytes(), 0o600)
}

/// Creates a directory durably, for its owner only.
pub fn create_directory(path: &Path) -> Result<(), FileError> {
    // If the path cannot be examined, creating it fails below and reports the cause.
    if path.is_dir() {
        return Ok(());
    }
    let failure = || FileError::at("cannot create", path);
    let absolute = std::path::absolute(path).map_err(failure())?;
    let parent = absolute.parent().unwrap_or(&absolute);

    std::fs::create_dir_all(parent).map_err(failure())?;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&absolute).map_err(failure())?;
    files::sync_directory(parent)
}

fn unless_missing<T>(result: io::Result<T>, path: &Path) -> Result<Option<T>, FileError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(FileError::at("cannot read", path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn only_a_missing_file_reads_as_none() {
        let missing = Path::new("/proc/self/missing");
        assert!(read::<Value>(missing).unwrap().is_none());
        assert!(!exists(missing).unwrap());

        // Even root cannot look up a name this long.
        let unreadable = Path::new("/").join("x".repeat(300));
        assert!(read::<Value>(&unreadable).is_err());
        assert!(exists(&unreadable).is_err());
    }
}
