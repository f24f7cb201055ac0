//! Conversion from and to JSON values.
//!
//! Each struct only lists its fields, and one function reads them all through `dyn`. Derived serde
//! code would compile a visitor for every struct.

use serde::Deserialize;
use serde_json::Value;

type Members = serde_json::Map<String, Value>;

/// A type with a JSON form.
pub trait Json {
    /// Reads the JSON form. As in Go, a missing or null field gets its zero value.
    fn from_json(value: &Value) -> Result<Self, DecodeError>
    where
        Self: Sized;

    /// Returns the JSON form, as Kubernetes' Go types write it.
    fn to_json(&self) -> Value;

    /// Returns whether Go's `omitempty` leaves the value out.
    fn is_omitted(&self) -> bool {
        false
    }
}

/// A JSON value that does not fit its type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} is not {expected}", self.path())]
pub struct DecodeError {
    /// The steps to the value, such as `.spec.containers[0]`.
    steps: String,
    /// The same steps as a list of member names and indexes, innermost first. `steps` cannot be
    /// split into these, because a map's keys may contain dots.
    pub(crate) trail: Vec<String>,
    expected: &'static str,
}

impl DecodeError {
    /// Returns the error for a value that is not `expected`, such as "a string".
    pub fn expected(expected: &'static str) -> Self {
        Self { steps: String::new(), trail: Vec::new(), expected }
    }

    /// Returns the place of the value: `spec.containers[0].name`.
    pub fn path(&self) -> &str {
        if self.steps.is_empty() { "the value" } else { self.steps.trim_start_matches('.') }
    }

    pub(crate) fn in_field(mut self, name: &str) -> Self {
        self.trail.push(name.to_owned());
        Self { steps: format!(".{name}{}", self.steps), ..self }
    }

    fn in_item(mut self, index: usize) -> Self {
        self.trail.push(index.to_string());
        Self { steps: format!("[{index}]{}", self.steps), ..self }
    }
}

/// The members of a JSON object that its struct has no field for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct OtherFields(Option<Box<Members>>);

impl OtherFields {
    /// Returns the members with their names.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.0.iter().flat_map(|members| members.iter())
    }

    /// Returns whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Sets a member.
    pub fn insert(&mut self, name: &str, value: Value) {
        self.0.get_or_insert_default().insert(name.to_owned(), value);
    }
}

/// A field that can be read into.
pub trait Slot {
    /// Replaces the field's value.
    fn fill(&mut self, value: &Value) -> Result<(), DecodeError>;
}

impl<T: Json> Slot for T {
    fn fill(&mut self, value: &Value) -> Result<(), DecodeError> {
        *self = T::from_json(value)?;
        Ok(())
    }
}

/// A struct, as the decoder sees it.
pub trait Message {
    /// Returns the field with a JSON name.
    fn slot(&mut self, name: &str) -> Option<&mut dyn Slot>;

    /// Returns the place for unknown members, if the struct keeps them.
    fn other(&mut self) -> Option<&mut OtherFields> {
        None
    }

    /// Returns whether the type implies `apiVersion` and `kind`.
    fn is_kind(&self) -> bool {
        false
    }
}

/// Reads a JSON object into a struct that has its zero value.
pub fn decode_message(message: &mut dyn Message, value: &Value) -> Result<(), DecodeError> {
    for (name, value) in members(value)?.filter(|(_, value)| !value.is_null()) {
        if let Some(slot) = message.slot(name) {
            slot.fill(value).map_err(|error| error.in_field(name))?;
            continue;
        }

        let is_implied = message.is_kind() && matches!(name.as_str(), "apiVersion" | "kind");
        // `managedFields` takes half of an object's memory. It is safe to drop, because the server
        // keeps the stored value when a write omits it.
        if is_implied || name == "managedFields" {
            continue;
        }
        if let Some(other) = message.other() {
            other.insert(name, value.clone());
        }
    }
    Ok(())
}

