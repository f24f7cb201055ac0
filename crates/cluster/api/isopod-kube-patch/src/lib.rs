//! Kubernetes' patch types, server-side apply and `managedFields`, as pure functions on JSON.
//!
//! ```
//! use isopod_kube_patch::strategic_patch;
//! use isopod_kube_schema::Message;
//! use serde_json::json;
//!
//! let mut spec = json!({"containers": [{"name": "web", "image": "a"}, {"name": "log"}]});
//! let patch = json!({"containers": [{"name": "web", "image": "b"}]});
//! strategic_patch(Message::named("core.v1.PodSpec").expect("built in"), &mut spec, patch)?;
//! assert_eq!(spec, json!({"containers": [{"name": "web", "image": "b"}, {"name": "log"}]}));
//! # Ok::<(), isopod_kube_patch::PatchError>(())
//! ```

mod check;
mod field_manager;
mod field_set;
mod json;
mod managers;
mod merge;
mod mutation;
mod prune;
mod scale;
mod schema;
mod strategic;
mod versions;

pub use field_manager::FieldManager;
pub use json::{json_patch, merge_patch};
pub use mutation::{MergeError, merge_configuration};
pub use scale::ScaleOwnership;
pub use schema::Schema;
pub use strategic::strategic_patch;
pub use versions::Versions;

/// A patch that cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The patch is not a document of its type. The API answers 400.
    #[error("{0}")]
    Malformed(String),
    /// The patch does not fit the object.
    #[error("{0}")]
    Failed(String),
    /// A `test` of a JSON patch has found another value.
    #[error("operation {index}: testing value {path} failed")]
    TestFailed {
        /// The operation's position in the patch.
        index: usize,
        /// The tested path.
        path: String,
    },
    /// The patch exceeds a limit. The API answers 413.
    #[error("{0}")]
    TooLarge(String),
    /// An applied configuration breaks the schema. The text begins with the field's path.
    #[error("{0}")]
    Schema(String),
    /// An applied configuration changes fields of other managers. The API answers 409.
    #[error("{}", describe_conflicts(.0))]
    Conflicts(Vec<Conflict>),
}

/// A field that another manager owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The manager, as messages name it: `"helm" using apps/v1`.
    pub manager: String,
    /// The field: `.spec.replicas`.
    pub field: String,
}

fn describe_conflicts(conflicts: &[Conflict]) -> String {
    if let [Conflict { manager, field }] = conflicts {
        return format!("Apply failed with 1 conflict: conflict with {manager}: {field}");
    }
    let mut lines = Vec::new();
    for group in conflicts.chunk_by(|a, b| a.manager == b.manager) {
        lines.push(format!("conflicts with {}:", group[0].manager));
        lines.extend(group.iter().map(|conflict| format!("- {}", conflict.field)));
    }
    format!("Apply failed with {} conflicts: {}", conflicts.len(), lines.join("\n"))
}
