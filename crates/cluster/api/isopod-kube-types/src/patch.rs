//! JSON merge patches (RFC 7386) between two versions of a value.

use serde_json::{Map, Value};

use crate::Json;

/// Returns the patch from `old` to `new`, two versions of a struct, or `None` if it is empty.
///
/// The patch names only what differs, so it keeps even the fields that a [`lean`](crate::lean) view
/// has dropped. A list is replaced as a whole, though: do not edit one whose items are lean.
pub fn merge_patch(old: &dyn Json, new: &dyn Json) -> Option<Value> {
    difference(&old.to_json(), &new.to_json())
}

/// Null and missing are the same.
fn difference(old: &Value, new: &Value) -> Option<Value> {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        return (old != new).then(|| new.clone());
    };

    let mut patch = Map::new();
    for (name, before) in old {
        if !before.is_null() && !new.contains_key(name) {
            patch.insert(name.clone(), Value::Null);
        }
    }
    for (name, after) in new {
        if let Some(change) = difference(old.get(name).unwrap_or(&Value::Null), after) {
            patch.insert(name.clone(), change);
        }
    }
    (!patch.is_empty()).then_some(Value::Object(patch))
}
