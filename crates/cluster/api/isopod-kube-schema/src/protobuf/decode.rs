//! Protobuf to JSON values. Unknown field numbers are skipped, as in Go.

use base64::Engine;
use serde_json::{Map, Value};

use super::MAGIC;
use super::wire::{Wire, fields, last, take_varint};
use crate::normalize::BASE64;
use crate::table::json_schema;
use crate::{
    DEPTH_MAX, DecodeError, Message, Shape, Type, format_micro_time, format_time, normalize,
};

type Result<T> = std::result::Result<T, DecodeError>;

const EMPTY: Wire<'static> = Wire::Bytes(&[]);

/// Decodes a body into a normalized object with its `apiVersion` and `kind`.
pub fn decode(body: &[u8]) -> Result<Value> {
    decode_body(body, 0)
}

/// Decodes a message that has no envelope into a normalized object.
pub fn decode_message(message: &'static Message, bytes: &[u8]) -> Result<Value> {
    read_normalized(message, bytes, 0)
}

fn decode_body(body: &[u8], depth: usize) -> Result<Value> {
    let envelope = body.strip_prefix(MAGIC).ok_or(DecodeError::Protobuf("missing k8s prefix"))?;
    let envelope = fields(envelope)?;
    let type_meta = fields(last(&envelope, 1).unwrap_or(EMPTY).bytes()?)?;
    let api_version = text(last(&type_meta, 1))?;
    let kind = text(last(&type_meta, 2))?;
    let Some(message) = Message::of_kind(&api_version, &kind) else {
        return Err(DecodeError::UnknownKind { api_version, kind });
    };
    let mut object = read_normalized(message, last(&envelope, 2).unwrap_or(EMPTY).bytes()?, depth)?;
    object["apiVersion"] = api_version.into();
    object["kind"] = kind.into();
    Ok(object)
}

fn read_normalized(message: &'static Message, bytes: &[u8], depth: usize) -> Result<Value> {
    let mut object = Value::Object(read_message(message, bytes, depth)?);
    normalize(message, &mut object)?;
    Ok(object)
}

fn read_message(message: &Message, bytes: &[u8], depth: usize) -> Result<Map<String, Value>> {
    if depth > DEPTH_MAX {
        return Err(DecodeError::TooDeep);
    }
    let mut object = Map::new();
    for (number, wire) in fields(bytes)? {
        let Some(field) = message.wire_fields.iter().find(|f| u64::from(f.number) == number) else {
            continue;
        };
        let read = |wire| read_element(field.element, wire, depth + 1);
        match (field.shape, wire) {
            (Shape::List, _) => {
                let list = object.entry(field.name).or_insert(Value::Array(Vec::new()));
                let Value::Array(list) = list else { continue };
                match (field.element, wire) {
                    (Type::Int32 | Type::Int64, Wire::Bytes(mut packed)) => {
                        while !packed.is_empty() {
                            list.push(read(Wire::Number(take_varint(&mut packed)?))?);
                        }
                    }
                    _ => list.push(read(wire)?),
                }
            }
            (Shape::Map, _) => {
                let entry = fields(wire.bytes()?)?;
                let value = last(&entry, 2).map_or(Ok(Value::Null), read)?;
                object.entry(field.name).or_insert(Value::Null)[text(last(&entry, 1))?] = value;
            }
            _ => match read(wire)? {
                Value::Object(inner) if field.is_inline() => object.extend(inner),
                value => drop(object.insert(field.name.to_owned(), value)),
            },
        }
    }
    Ok(object)
}

fn read_element(element: Type, wire: Wire<'_>, depth: usize) -> Result<Value> {
    Ok(match element {
        Type::String => text(Some(wire))?.into(),
        Type::Bytes => BASE64.encode(wire.bytes()?).into(),
        Type::Bool => (wire.number()? != 0).into(),
        Type::Int32 => (wire.number()? as i32).into(),
        Type::Int64 => wire.number()?.cast_signed().into(),
        Type::Float64 => match f64::from_bits(wire.number()?) {
            // Go writes a whole number without a decimal point.
            number if number.fract() == 0.0 && number.abs() < 9e18 => (number as i64).into(),
            number => number.into(),
        },
        Type::Message(id) => read_message(id.get(), wire.bytes()?, depth)?.into(),
        _ => read_custom(element, &fields(wire.bytes()?)?, depth)?,
    })
}

/// Reads a type that is a message on the wire and something simpler in JSON.
fn read_custom(element: Type, fields: &[(u64, Wire<'_>)], depth: usize) -> Result<Value> {
    let number = |field| last(fields, field).map_or(Ok(0), Wire::number);
    let one = |field, element| {
        last(fields, field).map_or(Ok(Value::Null), |wire| read_element(element, wire, depth))
    };
    let all = |field, element| -> Result<Value> {
        let wires = fields.iter().filter(|(own, _)| *own == field);
        wires.map(|(_, wire)| read_element(element, *wire, depth)).collect()
    };
    let time = |text: Option<String>| text.ok_or(DecodeError::Protobuf("time out of range"));
    Ok(match element {
        Type::Strings => all(1, Type::String)?,
        Type::IntOrString if number(1)? == 1 => text(last(fields, 3))?.into(),
        Type::IntOrString => (number(2)? as i32).into(),
        Type::SchemaOrBool if last(fields, 2).is_none() => (number(1)? != 0).into(),
        Type::SchemaOrBool => one(2, json_schema())?,
        _ if fields.is_empty() => Value::Null,
        Type::Quantity => one(1, Type::String)?,
        Type::Time => time(format_time(number(1)?.cast_signed()))?.into(),
        Type::MicroTime => {
            time(format_micro_time(number(1)?.cast_signed(), number(2)? as u32))?.into()
        }
        Type::SchemaOrArray if last(fields, 1).is_none() => all(2, json_schema())?,
        Type::SchemaOrStrings if last(fields, 1).is_none() => all(2, Type::String)?,
        Type::SchemaOrArray | Type::SchemaOrStrings => one(1, json_schema())?,
        _ => match last(fields, 1).unwrap_or(EMPTY).bytes()? {
            [] => Value::Null,
            raw if raw.starts_with(MAGIC) => decode_body(raw, depth)?,
            raw => serde_json::from_slice(raw)
                .map_err(|_| DecodeError::Protobuf("invalid embedded JSON"))?,
        },
    })
}

fn text(wire: Option<Wire<'_>>) -> Result<String> {
    Ok(String::from_utf8_lossy(wire.unwrap_or(EMPTY).bytes()?).into_owned())
}
