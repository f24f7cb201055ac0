//! Types and type constraints.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value as Json, json};

use crate::{Name, Value};

/// A type, or a type constraint when it contains `Dynamic` or optional attributes.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the variants are the language's type names")]
pub enum Type {
    /// Any type: `any` in a constraint, or the type of a value that is not decided yet.
    Dynamic,
    Bool,
    Number,
    String,
    List(Arc<Type>),
    Set(Arc<Type>),
    Map(Arc<Type>),
    Tuple(Arc<Vec<Type>>),
    Object(Arc<ObjectType>),
}

/// The attributes of an object type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectType {
    /// The type of every attribute.
    pub attributes: BTreeMap<Name, Type>,
    /// The attributes that a conversion may add, with their defaults (null for none).
    pub optional: BTreeMap<Name, Value>,
}

impl Type {
    /// Returns `list(element)`.
    pub fn list(element: Type) -> Self {
        Self::List(Arc::new(element))
    }

    /// Returns `set(element)`.
    pub fn set(element: Type) -> Self {
        Self::Set(Arc::new(element))
    }

    /// Returns `map(element)`.
    pub fn map(element: Type) -> Self {
        Self::Map(Arc::new(element))
    }

    /// Returns a tuple type.
    pub fn tuple(elements: impl IntoIterator<Item = Type>) -> Self {
        Self::Tuple(Arc::new(elements.into_iter().collect()))
    }

    /// Returns an object type without optional attributes.
    pub fn object<K: Into<Name>>(attributes: impl IntoIterator<Item = (K, Type)>) -> Self {
        let attributes = attributes.into_iter().map(|(name, ty)| (name.into(), ty)).collect();
        Self::Object(Arc::new(ObjectType { attributes, optional: BTreeMap::new() }))
    }

    /// Returns the element type of a list, set or map.
    pub fn element(&self) -> Option<&Type> {
        match self {
            Self::List(element) | Self::Set(element) | Self::Map(element) => Some(element),
            _ => None,
        }
    }

    /// Tells whether this is bool, number or string.
    pub fn is_primitive(&self) -> bool {
        matches!(self, Self::Bool | Self::Number | Self::String)
    }

    /// Tells whether this is a list, set or tuple.
    pub fn is_sequence(&self) -> bool {
        matches!(self, Self::List(_) | Self::Set(_) | Self::Tuple(_))
    }

    /// Tells whether this is a map or an object.
    pub fn is_mapping(&self) -> bool {
        matches!(self, Self::Map(_) | Self::Object(_))
    }

    /// Tells whether `Dynamic` occurs at any depth.
    pub fn has_dynamic(&self) -> bool {
        match self {
            Self::Dynamic => true,
            Self::Tuple(elements) => elements.iter().any(Self::has_dynamic),
            Self::Object(object) => object.attributes.values().any(Self::has_dynamic),
            other => other.element().is_some_and(Self::has_dynamic),
        }
    }

    /// Returns the type with every optional attribute made an ordinary one.
    pub fn concrete(&self) -> Self {
        if !self.has_optional() {
            return self.clone();
        }
        match self {
            Self::List(element) => Self::list(element.concrete()),
            Self::Set(element) => Self::set(element.concrete()),
            Self::Map(element) => Self::map(element.concrete()),
            Self::Tuple(elements) => Self::tuple(elements.iter().map(Self::concrete)),
            Self::Object(object) => Self::object(
                object.attributes.iter().map(|(name, ty)| (name.clone(), ty.concrete())),
            ),
            other => other.clone(),
        }
    }

    fn has_optional(&self) -> bool {
        match self {
            Self::Tuple(elements) => elements.iter().any(Self::has_optional),
            Self::Object(object) => {
                !object.optional.is_empty() || object.attributes.values().any(Self::has_optional)
            }
            other => other.element().is_some_and(Self::has_optional),
        }
    }

    /// Names the type for a message, such as `list of string`.
    pub fn describe(&self) -> String {
        let of = |element: &Type| {
            if *element == Self::Dynamic { "dynamic".into() } else { element.describe() }
        };
        match self {
            Self::Dynamic => "dynamic".into(),
            Self::Bool => "bool".into(),
            Self::Number => "number".into(),
            Self::String => "string".into(),
            Self::List(element) => format!("list of {}", of(element)),
            Self::Set(element) => format!("set of {}", of(element)),
            Self::Map(element) => format!("map of {}", of(element)),
            Self::Tuple(_) => "tuple".into(),
            Self::Object(_) => "object".into(),
        }
    }

    /// Encodes the type as state files and the plugin protocol do.
    pub fn to_json(&self) -> Json {
        match self {
            Self::List(element) => json!(["list", element.to_json()]),
            Self::Set(element) => json!(["set", element.to_json()]),
            Self::Map(element) => json!(["map", element.to_json()]),
            Self::Tuple(elements) => {
                json!(["tuple", elements.iter().map(Self::to_json).collect::<Json>()])
            }
            Self::Object(object) => {
                let attributes: Json =
                    object.attributes.iter().map(|(name, ty)| (&**name, ty.to_json())).collect();
                if object.optional.is_empty() {
                    json!(["object", attributes])
                } else {
                    json!(["object", attributes, object.optional.keys().collect::<Vec<_>>()])
                }
            }
            primitive => primitive.describe().into(),
        }
    }

    /// Decodes the form that [`Type::to_json`] writes.
    pub fn from_json(json: &Json) -> Option<Self> {
        Some(match json.as_str().or_else(|| json[0].as_str())? {
            "dynamic" => Self::Dynamic,
            "bool" => Self::Bool,
            "number" => Self::Number,
            "string" => Self::String,
            "list" => Self::list(Self::from_json(&json[1])?),
            "set" => Self::set(Self::from_json(&json[1])?),
            "map" => Self::map(Self::from_json(&json[1])?),
            "tuple" => Self::tuple(
                json[1].as_array()?.iter().map(Self::from_json).collect::<Option<Vec<_>>>()?,
            ),
            "object" => {
                let attributes = json[1]
                    .as_object()?
                    .iter()
                    .map(|(name, ty)| Some((name.as_str().into(), Self::from_json(ty)?)));
                let optional = json[2].as_array().into_iter().flatten().filter_map(Json::as_str);
                Self::Object(Arc::new(ObjectType {
                    attributes: attributes.collect::<Option<_>>()?,
                    optional: optional.map(|name| (name.into(), Value::NULL)).collect(),
                }))
            }
            _ => return None,
        })
    }

    /// Decodes a type from JSON text.
    pub fn parse_json(text: &[u8]) -> Option<Self> {
        Self::from_json(&serde_json::from_slice(text).ok()?)
    }
}
