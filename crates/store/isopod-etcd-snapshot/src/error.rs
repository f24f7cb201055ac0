//! Why a file is no snapshot.

use std::path::PathBuf;

use isopod_mvcc::ImportError;

use crate::bolt::BoltError;

/// A snapshot file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// There is no checksum behind the database.
    #[error("snapshot missing hash but --skip-hash-check=false")]
    NoHash,
    /// The checksum is that of other bytes.
    #[error("expected sha256 {expected}, got {found}")]
    Hash {
        /// As the file says.
        expected: String,
        /// As its bytes are.
        found: String,
    },
    /// The database is damaged.
    #[error(transparent)]
    Database(#[from] BoltError),
    /// A key of etcd's buckets, or its value, has not the form that it must have.
    #[error("bucket {bucket:?} has a malformed entry {key:?}")]
    Entry {
        /// The bucket.
        bucket: &'static str,
        /// The entry's key.
        key: String,
    },
    /// The versions of keys are no history.
    #[error("the snapshot's key history is inconsistent")]
    History(#[from] ImportError),
}
