//! The functions. A method's receiver is its first argument.

mod kubernetes;
mod lists;
mod network;
pub(crate) mod strings;
pub(crate) mod time;

use std::borrow::Cow;

use cel::common::ast::{CallExpr, Expr, IdedExpr};

use crate::Value::{self, Bool, Bytes, Double, Int, List, Optional, Uint};
use crate::{Error, Evaluator, Result, fail};

const NAMES: &str = "size type dyn bool int uint double string bytes optional.of optional.none \
    optional.ofNonZeroValue optional.unwrap unwrapOpt hasValue value or orValue";

/// A module's functions. It answers [`Error::Overload`] to a call that is not one of its own.
type Library = for<'a> fn(&mut Evaluator<'a>, &str, &[Value<'a>]) -> Result<Value<'a>>;

const LIBRARIES: [(&str, Library); 6] = [
    (NAMES, call),
    (strings::NAMES, strings::call),
    (lists::NAMES, lists::call),
    (time::NAMES, time::call),
    (network::NAMES, network::call),
    (kubernetes::NAMES, kubernetes::call),
];

pub(crate) fn exists(name: &str) -> bool {
    LIBRARIES.iter().any(|(names, _)| names.split_whitespace().any(|own| own == name))
}

/// Returns a call's function and receiver. In `sets.contains(a, b)`, `sets` is part of the name.
pub(crate) fn resolve(call: &CallExpr) -> (Cow<'_, str>, Option<&IdedExpr>) {
    if let Some(Expr::Ident(prefix)) = call.target.as_ref().map(|target| &target.expr)
        && matches!(
            prefix.as_str(),
            "optional" | "sets" | "lists" | "strings" | "format" | "ip" | "jsonpatch"
        )
        && let name = format!("{prefix}.{}", call.func_name)
        && exists(&name)
    {
        return (name.into(), None);
    }
    (call.func_name.as_str().into(), call.target.as_deref())
}

impl<'a> Evaluator<'a> {
    pub(crate) fn function(&mut self, name: &str, arguments: &[Value<'a>]) -> Result<Value<'a>> {
        // A collection's weight is its length. Reading that takes constant time, so it is free.
        if let ("size", [collection @ (List(..) | Value::Map(_) | Value::Object(..))]) =
            (name, arguments)
        {
            return Ok(Int(collection.weight() as i64));
        }

        self.charge(arguments.iter().map(Value::weight).sum())?;
        let mut results = LIBRARIES.iter().map(|(_, library)| library(self, name, arguments));
        let result = results
            .find(|result| !matches!(result, Err(Error::Overload)))
            .unwrap_or(Err(Error::Overload))?;
        self.charge(result.weight()).map(|()| result)
    }
}

/// Conversions and optionals.
fn call<'a>(_: &mut Evaluator<'a>, name: &str, arguments: &[Value<'a>]) -> Result<Value<'a>> {
    Ok(match (name, arguments) {
        ("size", [Value::String(text)]) => Int(text.chars().count() as i64),
        ("size", [Bytes(bytes)]) => Int(bytes.len() as i64),
        ("type", [value]) => Value::Opaque("type", value.type_name().into()),
        ("dyn", [value]) => value.clone(),
        ("bool" | "int" | "uint" | "double" | "string" | "bytes", [value]) => {
            match convert(name, value) {
                Some(converted) => converted,
                None => {
                    return fail(format!(
                        "type conversion error from '{}' to '{name}'",
                        value.type_name()
                    ));
                }
            }
        }
        ("optional.none", []) => Optional(None),
        ("optional.of", [value]) => Value::optional(Some(value.clone())),
        ("optional.ofNonZeroValue", [value]) => {
            Value::optional(Some(value.clone()).filter(|value| !is_zero(value)))
        }
        ("optional.unwrap" | "unwrapOpt", [List(items, _)]) => {
            Value::list(items.iter().filter_map(|item| {
                if let Optional(value) = item { value.as_deref().cloned() } else { None }
            }))
        }
        ("hasValue", [Optional(value)]) => Bool(value.is_some()),
        ("value", [Optional(Some(value))]) => Value::clone(value),
        ("value", [Optional(None)]) => return fail("optional.none() dereference"),
        ("or" | "orValue", [Optional(None), fallback]) => fallback.clone(),
        _ => return Err(Error::Overload),
    })
}

fn is_zero(value: &Value<'_>) -> bool {
    match value {
        Value::String(text) => text.is_empty(),
        Bytes(bytes) => bytes.is_empty(),
        List(..) | Value::Map(_) | Value::Object(..) => value.weight() == 0,
        _ => matches!(value, Value::Null | Bool(false) | Int(0) | Uint(0) | Double(0.0)),
    }
}

fn convert<'a>(target: &str, value: &Value<'a>) -> Option<Value<'a>> {
    Some(match (target, value) {
        _ if value.type_name() == target => value.clone(),
        ("bool", Value::String(text)) => match &***text {
            "1" | "t" | "true" | "True" | "TRUE" => Bool(true),
            "0" | "f" | "false" | "False" | "FALSE" => Bool(false),
            _ => return None,
        },
        ("int", Uint(number)) => Int((*number).try_into().ok()?),
        ("int", Double(number)) if number.abs() < i64::MAX as f64 => Int(*number as i64),
        ("int", Value::String(text)) => Int(text.parse().ok()?),
        ("int", Value::Timestamp(time)) => Int(time.timestamp()),
        ("int", Value::Duration(span)) => Int(span.num_nanoseconds()?),
        ("uint", Int(number)) => Uint((*number).try_into().ok()?),
        ("uint", Double(number)) if (0.0..u64::MAX as f64).contains(number) => Uint(*number as u64),
        ("uint", Value::String(text)) => Uint(text.parse().ok()?),
        ("double", Int(number)) => Double(*number as f64),
        ("double", Uint(number)) => Double(*number as f64),
        ("double", Value::String(text)) => Double(text.parse().ok()?),
        ("bytes", Value::String(text)) => Bytes(text.as_bytes().into()),
        ("string", Bytes(bytes)) => Value::text(String::from_utf8(bytes.to_vec()).ok()?),
        ("string", Value::Null | List(..) | Value::Map(_) | Value::Object(..)) => return None,
        ("string", _) => Value::text(strings::show(value)),
        _ => return None,
    })
}
