//! The encoding of everything that a site stores: a JSON object with a format version.

use std::path::Path;

use anyhow::{Context, Result};
use isopod_base::{files, stored};
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u32 = 1;

pub(crate) fn encode(content: &impl Serialize) -> Result<String> {
    let mut object = serde_json::to_value(content)?;
    object["version"] = VERSION.into();
    Ok(format!("{object:#}\n"))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    Ok(stored::decode(bytes, VERSION)?)
}

/// Reads a document, if it exists.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let decoded = files::read_text(path)?.map(|text| decode(text.as_bytes())).transpose();
    decoded.with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces a document durably. Only its owner may read it.
pub fn write(path: &Path, content: &impl Serialize) -> Result<()> {
    write_text(path, &encode(content)?)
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
    Ok(files::replace(path, text.as_bytes(), 0o600)?)
}
