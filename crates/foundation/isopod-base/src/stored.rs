//! The usual form of stored state: a JSON object whose field `version` names its format.
//!
//! The version is read first, so data of a newer isopod is refused as newer, whatever its shape.

use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::files::{self, FileError};

/// A document cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// Its version is above the reader's.
    #[error("it was written by a newer isopod; upgrade this one")]
    Newer,
    /// It has no version, or not the fields of its version. The parser's own message may quote a secret.
    #[error("it is damaged at line {line}, column {column}")]
    Damaged {
        /// The line, from 1.
        line: usize,
        /// The column, from 1.
        column: usize,
    },
}

#[derive(Deserialize)]
struct Header {
    version: u32,
}

#[derive(Serialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    content: T,
}

/// Decodes a document whose version is at most `newest`. `T` may have a field for the version.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], newest: u32) -> Result<T, FormatError> {
    let header: Header = serde_json::from_slice(bytes)?;
    if header.version > newest {
        return Err(FormatError::Newer);
    }
    Ok(serde_json::from_slice(bytes)?)
}

/// Encodes the fields of `content`, after the version.
pub fn encode(content: &impl Serialize, version: u32) -> io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(&Versioned { version, content })?)
}

/// Reads a file with [`decode`], if it exists.
pub fn read<T: DeserializeOwned>(path: &Path, newest: u32) -> Result<Option<T>, FileError> {
    let decoded = files::read(path)?.map(|bytes| decode(&bytes, newest)).transpose();
    decoded.map_err(|error| FileError::at("cannot read", path)(error.into()))
}

/// Replaces a file durably with [`encode`]. Only its owner may read it.
pub fn write(path: &Path, content: &impl Serialize, version: u32) -> Result<(), FileError> {
    let bytes = encode(content, version).map_err(FileError::at("cannot write", path))?;
    files::replace(path, &bytes, 0o600)
}

impl From<serde_json::Error> for FormatError {
    fn from(error: serde_json::Error) -> Self {
        Self::Damaged { line: error.line(), column: error.column() }
    }
}

impl From<FormatError> for io::Error {
    fn from(error: FormatError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Note {
        port: u16,
    }

    #[test]
    fn a_file_is_missing_whole_or_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("note.json");
        assert_eq!(read::<Note>(&path, 1).unwrap(), None);

        write(&path, &Note { port: 80 }, 2).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), r#"{"version":2,"port":80}"#);
        assert_eq!(read(&path, 3).unwrap(), Some(Note { port: 80 }));
        let refusal = crate::chain(&read::<Note>(&path, 1).unwrap_err()).to_string();
        assert!(refusal.contains("note.json: it was written by a newer isopod"), "{refusal}");
        assert!(read::<Note>(directory.path(), 1).is_err());
    }

    #[test]
    fn a_newer_shape_is_no_damage_and_damage_quotes_nothing() {
        let check = |text: &str| decode::<Note>(text.as_bytes(), 1).unwrap_err();
        assert_eq!(check(r#"{"port": [80], "version": 2}"#), FormatError::Newer);
        for text in [r#"{"version": 1, "port": "s3cret"}"#, r#"{"port": 80}"#, "[]", "{", ""] {
            assert!(check(text).to_string().starts_with("it is damaged at line 1"), "{text}");
            assert!(!check(text).to_string().contains("s3cret"));
        }
    }
}
