//! The protobuf wire format: keys, varints and length-delimited values.

use isopod_base::varint::{self, InvalidVarint};

use crate::DecodeError;

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED32: u64 = 5;

/// One field's value on the wire.
#[derive(Debug, Clone, Copy)]
pub(super) enum Wire<'a> {
    /// A varint, or the bits of a fixed-size number.
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Wire<'a> {
    pub(super) fn number(self) -> Result<u64, DecodeError> {
        match self {
            Self::Number(number) => Ok(number),
            Self::Bytes(_) => Err(DecodeError::Protobuf("wrong wire type")),
        }
    }

    pub(super) fn bytes(self) -> Result<&'a [u8], DecodeError> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Number(_) => Err(DecodeError::Protobuf("wrong wire type")),
        }
    }
}

/// Splits a message into its fields.
pub(super) fn fields(mut bytes: &[u8]) -> Result<Vec<(u64, Wire<'_>)>, DecodeError> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let key = take_varint(&mut bytes)?;
        let little_endian =
            |bytes: &[u8]| bytes.iter().rev().fold(0, |n, b| n << 8 | u64::from(*b));
        let value = match key & 7 {
            VARINT => Wire::Number(take_varint(&mut bytes)?),
            FIXED64 => Wire::Number(little_endian(take(&mut bytes, 8)?)),
            FIXED32 => Wire::Number(little_endian(take(&mut bytes, 4)?)),
            DELIMITED => {
                let length = take_varint(&mut bytes)?;
                Wire::Bytes(take(&mut bytes, length)?)
            }
            _ => return Err(DecodeError::Protobuf("illegal wire type")),
        };
        fields.push((key >> 3, value));
    }
    Ok(fields)
}

/// Returns the last field with this number.
pub(super) fn last<'a>(fields: &[(u64, Wire<'a>)], number: u64) -> Option<Wire<'a>> {
    fields.iter().rev().find(|(own, _)| *own == number).map(|(_, value)| *value)
}

fn take<'a>(bytes: &mut &'a [u8], length: u64) -> Result<&'a [u8], DecodeError> {
    let split = usize::try_from(length).ok().and_then(|length| bytes.split_at_checked(length));
    let (taken, rest) = split.ok_or(DecodeError::Protobuf("unexpected EOF"))?;
    *bytes = rest;
    Ok(taken)
}

pub(super) fn take_varint(bytes: &mut &[u8]) -> Result<u64, DecodeError> {
    varint::take(bytes).map_err(|error| match error {
        InvalidVarint::Truncated => DecodeError::Protobuf("unexpected EOF"),
        _ => DecodeError::Protobuf("integer overflow"),
    })
}

/// Appends an integer or boolean field.
pub fn put_varint_field(out: &mut Vec<u8>, number: u32, value: i64) {
    varint::put(out, u64::from(number) << 3 | VARINT);
    varint::put(out, value.cast_unsigned());
}

/// Appends a string, bytes or message field. Lists and watch events are built with it from
/// objects that are already encoded.
pub fn put_bytes(out: &mut Vec<u8>, number: u32, bytes: &[u8]) {
    varint::put(out, u64::from(number) << 3 | DELIMITED);
    varint::put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(super) fn put_double(out: &mut Vec<u8>, number: u32, value: f64) {
    varint::put(out, u64::from(number) << 3 | FIXED64);
    out.extend_from_slice(&value.to_le_bytes());
}

/// Appends a message field whose content `fill` writes.
pub(super) fn put_nested(out: &mut Vec<u8>, number: u32, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    fill(out);
    let length = out.len() - start;
    varint::put(out, u64::from(number) << 3 | DELIMITED);
    varint::put(out, length as u64);
    out[start..].rotate_left(length);
}
