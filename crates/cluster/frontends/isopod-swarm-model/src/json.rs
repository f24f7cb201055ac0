//! Typed access to documents that stay JSON.
//!
//! A spec is stored and returned as its client sent it, and a digest of that text decides whether
//! tasks are replaced. So a type only ever reads it, and an edit writes back only what it changed.

use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, PartialObject, decode_lossy};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Error, Result};

/// Reads a client's document.
pub fn parse<T: DeserializeOwned>(document: &Value) -> Result<T> {
    T::deserialize(document).map_err(|error| Error::new(400, format_args!("invalid JSON: {error}")))
}

/// Reads a document that was checked before it was stored, or that is null.
pub fn view<'a, T: Deserialize<'a> + Default>(document: &'a Value) -> T {
    T::deserialize(document).unwrap_or_default()
}

/// Changes a document through a type.
pub fn edit<T, R>(document: &mut Value, change: impl FnOnce(&mut T) -> R) -> R
where
    T: DeserializeOwned + Serialize + Default,
{
    let mut typed = view(document);
    let before = json!(typed);
    let outcome = change(&mut typed);
    transfer(&before, &json!(typed), document);
    outcome
}

/// Reads a Kubernetes object. A value that does not fit its type is left out, so that one odd field
/// does not hide the object.
pub fn read_object<T: Json + Default>(object: &Value) -> T {
    decode_lossy(object).0
}

/// Changes a Kubernetes object through a type.
pub fn edit_object<T: Json + Default>(object: &mut Value, change: impl FnOnce(&mut T)) {
    let mut typed: T = read_object(object);
    let before = typed.to_json();
    change(&mut typed);
    transfer(&before, &typed.to_json(), object);
}

/// Changes the metadata of a Kubernetes object of any kind.
pub fn edit_metadata(object: &mut Value, change: impl FnOnce(&mut ObjectMeta)) {
    edit_object(object, |typed: &mut PartialObject| change(&mut typed.metadata));
}

/// Makes in `target` the changes that lead from `before` to `after`.
/// A member that becomes null is removed.
fn transfer(before: &Value, after: &Value, target: &mut Value) {
    match (before, after, target) {
        _ if before == after => {}
        (Value::Object(old), Value::Object(new), target) => {
            let mut members = target.as_object_mut().map(std::mem::take).unwrap_or_default();
            members.retain(|name, _| new.contains_key(name) || !old.contains_key(name));
            for (name, value) in new.iter().filter(|(name, value)| before[name] != **value) {
                if value.is_null() {
                    members.remove(name);
                } else {
                    transfer(&before[name], value, members.entry(name).or_insert(Value::Null));
                }
            }
            *target = members.into();
        }
        (Value::Array(old), Value::Array(new), Value::Array(items))
            if old.len() == new.len() && new.len() == items.len() =>
        {
            for ((old, new), item) in old.iter().zip(new).zip(items) {
                transfer(old, new, item);
            }
        }
        (_, _, target) => *target = without_nulls(after.clone()),
    }
}

/// Copies the fields of `defaults` that `value` lacks, at any depth.
pub(crate) fn fill(value: &mut Value, defaults: &Value) {
    match defaults {
        Value::Object(fields) if !fields.is_empty() => {
            fields.iter().for_each(|(name, default)| fill(&mut value[name], default));
        }
        _ if value.is_null() => *value = defaults.clone(),
        _ => {}
    }
}

/// Removes the null fields, at any depth.
pub(crate) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        Value::Object(fields) => (fields.into_iter())
            .filter(|(_, field)| !field.is_null())
            .map(|(name, field)| (name, without_nulls(field)))
            .collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Sample {
        count: u32,
        note: Option<String>,
        parts: Vec<Sample>,
        #[serde(skip_serializing_if = "serde_json::Map::is_empty")]
        named: serde_json::Map<String, Value>,
    }

    #[test]
    fn an_edit_writes_only_what_it_changed() {
        let check = |mut document: Value, change: fn(&mut Sample), expected: Value| {
            edit(&mut document, change);
            assert_eq!(document, expected);
        };
        check(json!({"later": null}), |_| {}, json!({"later": null}));
        check(json!({"later": 1}), |it| it.count = 2, json!({"later": 1, "count": 2}));
        check(json!({"note": "a", "later": 1}), |it| it.note = None, json!({"later": 1}));
        check(
            json!({"named": {"a": null, "b": null}}),
            |it| it.named.retain(|name, _| name == "b"),
            json!({"named": {"b": null}}),
        );
        check(Value::Null, |it| it.note = Some("a".into()), json!({"note": "a"}));
        check(
            json!({"parts": [{"later": 1}, {}]}),
            |it| it.parts[0].count = 2,
            json!({"parts": [{"later": 1, "count": 2}, {}]}),
        );
        check(
            json!({}),
            |it| it.parts.push(Sample::default()),
            json!({"parts": [{"count": 0, "parts": []}]}),
        );
    }
}
