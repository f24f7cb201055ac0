//! Arithmetic, comparison, membership and indexing.

use std::cmp::Ordering;

use cel::common::ast::operators as op;

use crate::Value::{
    self, Bool, Bytes, Double, Duration, Int, List, Map, Null, Object, Optional, Timestamp, Uint,
};
use crate::{Error, Evaluator, Result, fail};

impl<'a> Evaluator<'a> {
    pub(crate) fn operator(&mut self, name: &str, arguments: &[Value<'a>]) -> Result<Value<'a>> {
        match (name, arguments) {
            (op::LOGICAL_NOT, [Bool(value)]) => Ok(Bool(!value)),
            (op::NEGATE, [Double(value)]) => Ok(Double(-value)),
            (op::NEGATE, [value]) => arithmetic(op::SUBSTRACT, &Int(0), value),
            (op::EQUALS | op::NOT_EQUALS, [a, b]) => {
                Ok(Bool(self.equals(a, b)? == (name == op::EQUALS)))
            }
            (op::INDEX | op::OPT_INDEX | op::OPT_SELECT, [parent, key]) => {
                self.index(parent, key, name != op::INDEX)
            }
            (op::IN, [item, List(items, _)]) => self.contains(items, item).map(Bool),
            (op::IN, [key, map]) => {
                Ok(Bool(matches!(self.index(map, key, true)?, Optional(Some(_)))))
            }
            (op::LESS | op::LESS_EQUALS | op::GREATER | op::GREATER_EQUALS, [a, b]) => {
                self.charge(a.weight().min(b.weight()))?;
                Ok(Bool(match a.compare(b).ok_or(Error::Overload)? {
                    Ordering::Less => name.contains('<'),
                    Ordering::Equal => name.contains('='),
                    Ordering::Greater => name.contains('>'),
                }))
            }
            (_, [a, b]) => {
                self.charge(a.weight() + b.weight()).and_then(|()| arithmetic(name, a, b))
            }
            _ => Err(Error::Overload),
        }
    }

    /// Returns an element or an entry. The result is an optional if that is asked for, or if the
    /// parent is one.
    pub(crate) fn index(
        &mut self,
        parent: &Value<'a>,
        key: &Value<'a>,
        is_optional: bool,
    ) -> Result<Value<'a>> {
        self.charge(key.weight())?;
        let found = match (parent, key) {
            (Optional(Some(inner)), _) => return self.index(inner, key, true),
            (Optional(None), _) => return Ok(Optional(None)),
            (Null, _) if is_optional => None,
            (List(items, _), Int(index)) => {
                usize::try_from(*index).ok().and_then(|index| items.get(index)).cloned()
            }
            (List(items, _), Uint(index)) => items.get(*index as usize).cloned(),
            _ => parent.entry(key)?,
        };

        if let (Object(..), Some(List(items, _))) = (parent, &found) {
            // The view of a JSON array is built at each access.
            self.charge(items.len() / 4)?;
        }
        match (found, key) {
            (found, _) if is_optional => Ok(Value::optional(found)),
            (Some(value), _) => Ok(value),
            (None, Int(index)) if matches!(parent, List(..)) => {
                fail(format!("index out of bounds: {index}"))
            }
            (None, _) => fail(format!("no such key: {}", crate::library::strings::show(key))),
        }
    }

    pub(crate) fn equals(&mut self, a: &Value<'a>, b: &Value<'a>) -> Result<bool> {
        self.charge(1 + a.weight().min(b.weight()))?;
        Ok(match (a, b) {
            (Null, Null) | (Optional(None), Optional(None)) => true,
            (Optional(Some(a)), Optional(Some(b))) => self.equals(a, b)?,
            (List(a, _), List(b, _)) if a.len() != b.len() => false,
            (List(a, is_ordered), List(b, _)) => {
                for (own, other) in a.iter().zip(b.iter()) {
                    if !self.equals(own, other)? && (*is_ordered || !self.contains(b, own)?) {
                        return Ok(false);
                    }
                }
                true
            }
            (Map(_) | Object(..), Map(_) | Object(..)) => {
                self.charge(a.weight().max(b.weight()))?;
                let entries = a.entries()?;
                for (key, own) in &entries {
                    let Some(other) = b.entry(key)? else { return Ok(false) };
                    if !self.equals(own, &other)? {
                        return Ok(false);
                    }
                }
                entries.len() == b.entries()?.len()
            }
            (Value::Ip(a), Value::Ip(b)) => a == b,
            (Value::Cidr(a, length), Value::Cidr(b, other)) => (a, length) == (b, other),
            (Value::Opaque(kind, a), Value::Opaque(other, b)) => (kind, a) == (other, b),
            _ => a.compare(b) == Some(Ordering::Equal),
        })
    }

    pub(crate) fn contains(&mut self, items: &[Value<'a>], wanted: &Value<'a>) -> Result<bool> {
        for item in items {
            if self.equals(item, wanted)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn arithmetic<'a>(name: &str, a: &Value<'a>, b: &Value<'a>) -> Result<Value<'a>> {
    let result = match (name, a, b) {
        (_, Int(a), Int(b)) => {
            integer(name, (*a).into(), (*b).into())?.and_then(|n| n.try_into().ok()).map(Int)
        }
        (_, Uint(a), Uint(b)) => {
            integer(name, (*a).into(), (*b).into())?.and_then(|n| n.try_into().ok()).map(Uint)
        }
        (op::ADD, Double(a), Double(b)) => Some(Double(a + b)),
        (op::SUBSTRACT, Double(a), Double(b)) => Some(Double(a - b)),
        (op::MULTIPLY, Double(a), Double(b)) => Some(Double(a * b)),
        (op::DIVIDE, Double(a), Double(b)) => Some(Double(a / b)),
        (op::ADD, Value::String(a), Value::String(b)) => Some(Value::text(format!("{a}{b}"))),
        (op::ADD, Bytes(a), Bytes(b)) => Some(Bytes([&a[..], b].concat().into())),
        (op::ADD, List(a, _), List(b, _)) => Some(Value::list(a.iter().chain(b.iter()).cloned())),
        (op::ADD, Duration(a), Duration(b)) => a.checked_add(b).map(Duration),
        (op::SUBSTRACT, Duration(a), Duration(b)) => a.checked_sub(b).map(Duration),
        (op::ADD, Timestamp(time), Duration(span)) | (op::ADD, Duration(span), Timestamp(time)) => {
            time.checked_add_signed(*span).map(Timestamp)
        }
        (op::SUBSTRACT, Timestamp(time), Duration(span)) => {
            time.checked_sub_signed(*span).map(Timestamp)
        }
        (op::SUBSTRACT, Timestamp(a), Timestamp(b)) => Some(Duration(a.signed_duration_since(b))),
        _ => return Err(Error::Overload),
    };
    result.map_or_else(|| fail("integer overflow"), Ok)
}

fn integer(name: &str, a: i128, b: i128) -> Result<Option<i128>> {
    match name {
        op::ADD => Ok(a.checked_add(b)),
        op::SUBSTRACT => Ok(a.checked_sub(b)),
        op::MULTIPLY => Ok(a.checked_mul(b)),
        op::DIVIDE if b == 0 => fail("division by zero"),
        op::MODULO if b == 0 => fail("modulus by zero"),
        op::DIVIDE => Ok(a.checked_div(b)),
        op::MODULO => Ok(a.checked_rem(b)),
        _ => Err(Error::Overload),
    }
}
