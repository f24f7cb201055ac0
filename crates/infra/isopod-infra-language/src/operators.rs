//! Attribute access, indexing, and the binary operators, on values that may be unknown or marked.

use isopod_infra_values::{Type, Value, convert};

use crate::{Diagnostic, Result};

/// Evaluates `value.name`. The error has no position.
pub fn get_attribute(value: &Value, name: &str) -> Result<Value> {
    let unsupported = |detail: &str| Diagnostic::error("Unsupported attribute", detail);
    let missing =
        || unsupported(&format!("This object does not have an attribute named \"{name}\"."));
    let found = match value.bare() {
        Value::Null(_) => {
            return Err(Diagnostic::error(
                "Attempt to get attribute from null value",
                "This value is null, so it does not have any attributes.",
            ));
        }
        Value::Object(entries) => entries.get(name).ok_or_else(missing)?.clone(),
        Value::Map(_, entries) => entries
            .get(name)
            .ok_or_else(|| {
                Diagnostic::error(
                    "Missing map element",
                    format!("This map does not have an element with the key \"{name}\"."),
                )
            })?
            .clone(),
        other => match other.ty() {
            Type::Dynamic => Value::UNKNOWN,
            Type::Map(element) => Value::unknown((*element).clone()),
            Type::Object(object) => {
                Value::unknown(object.attributes.get(name).ok_or_else(missing)?.clone())
            }
            Type::List(element) if element.is_mapping() => {
                return Err(unsupported(&format!(
                    "Can't access attributes on a list of objects. Did you mean to access \
                     attribute \"{name}\" for a specific element of the list, or across all \
                     elements of the list?"
                )));
            }
            ty if ty.is_primitive() => {
                return Err(unsupported(&format!(
                    "Can't access attributes on a primitive-typed value ({}).",
                    ty.describe()
                )));
            }
            _ => return Err(unsupported("This value does not have any attributes.")),
        },
    };
    Ok(found.marked(value.marks()))
}

/// Evaluates `value[key]`. The error has no position.
pub fn get_index(value: &Value, key: &Value) -> Result<Value> {
    let invalid = |detail: &str| Diagnostic::error("Invalid index", detail);
    let absent = |why: &str| {
        invalid(&format!(
            "The given key does not identify an element in this collection value{why}."
        ))
    };
    if value.is_null() {
        return Err(Diagnostic::error(
            "Attempt to index null value",
            "This value is null, so it does not have any indices.",
        ));
    }
    if key.is_null() {
        return Err(invalid("Can't use a null value as an indexing key."));
    }
    let marks = value.marks() | key.marks();
    let key_type = match value.bare() {
        Value::Unknown(Type::Dynamic, _) => return Ok(Value::UNKNOWN.marked(marks)),
        Value::List(..) | Value::Tuple(_) | Value::Unknown(Type::List(_) | Type::Tuple(_), _) => {
            Type::Number
        }
        Value::Map(..) | Value::Object(_) | Value::Unknown(Type::Map(_) | Type::Object(_), _) => {
            Type::String
        }
        Value::Set(..) | Value::Unknown(Type::Set(_), _) => {
            return Err(invalid(
                "Elements of a set are identified only by their value and don't have any separate \
                 index or key to select with, so it's only possible to perform operations across \
                 all elements of the set.",
            ));
        }
        _ => return Err(invalid("This value does not have any indices.")),
    };
    let key = convert(key, &key_type).map_err(|error| absent(&format!(": {error}")))?;
    let position = key.as_i64().and_then(|index| usize::try_from(index).ok());
    let found = match (value.bare(), key.as_str()) {
        (Value::List(element, _) | Value::Map(element, _), _) if !key.is_known() => {
            Some(Value::unknown(element.clone()))
        }
        (Value::Unknown(Type::List(element) | Type::Map(element), _), _) => {
            Some(Value::unknown((**element).clone()))
        }
        _ if !key.is_known() => Some(Value::UNKNOWN),
        (Value::Unknown(Type::Tuple(types), _), _) => {
            position.and_then(|index| types.get(index)).cloned().map(Value::unknown)
        }
        (other, Some(name)) => get_attribute(other, name).ok(),
        (other, None) => {
            other.items().zip(position).and_then(|(items, index)| items.get(index)).cloned()
        }
    };
    found.map(|found| found.marked(marks)).ok_or_else(|| {
        absent(match (value.items(), key.as_number()) {
            (_, Some(index)) if index.signum() < 0 => {
                ": a negative number is not a valid index for a sequence"
            }
            (_, Some(index)) if index.to_integer().is_none() => {
                ": indexing a sequence requires a whole number, but the given index has a \
                 fractional part"
            }
            (Some([]), _) => ": the collection has no elements",
            (Some(_), _) => {
                ": the given index is greater than or equal to the length of the collection"
            }
            _ => "",
        })
    })
}

/// Applies an arithmetic or ordering operator. Returns `None` where the result is undefined.
pub(crate) fn numeric(operator: &str, left: &Value, right: &Value) -> Option<Value> {
    let ordering = operator.starts_with(['<', '>']);
    let (Some(a), Some(b)) = (left.as_number(), right.as_number()) else {
        // A lower bound can decide a comparison, as in `length(set) > 0`.
        let (operator, unknown, known) = match operator {
            _ if !left.is_known() => (operator, left, right),
            "<" => (">", right, left),
            ">" => ("<", right, left),
            "<=" => (">=", right, left),
            ">=" => ("<=", right, left),
            _ => (operator, left, right),
        };
        match (operator, unknown.minimum().zip(known.as_number())) {
            (">" | "<=", Some((least, bound))) if least > *bound => {
                return Some((operator == ">").into());
            }
            (">=" | "<", Some((least, bound))) if least >= *bound => {
                return Some((operator == ">=").into());
            }
            _ => {}
        }
        return Some(Value::unknown_not_null(if ordering { Type::Bool } else { Type::Number }));
    };
    Some(match operator {
        "<" => (a < b).into(),
        ">" => (a > b).into(),
        "<=" => (a <= b).into(),
        ">=" => (a >= b).into(),
        "+" => a.plus(b)?.into(),
        "-" => a.plus(&b.negated())?.into(),
        "*" => a.times(b)?.into(),
        "/" => a.divided_by(b)?.into(),
        _ => a.modulo(b)?.into(),
    })
}
