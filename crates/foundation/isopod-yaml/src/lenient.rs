//! Reads of a JSON value whose shape is not known, where a mismatch means the empty value.
//!
//! They are for documents that are only shown or passed on. Code that decides anything by a field
//! reads it into a type.

use serde_json::Value;

/// Returns a string, or `""` for any other value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the items of an array, or none for any other value.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the members of an object, or none for any other value.
pub fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
