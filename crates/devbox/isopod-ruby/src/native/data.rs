//! Readers of JSON and YAML, and SHA-256.

use std::fmt;

use isopod_yaml::{Node, Options};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use super::Primitive;
use crate::value::Value;

pub(super) const PRIMITIVES: &[Primitive] = &[
    ("System.parse_json", 1, |ruby, call| {
        serde_json::from_str(&ruby.text_at(&call, 0)?)
            .map_err(|error| ruby.raise("JSONParserError", error.to_string()))
    }),
    ("System.quote_json", 1, |ruby, call| {
        Ok(Value::string(serde_json::Value::from(ruby.text_at(&call, 0)?).to_string()))
    }),
    ("System.parse_yaml", 1, |ruby, call| {
        let options = Options { allow_duplicate_keys: true, ..Options::default() };
        match isopod_yaml::parse_with(&ruby.text_at(&call, 0)?, &options) {
            Ok(documents) => Ok(Value::array(documents.iter().map(from_yaml))),
            Err(error) => Err(ruby.raise("YAMLSyntaxError", error.to_string())),
        }
    }),
    ("System.sha256", 1, |ruby, call| {
        Ok(Value::string(isopod_base::Digest::sha256(ruby.text_at(&call, 0)?.as_bytes()).hex()))
    }),
];

/// Converts a node as Psych does: `yes`, `on`, `no` and `off` are booleans, and `:name` is a symbol.
fn from_yaml(node: &Node) -> Value {
    use isopod_yaml::Value as Yaml;
    match &node.value {
        Yaml::Null => Value::Nil,
        Yaml::Bool(value) => Value::Bool(*value),
        Yaml::Int(number) => {
            i64::try_from(*number).map_or(Value::Float(*number as f64), Value::Int)
        }
        Yaml::Float(number) => Value::Float(*number),
        Yaml::String(text) if !node.is_plain() || node.tag.is_some() => Value::string(text),
        Yaml::String(text) => match (text.to_ascii_lowercase().as_str(), text.strip_prefix(':')) {
            ("yes" | "on", _) => Value::Bool(true),
            ("no" | "off", _) => Value::Bool(false),
            (_, Some(name)) if !name.is_empty() => Value::Symbol(name.into()),
            _ => Value::string(text),
        },
        Yaml::Sequence(items) => Value::array(items.iter().map(from_yaml)),
        Yaml::Mapping(pairs) => {
            Value::hash(pairs.iter().map(|(key, value)| (from_yaml(key), from_yaml(value))))
        }
    }
}

/// Builds values directly, which keeps the order of keys.
struct Builder;

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Builder)
    }
}

impl<'de> Visitor<'de> for Builder {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }
    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }
    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }
    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }
    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(i64::try_from(number).map_or(Value::Float(number as f64), Value::Int))
    }
    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Float(number))
    }
    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::string(text))
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<Vec<_>, _>>()
            .map(Value::array)
    }
    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| pairs.next_entry().transpose())
            .collect::<Result<Vec<_>, _>>()
            .map(Value::hash)
    }
}
