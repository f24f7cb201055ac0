//! Conversions between nodes, JSON values and serializable types.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::Value as Json;

use crate::error::{Error, Result};
use crate::node::{Node, Value};

impl Node {
    /// Converts the node to JSON as `sigs.k8s.io/yaml` does: keys become strings, `1.0` becomes
    /// `1`, and tags are dropped. Fails on `.inf` and `.nan`.
    pub fn to_json(&self) -> Result<Json> {
        Ok(match &self.value {
            Value::Null => Json::Null,
            Value::Bool(value) => Json::Bool(*value),
            Value::Int(number) => serde_json::Number::from_i128(*number)
                .map_or_else(|| Json::from(*number as f64), Json::Number),
            Value::Float(number) if !number.is_finite() => {
                return Err(Error::new(self.position, "JSON has no infinity or NaN"));
            }
            Value::Float(number) if number.fract() == 0.0 && number.abs() < i64::MAX as f64 => {
                Json::from(*number as i64)
            }
            Value::Float(number) if (i64::MAX as f64..u64::MAX as f64).contains(number) => {
                Json::from(*number as u64)
            }
            Value::Float(number) => Json::from(*number),
            Value::String(text) => Json::from(text.as_str()),
            Value::Sequence(items) => items.iter().map(Node::to_json).collect::<Result<_>>()?,
            Value::Mapping(entries) => entries
                .iter()
                .map(|(key, value)| {
                    Ok((key.canonical_text().unwrap_or_default(), value.to_json()?))
                })
                .collect::<Result<_>>()?,
        })
    }
}

impl From<&Json> for Node {
    fn from(json: &Json) -> Self {
        Self::from(match json {
            Json::Null => Value::Null,
            Json::Bool(value) => Value::Bool(*value),
            Json::Number(number) => number
                .as_i128()
                .map_or_else(|| Value::Float(number.as_f64().unwrap_or(f64::NAN)), Value::Int),
            Json::String(text) => Value::String(text.clone()),
            Json::Array(items) => Value::Sequence(items.iter().map(Self::from).collect()),
            Json::Object(entries) => Value::Mapping(
                entries.iter().map(|(key, value)| (key.as_str().into(), value.into())).collect(),
            ),
        })
    }
}

/// Converts a value to a node with JSON's data model. Struct fields keep their order.
pub fn to_node<T: serde::Serialize + ?Sized>(value: &T) -> Result<Node> {
    // `serde_json::Value` would sort the fields, so the conversion goes through text.
    serde_json::to_string(value).and_then(|json| serde_json::from_str(&json)).map_err(Error::custom)
}

/// Lets a struct hold a free-form subtree with its key order. Positions and tags are not kept.
impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor).map(Self::from)
    }
}

struct ValueVisitor;

type Visited<E> = std::result::Result<Value, E>;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any YAML value")
    }

    fn visit_unit<E>(self) -> Visited<E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Visited<E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Visited<E> {
        Ok(Value::Int(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Visited<E> {
        Ok(Value::Int(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Visited<E> {
        Ok(Value::Float(number))
    }

    fn visit_str<E>(self, text: &str) -> Visited<E> {
        Ok(Value::String(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Visited<A::Error> {
        let items = std::iter::from_fn(|| access.next_element().transpose());
        items.collect::<std::result::Result<_, _>>().map(Value::Sequence)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Visited<A::Error> {
        let entries = std::iter::from_fn(|| access.next_entry().transpose());
        entries.collect::<std::result::Result<_, _>>().map(Value::Mapping)
    }
}
