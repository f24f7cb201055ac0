//! Defaulting. Defaults belong to types, so a container gets the same ones in every kind.

mod computed;
mod pod_resources;
mod pull_policy;

use std::collections::HashMap;
use std::sync::LazyLock;

use isopod_kube_schema::{Message, Quantity, Shape, Type};
use serde_json::Value;

pub(crate) use computed::{autoscaler, items};
pub(crate) use pod_resources::{container_total, has_pod_resources, pod_resources};

use crate::Resource;

/// Constant defaults by package and type, beside those that the schema declares.
static CONSTANTS: LazyLock<HashMap<(&str, &str), Value>> = LazyLock::new(|| {
    let lines = include_str!("constants.txt").lines().filter(|line| !line.starts_with('#'));
    let entry = |line: &'static str| {
        let (name, defaults) = line.split_once(' ')?;
        Some((name.rsplit_once('.')?, serde_json::from_str(defaults).ok()?))
    };
    lines.map(|line| entry(line).expect("constants.txt is well-formed")).collect()
});

impl Resource {
    /// Fills in the defaults of a normalized object. The result is normalized too.
    pub fn set_defaults(&self, object: &mut Value) {
        set_defaults(self.message(), object);
    }

    /// Completes the pod-level resources of a defaulted pod that no API server prepares.
    pub fn default_pod_resources(&self, pod: &mut Value) {
        pod_resources(&mut pod["spec"]);
    }
}

/// Fills in the defaults of a normalized object of any built-in kind, such as a TokenRequest.
pub fn set_defaults(message: &'static Message, object: &mut Value) {
    walk(message, object);
    let result = isopod_kube_schema::normalize(message, object);
    debug_assert_eq!(result, Ok(Vec::new()), "a default broke the schema of {}", message.name);
}

/// Fills in the defaults of an object, and then those of the objects inside it.
fn walk(message: &'static Message, object: &mut Value) {
    if !object.is_object() {
        return;
    }
    fill_constants(message, object);
    computed::apply(message, object);

    for field in &message.fields {
        match (field.element, object.get_mut(field.name)) {
            (Type::Message(id), Some(Value::Array(items))) => {
                items.iter_mut().for_each(|item| walk(id.get(), item));
            }
            (Type::Message(id), Some(value)) if field.shape != Shape::Map => walk(id.get(), value),
            (Type::Quantity, Some(Value::Object(resources))) if message.package == "core.v1" => {
                resources.values_mut().for_each(round_to_millis);
            }
            _ => {}
        }
    }
}

/// Fills in the defaults of `constants.txt`, and then those that the schema declares.
fn fill_constants(message: &'static Message, object: &mut Value) {
    let constants = CONSTANTS.get(&(message.package, message.name)).and_then(Value::as_object);
    let listed = constants.into_iter().flatten().map(|(name, value)| (name.as_str(), value));
    let declared =
        message.fields.iter().filter_map(|field| Some((field.name, field.default.as_ref()?)));

    for (name, value) in listed.chain(declared) {
        // Go cannot tell an empty string or a 0 from an absent field, unless it is a pointer.
        let is_plain = message.field(name).is_some_and(|field| field.shape == Shape::Plain);
        let is_zero_value = object[name] == "" || object[name] == 0;
        if object[name].is_null() || (is_plain && is_zero_value) {
            object[name] = value.clone();
        }
    }
}

/// Rounds a quantity up to thousandths. A malformed quantity is left as it is.
fn round_to_millis(value: &mut Value) {
    let quantity = value.as_str().and_then(|text| text.parse::<Quantity>().ok());
    if let Some(quantity) = quantity.filter(|quantity| quantity.round_up_to_millis() != *quantity) {
        let rounded = quantity.round_up_to_millis().to_string();
        // A quantity just below the limit of 1e29 would be rounded up to it, and become unreadable.
        if rounded.parse::<Quantity>().is_ok() {
            *value = rounded.into();
        }
    }
}

/// Sets a member that is absent.
pub(crate) fn fill(object: &mut Value, name: &str, value: impl Into<Value>) {
    if object[name].is_null() {
        object[name] = value.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_never_reaches_the_limit_of_quantities() {
        let largest = "99999999999999999999999999999.9999";
        for (text, expected) in [("0.0001", "1m"), (largest, largest)] {
            let mut value = Value::from(text);
            round_to_millis(&mut value);
            assert_eq!(value, expected);
        }

        // Parsing rounds too, to nine decimal places.
        assert!(format!("{largest}999999").parse::<Quantity>().is_err());
    }
}
