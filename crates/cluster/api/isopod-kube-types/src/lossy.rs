//! Decoding that survives an odd value, for readers that must not lose sight of an object.

use serde_json::Value;

use crate::{DecodeError, Json};

/// Each removal costs a pass over the object. After this many, whole top-level members go.
const REMOVALS_MAX: usize = 100;

/// Reads what fits the type, and returns an error for each value that it left out.
///
/// A value that was left out may have guarded something, so the caller decides whether to act on
/// the rest. To keep such values in the stored object, write it back with a
/// [`merge_patch`](crate::merge_patch).
pub fn decode_lossy<T: Json + Default>(value: &Value) -> (T, Vec<DecodeError>) {
    let mut errors = Vec::new();
    let mut repaired = None;
    loop {
        let error = match T::from_json(repaired.as_ref().unwrap_or(value)) {
            Ok(decoded) => return (decoded, errors),
            Err(error) => error,
        };

        let depth = if errors.len() < REMOVALS_MAX { usize::MAX } else { 1 };
        let trail = Vec::from_iter(error.trail.iter().rev().take(depth).map(String::as_str));
        let removed = remove(repaired.get_or_insert_with(|| value.clone()), &trail);
        errors.push(error);
        if removed.is_none() {
            return (T::default(), errors);
        }
    }
}

/// Removes the value at the end of a trail of member names and indexes.
fn remove(value: &mut Value, trail: &[&str]) -> Option<Value> {
    let (step, rest) = trail.split_first()?;
    match value {
        Value::Object(members) if rest.is_empty() => members.remove(*step),
        Value::Object(members) => remove(members.get_mut(*step)?, rest),
        Value::Array(items) => {
            let index = step.parse().ok().filter(|index| *index < items.len())?;
            if rest.is_empty() {
                Some(items.remove(index))
            } else {
                remove(&mut items[index], rest)
            }
        }
        _ => None,
    }
}
