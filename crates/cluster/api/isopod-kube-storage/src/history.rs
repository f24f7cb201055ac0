//! Reads an object's earlier versions from the backend.
//!
//! A deleted key leaves no trace that a read can find. So each deletion also overwrites one of
//! 256 log keys, and that key's own history says who deleted what and when.

use bytes::Bytes;
use serde_json::Value;

use crate::record::Record;
use crate::storage::Mirror;
use crate::{Key, Result, Revision, StorageError};

/// One change of an object.
#[derive(Debug, Clone, PartialEq)]
pub struct Version {
    /// The revision of the change.
    pub revision: Revision,
    /// Its time, in seconds since the Unix epoch.
    pub time_s: i64,
    /// The user who made it.
    pub user: String,
    /// The object afterwards, without `resourceVersion`; `None` for a deletion.
    pub object: Option<Value>,
}

/// The known changes of an object.
#[derive(Debug, Default)]
pub struct History {
    /// The changes, the newest first.
    pub versions: Vec<Version>,
    /// Whether the object is known not to have existed before the oldest of them.
    pub starts_at_creation: bool,
}

pub(crate) fn deletion_log(key: &[u8]) -> Bytes {
    let bucket = key.iter().fold(0u8, |hash, byte| hash.wrapping_mul(31).wrapping_add(*byte));
    format!("/isopod/deletions/{bucket:02x}").into()
}

pub(crate) async fn read(mirror: &Mirror, key: &Key, limit: usize) -> Result<History> {
    let mut history = History::default();
    match walk(mirror, key.encode(), limit, &mut history).await {
        Ok(()) | Err(StorageError::Compacted) => Ok(history),
        // The versions of a Secret from before a rotation have a key that is gone.
        Err(StorageError::Unreadable { .. }) if mirror.has_rotated_keys() => Ok(history),
        Err(error) => Err(error),
    }
}

async fn walk(mirror: &Mirror, key: Bytes, limit: usize, history: &mut History) -> Result<()> {
    let mut cursor = mirror.backend.revision().await?;
    while cursor > 0 {
        let entry = mirror.backend.get(key.clone(), cursor).await?;
        history.starts_at_creation = entry.is_none();
        if history.versions.len() >= limit {
            break;
        }
        let (revision, record, object) = match entry {
            Some(entry) => {
                let record = Record::decode(&key, &entry.value, &mirror.keys())?;
                let object = serde_json::from_slice(&record.payload).ok();
                (entry.revision, record, object)
            }
            None => match last_deletion(mirror, &key, cursor).await? {
                Some((revision, record)) => (revision, record, None),
                None => break,
            },
        };
        history.starts_at_creation = false;
        history.versions.push(Version {
            revision,
            time_s: record.time_s,
            user: record.user,
            object,
        });
        cursor = revision - 1;
    }
    Ok(())
}

async fn last_deletion(
    mirror: &Mirror,
    key: &Bytes,
    mut cursor: Revision,
) -> Result<Option<(Revision, Record)>> {
    let log = deletion_log(key);
    while let Some(entry) = mirror.backend.get(log.clone(), cursor).await? {
        let record = Record::decode(&log, &entry.value, &[])?;
        if record.payload == key {
            return Ok(Some((entry.revision, record)));
        }
        cursor = entry.revision - 1;
    }
    Ok(None)
}
