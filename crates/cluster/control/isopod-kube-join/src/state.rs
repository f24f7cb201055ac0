//! The private files in which a machine keeps its own state.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use isopod_base::files::{self, FileError};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The name of a server's kubeconfig, in its data directory.
pub const KUBECONFIG_FILE: &str = "kubeconfig";

const VERSION: u32 = 1;

/// Reads a JSON file, if it exists.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, FileError> {
    let read = || -> io::Result<T> {
        let state: serde_json::Value = serde_json::from_slice(&std::fs::read(path)?)?;
        if state["version"] != VERSION {
            return Err(io::Error::other("it was written by a newer isopod; upgrade this one"));
        }
        Ok(serde_json::from_value(state)?)
    };
    path.exists().then(read).transpose().map_err(FileError::at("cannot read", path))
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
