//! Reads a snapshot file's status.

use crate::bolt::Database;
use crate::crc32c;
use crate::error::SnapshotError;
use crate::file::SnapshotFile;
use crate::schema::{bucket, parse_revision_key};

/// The output of `snapshot status`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// A checksum of all buckets with their keys and values.
    pub hash: u32,
    /// The newest revision.
    pub revision: i64,
    /// The number of entries in all buckets: versions of keys, and some more.
    pub total_key: u64,
    /// Bytes of the database.
    pub total_size: u64,
}

impl SnapshotFile {
    /// Reads the whole file for its status.
    ///
    /// # Errors
    /// It is not a database of etcd's.
    pub fn status(&self) -> Result<SnapshotStatus, SnapshotError> {
        let database = Database::open(&self.file)?;
        let mut status =
            SnapshotStatus { total_size: database.size_bytes(), ..SnapshotStatus::default() };
        for name in database.buckets()? {
            status.hash = crc32c::update(status.hash, &name);
            database.visit(&name, &mut |key, value| {
                status.hash = crc32c::update(crc32c::update(status.hash, key), value);
                status.total_key += 1;
                if name == bucket::KEY.as_bytes() {
                    let malformed = || SnapshotError::Entry {
                        bucket: bucket::KEY,
                        key: key.escape_ascii().to_string(),
                    };
                    status.revision = parse_revision_key(key).ok_or_else(malformed)?.0;
                }
                Ok::<_, SnapshotError>(())
            })?;
        }
        Ok(status)
    }
}
