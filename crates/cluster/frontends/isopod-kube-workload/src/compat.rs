//! Released functions that isopod itself no longer calls.

use isopod_kube_types::{PartialObject, decode_lossy};
use serde_json::{Value, json};

use crate::{Constraint, ConstraintError, Placement};

impl Constraint {
    /// Parses Docker's `ATTRIBUTE==VALUE` or `ATTRIBUTE!=VALUE`.
    ///
    /// # Errors
    /// A clause that says what is wrong with the expression.
    #[deprecated(note = "use `str::parse`")]
    pub fn parse(expression: &str) -> Result<Self, String> {
        expression.parse().map_err(|error: ConstraintError| error.to_string())
    }
}

impl Placement {
    /// Returns whether a Node object meets the constraints.
    #[deprecated(note = "use `admits_labels`")]
    #[must_use]
    pub fn admits(&self, node: &Value) -> bool {
        self.admits_labels(&decode_lossy::<PartialObject>(node).0.metadata.labels)
    }
}

/// Returns a PersistentVolumeClaim of the default storage class. `size` is a quantity such as `10Gi`.
#[deprecated(note = "use `isopod_kube_types::core::PersistentVolumeClaim`")]
#[must_use]
pub fn claim(namespace: &str, name: &str, size: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}},
    })
}
