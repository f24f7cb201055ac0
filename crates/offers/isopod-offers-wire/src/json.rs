//! Checks a JSON value against its message, and brings it into one canonical form.
//!
//! As in Mesos, unknown fields are dropped, and numbers may be written as strings.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use serde_json::{Map, Value};

use crate::Error;
use crate::schema::{self, Cardinality, Field, Type};

pub(crate) fn normalize(fields: &[Field], value: Value) -> Result<Value, Error> {
    let Value::Object(mut given) = value else { return Err(Error::new("expected an object")) };
    let mut message = Map::new();
    for field in fields {
        let value = given.remove(field.name).unwrap_or_default();
        let value = normalize_field(field, value).map_err(|error| error.within(field.name))?;
        if !value.is_null() {
            message.insert(field.name.into(), value);
        }
    }
    Ok(message.into())
}

fn normalize_field(field: &Field, value: Value) -> Result<Value, Error> {
    match (field.cardinality, value) {
        (Cardinality::Required, Value::Null) => Err(Error::new("this field is required")),
        (_, Value::Null) => Ok(Value::Null),
        (Cardinality::Optional | Cardinality::Required, value) => single(field.kind, value),
        (Cardinality::Repeated, Value::Array(items)) if items.is_empty() => Ok(Value::Null),
        (Cardinality::Repeated, Value::Array(items)) => {
            let item = |(index, item)| {
                single(field.kind, item).map_err(|error| error.within(&format!("[{index}]")))
            };
            items.into_iter().enumerate().map(item).collect()
        }
        (Cardinality::Repeated, item) => Ok(vec![single(field.kind, item)?].into()),
        (Cardinality::Map, Value::Object(entries)) => {
            let entry = |(key, value): (String, Value)| {
                let value = single(field.kind, value).map_err(|error| error.within(&key))?;
                Ok((key, value))
            };
            entries.into_iter().map(entry).collect()
        }
        (Cardinality::Map, Value::Array(entries)) => {
            let entry = |entry| {
                let mut entry = normalize(&field.entry(), entry)?;
                Ok((entry["key"].as_str().unwrap_or_default().to_owned(), entry["value"].take()))
            };
            entries.into_iter().map(entry).collect()
        }
        (Cardinality::Map, _) => Err(Error::new("expected an object")),
    }
}

fn single(kind: Type, value: Value) -> Result<Value, Error> {
    let (converted, expected) = match kind {
        Type::Message(name) => return normalize(schema::fields(name), value),
        Type::Enum(name) => return variant(schema::variants(name), &value),
        Type::Bool => {
            (value.as_bool().or_else(|| value.as_str()?.parse().ok()).map(Value::from), "a boolean")
        }
        Type::Int32 => (integer::<i32>(&value), "a 32-bit integer"),
        Type::Int64 => (integer::<i64>(&value), "a 64-bit integer"),
        Type::Uint32 => (integer::<u32>(&value), "an unsigned 32-bit integer"),
        Type::Uint64 => (integer::<u64>(&value), "an unsigned 64-bit integer"),
        Type::Double => (double(&value).filter(|it| !it.is_nan()).map(from_double), "a number"),
        Type::String => (value.is_string().then_some(value), "a string"),
        Type::Bytes => (value.as_str().and_then(decode_bytes).map(encode_bytes), "base64"),
    };
    converted.ok_or_else(|| Error::new(format!("expected {expected}")))
}

/// An enum that has `UNKNOWN` can grow, so a newer client's value becomes that.
fn variant(variants: &[(&str, u64)], value: &Value) -> Result<Value, Error> {
    let named = variants.iter().find(|(name, number)| value == name || value == number);
    let is_scalar = value.is_string() || value.is_number();
    let unknown = variants.first().filter(|(name, _)| *name == "UNKNOWN" && is_scalar);
    let (name, _) = named.or(unknown).ok_or_else(|| {
        let names: Vec<_> = variants.iter().map(|(name, _)| *name).collect();
        Error::new(format!("expected one of {}", names.join(", ")))
    })?;
    Ok((*name).into())
}

fn integer<T: TryFrom<i128> + Into<Value>>(value: &Value) -> Option<Value> {
    let exact = value.as_number().and_then(|number| number.as_i128());
    let exact = exact.or_else(|| value.as_str()?.parse().ok());
    let whole = exact.or_else(|| double(value).filter(|it| it.is_finite()).map(|it| it as i128))?;
    T::try_from(whole).ok().map(Into::into)
}

pub(crate) fn double(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// JSON has no infinite numbers, so they are strings.
pub(crate) fn from_double(number: f64) -> Value {
    match number {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if number.is_nan() => "NaN".into(),
        _ => number.into(),
    }
}

/// Returns the content of a field of type `bytes`.
pub fn decode_bytes(text: &str) -> Option<Vec<u8>> {
    let compact: String = text.split_whitespace().collect();
    let unpadded = compact.trim_end_matches('=');
    STANDARD_NO_PAD.decode(unpadded).or_else(|_| URL_SAFE_NO_PAD.decode(unpadded)).ok()
}

/// Returns the value of a field of type `bytes`.
pub fn encode_bytes(bytes: impl AsRef<[u8]>) -> Value {
    STANDARD.encode(bytes).into()
}
