//! Versioned JSON documents in Secrets: the records, models and tickets of releases.

use anyhow::{Context, Result, ensure};
use isopod_kube_client::Key;
use isopod_kube_types::Json;
use isopod_kube_types::core::Secret;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const VERSION: u32 = 1;
/// The version of a record whose transaction has yet to restore data. An earlier isopod would skip that.
const RESTORING_VERSION: u32 = 2;
const DATA_KEY: &str = "document";

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    content: T,
}

#[derive(Deserialize)]
struct Header {
    version: u32,
}

/// The place of a document.
pub(super) struct Slot<'a> {
    pub(super) key: Key,
    /// The Secret's type.
    pub(super) kind: &'a str,
    pub(super) label: (&'a str, &'a str),
    /// The `resourceVersion` that an update requires, or nothing.
    pub(super) revision: &'a str,
}

/// Returns the Secret that holds a document.
pub(super) fn encode(slot: &Slot<'_>, content: &impl Serialize) -> Result<Value> {
    encode_record(slot, content, false)
}

/// Returns the Secret of an application's record.
pub(super) fn encode_record(
    slot: &Slot<'_>,
    content: &impl Serialize,
    is_restoring: bool,
) -> Result<Value> {
    let version = if is_restoring { RESTORING_VERSION } else { VERSION };
    let mut secret = Secret { r#type: slot.kind.to_owned(), ..Secret::default() };
    secret.metadata.name.clone_from(&slot.key.name);
    secret.metadata.namespace.clone_from(&slot.key.namespace);
    secret.metadata.labels.insert(slot.label.0, slot.label.1);
    slot.revision.clone_into(&mut secret.metadata.resource_version);

    secret.data.insert(DATA_KEY, serde_json::to_vec(&Versioned { version, content })?);
    Ok(secret.to_json())
}

/// Returns the document of a Secret.
pub(super) fn decode<T: DeserializeOwned>(secret: &Secret) -> Result<T> {
    Ok(decode_entry::<Versioned<T>>(secret, DATA_KEY)?.content)
}

/// Returns an entry of a Secret: a JSON object with the field `version`.
pub(super) fn decode_entry<T: DeserializeOwned>(secret: &Secret, key: &str) -> Result<T> {
    let name = format!("secret/{} in {}", secret.metadata.name, secret.metadata.namespace);
    let damaged = || format!("{name} is damaged: restore it from a backup, or delete it");
    let bytes = secret.data.get(key).map_or(&[][..], |bytes| &bytes.0);

    let header: Header = serde_json::from_slice(bytes).with_context(damaged)?;
    ensure!(
        header.version <= RESTORING_VERSION,
        "{name} was written by a newer isopod: upgrade this one"
    );
    serde_json::from_slice(bytes).with_context(damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_or_damaged_document_is_refused() {
        let slot = Slot { key: Key::new("shop", "a"), kind: "t", label: ("k", "v"), revision: "" };
        let mut secret = Secret::from_json(&encode(&slot, &[7]).unwrap()).unwrap();
        assert_eq!(decode::<[u8; 1]>(&secret).unwrap(), [7]);

        for (text, expected) in [(r#"{"version":3}"#, "newer isopod"), ("{", "is damaged")] {
            secret.data.insert(DATA_KEY, text);
            let error = decode::<[u8; 1]>(&secret).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
