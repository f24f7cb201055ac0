//! The keys of Secrets, and their rotation.
//!
//! A server decrypts with any key that it holds. It encrypts with the one that the stored
//! [`KeyRotation`] names, and the write is conditional on that record. So once the record names a
//! new key, no write under the old one can commit, however long it was under way.

use std::sync::{Arc, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::object::PREFIX;
use crate::record::{Record, unreadable};
use crate::storage::{ENCRYPTED_COLLECTION, Mirror};
use crate::{EncryptionKey, Key, Result, Revision, Storage, StorageError, Transaction, Write};

const COLLECTION: &str = "isopod-encryption";
const NAME: &str = "keys";
const VERSION: u32 = 1;

/// The stage of the latest rotation. The names are k3s's, where it has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyStage {
    /// The servers are getting a new key, which nothing uses yet.
    Prepare,
    /// The new key is active, and Secrets are being written again.
    ReencryptActive,
    /// No Secret needs the old key, and the servers are deleting it.
    Retire,
    /// Every server holds only the new key.
    ReencryptFinished,
}

/// The stored state of the latest rotation. It holds the IDs of keys, never a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRotation {
    /// The step that the rotation has reached.
    pub stage: KeyStage,
    /// The key that encrypts.
    pub active: String,
    /// The key that is being handed out, during [`KeyStage::Prepare`].
    pub next: Option<String>,
}

#[derive(Deserialize)]
struct Stored {
    version: u32,
    rotation: KeyRotation,
}

/// The key for a write, and the condition under which it stays the right one.
pub(crate) struct WriteKey {
    pub(crate) key: EncryptionKey,
    /// The revision of the record that names it; 0 if there is none.
    pub(crate) record_revision: Revision,
}

impl WriteKey {
    pub(crate) fn condition(&self) -> (bytes::Bytes, Revision) {
        (record_key().encode(), self.record_revision)
    }
}

fn record_key() -> Key {
    Key::new(COLLECTION, "", NAME)
}

impl Mirror {
    pub(crate) fn has_rotated_keys(&self) -> bool {
        self.cache.get(&record_key()).is_some()
    }

    pub(crate) fn keys(&self) -> Arc<[EncryptionKey]> {
        Arc::clone(&self.keys.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Storage {
    /// Replaces the keys that this server holds.
    pub fn set_keys(&self, keys: Vec<EncryptionKey>) {
        *self.mirror.keys.write().unwrap_or_else(PoisonError::into_inner) = keys.into();
    }

    /// Returns the latest rotation and its revision, unless there has been none.
    pub fn key_rotation(&self) -> Result<Option<(KeyRotation, Revision)>> {
        let Some(object) = self.get(&record_key()) else { return Ok(None) };
        match Stored::deserialize(object.value()) {
            Ok(Stored { version: VERSION, rotation }) => Ok(Some((rotation, object.revision))),
            _ => Err(unreadable(
                &record_key().encode(),
                "it was written by a newer isopod; upgrade this one",
            )),
        }
    }

    /// Replaces the record of the rotation, if it is at the expected revision.
    pub async fn set_key_rotation(
        &self,
        rotation: &KeyRotation,
        expected: Revision,
        user: &str,
    ) -> Result<Revision> {
        let record = json!({"metadata": {"name": NAME}, "version": VERSION, "rotation": rotation});
        Ok(self.put(Write::new(&record_key(), expected, user), &record).await?.revision)
    }

    /// Returns the key that encrypts, or `None` if this storage encrypts nothing.
    pub(crate) fn write_key(&self) -> Result<Option<WriteKey>> {
        // A key arrives before the record names it, so the record is read first.
        let rotation = self.key_rotation()?;
        let keys = self.mirror.keys();
        let Some((rotation, record_revision)) = rotation else {
            return Ok(keys.first().map(|key| WriteKey { key: key.clone(), record_revision: 0 }));
        };
        match keys.iter().find(|key| key.id() == rotation.active) {
            Some(key) => Ok(Some(WriteKey { key: key.clone(), record_revision })),
            None => Err(StorageError::Unavailable(format!(
                "this server lacks the key {} of Secrets; copy server/cred/encryption.key from \
                 another server, and restart this one",
                rotation.active
            ))),
        }
    }

    /// Encrypts up to `limit` Secrets with the active key that have another one or none. Returns
    /// how many it found, so 0 proves that the other keys are no longer needed.
    pub async fn reencrypt(&self, limit: usize) -> Result<usize> {
        let Some(active) = self.write_key()? else { return Ok(0) };
        let backend = self.backend();
        let revision = backend.revision().await?;
        let prefix = format!("{PREFIX}{ENCRYPTED_COLLECTION}/");
        let mut stale = backend.range(prefix.into(), revision).await?;
        stale.retain(|entry| !Record::is_encrypted_with(&entry.key, &entry.value, &active.key));

        for entry in stale.iter().take(limit) {
            // The time and the author stay, because the object does not change.
            let record = Record::decode(&entry.key, &entry.value, &self.mirror.keys())?;
            let transaction = Transaction {
                key: entry.key.clone(),
                expected: entry.revision,
                value: Some(record.encode(&entry.key, Some(&active.key))),
                companion: None,
                unchanged: Some(active.condition()),
            };
            match backend.commit(transaction).await {
                // The next call looks at it again.
                Ok(_) | Err(StorageError::Conflict) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(stale.len())
    }
}
