//! Converts between protobuf and the JSON form of a message.

use isopod_base::varint::{self, InvalidVarint};
use serde_json::{Map, Value, json};

use crate::Error;
use crate::json::{decode_bytes, double, encode_bytes, from_double};
use crate::schema::{self, Cardinality, Field, Type};

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED32: u64 = 5;
const DEPTH_MAX: usize = 32;
const TRUNCATED: &str = "the message is truncated";

/// Writes a message. Fields that the table lacks are left out.
pub(crate) fn encode(fields: &[Field], message: &Value, out: &mut Vec<u8>) {
    for field in fields {
        match &message[field.name] {
            Value::Null => {}
            Value::Array(items) => items.iter().for_each(|item| encode_value(field, item, out)),
            Value::Object(entries) if field.cardinality == Cardinality::Map => {
                for (key, value) in entries {
                    let mut entry = Vec::new();
                    encode(&field.entry(), &json!({"key": key, "value": value}), &mut entry);
                    varint::put(out, field.number << 3 | DELIMITED);
                    put_delimited(&entry, out);
                }
            }
            value => encode_value(field, value, out),
        }
    }
}

fn encode_value(field: &Field, value: &Value, out: &mut Vec<u8>) {
    varint::put(out, field.number << 3 | wire_type(field.kind));
    let text = value.as_str().unwrap_or_default();
    match field.kind {
        Type::Bool => varint::put(out, (value == true).into()),
        Type::Int32 | Type::Int64 => varint::put(out, value.as_i64().unwrap_or_default() as u64),
        Type::Uint32 | Type::Uint64 => varint::put(out, value.as_u64().unwrap_or_default()),
        Type::Double => out.extend(double(value).unwrap_or_default().to_le_bytes()),
        Type::String => put_delimited(text.as_bytes(), out),
        Type::Bytes => put_delimited(&decode_bytes(text).unwrap_or_default(), out),
        Type::Enum(name) => {
            let variant = schema::variants(name).iter().find(|(name, _)| *name == text);
            varint::put(out, variant.map_or(0, |(_, number)| *number));
        }
        Type::Message(name) => {
            let mut nested = Vec::new();
            encode(schema::fields(name), value, &mut nested);
            put_delimited(&nested, out);
        }
    }
}

fn wire_type(kind: Type) -> u64 {
    match kind {
        Type::Double => FIXED64,
        Type::String | Type::Bytes | Type::Message(_) => DELIMITED,
        _ => VARINT,
    }
}

fn put_delimited(bytes: &[u8], out: &mut Vec<u8>) {
    varint::put(out, bytes.len() as u64);
    out.extend(bytes);
}

/// Reads a message. Enums stay numbers and maps stay lists of entries, until it is normalized.
pub(crate) fn decode(fields: &[Field], bytes: &[u8], depth: usize) -> Result<Value, Error> {
    if depth > DEPTH_MAX {
        return Err(Error::new("the message is nested too deeply"));
    }
    let mut reader = Reader(bytes);
    let mut message = Map::new();
    while !reader.0.is_empty() {
        let tag = reader.varint()?;
        let Some(field) = fields.iter().find(|field| field.number == tag >> 3) else {
            reader.skip(tag & 7)?;
            continue;
        };
        let slot = message.entry(field.name).or_insert(Value::Null);
        let mut values = reader.field(field, tag & 7, depth).map_err(|e| e.within(field.name))?;
        match (field.cardinality, slot) {
            (Cardinality::Repeated | Cardinality::Map, Value::Array(items)) => items.extend(values),
            (Cardinality::Repeated | Cardinality::Map, slot) => *slot = values.into(),
            (_, slot) => *slot = values.pop().unwrap_or_default(),
        }
    }
    Ok(message.into())
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Reads one occurrence of a field, which holds several values if it is packed.
    fn field(&mut self, field: &Field, wire: u64, depth: usize) -> Result<Vec<Value>, Error> {
        if wire == wire_type(field.kind) {
            return Ok(vec![match field.cardinality {
                Cardinality::Map => decode(&field.entry(), self.delimited()?, depth + 1)?,
                _ => self.value(field.kind, depth)?,
            }]);
        }
        if wire != DELIMITED || field.cardinality != Cardinality::Repeated {
            return Err(Error::new(format!("unexpected wire type {wire}")));
        }
        let mut packed = Reader(self.delimited()?);
        let mut values = Vec::new();
        while !packed.0.is_empty() {
            values.push(packed.value(field.kind, depth)?);
        }
        Ok(values)
    }

    fn value(&mut self, kind: Type, depth: usize) -> Result<Value, Error> {
        Ok(match kind {
            Type::Bool => (self.varint()? != 0).into(),
            Type::Int32 => (self.varint()? as i32).into(),
            Type::Int64 => (self.varint()? as i64).into(),
            Type::Uint32 | Type::Uint64 | Type::Enum(_) => self.varint()?.into(),
            Type::Double => {
                from_double(f64::from_le_bytes(self.take(8)?.try_into().expect("eight bytes")))
            }
            Type::String => {
                str::from_utf8(self.delimited()?).map_err(|_| Error::new("expected UTF-8"))?.into()
            }
            Type::Bytes => encode_bytes(self.delimited()?),
            Type::Message(name) => decode(schema::fields(name), self.delimited()?, depth + 1)?,
        })
    }

    fn skip(&mut self, wire: u64) -> Result<(), Error> {
        match wire {
            VARINT => self.varint().map(drop),
            FIXED64 => self.take(8).map(drop),
            DELIMITED => self.delimited().map(drop),
            FIXED32 => self.take(4).map(drop),
            _ => Err(Error::new("the body is not protobuf")),
        }
    }

    fn varint(&mut self) -> Result<u64, Error> {
        varint::take(&mut self.0).map_err(|error| match error {
            InvalidVarint::Truncated => Error::new(TRUNCATED),
            _ => Error::new("a varint is too long"),
        })
    }

    fn delimited(&mut self) -> Result<&'a [u8], Error> {
        let length = self.varint()?;
        self.take(usize::try_from(length).unwrap_or(usize::MAX))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..length).ok_or_else(|| Error::new(TRUNCATED))
    }
}
