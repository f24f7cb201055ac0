//! State storage: backends, locks, the apply journal and encryption.
//!
//! A [`Storage`] keeps bytes and locks for each workspace. A [`Store`] adds all that is common:
//! encryption, serials, history, and recovery from the journal of an interrupted apply.
//!
//! ```no_run
//! use isopod_infra_backend::{Encryption, Store, open};
//!
//! let backend = open("local", &isopod_infra_values::Value::NULL)?;
//! let mut store = Store::new(backend, "default", ".terraform".as_ref(), Encryption::default());
//! let (state, warnings) = store.load()?;
//! # Ok::<(), isopod_infra_language::Diagnostic>(())
//! ```

mod azure;
mod consul;
mod encryption;
mod error;
mod etcd;
mod gcs;
mod google;
mod history;
mod http;
mod journal;
mod kubernetes;
mod local;
mod oauth;
mod pg;
mod recovery;
mod s3;
pub mod schema;
mod settings;
mod storage;
mod store;
mod tls;

use isopod_base::times::Timestamp;
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{LANGUAGE_VERSION, random_uuid};
use isopod_infra_values::Value;
use serde::{Deserialize, Serialize};

pub use encryption::Encryption;
pub use error::BackendError;
pub use journal::ApplyJournal;
pub use pg::{QueryError, parse_connection_string};
pub use storage::Storage;
pub use store::Store;

/// The workspace that always exists.
pub const DEFAULT_WORKSPACE: &str = "default";
const MAX_STATE_BYTES: usize = 1 << 30;

/// The holder of a lock, in the form that OpenTofu stores.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[allow(missing_docs, reason = "the fields are those of OpenTofu's lock record")]
pub struct LockInfo {
    #[serde(rename = "ID")]
    pub id: String,
    pub operation: String,
    pub info: String,
    pub who: String,
    pub version: String,
    pub created: String,
    pub path: String,
}

impl LockInfo {
    fn of_this_run(operation: &str) -> Self {
        let who = format!(
            "{}@{}",
            std::env::var("USER").unwrap_or_default(),
            rustix::system::uname().nodename().to_string_lossy()
        );
        Self {
            id: random_uuid(),
            operation: operation.into(),
            who,
            version: LANGUAGE_VERSION.into(),
            created: Timestamp::now().rfc3339(),
            ..Self::default()
        }
    }

    fn parse(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }

    /// Returns the very bytes that Go writes for this record. OpenTofu deletes a lock in DynamoDB
    /// only if it equals the record that it has read and encoded again.
    fn to_json(&self) -> String {
        let text = serde_json::to_string(self).expect("all fields are strings");
        text.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026")
    }

    /// Returns this holder unless it is `own`: a retried request finds the lock of its first attempt.
    fn unless_same(self, own: &Self) -> Option<Self> {
        (self.id != own.id).then_some(self)
    }

    fn check_holder(&self, holder: &Self) -> Result<(), BackendError> {
        if holder.id == self.id {
            Ok(())
        } else {
            Err(BackendError::LockIdDiffers { given: self.id.clone(), held: holder.id.clone() })
        }
    }
}

/// Opens a backend by its type, with the arguments of its block as an object.
pub fn open(kind: &str, config: &Value) -> Result<Box<dyn Storage>> {
    let mut settings = settings::Settings::new(config);
    let backend = match kind {
        "local" => local::open(&mut settings),
        "http" => http::open(&mut settings),
        "s3" => s3::open(&mut settings),
        "gcs" => gcs::open(&mut settings),
        "azurerm" => azure::open(&mut settings),
        "consul" => consul::open(&mut settings),
        "pg" => pg::open(&mut settings),
        "kubernetes" => kubernetes::open(&mut settings),
        "etcdv3" => etcd::open(&mut settings),
        _ => {
            return Err(Diagnostic::error(
                "Unsupported backend type",
                format!(
                    "isopod does not support the \"{kind}\" backend. It supports local, http, s3, \
                     gcs, azurerm, consul, pg, kubernetes and etcdv3."
                ),
            ));
        }
    };
    settings.finish().and(backend).map_err(|why| {
        Diagnostic::error(
            "Invalid backend configuration",
            format!("Cannot use the \"{kind}\" backend: {why}."),
        )
    })
}
