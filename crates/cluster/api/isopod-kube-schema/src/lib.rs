//! The types of the Kubernetes API as a table, and the codecs that the table drives.
//!
//! Objects are `serde_json::Value`s. This crate knows their fields, types, protobuf numbers and
//! merge rules. It knows nothing of defaults, validation, storage or HTTP.
//!
//! ```
//! use isopod_kube_schema::{Message, normalize, protobuf};
//! use serde_json::json;
//!
//! let mut quota = json!({"apiVersion": "v1", "kind": "ResourceQuota",
//!     "spec": {"hard": {"cpu": 0.5}, "typo": true}});
//! let message = Message::of_kind("v1", "ResourceQuota").expect("a built-in kind");
//! assert_eq!(normalize(message, &mut quota)?, ["spec.typo"]);
//! assert_eq!(quota["spec"]["hard"]["cpu"], "500m");
//!
//! let body = protobuf::encode(&quota).expect("a built-in kind");
//! assert_eq!(protobuf::decode(&body)?, quota);
//! # Ok::<(), isopod_kube_schema::DecodeError>(())
//! ```

mod cron;
mod field_error;
mod indexes;
pub mod names;
mod normalize;
mod object;
pub mod protobuf;
mod quantity;
mod selector;
mod table;
mod timestamp;

pub use cron::{Calendar, Schedule, ScheduleError};
pub use field_error::{FieldError, FieldPath, Reason};
pub use indexes::{IndexError, IndexSet};
pub use normalize::normalize;
pub use object::{Key, Object};
pub use quantity::{Quantity, QuantityError};
pub use selector::{FieldSelector, FieldTerm, LabelSelector, SelectorError};
pub use table::{Field, ListType, Message, MessageId, Shape, Type};
pub use timestamp::{format_micro_time, format_time, parse_time};

/// The deepest nesting that is read. It is `serde_json`'s own limit.
pub const DEPTH_MAX: usize = 128;

/// A body that is not an object of its kind. The API answers it with status 400.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A value has the wrong JSON type.
    #[error("json: cannot unmarshal {found} into Go {place} of type {expected}")]
    Type {
        /// The value's type.
        found: String,
        /// The field.
        place: String,
        /// The field's type.
        expected: String,
    },
    /// A quantity is malformed.
    #[error(transparent)]
    Quantity(#[from] QuantityError),
    /// A time is malformed.
    #[error("parsing time {0:?} as \"2006-01-02T15:04:05Z07:00\": not an RFC 3339 time")]
    Time(String),
    /// Base64 text is malformed at this offset.
    #[error("illegal base64 data at input byte {0}")]
    Base64(usize),
    /// The nesting exceeds [`DEPTH_MAX`].
    #[error("exceeded the maximum depth of {DEPTH_MAX}")]
    TooDeep,
    /// The protobuf encoding is malformed.
    #[error("proto: {0}")]
    Protobuf(&'static str),
    /// A protobuf envelope names a kind that is not built in.
    #[error("no kind {kind:?} is registered for version {api_version:?}")]
    UnknownKind {
        /// The envelope's `apiVersion`.
        api_version: String,
        /// The envelope's `kind`.
        kind: String,
    },
}
