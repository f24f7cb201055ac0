//! The patches of a MutatingAdmissionPolicy, which merge like server-side apply but record no
//! owners.

use serde_json::Value;

use crate::PatchError;
use crate::check::check;
use crate::merge::merge;
use crate::schema::{Node, Schema};

/// A configuration that cannot be merged.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// It breaks the schema.
    #[error("failed to convert patch object to typed object: {0}")]
    Schema(#[source] PatchError),
    /// It sets the atomic values at these paths, and so would drop the parts that it leaves out.
    #[error("invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {}", .0.join(", "))]
    Atomic(Vec<String>),
}

/// Merges a configuration into an object. After an error, the object is unchanged.
pub fn merge_configuration(
    schema: Schema<'_>,
    object: &mut Value,
    config: &Value,
) -> Result<(), MergeError> {
    check(schema, config).map_err(MergeError::Schema)?;

    let mut atomic = Vec::new();
    find_atomic(schema.into(), config, "", &mut atomic);
    if !atomic.is_empty() {
        return Err(MergeError::Atomic(atomic));
    }

    merge(schema.into(), object, config);
    Ok(())
}

/// Collects the paths of the outermost atomic lists and objects. Like Kubernetes, it searches only
/// the fields that the schema names.
fn find_atomic(node: Node<'_>, value: &Value, path: &str, found: &mut Vec<String>) {
    match (value, node.list()) {
        (Value::Object(members), _) if node.merges_keys() => {
            for (name, member) in members {
                let Some((node, is_named)) = node.member(name) else { continue };
                if is_named {
                    find_atomic(node, member, &format!("{path}.{name}"), found);
                }
            }
        }
        (Value::Array(items), Some((element, _))) => {
            for (index, item) in items.iter().enumerate() {
                find_atomic(element, item, &format!("{path}[{index}]"), found);
            }
        }
        (Value::Object(_) | Value::Array(_), _) => found.push(path.to_owned()),
        _ => {}
    }
}
