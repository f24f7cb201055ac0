//! JSON values to protobuf. The input is normalized, so a value of the wrong type is left out.

use base64::Engine;
use serde_json::Value;

use super::MAGIC;
use super::wire::{put_bytes, put_double, put_nested, put_varint_field};
use crate::normalize::BASE64;
use crate::table::json_schema;
use crate::{Message, Shape, Type, parse_time};

/// Returns the body for an object of a built-in kind, or `None` for any other object.
pub fn encode(object: &Value) -> Option<Vec<u8>> {
    let api_version = object["apiVersion"].as_str()?;
    let kind = object["kind"].as_str()?;
    let mut encoded = Vec::new();
    encode_message(Message::of_kind(api_version, kind)?, object, &mut encoded);
    Some(envelope(api_version, kind, &encoded))
}

/// Wraps an encoded message into a body.
pub fn envelope(api_version: &str, kind: &str, encoded: &[u8]) -> Vec<u8> {
    let mut body = Vec::with_capacity(encoded.len() + 64);
    body.extend_from_slice(MAGIC);
    put_nested(&mut body, 1, |out| {
        put_bytes(out, 1, api_version.as_bytes());
        put_bytes(out, 2, kind.as_bytes());
    });
    put_bytes(&mut body, 2, encoded);
    body
}

/// Appends the fields of `object`, without an envelope.
pub fn encode_message(message: &Message, object: &Value, out: &mut Vec<u8>) {
    for field in &message.wire_fields {
        let number = field.number;
        let element = field.element;
        let value = if field.is_inline() { object } else { &object[field.name] };
        match (field.shape, value) {
            (_, Value::Null) => {}
            (Shape::List, Value::Array(items)) => {
                items.iter().for_each(|item| put_element(out, number, element, item));
            }
            (Shape::Map, Value::Object(entries)) => {
                for (key, value) in entries {
                    put_nested(out, number, |out| {
                        put_bytes(out, 1, key.as_bytes());
                        put_element(out, 2, element, value);
                    });
                }
            }
            _ => put_element(out, number, element, value),
        }
    }
}

fn put_element(out: &mut Vec<u8>, number: u32, element: Type, value: &Value) {
    let text = value.as_str().unwrap_or_default();
    match element {
        Type::String => put_bytes(out, number, text.as_bytes()),
        Type::Bytes => put_bytes(out, number, &BASE64.decode(text).unwrap_or_default()),
        Type::Bool => put_varint_field(out, number, i64::from(*value == true)),
        Type::Int32 | Type::Int64 => put_varint_field(out, number, value.as_i64().unwrap_or(0)),
        Type::Float64 => put_double(out, number, value.as_f64().unwrap_or(0.0)),
        _ => put_nested(out, number, |out| put_message(out, element, value)),
    }
}

/// Appends the fields of a type that is a message on the wire.
fn put_message(out: &mut Vec<u8>, element: Type, value: &Value) {
    let put_all = |out: &mut Vec<u8>, number: u32, element: Type, items: &[Value]| {
        items.iter().for_each(|item| put_element(out, number, element, item));
    };
    match (element, value) {
        (Type::Message(id), _) => encode_message(id.get(), value, out),
        (_, Value::Null) => {}
        (Type::Raw | Type::Fields | Type::Json, _) => {
            put_bytes(out, 1, value.to_string().as_bytes())
        }
        (Type::Quantity, _) => put_element(out, 1, Type::String, value),
        (Type::IntOrString, Value::String(text)) => {
            put_varint_field(out, 1, 1);
            put_bytes(out, 3, text.as_bytes());
        }
        (Type::IntOrString, _) => put_element(out, 2, Type::Int32, value),
        (Type::Time | Type::MicroTime, Value::String(text)) => {
            if let Some((seconds, nanos)) = parse_time(text) {
                put_varint_field(out, 1, seconds);
                put_varint_field(out, 2, i64::from(nanos));
            }
        }
        (Type::Strings, Value::Array(items)) => put_all(out, 1, Type::String, items),
        (Type::SchemaOrStrings, Value::Array(items)) => put_all(out, 2, Type::String, items),
        (Type::SchemaOrArray, Value::Array(items)) => put_all(out, 2, json_schema(), items),
        (Type::SchemaOrArray | Type::SchemaOrStrings, _) => {
            put_element(out, 1, json_schema(), value)
        }
        (Type::SchemaOrBool, Value::Bool(_)) => put_element(out, 1, Type::Bool, value),
        (Type::SchemaOrBool, _) => {
            put_varint_field(out, 1, 1);
            put_element(out, 2, json_schema(), value);
        }
        _ => {}
    }
}
