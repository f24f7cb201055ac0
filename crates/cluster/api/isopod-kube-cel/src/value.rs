//! Values, and the view of JSON through an OpenAPI schema.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use chrono::{DateTime, TimeDelta, Utc};
use isopod_kube_schema::Quantity;
use serde_json::Value as Json;

use crate::library::time;
use crate::{Error, Result};

const KEYWORDS: &str = "true false null in as break const continue else for function if import let loop package namespace return var void while";

/// A value, which may borrow from JSON and from a program. Cloning is cheap.
#[derive(Debug, Clone)]
pub enum Value<'a> {
    /// `null`.
    Null,
    /// A `bool`.
    Bool(bool),
    /// An `int`.
    Int(i64),
    /// A `uint`.
    Uint(u64),
    /// A `double`.
    Double(f64),
    /// A `string`.
    String(Rc<Cow<'a, str>>),
    /// `bytes`.
    Bytes(Rc<[u8]>),
    /// A list, and whether its order counts in a comparison.
    List(Rc<Vec<Value<'a>>>, bool),
    /// A map that an expression built.
    Map(Rc<BTreeMap<Key, Value<'a>>>),
    /// A JSON object and its schema, which may be null.
    Object(&'a Json, &'a Json),
    /// A duration.
    Duration(TimeDelta),
    /// A timestamp.
    Timestamp(DateTime<Utc>),
    /// An optional.
    Optional(Option<Rc<Value<'a>>>),
    /// A quantity.
    Quantity(Quantity),
    /// An IP address.
    Ip(IpAddr),
    /// An IP address with a prefix length.
    Cidr(IpAddr, u8),
    /// A type, a URL, a version or a format: the name of its CEL type, and its text.
    Opaque(&'static str, Rc<str>),
    /// The authorizer, or a check being built: a SubjectAccessReview's spec, or its status.
    Check(Rc<Json>),
}

/// The key of a map.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Bool(bool),
    Integer(i128),
    String(Rc<str>),
}

impl<'a> Value<'a> {
    /// Returns the view of JSON with a schema, which is null for untyped data.
    pub fn from_json(json: &'a Json, schema: &'a Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => match number.as_i64() {
                // In a field of type `number`, even 2 is a double.
                Some(integer) if schema["type"] != "number" => Self::Int(integer),
                _ => Self::Double(number.as_f64().unwrap_or(f64::NAN)),
            },
            // Checking formats is the task of schema validation, so a malformed time stays a string.
            Json::String(text) => {
                Self::from_time(text, schema).unwrap_or_else(|| Self::text(text.as_str()))
            }
            Json::Array(items) => {
                let list_type = schema["x-kubernetes-list-type"].as_str();
                let is_ordered = !matches!(list_type, Some("set" | "map"));
                let items = items.iter().map(|item| Self::from_json(item, &schema["items"]));
                Self::List(Rc::new(items.collect()), is_ordered)
            }
            Json::Object(_) => Self::Object(json, schema),
        }
    }

    /// Parses a string whose schema has the format of a duration, a time or a date.
    fn from_time(text: &str, schema: &Json) -> Option<Self> {
        match schema["format"].as_str()? {
            "duration" => time::parse_duration(text).map(Self::Duration),
            "date-time" => time::parse_timestamp(text).map(Self::Timestamp),
            "date" => time::parse_timestamp(&format!("{text}T00:00:00Z")).map(Self::Timestamp),
            _ => None,
        }
    }

    /// Returns an optional.
    pub fn optional(value: Option<Self>) -> Self {
        Self::Optional(value.map(Rc::new))
    }

    /// Returns the authorizer for the request's user. `resource` holds preset `resourceAttributes`.
    pub fn authorizer(resource: Json) -> Self {
        Self::Check(Rc::new(serde_json::json!({"resourceAttributes": resource})))
    }

    /// Returns the text of a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(crate) fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Self::String(Rc::new(text.into()))
    }

    pub(crate) fn list(items: impl IntoIterator<Item = Self>) -> Self {
        Self::List(Rc::new(items.into_iter().collect()), true)
    }

    pub(crate) fn key(&self) -> Result<Key> {
        Ok(match self {
            Self::Bool(value) => Key::Bool(*value),
            Self::Int(value) => Key::Integer((*value).into()),
            Self::Uint(value) => Key::Integer((*value).into()),
            Self::Double(value) if value.fract() == 0.0 => Key::Integer(*value as i128),
            Self::String(text) => Key::String(text.as_ref().as_ref().into()),
            _ => return Err(Error::Overload),
        })
    }

    /// Returns a map's entry.
    pub(crate) fn entry(&self, key: &Self) -> Result<Option<Self>> {
        match self {
            Self::Map(map) => Ok(map.get(&key.key()?).cloned()),
            Self::Object(json, schema) => {
                Ok(key.as_str().and_then(|name| member(json, schema, name)))
            }
            _ => Err(Error::Overload),
        }
    }

    /// Returns a map's entries, or a list's elements with their indexes.
    pub(crate) fn entries(&self) -> Result<Vec<(Self, Self)>> {
        let key = |key: &Key| match key {
            Key::Bool(value) => Self::Bool(*value),
            Key::Integer(value) => {
                i64::try_from(*value).map_or(Self::Uint(*value as u64), Self::Int)
            }
            Key::String(text) => Self::text(text.to_string()),
        };

        Ok(match self {
            Self::List(items, _) => (0..).map(Self::Int).zip(items.iter().cloned()).collect(),
            Self::Map(map) => map.iter().map(|(own, value)| (key(own), value.clone())).collect(),
            Self::Object(json, schema) => (json.as_object().into_iter().flatten())
                .filter_map(|(name, _)| {
                    Some((Self::text(name.as_str()), member(json, schema, name)?))
                })
                .collect(),
            _ => return Err(Error::Overload),
        })
    }

    /// Returns the cost of reading the value once, without what its elements hold.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::String(text) => text.len() / 10,
            Self::Opaque(_, text) => text.len() / 10,
            Self::Bytes(bytes) => bytes.len() / 10,
            Self::List(items, _) => items.len(),
            Self::Map(map) => map.len(),
            Self::Object(json, _) => json.as_object().map_or(0, |members| members.len()),
            _ => 0,
        }
    }

    /// Returns the name of the value's CEL type.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::List(..) => "list",
            Self::Map(_) | Self::Object(..) => "map",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Timestamp(_) => "google.protobuf.Timestamp",
            Self::Optional(_) => "optional_type",
            Self::Quantity(_) => "kubernetes.Quantity",
            Self::Ip(_) => "net.IP",
            Self::Cidr(..) => "net.CIDR",
            Self::Opaque(name, _) => name,
            Self::Check(_) => "kubernetes.authorization.Authorizer",
        }
    }

    /// Orders two values of one type, or two numbers.
    pub(crate) fn compare(&self, other: &Self) -> Option<Ordering> {
        let integer = |value: &Self| match value {
            Self::Int(value) => Some(i128::from(*value)),
            Self::Uint(value) => Some(i128::from(*value)),
            _ => None,
        };

        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => Some(a.cmp(b)),
            (Self::String(a), Self::String(b)) => Some(a.cmp(b)),
            (Self::Bytes(a), Self::Bytes(b)) => Some(a.cmp(b)),
            (Self::Duration(a), Self::Duration(b)) => Some(a.cmp(b)),
            (Self::Timestamp(a), Self::Timestamp(b)) => Some(a.cmp(b)),
            (Self::Quantity(a), Self::Quantity(b)) => Some(a.cmp(b)),
            (Self::Double(a), Self::Double(b)) => a.partial_cmp(b),
            (Self::Double(a), _) => a.partial_cmp(&(integer(other)? as f64)),
            (_, Self::Double(b)) => (integer(self)? as f64).partial_cmp(b),
            _ => Some(integer(self)?.cmp(&integer(other)?)),
        }
    }
}

/// Returns a member of a JSON object. If the schema has `properties`, the name may be escaped, and
/// a null counts as absent. Otherwise the object is a map, whose keys and nulls are taken as they are.
fn member<'a>(json: &'a Json, schema: &'a Json, name: &str) -> Option<Value<'a>> {
    let Some(properties) = schema.get("properties") else {
        return Some(Value::from_json(json.get(name)?, &schema["additionalProperties"]));
    };
    let name = if json.get(name).is_some() { name.into() } else { unescape(name) };
    let value = json.get(&*name).filter(|value| !value.is_null())?;
    Some(Value::from_json(value, &properties[&*name]))
}

/// Returns the property that an identifier stands for: `a__dash__b` for `a-b`.
pub(crate) fn unescape(name: &str) -> Cow<'_, str> {
    let keyword = name.strip_prefix("__").and_then(|rest| rest.strip_suffix("__"));
    match keyword.filter(|word| KEYWORDS.split(' ').any(|own| own == *word)) {
        Some(word) => word.into(),
        None if !name.contains("__") => name.into(),
        None => name
            .replace("__dot__", ".")
            .replace("__dash__", "-")
            .replace("__slash__", "/")
            .replace("__underscores__", "__")
            .into(),
    }
}