/// Returns the members of an object or of null.
pub(crate) fn members(
    value: &Value,
) -> Result<impl Iterator<Item = (&String, &Value)>, DecodeError> {
    match value {
        Value::Object(_) | Value::Null => Ok(value.as_object().into_iter().flatten()),
        _ => Err(DecodeError::expected("an object")),
    }
}

/// Returns a string, which is empty for null.
pub fn text(value: &Value) -> Result<&str, DecodeError> {
    match value {
        Value::String(text) => Ok(text),
        Value::Null => Ok(""),
        _ => Err(DecodeError::expected("a string")),
    }
}

/// Implements serde's `Deserialize` by way of a JSON value.
pub fn deserialize<'de, T: Json, D: serde::Deserializer<'de>>(source: D) -> Result<T, D::Error> {
    T::from_json(&Value::deserialize(source)?).map_err(serde::de::Error::custom)
}

/// Collects the members of a JSON object.
#[derive(Default)]
pub struct Encoder(Members);

impl Encoder {
    /// Writes a field.
    pub fn always(&mut self, name: &str, field: &dyn Json) {
        self.0.insert(name.to_owned(), field.to_json());
    }

    /// Writes a field unless it is empty.
    pub fn omit_empty(&mut self, name: &str, field: &dyn Json) {
        if !field.is_omitted() {
            self.always(name, field);
        }
    }

    /// Writes `apiVersion` and `kind`.
    pub fn kind(&mut self, api_version: &str, kind: &str) {
        self.0.insert("apiVersion".to_owned(), api_version.into());
        self.0.insert("kind".to_owned(), kind.into());
    }

    /// Writes the unknown members.
    pub fn other(&mut self, other: &OtherFields) {
        for (name, value) in other.iter() {
            self.0.insert(name.clone(), value.clone());
        }
    }

    /// Returns the object.
    pub fn finish(self) -> Value {
        Value::Object(self.0)
    }
}

impl Json for Value {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        Ok(value.clone())
    }

    fn to_json(&self) -> Value {
        self.clone()
    }

    fn is_omitted(&self) -> bool {
        self.is_null()
    }
}

impl Json for String {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        text(value).map(str::to_owned)
    }

    fn to_json(&self) -> Value {
        self.as_str().into()
    }

    fn is_omitted(&self) -> bool {
        self.is_empty()
    }
}

impl Json for bool {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        value.as_bool().ok_or_else(|| DecodeError::expected("a boolean"))
    }

    fn to_json(&self) -> Value {
        Value::Bool(*self)
    }

    fn is_omitted(&self) -> bool {
        !self
    }
}

impl Json for i64 {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        value.as_i64().ok_or_else(|| DecodeError::expected("an integer"))
    }

    fn to_json(&self) -> Value {
        Value::from(*self)
    }

    fn is_omitted(&self) -> bool {
        *self == 0
    }
}

impl<T: Json> Json for Option<T> {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        if value.is_null() { Ok(None) } else { T::from_json(value).map(Some) }
    }

    fn to_json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_json)
    }

    fn is_omitted(&self) -> bool {
        self.is_none()
    }
}

impl<T: Json> Json for Box<T> {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        T::from_json(value).map(Box::new)
    }

    fn to_json(&self) -> Value {
        T::to_json(self)
    }
}

impl<T: Json> Json for Vec<T> {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        let items = match value {
            Value::Array(items) => items.as_slice(),
            Value::Null => &[],
            _ => return Err(DecodeError::expected("a list")),
        };
        let mut list = Vec::with_capacity(items.len());
        for item in items {
            list.push(T::from_json(item).map_err(|error| error.in_item(list.len()))?);
        }
        Ok(list)
    }

    /// An empty list is null, as in an object that the server has stored.
    fn to_json(&self) -> Value {
        let mut items = Vec::with_capacity(self.len());
        for item in self {
            items.push(item.to_json());
        }
        if items.is_empty() { Value::Null } else { Value::Array(items) }
    }

    fn is_omitted(&self) -> bool {
        self.is_empty()
    }
}
