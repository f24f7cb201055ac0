//! One view of built-in types and CRD schemas: how each value merges in server-side apply.

use isopod_kube_schema::{Field, ListType, Message, Shape, Type};
use serde_json::{Map, Value};

/// The schema of a resource's objects.
#[derive(Debug, Clone, Copy)]
pub enum Schema<'a> {
    /// A built-in kind.
    Builtin(&'static Message),
    /// A custom resource, by its CRD's `openAPIV3Schema`.
    Custom(&'a Value),
}

/// The schema of one value.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Node<'a> {
    Message(&'static Message),
    /// A message that is atomic elsewhere, but merges by its fields here.
    Granular(&'static Message),
    /// A built-in list or map.
    Collection(&'static Field),
    /// An OpenAPI schema, and whether it describes a whole resource.
    OpenApi(&'a Value, bool),
    /// Unknown fields: objects merge by key, and everything else is atomic.
    Deduced,
    Atomic,
}

impl<'a> From<Schema<'a>> for Node<'a> {
    fn from(schema: Schema<'a>) -> Self {
        match schema {
            Schema::Builtin(message) => Self::Message(message),
            Schema::Custom(schema) => Self::OpenApi(schema, true),
        }
    }
}

/// A child of a value that merges by parts.
pub(crate) struct Child<'a, 'v> {
    /// Its element in a field path: `f:name`, `k:{"name":"web"}` or `v:"text"`.
    pub(crate) step: String,
    pub(crate) value: &'v Value,
    pub(crate) node: Node<'a>,
    /// Whether the schema declares it by name, unlike a map's entry or a list's element.
    pub(crate) is_named: bool,
}

impl<'a> Node<'a> {
    fn of_type(element: Type) -> Self {
        match element {
            Type::Message(id) => Self::Message(id.get()),
            _ => Self::Atomic,
        }
    }

    pub(crate) fn of_field(field: &'static Field) -> Self {
        match field.shape {
            _ if field.atomic => Self::Atomic,
            Shape::List | Shape::Map => Self::Collection(field),
            Shape::Plain | Shape::Pointer => Self::of_type(field.element),
        }
    }

    pub(crate) fn of_schema(schema: &'a Value) -> Self {
        Self::OpenApi(schema, schema["x-kubernetes-embedded-resource"] == true)
    }

    /// Whether an object here merges by its keys.
    pub(crate) fn merges_keys(self) -> bool {
        match self {
            Self::Message(message) => !message.atomic,
            Self::Collection(field) => field.shape == Shape::Map,
            Self::OpenApi(schema, _) => schema["x-kubernetes-map-type"] != "atomic",
            Self::Granular(_) | Self::Deduced => true,
            Self::Atomic => false,
        }
    }

    /// Returns the schema of an object's member and whether it is declared by name, or `None` if
    /// the schema does not allow it.
    pub(crate) fn member(self, name: &str) -> Option<(Self, bool)> {
        let is_type_meta = name == "apiVersion" || name == "kind";
        match self {
            Self::Message(message) if message.is_kind && is_type_meta => Some((Self::Atomic, true)),
            // This is the only field in which Kubernetes makes an atomic struct granular, because
            // the volume binder and an administrator both write to it.
            Self::Message(message)
                if message.name == "PersistentVolumeSpec" && name == "claimRef" =>
            {
                Some((Self::Granular(Message::named("core.v1.ObjectReference")?), true))
            }
            Self::Message(message) | Self::Granular(message) => {
                Some((Self::of_field(message.field(name)?), true))
            }
            Self::Collection(field) => Some((Self::of_type(field.element), false)),
            Self::OpenApi(_, true) if is_type_meta => Some((Self::Atomic, true)),
            Self::OpenApi(_, true) if name == "metadata" => {
                Some((Self::Message(Message::named("meta.v1.ObjectMeta")?), true))
            }
            Self::OpenApi(schema, _) => {
                let additional = &schema["additionalProperties"];
                let is_open = schema["x-kubernetes-preserve-unknown-fields"] == true
                    || *additional == true
                    || schema.get("properties").is_none();
                match schema["properties"].get(name) {
                    Some(property) => Some((Self::of_schema(property), true)),
                    None if additional.is_object() => Some((Self::of_schema(additional), false)),
                    None => is_open.then_some((Self::Deduced, false)),
                }
            }
            Self::Deduced | Self::Atomic => Some((Self::Deduced, false)),
        }
    }

    /// Returns the schema at a path element, and whether it is declared by name.
    pub(crate) fn at(self, step: &str) -> Option<(Self, bool)> {
        match step.strip_prefix("f:") {
            Some(name) => self.member(name),
            None => self.list().map(|(element, _)| (element, false)),
        }
    }

    /// Whether a CRD makes a null here invalid.
    pub(crate) fn refuses_null(self) -> bool {
        matches!(self, Self::OpenApi(schema, _) if schema["nullable"] != true && schema.get("default").is_none())
    }

    /// Whether a CRD declares a map or a list here that has one owner as a whole.
    pub(crate) fn is_declared_atomic(self) -> bool {
        let Self::OpenApi(schema, _) = self else { return false };
        !self.merges_keys() || (schema["type"] == "array" && self.list().is_none())
    }

    /// Returns the elements' schema and their key fields, if a list here merges by element. A set
    /// has no key fields.
    pub(crate) fn list(self) -> Option<(Self, Vec<&'a str>)> {
        match self {
            Self::Collection(field) if field.shape == Shape::List => {
                let keys = match field.list_type {
                    Some(ListType::Map) => field.list_keys.clone(),
                    Some(ListType::Set) => Vec::new(),
                    None if field.patch_strategies.contains(&"merge") => {
                        field.merge_key.into_iter().collect()
                    }
                    None | Some(ListType::Atomic) => return None,
                };
                Some((
                    if keys.is_empty() { Self::Atomic } else { Self::of_type(field.element) },
                    keys,
                ))
            }
            Self::OpenApi(schema, _) => match schema["x-kubernetes-list-type"].as_str()? {
                "set" => Some((Self::Atomic, Vec::new())),
                "map" => {
                    let keys = schema["x-kubernetes-list-map-keys"].as_array()?;
                    let keys = keys.iter().filter_map(Value::as_str).collect();
                    Some((Self::of_schema(&schema["items"]), keys))
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the path of a list within `value` that has an element without any of its key fields.
    /// No path names such an element, so it can have no owner. The path is relative to `value`, and
    /// empty if `value` itself is that list.
    pub(crate) fn list_without_key(self, value: &Value) -> Option<String> {
        match value {
            Value::Object(members) if self.merges_keys() => {
                let mut nested = members.iter().filter(|(_, it)| it.is_object() || it.is_array());
                nested.find_map(|(name, member)| {
                    let (node, _) = self.member(name)?;
                    Some(format!(".{name}{}", node.list_without_key(member)?))
                })
            }
            Value::Array(elements) => {
                let (node, keys) = self.list().filter(|(_, keys)| !keys.is_empty())?;
                elements.iter().enumerate().find_map(|(index, element)| {
                    if !node.has_any_key(&keys, element) {
                        return Some(String::new());
                    }
                    Some(format!("[{index}]{}", node.list_without_key(element)?))
                })
            }
            _ => None,
        }
    }

    /// Whether a list's element, whose schema is `self`, has a value or a default for a key field.
    fn has_any_key(self, keys: &[&str], element: &Value) -> bool {
        keys.iter().any(|key| element.get(key).is_some() || self.default_of(key).is_some())
    }

    /// Returns the path element of a list's element, whose schema is `self`.
    pub(crate) fn step_of(self, keys: &[&str], item: &Value) -> String {
        if keys.is_empty() {
            return format!("v:{item}");
        }
        let value = |key: &&str| {
            let value = item.get(key).cloned().or_else(|| self.default_of(key))?;
            Some(((*key).to_owned(), value))
        };
        format!("k:{}", Value::Object(keys.iter().filter_map(value).collect::<Map<_, _>>()))
    }

    fn default_of(self, name: &str) -> Option<Value> {
        match self {
            Self::Message(message) => {
                let field = message.field(name)?;
                field.default.clone().or_else(|| implied_default(field))
            }
            Self::OpenApi(schema, _) => schema["properties"][name].get("default").cloned(),
            _ => None,
        }
    }

    /// Returns the parts of `value`, or `None` if it merges as a whole.
    pub(crate) fn children<'v>(self, value: &'v Value) -> Option<Vec<Child<'a, 'v>>> {
        match value {
            Value::Object(entries) if self.merges_keys() => {
                let child = |(name, value): (&String, &'v Value)| {
                    let (node, is_named) = self.member(name).unwrap_or((Self::Deduced, false));
                    Child { step: field_step(name), value, node, is_named }
                };
                Some(entries.iter().map(child).collect())
            }
            Value::Array(items) => {
                let (node, keys) = self.list()?;
                let child = |value| Child {
                    step: node.step_of(&keys, value),
                    value,
                    node,
                    is_named: false,
                };
                Some(items.iter().map(child).collect())
            }
            _ => None,
        }
    }
}

/// Returns the step to a named field, as `managedFields` spells it.
pub(crate) fn field_step(name: &str) -> String {
    // `format!` would allocate twice, and every write makes a step for each of its fields.
    let mut step = String::with_capacity("f:".len() + name.len());
    step.push_str("f:");
    step.push_str(name);
    step
}

/// Returns the zero value of a field that Go always writes. Kubernetes' schemas declare it as the
/// default, so an element without this key is merged, and then fails validation.
fn implied_default(field: &Field) -> Option<Value> {
    match field.element {
        _ if field.shape != Shape::Plain || field.omit_empty => None,
        Type::String => Some("".into()),
        Type::Int32 | Type::Int64 => Some(0.into()),
        _ => None,
    }
}
