//! The record in the store that says how far a rotation of the CA has come. It holds no key.

use isopod_kube_storage::{Key, Revision, Storage, Write};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::CaError;
use crate::token_records::CLUSTER_COLLECTION;

const NAME: &str = "ca-rotation";
const VERSION: u32 = 1;

/// A stage of a rotation. Machines in two neighbouring stages accept each other's certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The servers get the new CA's key.
    Prepare,
    /// Both CAs are trusted, and the old one signs.
    Trust,
    /// The new CA signs the certificates of clients.
    Clients,
    /// The new CA signs all certificates, and tokens pin it.
    Servers,
    /// Only the new CA is trusted.
    Retire,
    /// Every machine has confirmed that.
    Finished,
}

/// The latest rotation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Rotation {
    /// Its stage.
    pub stage: Stage,
    /// The certificate of the CA that it replaces, in PEM.
    pub old: String,
    /// That of the new CA.
    pub new: String,
    /// The hashes of all CAs before the new one, the oldest first.
    pub earlier: Vec<String>,
    /// The time by which pods had been given both. Zero before [`Stage::Clients`].
    pub published_s: i64,
}

impl Rotation {
    /// Returns the record with its revision, unless the CA has never been rotated.
    pub fn read(storage: &Storage) -> Result<Option<(Self, Revision)>, CaError> {
        let Some(stored) = storage.get(&key()) else { return Ok(None) };
        let record = stored.value();
        match Self::deserialize(&record["rotation"]) {
            Ok(rotation) if record["version"] == VERSION => Ok(Some((rotation, stored.revision))),
            _ => Err(CaError::Newer),
        }
    }

    /// Replaces the record if it has the expected revision, and returns the new one.
    pub async fn write(
        &self,
        storage: &Storage,
        expected: Revision,
        user: &str,
    ) -> Result<Revision, CaError> {
        let record = json!({"metadata": {"name": NAME}, "version": VERSION, "rotation": self});
        Ok(storage.put(Write::new(&key(), expected, user), &record).await?.revision)
    }
}

fn key() -> Key {
    Key::new(CLUSTER_COLLECTION, "", NAME)
}
