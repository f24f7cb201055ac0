//! The messages that the master receives and sends, as types.
//!
//! `isopod-offers-wire` has already checked a call's required fields, so here every field has a
//! default. The macros test each type against the wire format's table: a received message has all
//! the fields that the table lets through, and a sent one has none that the table lacks.

/// Declares messages, each with its name in the wire format's table.
macro_rules! messages {
    ($($(#[$meta:meta])* struct $name:ident = $wire:literal {
        $($(#[$field_meta:meta])* $field:ident: $kind:ty,)*
    })*) => {
        $(
            $(#[$meta])*
            #[derive(Debug, Clone, Default, PartialEq, serde::Deserialize)]
            #[serde(default)]
            pub(crate) struct $name {
                $($(#[$field_meta])* pub(crate) $field: $kind,)*
            }
        )*

        #[test]
        fn every_field_of_the_wire_format_is_declared() {
            $($crate::messages::assert_fields($wire, &[$(stringify!($field)),*]);)*
        }
    };
}

/// Declares messages that the master only sends. A field that is `None` is left out on the wire.
macro_rules! sent_messages {
    ($($(#[$meta:meta])* struct $name:ident $(<$lifetime:lifetime>)? = $wire:literal {
        $($(#[$field_meta:meta])* $field:ident: $kind:ty,)*
    })*) => {
        $(
            $(#[$meta])*
            #[derive(serde::Serialize)]
            pub(crate) struct $name $(<$lifetime>)? {
                $($(#[$field_meta])* pub(crate) $field: $kind,)*
            }
        )*

        #[test]
        fn every_sent_field_is_in_the_wire_format() {
            $($crate::messages::assert_known($wire, &[$(stringify!($field)),*]);)*
        }
    };
}

/// Declares a union of events. Each variant names the message that is its body, if it has one.
macro_rules! events {
    ($(#[$meta:meta])* enum $name:ident<$lifetime:lifetime>, tested by $test:ident {
        $($variant:ident $(= $wire:literal {
            $($(#[$field_meta:meta])* $field:ident: $kind:ty),* $(,)?
        })?,)*
    }) => {
        $(#[$meta])*
        #[derive(serde::Serialize)]
        #[serde(rename_all = "snake_case")]
        #[allow(clippy::large_enum_variant, reason = "an event is encoded at once, and never kept")]
        pub(crate) enum $name<$lifetime> {
            $($variant $({ $($(#[$field_meta])* $field: $kind),* })?,)*
        }

        #[test]
        fn $test() {
            $($($crate::messages::assert_known($wire, &[$(stringify!($field)),*]);)?)*
        }
    };
}

/// Sets a field of a [`Verbatim`] in both of its forms.
macro_rules! set_field {
    ($message:ident.$field:ident = $value:expr) => {
        $message.parsed.$field = $value;
        if let Value::Object(raw) = &mut $message.raw {
            raw.insert(stringify!($field).to_owned(), json!($message.parsed.$field));
        }
    };
}

mod calls;
mod container;
mod events;
mod framework;
mod operator;
pub(crate) mod outline;
mod resource;
pub(crate) mod state;
mod status;
mod task;

use std::ops::Deref;

pub(crate) use calls::*;
pub(crate) use container::*;
pub(crate) use events::*;
pub(crate) use framework::*;
pub(crate) use operator::*;
pub(crate) use resource::*;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
pub(crate) use status::*;
pub(crate) use task::*;

use crate::error::{Checked, FieldError};

/// A field of which only the presence matters.
pub(crate) type Opaque = Option<serde::de::IgnoredAny>;
/// A field that the master passes on without reading it.
pub(crate) type Unread = Option<Value>;

messages! {
    /// Any of Mesos' ID messages, or a Text.
    #[derive(Serialize)]
    struct Id = "Id" {
        value: String,
    }

    /// A DurationInfo or TimeInfo.
    #[derive(Copy, Serialize)]
    struct Nanos = "Nanos" {
        nanoseconds: i64,
    }

    #[derive(Copy, Serialize)]
    struct Scalar = "Scalar" {
        value: Double,
    }

    /// A Label or Parameter.
    #[derive(Eq, PartialOrd, Ord, Serialize)]
    struct Label = "Label" {
        key: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<String>,
    }

    #[derive(Serialize)]
    struct Labels = "Labels" {
        labels: Vec<Label>,
    }
}

impl Id {
    pub(crate) fn new(value: &str) -> Self {
        Self { value: value.to_owned() }
    }
}

impl Nanos {
    pub(crate) fn from_milliseconds(time_ms: i64) -> Self {
        Self { nanoseconds: time_ms.saturating_mul(1_000_000) }
    }

    pub(crate) fn milliseconds(self) -> i64 {
        self.nanoseconds.max(0) / 1_000_000
    }
}

/// A `double`. JSON has no infinite numbers, so those are strings.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Double(pub(crate) f64);

impl Double {
    /// Returns a time as Mesos' timestamps have it.
    pub(crate) fn seconds(time_ms: i64) -> Self {
        Self(time_ms as f64 / 1e3)
    }
}

impl Serialize for Double {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            f64::INFINITY => serializer.serialize_str("Infinity"),
            f64::NEG_INFINITY => serializer.serialize_str("-Infinity"),
            number => serializer.serialize_f64(number),
        }
    }
}

impl<'de> Deserialize<'de> for Double {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        number.map(Self).ok_or_else(|| D::Error::custom("expected a number"))
    }
}

/// A message that is read as a `T`, and stored and passed on exactly as it arrived.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Verbatim<T> {
    parsed: T,
    raw: Value,
}

impl<T> Verbatim<T> {
    pub(crate) fn raw(&self) -> &Value {
        &self.raw
    }
}

impl Verbatim<FrameworkInfo> {
    pub(crate) fn with_id(mut self, id: &str) -> Self {
        set_field!(self.id = Id::new(id));
        self
    }
}

impl Verbatim<ExecutorInfo> {
    pub(crate) fn with_framework(mut self, id: &str) -> Self {
        set_field!(self.framework_id = Some(Id::new(id)));
        self
    }
}

impl<T> Deref for Verbatim<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.parsed
    }
}

impl<T> Serialize for Verbatim<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.raw.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for Verbatim<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Value::deserialize(deserializer)?;
        let parsed = parse(&raw).map_err(D::Error::custom)?;
        Ok(Self { parsed, raw })
    }
}

/// Reads a message, in which null stands for an absent field.
pub(crate) fn parse<T: DeserializeOwned + Default>(message: &Value) -> Checked<T> {
    if message.is_null() {
        return Ok(T::default());
    }
    // A decoded call has no nulls, so only a message that a program has built is copied.
    T::deserialize(message)
        .or_else(|_| T::deserialize(&pruned(message.clone())))
        .map_err(|error| FieldError::new("", error.to_string()))
}

/// Returns a value without the fields that are null or empty lists.
pub(crate) fn pruned(value: Value) -> Value {
    let is_absent = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    match value {
        Value::Array(items) => items.into_iter().map(pruned).collect(),
        Value::Object(fields) => {
            let present = fields.into_iter().filter(|(_, value)| !is_absent(value));
            present.map(|(name, value)| (name, pruned(value))).collect()
        }
        scalar => scalar,
    }
}

/// Encodes an event or a response: its `type`, and its body in the field that is named after that.
///
/// `message` is an enum with names in snake case, which serde writes as `{"name": body}`, or as
/// `"name"` if the variant has no body.
pub(crate) fn envelope(message: &impl Serialize) -> Value {
    let (name, mut fields) = match json!(message) {
        Value::Object(fields) => (fields.keys().next().cloned(), fields),
        name => (name.as_str().map(str::to_owned), serde_json::Map::new()),
    };
    fields.insert("type".to_owned(), name.map(|name| name.to_uppercase()).into());
    fields.into()
}

/// A received call or operation, in the form that [`envelope`] describes.
#[derive(Clone, Copy)]
struct Union<'a> {
    kind: &'a str,
    message: &'a Value,
}

impl<'a> Union<'a> {
    fn new(message: &'a Value) -> Self {
        #[derive(Deserialize)]
        struct Tag<'a> {
            r#type: &'a str,
        }

        Self { kind: Tag::deserialize(message).map_or("", |tag| tag.r#type), message }
    }

    /// Reads the fields that stand beside the body.
    fn header<T: DeserializeOwned + Default>(self) -> Checked<T> {
        parse(self.message)
    }

    fn optional_body<T: DeserializeOwned + Default>(self) -> Checked<T> {
        let field = self.kind.to_lowercase();
        parse(self.message.get(&field).unwrap_or(&Value::Null))
            .map_err(|error| error.within(&field))
    }

    fn body<T: DeserializeOwned + Default>(self) -> Checked<T> {
        let field = self.kind.to_lowercase();
        if self.message.get(&field).is_none() {
            let problem = format!("this field is required for the type {}", self.kind);
            return Err(FieldError::new(field, problem));
        }
        self.optional_body()
    }
}

#[cfg(test)]
fn assert_known(message: &str, declared: &[&str]) {
    for field in declared.iter().map(|field| field.trim_start_matches("r#")) {
        let is_known = isopod_offers_wire::field_names(message).any(|own| own == field);
        assert!(is_known, "the wire format has no {message}.{field}");
    }
}

#[cfg(test)]
fn assert_fields(message: &str, declared: &[&str]) {
    for field in isopod_offers_wire::field_names(message) {
        let is_declared = declared.iter().any(|own| own.trim_start_matches("r#") == field);
        assert!(is_declared, "{message}.{field} has no field in the master's type");
    }
}
