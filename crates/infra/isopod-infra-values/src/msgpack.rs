//! Values as MessagePack, shaped by a type: the encoding of the plugin protocol and of saved plans.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use rmp::{Marker, encode as put};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Attributes, Marks, Number, Path, Refinement, Type, Value, ValueError, convert};

/// The extension type of an unknown value with refinements.
const REFINED: i8 = 12;
const MAX_DEPTH: usize = 256;

/// Encodes a value of type `ty`. Marks are dropped.
pub fn encode(value: &Value, ty: &Type) -> Vec<u8> {
    let mut out = Vec::new();
    // Writing to a vector cannot fail.
    write(&mut out, value, ty).ok();
    out
}

fn write(out: &mut Vec<u8>, value: &Value, ty: &Type) -> std::io::Result<()> {
    let value = value.bare();
    if *ty == Type::Dynamic
        && let actual = value.ty()
        && actual != Type::Dynamic
    {
        put::write_array_len(out, 2)?;
        put::write_bin(out, actual.to_json().to_string().as_bytes())?;
        return write(out, value, &actual);
    }
    match value {
        Value::Unknown(_, Some(refinement)) if refinement.not_null => {
            let mut body = vec![0x81 + u8::from(!refinement.prefix.is_empty()), 1, 0xc2];
            if !refinement.prefix.is_empty() {
                body.push(2);
                put::write_str(
                    &mut body,
                    &refinement.prefix[..refinement.prefix.floor_char_boundary(255)],
                )?;
            }
            put::write_ext_meta(out, body.len() as u32, REFINED)?;
            out.extend(body);
        }
        Value::Unknown(..) => out.extend([0xd4, 0, 0]),
        Value::Null(_) | Value::Marked(..) => put::write_nil(out)?,
        Value::Bool(flag) => put::write_bool(out, *flag)?,
        Value::String(text) => put::write_str(out, text)?,
        Value::Number(number) => match (number.to_i64(), number.to_exact_f64()) {
            (Some(integer), _) => {
                put::write_sint(out, integer)?;
            }
            (_, Some(float)) => put::write_f64(out, float)?,
            _ => put::write_str(out, &number.to_string())?,
        },
        Value::List(_, items) | Value::Set(_, items) | Value::Tuple(items) => {
            put::write_array_len(out, items.len() as u32)?;
            for (index, item) in items.iter().enumerate() {
                write(out, item, item_type(ty, index).unwrap_or(&Type::Dynamic))?;
            }
        }
        Value::Map(_, entries) | Value::Object(entries) => {
            put::write_map_len(out, entries.len() as u32)?;
            for (name, item) in entries.iter() {
                put::write_str(out, name)?;
                write(out, item, entry_type(ty, name).unwrap_or(&Type::Dynamic))?;
            }
        }
    }
    Ok(())
}

fn item_type(ty: &Type, index: usize) -> Option<&Type> {
    match ty {
        Type::Tuple(types) => types.get(index),
        other => other.element(),
    }
}

fn entry_type<'a>(ty: &'a Type, name: &str) -> Option<&'a Type> {
    match ty {
        Type::Object(object) => object.attributes.get(name),
        other => other.element(),
    }
}

/// Decodes a value of type `ty`.
pub fn decode(mut bytes: &[u8], ty: &Type) -> Result<Value, ValueError> {
    read(&mut bytes, ty, 0)
        .ok_or_else(|| ValueError::new(format!("invalid MessagePack for {}", ty.describe())))
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    bytes.split_off(..count)
}

fn read_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = match bytes.first()? {
        0xc4..=0xc6 => rmp::decode::read_bin_len(bytes).ok()?,
        _ => rmp::decode::read_str_len(bytes).ok()?,
    };
    std::str::from_utf8(take(bytes, length as usize)?).ok()
}

fn read(bytes: &mut &[u8], ty: &Type, depth: usize) -> Option<Value> {
    use rmp::decode as get;
    let scalar = match Marker::from_u8(*bytes.first().filter(|_| depth <= MAX_DEPTH)?) {
        Marker::Null => return take(bytes, 1).map(|_| Value::Null(ty.clone())),
        Marker::FixExt1
        | Marker::FixExt2
        | Marker::FixExt4
        | Marker::FixExt8
        | Marker::FixExt16
        | Marker::Ext8
        | Marker::Ext16
        | Marker::Ext32 => {
            let meta = get::read_ext_meta(bytes).ok()?;
            let body = take(bytes, meta.size as usize)?;
            let refinement = match body {
                [_, 1, 0xc2, rest @ ..] if meta.typeid == REFINED => {
                    let prefix = rest.strip_prefix(&[2]).and_then(|mut rest| read_text(&mut rest));
                    Some(Arc::new(Refinement {
                        not_null: true,
                        prefix: prefix.unwrap_or_default().into(),
                        minimum: None,
                    }))
                }
                _ => None,
            };
            return Some(Value::Unknown(ty.clone(), refinement));
        }
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            return read_array(bytes, ty, depth + 1);
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => return read_map(bytes, ty, depth + 1),
        Marker::True | Marker::False => get::read_bool(bytes).ok()?.into(),
        Marker::F32 => Number::from_f64(get::read_f32(bytes).ok()?.into())?.into(),
        Marker::F64 => Number::from_f64(get::read_f64(bytes).ok()?)?.into(),
        Marker::FixStr(_)
        | Marker::Str8
        | Marker::Str16
        | Marker::Str32
        | Marker::Bin8
        | Marker::Bin16
        | Marker::Bin32 => read_text(bytes)?.into(),
        _ => Number::from_integer(get::read_int::<i128, _>(bytes).ok()?.into()).into(),
    };
    convert(&scalar, ty).ok()
}

fn read_array(bytes: &mut &[u8], ty: &Type, depth: usize) -> Option<Value> {
    let length = rmp::decode::read_array_len(bytes).ok()? as usize;
    if *ty == Type::Dynamic {
        let actual = Type::parse_json(read_text(bytes)?.as_bytes())?;
        return read(bytes, &actual, depth);
    }
    let items = (0..length)
        .map(|index| read(bytes, item_type(ty, index)?, depth))
        .collect::<Option<Vec<_>>>()?;
    match ty {
        Type::List(element) => Some(Value::list(element, items)),
        Type::Set(element) => Some(Value::set(element, items)),
        Type::Tuple(_) => Some(Value::tuple(items)),
        _ => None,
    }
}

fn read_map(bytes: &mut &[u8], ty: &Type, depth: usize) -> Option<Value> {
    let mut entries = Attributes::new();
    for _ in 0..rmp::decode::read_map_len(bytes).ok()? {
        let name = read_text(bytes)?;
        entries.insert(name.into(), read(bytes, entry_type(ty, name)?, depth)?);
    }
    match ty {
        Type::Map(element) => Some(Value::map(element, entries)),
        // Taking the names from the type shares them among all values of a resource type.
        Type::Object(object) => Some(Value::object(object.attributes.iter().map(|(name, ty)| {
            (name.clone(), entries.remove(name).unwrap_or_else(|| Value::Null(ty.clone())))
        }))),
        _ => None,
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (BASE64_STANDARD.encode(encode(self, &Type::Dynamic)), self.marked_paths(Marks::SENSITIVE))
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (text, sensitive) = <(String, Vec<Path>)>::deserialize(deserializer)?;
        let bytes = BASE64_STANDARD.decode(text).map_err(serde::de::Error::custom)?;
        let value = decode(&bytes, &Type::Dynamic).map_err(serde::de::Error::custom)?;
        Ok(value.mark_paths(&sensitive, Marks::SENSITIVE))
    }
}
