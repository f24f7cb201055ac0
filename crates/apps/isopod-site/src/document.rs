//! The encoding of everything that a site stores: a JSON object with a format version.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const VERSION: u64 = 1;

pub(crate) fn encode(content: &impl Serialize) -> Result<String> {
    let mut object = serde_json::to_value(content)?;
    object["version"] = VERSION.into();
    Ok(format!("{object:#}\n"))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let object: Value = serde_json::from_slice(bytes)?;
    let version = object["version"].as_u64().context("it has no format version")?;
    ensure!(version <= VERSION, "it was written by a newer isopod; upgrade this one");
    Ok(serde_json::from_value(object)?)
}

/// Reads a document, if it exists.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let decoded = read_text(path)?.map(|text| decode(text.as_bytes())).transpose();
    decoded.with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces a document durably. Only its owner may read it.
pub fn write(path: &Path, content: &impl Serialize) -> Result<()> {
    write_text(path, &encode(content)?)
}

pub(crate) fn read_text(path: &Path) -> Result<Option<String>> {
    match isopod_base::text::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Leaves a file alone that has the text already, so that a full disk stops only changes.
pub(crate) fn write_text(path: &Path, text: &str) -> Result<()> {
    if std::fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    Ok(isopod_base::files::replace(path, text.as_bytes(), 0o600)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Record;

    #[test]
    fn only_a_known_format_is_read() {
        assert!(decode::<Record>(br#"{"version": 1}"#).is_ok());
        for text in [r#"{"version": 2}"#, "{}", "[]", ""] {
            assert!(decode::<Record>(text.as_bytes()).is_err(), "{text}");
        }
    }
}
