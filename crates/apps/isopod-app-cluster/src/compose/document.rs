//! Versioned JSON documents in Secrets: the records, models and tickets of releases.

use anyhow::{Context, Result, bail, ensure};
use isopod_kube_client::Key;
use isopod_kube_types::Json;
use isopod_kube_types::core::Secret;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const VERSION: u32 = 1;
/// The version of a record whose transaction has yet to restore data. An earlier isopod would skip that.
const RESTORING_VERSION: u32 = 2;
/// The version of a document that has only this number, since [`COMPRESSED_KEY`] has the rest.
const COMPRESSED_VERSION: u32 = 3;
const DATA_KEY: &str = "document";
const COMPRESSED_KEY: &str = "document.zst";
/// A Secret holds 1 MiB. The record of 200 services passes that after 15 releases.
const PLAIN_BYTES_MAX: usize = 900 << 10;
/// Any user of a namespace can write a document, which must not exhaust a server's memory.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    content: T,
}

#[derive(Serialize, Deserialize)]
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

    let document = serde_json::to_vec(&Versioned { version, content })?;
    let name = &slot.key.name;
    ensure!(
        document.len() <= DOCUMENT_BYTES_MAX,
        "{name} would have over 64 MiB: split the project"
    );
    if document.len() <= PLAIN_BYTES_MAX {
        secret.data.insert(DATA_KEY, document);
    } else {
        secret.data.insert(DATA_KEY, serde_json::to_vec(&Header { version: COMPRESSED_VERSION })?);
        secret.data.insert(COMPRESSED_KEY, zstd::bulk::compress(&document, 0)?);
    }
    Ok(secret.to_json())
}

/// Returns the document of a Secret.
pub(crate) fn decode<T: DeserializeOwned>(secret: &Secret) -> Result<T> {
    Ok(decode_entry::<Versioned<T>>(secret, DATA_KEY)?.content)
}

/// Returns an entry of a Secret: a JSON object with the field `version`.
pub(super) fn decode_entry<T: DeserializeOwned>(secret: &Secret, key: &str) -> Result<T> {
    let name = format!("secret/{} in {}", secret.metadata.name, secret.metadata.namespace);
    let damaged = || format!("{name} is damaged: restore it from a backup, or delete it");
    let entry = |key: &str| secret.data.get(key).map_or(&[][..], |bytes| &bytes.0);

    let header: Header = serde_json::from_slice(entry(key)).with_context(damaged)?;
    match header.version {
        ..=RESTORING_VERSION => serde_json::from_slice(entry(key)).with_context(damaged),
        COMPRESSED_VERSION => {
            let document = zstd::bulk::decompress(entry(COMPRESSED_KEY), DOCUMENT_BYTES_MAX);
            serde_json::from_slice(&document.with_context(damaged)?).with_context(damaged)
        }
        _ => bail!("{name} was written by a newer isopod: upgrade this one"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_document_fits_its_secret() {
        let slot = Slot { key: Key::new("shop", "a"), kind: "t", label: ("k", "v"), revision: "" };
        let content = vec!["SETTING=value".to_owned(); 200_000];
        let secret = encode(&slot, &content).unwrap();

        assert!(secret.to_string().len() < 1 << 20);
        assert!(decode::<Vec<String>>(&Secret::from_json(&secret).unwrap()).unwrap() == content);
    }

    #[test]
    fn a_newer_or_damaged_document_is_refused() {
        let slot = Slot { key: Key::new("shop", "a"), kind: "t", label: ("k", "v"), revision: "" };
        let mut secret = Secret::from_json(&encode(&slot, &[7]).unwrap()).unwrap();
        assert_eq!(decode::<[u8; 1]>(&secret).unwrap(), [7]);

        for (text, expected) in [
            (r#"{"version":4}"#, "newer isopod"),
            (r#"{"version":3}"#, "is damaged"),
            ("{", "is damaged"),
        ] {
            secret.data.insert(DATA_KEY, text);
            let error = decode::<[u8; 1]>(&secret).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
