//! Reads an object into its type, and names the fields that the type does not know.

use isopod_kube_types::{Json, OtherFields, decode_lossy};
use serde_json::Value;

/// Reads an object without the values that do not fit its type, such as a quantity of 1e30. An
/// add-on that lost the whole object over one of them would stop routing it.
pub fn decode<T: Json + Default>(json: &Value) -> T {
    decode_lossy(json).0
}

/// Returns the paths of the members that a struct at `path` has no field for.
pub fn unknown_fields(path: &str, other: &OtherFields) -> impl Iterator<Item = String> {
    other.iter().map(move |(name, _)| format!("{path}.{name}"))
}
