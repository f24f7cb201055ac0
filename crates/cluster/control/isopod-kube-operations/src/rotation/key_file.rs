//! The file with a server's keys of Secrets.
//!
//! One key is stored as its 32 bytes, which every release reads. During a rotation there are two,
//! after a header. The file is always replaced as a whole.

use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError};
use isopod_kube_storage::EncryptionKey;

/// The file's path below the server's directory.
pub const PATH: &str = "cred/encryption.key";

const MAGIC: &[u8] = b"isopodks";
const VERSION: u8 = 1;

/// The bytes of an AES-256 key.
pub type KeyBytes = [u8; 32];

/// A failure to read the file.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// It cannot be opened.
    #[error(transparent)]
    File(#[from] FileError),
    /// It has a higher version.
    #[error("{} was written by a newer isopod; upgrade this one", .0.display())]
    Newer(PathBuf),
    /// It has no valid form.
    #[error("{} must hold 32 bytes; restore it from a backup", .0.display())]
    Damaged(PathBuf),
}

/// Reads the keys, the oldest first. There is at least one.
pub fn read(path: &Path) -> Result<Vec<KeyBytes>, KeyFileError> {
    decode(&std::fs::read(path).map_err(FileError::at("read", path))?, path)
}

/// Decodes the content of the file at `path`.
pub fn decode(bytes: &[u8], path: &Path) -> Result<Vec<KeyBytes>, KeyFileError> {
    if let Ok(key) = bytes.try_into() {
        return Ok(vec![key]);
    }
    match bytes.strip_prefix(MAGIC) {
        Some([VERSION, keys @ ..]) => match keys.as_chunks() {
            (keys @ [_, ..], []) => Ok(keys.to_vec()),
            _ => Err(KeyFileError::Damaged(path.into())),
        },
        Some([version, ..]) if *version > VERSION => Err(KeyFileError::Newer(path.into())),
        _ => Err(KeyFileError::Damaged(path.into())),
    }
}

/// Replaces the file durably.
pub fn write(path: &Path, keys: &[KeyBytes]) -> Result<(), FileError> {
    let bytes = match keys {
        [key] => key.to_vec(),
        _ => [MAGIC, &[VERSION], keys.as_flattened()].concat(),
    };
    files::replace(path, &bytes, 0o600)
}

/// Returns the ciphers of keys.
pub fn ciphers(keys: &[KeyBytes]) -> Vec<EncryptionKey> {
    keys.iter().map(EncryptionKey::new).collect()
}
