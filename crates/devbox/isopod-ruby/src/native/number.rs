//! Primitives of integers and floats.

use std::cmp::Ordering;

use super::Primitive;
use crate::interpreter::{Interpreter, Outcome};
use crate::value::{Call, Value};

pub(super) const PRIMITIVES: &[Primitive] = &[
    ("Numeric#+", 1, |ruby, call| arithmetic(ruby, &call, i64::checked_add, |a, b| a + b)),
    ("Numeric#-", 1, |ruby, call| arithmetic(ruby, &call, i64::checked_sub, |a, b| a - b)),
    ("Numeric#*", 1, |ruby, call| arithmetic(ruby, &call, i64::checked_mul, |a, b| a * b)),
    ("Numeric#/", 1, |ruby, call| arithmetic(ruby, &call, divide, |a, b| a / b)),
    ("Numeric#%", 1, |ruby, call| {
        arithmetic(
            ruby,
            &call,
            |a, b| a.checked_sub(divide(a, b)?.checked_mul(b)?),
            |a, b| a - (a / b).floor() * b,
        )
    }),
    ("Numeric#**", 1, |ruby, call| {
        arithmetic(ruby, &call, |a, b| a.checked_pow(b.try_into().ok()?), f64::powf)
    }),
    ("Integer#&", 1, |ruby, call| {
        Ok(Value::Int(ruby.integer(&call.this)? & ruby.integer(&call.argument(0))?))
    }),
    ("Integer#|", 1, |ruby, call| {
        Ok(Value::Int(ruby.integer(&call.this)? | ruby.integer(&call.argument(0))?))
    }),
    ("Numeric#<=>", 1, |_, call| {
        Ok(compare(&call).map_or(Value::Nil, |order| Value::Int(order as i64)))
    }),
    ("Numeric#==", 1, |_, call| Ok(Value::Bool(compare(&call) == Some(Ordering::Equal)))),
    ("Numeric#<", 1, |ruby, call| match compare(&call) {
        Some(order) => Ok(Value::Bool(order.is_lt())),
        None => {
            Err(ruby.raise("ArgumentError", "comparison of a number with something else failed"))
        }
    }),
    ("Numeric#to_i", 0, |ruby, call| ruby.integer(&call.this).map(Value::Int)),
    ("Numeric#__decimal", 1, |ruby, call| {
        let number = float(&call.this).unwrap_or_default();
        Ok(Value::string(match (&call.this, call.argument(0)) {
            (_, Value::Int(digits)) => format!("{number:.*}", digits.clamp(0, 300) as usize),
            (Value::Float(_), _) => format!("{number:?}"),
            (other, _) => ruby.integer(other)?.to_string(),
        }))
    }),
    ("Integer#chr", 0, |ruby, call| {
        let character = u32::try_from(ruby.integer(&call.this)?).ok().and_then(char::from_u32);
        character.map(Value::string).ok_or_else(|| ruby.raise("RangeError", "out of char range"))
    }),
    ("String#__integer", 0, |ruby, call| {
        Ok(parse_integer(ruby.text(&call.this)?.trim()).map_or(Value::Nil, Value::Int))
    }),
    ("String#__float", 0, |ruby, call| {
        Ok(ruby.text(&call.this)?.trim().parse().map_or(Value::Nil, Value::Float))
    }),
];

/// Parses an integer literal, with its sign, base prefix and underscores.
pub(crate) fn parse_integer(literal: &str) -> Option<i64> {
    let digits = literal.trim_start_matches(['-', '+']).replace('_', "").to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0d", 10), ("0", 8), ("", 10)];
    let (digits, base) = prefixes.into_iter().find_map(|(prefix, base)| {
        Some((digits.strip_prefix(prefix).filter(|rest| !rest.is_empty())?, base))
    })?;
    let magnitude = i64::from_str_radix(digits, base).ok()?;
    Some(if literal.starts_with('-') { -magnitude } else { magnitude })
}

/// Divides, rounding towards negative infinity.
fn divide(a: i64, b: i64) -> Option<i64> {
    Some(a.checked_div(b)? - i64::from(a % b != 0 && (a < 0) != (b < 0)))
}

fn float(value: &Value) -> Option<f64> {
    match value {
        Value::Int(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        _ => None,
    }
}

fn compare(call: &Call) -> Option<Ordering> {
    match (&call.this, &call.argument(0)) {
        (Value::Int(a), Value::Int(b)) => Some(a.cmp(b)),
        (a, b) => float(a)?.partial_cmp(&float(b)?),
    }
}

fn arithmetic(
    ruby: &mut Interpreter,
    call: &Call,
    exact: fn(i64, i64) -> Option<i64>,
    inexact: fn(f64, f64) -> f64,
) -> Outcome {
    match (&call.this, &call.argument(0)) {
        (Value::Int(a), Value::Int(b)) => match exact(*a, *b) {
            Some(result) => Ok(Value::Int(result)),
            None if *b == 0 => Err(ruby.raise("ZeroDivisionError", "divided by 0")),
            None => Err(ruby.fatal("results that are no 64-bit integers are not supported")),
        },
        (a, b) => match float(a).zip(float(b)) {
            Some((a, b)) => Ok(Value::Float(inexact(a, b))),
            None => Err(ruby.mismatch(b, "Integer")),
        },
    }
}
