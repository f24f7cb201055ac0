//! Kubernetes objects in the embedded store or in etcd, with the watch cache.
//!
//! Writes are compare-and-swap operations on a [`Backend`]. All reads and watches are served from
//! a cache that follows the backend. This crate knows nothing of kinds, validation or HTTP.
//!
//! ```
//! use isopod_kube_storage::{Embedded, Key, Storage, Write};
//! use serde_json::json;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! # let directory = isopod_testkit::temp_dir("storage")?;
//! let backend = Embedded::open(directory.path()).await?;
//! let storage = Storage::open(Box::new(backend), Vec::new()).await?;
//! let key = Key::new("configmaps", "default", "settings");
//! let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}});
//! let stored = storage.put(Write::new(&key, 0, "alice"), &object).await?;
//! assert_eq!(storage.get(&key).map(|object| object.revision), Some(stored.revision));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod backend;
mod budget;
mod cache;
mod embedded;
mod history;
mod keys;
mod object;
mod pairs;
mod record;
mod remote;
mod sharing;
mod storage;

pub use backend::{Backend, Batch, Entry, Transaction};
pub use cache::{Event, Page, Range, Watch};
pub use embedded::Embedded;
pub use history::{History, Version};
pub use isopod_etcd_client::{Options as RemoteOptions, TlsOptions as RemoteTls};
pub use keys::{KeyRotation, KeyStage};
pub use object::{Key, Object};
pub use pairs::Pairs;
pub use record::{EncryptionKey, edit_stored, write_time_s};
pub use remote::Remote;
pub use storage::{Storage, Write};

/// A revision of the whole store, which the API calls `resourceVersion`.
pub type Revision = i64;

/// A failed storage operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The object is not at the expected revision.
    #[error("the object has been modified")]
    Conflict,
    /// The revision is no longer kept.
    #[error("the revision has been compacted")]
    Compacted,
    /// The object exceeds the store's limit.
    #[error("etcdserver: request is too large")]
    TooLarge,
    /// The store failed or cannot be reached. A write may still take effect.
    #[error("the datastore is unavailable: {0}")]
    Unavailable(String),
    /// A stored value cannot be read.
    #[error("cannot read {key} from the datastore: {reason}")]
    Unreadable {
        /// The key in the store.
        key: String,
        /// The cause.
        reason: &'static str,
    },
}

impl StorageError {
    fn unavailable(error: impl std::error::Error + 'static) -> Self {
        Self::Unavailable(isopod_base::chain(&error).to_string())
    }
}

type Result<T> = std::result::Result<T, StorageError>;
