//! JSON patch (RFC 6902) and JSON merge patch (RFC 7386), with the API server's limits.
//!
//! JSON patch has the leniency of `evanphx/json-patch` 4, on which Kubernetes' clients rely. An
//! absent member of an object reads as null, so it can be replaced, tested and copied. A negative
//! index counts from the end of a list.

use isopod_kube_schema::DEPTH_MAX;
use serde_json::Value;

use crate::PatchError;

const OPERATIONS_MAX: usize = 10_000;
/// The most that `copy` operations may add. Each one can double the document.
const COPIED_BYTES_MAX: usize = 3 << 20;

/// Applies a JSON patch. After an error, `object` may be partly patched.
pub fn json_patch(object: &mut Value, patch: Value) -> Result<(), PatchError> {
    let operations = match patch {
        Value::Array(operations) if operations.iter().all(Value::is_object) => operations,
        _ => return Err(PatchError::Malformed("a JSON patch must be a list of objects".into())),
    };
    if operations.len() > OPERATIONS_MAX {
        return Err(PatchError::TooLarge(format!(
            "The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {}",
            operations.len()
        )));
    }

    let mut copied_bytes = 0;
    for (index, operation) in operations.into_iter().enumerate() {
        apply(object, index, operation, &mut copied_bytes).map_err(|error| match error {
            PatchError::Failed(cause) => PatchError::Failed(format!("operation {index}: {cause}")),
            other => other,
        })?;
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

fn apply(
    document: &mut Value,
    index: usize,
    mut operation: Value,
    copied_bytes: &mut usize,
) -> Result<(), PatchError> {
    let value = operation["value"].take();
    let text = |name: &str| {
        operation[name].as_str().ok_or_else(|| PatchError::Failed(format!("it has no {name:?}")))
    };
    let path = text("path")?;

    match text("op")? {
        "add" => Slot::find(document, path)?.add(value),
        "remove" => Slot::find(document, path)?.remove().map(drop),
        "replace" if path.is_empty() => {
            *document = value;
            Ok(())
        }
        "replace" => Slot::find(document, path)?.replace(value),
        "move" => {
            let moved = Slot::find(document, text("from")?)?.remove()?;
            Slot::find(document, path)?.add(moved)
        }
        "copy" => {
            let copied = Slot::find(document, text("from")?)?.get()?.clone();
            *copied_bytes += copied.to_string().len();
            if *copied_bytes > COPIED_BYTES_MAX {
                let message = format!("copy operations add more than {COPIED_BYTES_MAX} bytes");
                return Err(PatchError::TooLarge(message));
            }
            Slot::find(document, path)?.add(copied)
        }
        "test" => {
            let is_equal = match path {
                "" => *document == value,
                _ => *Slot::find(document, path)?.get()? == value,
            };
            let failure = || PatchError::TestFailed { index, path: path.to_owned() };
            is_equal.then_some(()).ok_or_else(failure)
        }
        other => Err(PatchError::Failed(format!("{other:?} is not an operation"))),
    }
}

/// The place that a path names: a member of an object, or a position in a list.
struct Slot<'a> {
    parent: &'a mut Value,
    key: String,
    path: &'a str,
}

impl<'a> Slot<'a> {
    fn find(document: &'a mut Value, path: &'a str) -> Result<Self, PatchError> {
        let unescape = |key: &str| key.replace("~1", "/").replace("~0", "~");
        let mut keys: Vec<String> = path.split('/').skip(1).map(unescape).collect();
        let key = keys.pop().ok_or_else(|| missing(path))?;

        let mut parent = document;
        for key in keys {
            let child = match parent {
                Value::Object(members) => members.get_mut(&key),
                Value::Array(items) => position(&key, items.len()).map(|index| &mut items[index]),
                _ => None,
            };
            parent = child.ok_or_else(|| missing(path))?;
        }
        Ok(Self { parent, key, path })
    }

    fn get(&self) -> Result<&Value, PatchError> {
        let found = match &*self.parent {
            Value::Object(members) => Some(members.get(&self.key).unwrap_or(&Value::Null)),
            Value::Array(items) => position(&self.key, items.len()).map(|index| &items[index]),
            _ => None,
        };
        found.ok_or_else(|| missing(self.path))
    }

    fn add(self, value: Value) -> Result<(), PatchError> {
        // Repeated moves could otherwise nest the document until the stack overflows.
        if self.path.matches('/').count() + depth(&value) > DEPTH_MAX {
            return Err(PatchError::TooLarge("the patched document is nested too deeply".into()));
        }
        match self.parent {
            Value::Object(members) => drop(members.insert(self.key, value)),
            Value::Array(items) if self.key == "-" => items.push(value),
            Value::Array(items) => {
                let index = position(&self.key, items.len() + 1);
                items.insert(index.ok_or_else(|| missing(self.path))?, value);
            }
            _ => return Err(missing(self.path)),
        }
        Ok(())
    }

    fn replace(mut self, value: Value) -> Result<(), PatchError> {
        if self.parent.is_array() {
            self.remove()?;
        }
        self.add(value)
    }

    fn remove(&mut self) -> Result<Value, PatchError> {
        let removed = match self.parent {
            Value::Object(members) => members.remove(&self.key),
            Value::Array(items) => position(&self.key, items.len()).map(|at| items.remove(at)),
            _ => None,
        };
        removed.ok_or_else(|| missing(self.path))
    }
}

/// Resolves an index among `count` positions.
fn position(key: &str, count: usize) -> Option<usize> {
    let index: isize = key.parse().ok()?;
    let start = if index < 0 { count } else { 0 };
    start.checked_add_signed(index).filter(|position| *position < count)
}

fn missing(path: &str) -> PatchError {
    PatchError::Failed(format!("the document has no path {path:?}"))
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(entries) => 1 + entries.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
