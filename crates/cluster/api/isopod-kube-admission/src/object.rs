//! The border between JSON and types: decoding that fails closed, and edits that touch nothing else.

use std::cell::OnceCell;

use isopod_kube_types::core::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, PartialObject};
use serde_json::Value;

use crate::{Refusal, Verdict};

/// Decodes an object. Null gives the zero value.
///
/// Every normalized object fits its type. Any other is refused, since the value that does not fit
/// may be the one that a rule is about.
pub(crate) fn decode<T: Json>(object: &Value) -> Result<T, Refusal> {
    T::from_json(object)
        .map_err(|error| Refusal::Forbidden(format!("cannot decode an object: {error}")))
}

/// Decodes only an object's metadata.
pub(crate) fn metadata(object: &Value) -> Result<ObjectMeta, Refusal> {
    decode::<PartialObject>(object).map(|object| object.metadata)
}

/// Changes an object through its type, and writes back only the values that changed.
pub(crate) fn edit<T: Json + Clone + PartialEq>(
    object: &mut Value,
    change: impl FnOnce(&mut T) -> Verdict,
) -> Verdict {
    let mut edit = Edit::begin(object)?;
    change(&mut edit.after)?;
    edit.write_to(object);
    Ok(())
}

/// The object of the mutating phase. The plugins for pods share one decoded copy.
pub(crate) struct Draft<'a> {
    json: &'a mut Value,
    pod: Option<Edit<Pod>>,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(json: &'a mut Value) -> Self {
        Self { json, pod: None }
    }

    /// Returns the object as a pod. Changes reach the JSON with the next call of [`Self::json`].
    pub(crate) fn pod(&mut self) -> Result<&mut Pod, Refusal> {
        let edit = match self.pod.take() {
            Some(edit) => edit,
            None => Edit::begin(self.json)?,
        };
        Ok(&mut self.pod.insert(edit).after)
    }

    /// Returns the object with all changes so far.
    pub(crate) fn json(&mut self) -> &mut Value {
        if let Some(mut edit) = self.pod.take() {
            edit.clear_unchanged_parts();
            edit.write_to(self.json);
        }
        self.json
    }
}

/// The object of the validating phase. The plugins for pods share one decoded copy.
pub(crate) struct Candidate<'a> {
    pub(crate) json: &'a Value,
    pod: OnceCell<Result<Pod, Refusal>>,
}

impl<'a> Candidate<'a> {
    pub(crate) fn new(json: &'a Value) -> Self {
        Self { json, pod: OnceCell::new() }
    }

    /// Returns the object as a pod.
    pub(crate) fn pod(&self) -> Result<&Pod, Refusal> {
        self.pod.get_or_init(|| decode(self.json)).as_ref().map_err(Refusal::clone)
    }
}

/// A decoded object, before and after some changes.
struct Edit<T> {
    before: T,
    after: T,
}

impl<T: Json + Clone + PartialEq> Edit<T> {
    fn begin(object: &Value) -> Result<Self, Refusal> {
        let before: T = decode(object)?;
        Ok(Self { after: before.clone(), before })
    }

    /// Writes the difference only. Encoding the whole object would drop its `managedFields` and
    /// respell its quantities, and a merge patch would do the latter in each list that it replaces.
    fn write_to(&self, object: &mut Value) {
        if self.before != self.after {
            write_difference(object, &self.before.to_json(), self.after.to_json());
        }
    }
}

impl Edit<Pod> {
    /// Empties, on both sides, the large parts that no plugin has changed. The difference stays the
    /// same, and they need not be encoded to find it.
    fn clear_unchanged_parts(&mut self) {
        fn clear_if_equal<T: Default + PartialEq>(before: &mut T, after: &mut T) {
            if before == after {
                *before = T::default();
                *after = T::default();
            }
        }

        let Self { before, after } = self;
        clear_if_equal(&mut before.metadata, &mut after.metadata);
        clear_if_equal(&mut before.status, &mut after.status);
        for (before, after) in before.spec.containers.iter_mut().zip(&mut after.spec.containers) {
            clear_if_equal(&mut before.env, &mut after.env);
            clear_if_equal(&mut before.ports, &mut after.ports);
            clear_if_equal(&mut before.resources, &mut after.resources);
        }
    }
}

/// Applies the change from `before` to `after` to `target`, from which `before` was decoded.
fn write_difference(target: &mut Value, before: &Value, after: Value) {
    match (target, before, after) {
        (Value::Object(target), Value::Object(before), Value::Object(after)) => {
            target.retain(|name, _| after.contains_key(name) || !before.contains_key(name));
            for (name, after) in after {
                let before = before.get(&name).unwrap_or(&Value::Null);
                if *before != after {
                    write_difference(target.entry(name).or_insert(Value::Null), before, after);
                }
            }
        }
        // Plugins change the items of a list in place, and append to it.
        (Value::Array(target), Value::Array(before), Value::Array(after)) => {
            target.resize(after.len(), Value::Null);
            for (index, (target, after)) in target.iter_mut().zip(after).enumerate() {
                write_difference(target, before.get(index).unwrap_or(&Value::Null), after);
            }
        }
        (_, before, after) if *before == after => {}
        (target, _, after) => *target = after,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_edit_changes_nothing_else() {
        let pod = |labels: Value, containers: Value| {
            json!({"metadata": {"managedFields": [{"manager": "m"}], "labels": labels},
                "spec": {"containers": containers, "addedLater": {"a": null}}})
        };
        let container = |image: &str| json!({"name": "a", "image": image, "addedLater": 1, "resources": {"limits": {"cpu": "1E3"}}});
        let mut object = pod(json!({"a": "1", "b": "2"}), json!([container("old"), {"name": "b"}]));

        let change = |pod: &mut Pod| {
            pod.metadata.labels.remove("a");
            pod.spec.containers[0].image = "new".into();
            Ok(())
        };
        edit(&mut object, change).unwrap();
        assert_eq!(object, pod(json!({"b": "2"}), json!([container("new"), {"name": "b"}])));
    }

    #[test]
    fn an_object_that_does_not_fit_its_type_is_refused() {
        let mut object = json!({"spec": {"hostPID": "true"}});
        let cause = "cannot decode an object: spec.hostPID is not a boolean";
        assert_eq!(Candidate::new(&object).pod().unwrap_err().to_string(), cause);
        assert_eq!(Draft::new(&mut object).pod().unwrap_err().to_string(), cause);
    }
}
