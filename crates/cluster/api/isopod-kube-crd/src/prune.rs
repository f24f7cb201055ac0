//! Pruning and defaulting by a structural schema.

use isopod_kube_schema::{DecodeError, FieldPath, Message, normalize};
use serde_json::Value;

use crate::{EMBEDDED, PRESERVE, member_schema, members};

/// Removes the fields that the schema does not declare, and returns their paths. The metadata of
/// embedded resources is normalized. That of the root, if `is_root`, is left alone.
pub(crate) fn prune(
    schema: &Value,
    value: &mut Value,
    is_root: bool,
) -> Result<Vec<String>, DecodeError> {
    Pruner::default().run(schema, value, is_root)
}

/// Does the same for a whole object, but leaves the nulls that the schema does not allow.
pub(crate) fn prune_unknown(
    schema: &Value,
    object: &mut Value,
) -> Result<Vec<String>, DecodeError> {
    Pruner { keeps_nulls: true, ..Pruner::default() }.run(schema, object, true)
}

#[derive(Default)]
struct Pruner {
    keeps_nulls: bool,
    unknown: Vec<String>,
    error: Option<DecodeError>,
}

impl Pruner {
    fn run(
        mut self,
        schema: &Value,
        value: &mut Value,
        is_root: bool,
    ) -> Result<Vec<String>, DecodeError> {
        self.walk(schema, value, &FieldPath::default(), is_root, false);
        self.error.map_or(Ok(self.unknown), Err)
    }

    /// `is_open` is set for the elements of a list that preserves unknown fields.
    fn walk(
        &mut self,
        schema: &Value,
        value: &mut Value,
        path: &FieldPath,
        is_root: bool,
        is_open: bool,
    ) {
        let is_open = is_open || schema[PRESERVE] == true;
        let is_resource = is_root || schema[EMBEDDED] == true;
        match value {
            Value::Object(object) => object.retain(|name, member| {
                match (name.as_str(), member_schema(schema, name)) {
                    ("metadata", _) if is_resource && !is_root => {
                        self.metadata(member, &path.child(name))
                    }
                    ("apiVersion" | "kind" | "metadata", _) if is_resource => {}
                    // A null with a default stays until it is replaced.
                    (_, Some(child)) if member.is_null() => {
                        return self.keeps_nulls
                            || child["nullable"] == true
                            || child.get("default").is_some();
                    }
                    (_, Some(child)) => self.walk(child, member, &path.child(name), false, false),
                    _ if is_open => {}
                    _ if schema.get("additionalProperties").is_some() => {
                        self.walk(&Value::Null, member, &path.child(name), false, false);
                    }
                    _ => {
                        self.unknown.push(path.child(name).to_string());
                        return false;
                    }
                }
                true
            }),
            Value::Array(elements) => {
                for (index, element) in elements.iter_mut().enumerate() {
                    self.walk(&schema["items"], element, &path.at(index), false, is_open);
                }
            }
            // Go writes 2.0 as 2, and typed clients cannot read the former into an integer.
            Value::Number(number) if number.is_f64() => {
                if let Some(whole) = number.as_f64().filter(|n| n.fract() == 0.0 && n.abs() < 9e15)
                {
                    *number = (whole as i64).into();
                }
            }
            _ => {}
        }
    }

    fn metadata(&mut self, metadata: &mut Value, path: &FieldPath) {
        let message = Message::named("meta.v1.ObjectMeta").expect("the type is built in");
        // A failure leaves its input half rewritten.
        let mut normal = metadata.clone();
        match normalize(message, &mut normal) {
            Ok(unknown) => {
                *metadata = normal;
                self.unknown.extend(unknown.iter().map(|name| path.child(name).to_string()));
            }
            Err(error) => self.error = Some(error),
        }
    }
}

/// Fills in the defaults of missing fields, and of nulls that the schema does not allow.
pub(crate) fn set_defaults(schema: &Value, value: &mut Value) {
    if let Some(default) =
        schema.get("default").filter(|_| value.is_null() && schema["nullable"] != true)
    {
        *value = default.clone();
    }

    match value {
        Value::Object(object) => {
            for (name, property) in members(&schema["properties"]) {
                if let Some(default) = property.get("default") {
                    object.entry(name).or_insert_with(|| default.clone());
                }
            }
            for (name, member) in object {
                if let Some(child) = member_schema(schema, name) {
                    set_defaults(child, member);
                }
            }
        }
        Value::Array(elements) => {
            elements.iter_mut().for_each(|element| set_defaults(&schema["items"], element))
        }
        _ => {}
    }
}
