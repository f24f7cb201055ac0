//! The document tree. Aliases and merge keys are already expanded in it.

use std::borrow::Cow;

use crate::error::{Position, Result};
use crate::scalar::format_float;

/// A value with its position and tag. Equality compares values only.
#[derive(Debug, Clone, Default)]
pub struct Node {
    /// The value.
    pub value: Value,
    /// Start of the node. For an alias this is the position of the `*`.
    pub position: Position,
    /// The explicit tag, if any: `!reset`, or `!!binary` for the standard ones.
    pub tag: Option<Box<str>>,
    /// The spelling of a scalar that is not a string, so that `1.10` can be read as "1.10".
    pub(crate) spelling: Option<Box<str>>,
    pub(crate) plain: bool,
}

/// A YAML value.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Value {
    /// `null`, `~` or nothing.
    #[default]
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer that fits `i64` or `u64`. Larger ones are floats, as in Go.
    Int(i128),
    /// A floating-point number.
    Float(f64),
    /// A string. With the tag `!!binary` it is still in base64.
    String(String),
    /// A sequence.
    Sequence(Vec<Node>),
    /// Keys and values in document order, merged entries last. Keys are scalars.
    Mapping(Vec<(Node, Node)>),
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl From<Value> for Node {
    fn from(value: Value) -> Self {
        Self { value, ..Self::default() }
    }
}

impl From<&str> for Node {
    fn from(text: &str) -> Self {
        Value::String(text.to_owned()).into()
    }
}

impl Node {
    /// Returns the value of a key, if this is a mapping that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Node> {
        let entry = self.entries().iter().find(|(name, _)| name.text().as_deref() == Some(key));
        entry.map(|(_, value)| value)
    }

    /// Returns the entries of a mapping, or none for other values.
    #[must_use]
    pub fn entries(&self) -> &[(Node, Node)] {
        match &self.value {
            Value::Mapping(entries) => entries,
            _ => &[],
        }
    }

    /// Returns the items of a sequence, or none for other values.
    #[must_use]
    pub fn items(&self) -> &[Node] {
        match &self.value {
            Value::Sequence(items) => items,
            _ => &[],
        }
    }

    /// Returns the string, if this is one.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        match &self.value {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns any scalar as it was written: `0644`, `1.10`, `yes`.
    #[must_use]
    pub fn text(&self) -> Option<Cow<'_, str>> {
        self.spelling.as_deref().map(Cow::Borrowed).or_else(|| self.canonical_text())
    }

    /// Returns any scalar in canonical form: `420`, `1.1`, `true`. JSON keys are made this way.
    #[must_use]
    pub fn canonical_text(&self) -> Option<Cow<'_, str>> {
        Some(match &self.value {
            Value::Null => "null".into(),
            Value::Bool(value) => value.to_string().into(),
            Value::Int(number) => number.to_string().into(),
            Value::Float(number) => format_float(*number).into(),
            Value::String(text) => text.into(),
            Value::Sequence(_) | Value::Mapping(_) => return None,
        })
    }

    /// Reports whether this is null, as an empty document is.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Reports whether this is a scalar that was written without quotes or a block indicator.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.plain
    }

    /// Deserializes the node. Errors carry the position and path of the offending value.
    pub fn decode<'a, T: serde::Deserialize<'a>>(&'a self) -> Result<T> {
        T::deserialize(self).map_err(|error| error.at(self.position))
    }
}
