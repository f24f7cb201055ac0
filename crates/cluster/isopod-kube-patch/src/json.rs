//! JSON patch (RFC 6902) and JSON merge patch (RFC 7386), with the API server's limits.

use json_patch::{Patch, PatchOperation};
use serde_json::Value;

use crate::PatchError;

const OPERATIONS_MAX: usize = 10_000;
/// The most that `copy` operations may add. Each one can double the document.
const COPIED_BYTES_MAX: usize = 3 << 20;

/// Applies a JSON patch. After an error, `object` may be partly patched.
pub fn json_patch(object: &mut Value, patch: Value) -> Result<(), PatchError> {
    let Patch(operations) =
        serde_json::from_value(patch).map_err(|error| PatchError::Malformed(error.to_string()))?;
    if operations.len() > OPERATIONS_MAX {
        return Err(PatchError::TooLarge(format!(
            "The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {}",
            operations.len()
        )));
    }
    let mut copied_bytes = 0;
    for operation in operations {
        let moved = match &operation {
            PatchOperation::Copy(copy) => object.pointer(copy.from.as_str()),
            PatchOperation::Move(from) => object.pointer(from.from.as_str()),
            PatchOperation::Add(add) => Some(&add.value),
            PatchOperation::Replace(replace) => Some(&replace.value),
            _ => None,
        };
        // Repeated moves could otherwise nest the document until the stack overflows.
        if operation.path().count() + moved.map_or(0, depth) > isopod_kube_schema::DEPTH_MAX {
            return Err(PatchError::TooLarge("the patched document is nested too deeply".into()));
        }
        if let (PatchOperation::Copy(_), Some(copied)) = (&operation, moved) {
            copied_bytes += copied.to_string().len();
        }
        if copied_bytes > COPIED_BYTES_MAX {
            let message = format!("copy operations add more than {COPIED_BYTES_MAX} bytes");
            return Err(PatchError::TooLarge(message));
        }
        json_patch::patch_unsafe(object, &[operation])
            .map_err(|error| PatchError::Failed(error.to_string()))?;
    }
    Ok(())
}

/// Applies a JSON merge patch.
pub fn merge_patch(object: &mut Value, patch: &Value) -> Result<(), PatchError> {
    if !patch.is_object() {
        return Err(PatchError::Malformed("a merge patch must be a JSON object".into()));
    }
    json_patch::merge(object, patch);
    Ok(())
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(entries) => 1 + entries.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
