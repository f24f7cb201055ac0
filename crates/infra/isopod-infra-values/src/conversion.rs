//! Type conversion and unification.

use std::sync::Arc;

use crate::{Attributes, Number, ObjectType, Step, Type, Value, ValueError, quote};

/// Converts a value to a type constraint, filling in defaults of optional attributes.
pub fn convert(value: &Value, to: &Type) -> Result<Value, ValueError> {
    match (value, to) {
        (_, Type::Dynamic)
        | (Value::Bool(_), Type::Bool)
        | (Value::Number(_), Type::Number)
        | (Value::String(_), Type::String) => Ok(value.clone()),
        (Value::Marked(marks, inner), _) => Ok(convert(inner, to)?.marked(*marks)),
        (Value::Null(from) | Value::Unknown(from, _), _) if from == to => Ok(value.clone()),
        (Value::Null(from), _) => Ok(Value::Null(converted_type(from, to)?)),
        (Value::Unknown(from, _), _) if value.may_be_null() => {
            Ok(Value::unknown(converted_type(from, to)?))
        }
        (Value::Unknown(from, _), _) => Ok(Value::unknown_not_null(converted_type(from, to)?)),
        (Value::Bool(flag), Type::String) => Ok(flag.to_string().into()),
        (Value::Number(number), Type::String) => Ok(number.to_string().into()),
        (Value::String(text), Type::Number) => Number::parse(text)
            .map(Value::from)
            .ok_or_else(|| ValueError::new("a number is required")),
        (Value::String(text), Type::Bool) => match &**text {
            "true" | "1" => Ok(true.into()),
            "false" | "0" => Ok(false.into()),
            _ => Err(ValueError::new("a bool is required")),
        },
        (Value::List(from, _) | Value::Set(from, _), Type::List(element))
        | (Value::Map(from, _), Type::Map(element))
            if !matches!(value, Value::Set(..))
                && (from == &**element || **element == Type::Dynamic) =>
        {
            Ok(value.clone())
        }
        (Value::Set(from, _), Type::Set(element))
            if from == &**element || **element == Type::Dynamic =>
        {
            Ok(value.clone())
        }
        (Value::Set(from, items), Type::List(element))
            if items.len() > 1 && !value.is_wholly_known() =>
        {
            Ok(Value::unknown(Type::list(converted_type(from, element)?)))
        }
        (
            Value::List(..) | Value::Set(..) | Value::Tuple(_),
            Type::List(element) | Type::Set(element),
        ) => {
            let (element, items) = elements(value, element, to, &Step::Index)?;
            Ok(if matches!(to, Type::Set(_)) {
                Value::set(&element, items)
            } else {
                Value::list(&element, items)
            })
        }
        (Value::Map(_, entries) | Value::Object(entries), Type::Map(element)) => {
            let key = |index| Step::Key(entries.keys().nth(index).cloned().unwrap_or_default());
            let (element, items) = elements(value, element, to, &key)?;
            Ok(Value::map(&element, entries.keys().cloned().zip(items).collect()))
        }
        (Value::Map(_, entries) | Value::Object(entries), Type::Object(object)) => {
            to_object(entries, object)
        }
        (Value::Tuple(items), Type::Tuple(types)) if items.len() == types.len() => {
            let items = items.iter().zip(types.iter()).enumerate().map(|(index, (item, ty))| {
                convert(item, ty).map_err(|e| e.within(Step::Index(index)))
            });
            Ok(Value::Tuple(Arc::new(items.collect::<Result<_, _>>()?)))
        }
        _ => Err(mismatch(&value.ty(), to)),
    }
}

fn mismatch(from: &Type, to: &Type) -> ValueError {
    let wanted = to.describe().replace("of dynamic", "of any single type");
    if std::mem::discriminant(from) == std::mem::discriminant(to) {
        return ValueError::new(format!("{wanted} required"));
    }
    ValueError::new(format!("{wanted} required, but have {}", from.describe()))
}

/// Converts the children of a collection to one common element type.
fn elements(
    value: &Value,
    element: &Type,
    to: &Type,
    step: &dyn Fn(usize) -> Step,
) -> Result<(Type, Vec<Value>), ValueError> {
    let all =
        |items: &mut dyn Iterator<Item = &Value>, ty: &Type| -> Result<Vec<Value>, ValueError> {
            items
                .enumerate()
                .map(|(index, item)| convert(item, ty).map_err(|e| e.within(step(index))))
                .collect()
        };
    let items = all(&mut value.children(), element)?;
    if items.is_empty() {
        let from = value.ty().element().cloned().unwrap_or(Type::Dynamic);
        return Ok((converted_type(&from, element)?, items));
    }
    if !element.has_dynamic() {
        return Ok((element.concrete(), items));
    }
    let kind = to.describe();
    let differ = || {
        ValueError::new(format!(
            "all {} elements must have the same type",
            kind.split(' ').next().unwrap_or_default()
        ))
    };
    let common = unify(&items.iter().map(Value::ty).collect::<Vec<_>>()).ok_or_else(differ)?;
    let items = all(&mut items.iter(), &common)?;
    let mut types = items.iter().map(Value::ty).filter(|ty| *ty != Type::Dynamic);
    let first = types.next().unwrap_or(Type::Dynamic);
    if types.any(|ty| ty != first) {
        return Err(differ());
    }
    Ok((first.clone(), all(&mut items.iter(), &first)?))
}

fn to_object(entries: &Attributes, object: &ObjectType) -> Result<Value, ValueError> {
    let missing: Vec<_> = object
        .attributes
        .keys()
        .filter(|name| !entries.contains_key(*name) && !object.optional.contains_key(*name))
        .map(|name| quote(name))
        .collect();
    match &missing[..] {
        [] => {}
        [one] => return Err(ValueError::new(format!("attribute {one} is required"))),
        [first, second] => {
            return Err(ValueError::new(format!("attributes {first} and {second} are required")));
        }
        [most @ .., last] => {
            return Err(ValueError::new(format!(
                "attributes {}, and {last} are required",
                most.join(", ")
            )));
        }
    }
    let mut result = Attributes::new();
    for (name, ty) in &object.attributes {
        let given = entries.get(name).unwrap_or(&Value::NULL);
        let default =
            object.optional.get(name).filter(|default| given.is_null() && !default.is_null());
        let value = convert(default.unwrap_or(given), ty)
            .map_err(|e| e.within(Step::Attribute(name.clone())))?;
        result.insert(name.clone(), value);
    }
    Ok(Value::Object(Arc::new(result)))
}

/// Returns the type that any value of type `from` has after conversion to `to`.
fn converted_type(from: &Type, to: &Type) -> Result<Type, ValueError> {
    let element = |wanted: &Type| -> Result<Type, ValueError> {
        let parts: Result<Vec<_>, _> =
            parts(from).iter().map(|part| converted_type(part, wanted)).collect();
        Ok(unify(&parts?).unwrap_or_else(|| wanted.concrete()))
    };
    Ok(match (from, to) {
        (_, Type::Dynamic) => from.clone(),
        (Type::Dynamic, _) => to.concrete(),
        (Type::Bool, Type::Number) | (Type::Number, Type::Bool) => return Err(mismatch(from, to)),
        _ if from.is_primitive() && to.is_primitive() => to.clone(),
        (_, Type::List(wanted)) if from.is_sequence() => Type::list(element(wanted)?),
        (_, Type::Set(wanted)) if from.is_sequence() => Type::set(element(wanted)?),
        (_, Type::Map(wanted)) if from.is_mapping() => Type::map(element(wanted)?),
        (Type::Map(_), Type::Object(_)) => to.concrete(),
        (Type::Object(given), Type::Object(wanted)) => {
            let entries = given
                .attributes
                .iter()
                .map(|(name, ty)| (name.clone(), Value::unknown(ty.clone())));
            to_object(&entries.collect(), wanted)?.ty()
        }
        (Type::Tuple(given), Type::Tuple(wanted)) if given.len() == wanted.len() => Type::tuple(
            given
                .iter()
                .zip(wanted.iter())
                .map(|(a, b)| converted_type(a, b))
                .collect::<Result<Vec<_>, _>>()?,
        ),
        _ => return Err(mismatch(from, to)),
    })
}

fn parts(ty: &Type) -> Vec<Type> {
    match ty {
        Type::Tuple(elements) => elements.to_vec(),
        Type::Object(object) => object.attributes.values().cloned().collect(),
        other => other.element().cloned().into_iter().collect(),
    }
}

/// Finds one type to which all the given types convert.
pub fn unify(types: &[Type]) -> Option<Type> {
    let first = types.first()?;
    if types.iter().all(|ty| ty == first) {
        return Some(first.clone());
    }
    if types.contains(&Type::Dynamic) {
        let decided: Vec<Type> = types.iter().filter(|ty| **ty != Type::Dynamic).cloned().collect();
        return unify(&decided).or(Some(Type::Dynamic));
    }
    if types.iter().all(Type::is_primitive) {
        return types.contains(&Type::String).then_some(Type::String);
    }
    let columns: Vec<Vec<Type>> = types.iter().map(parts).collect();
    let by_position = || {
        (0..columns[0].len())
            .map(|index| {
                unify(&columns.iter().map(|parts| parts[index].clone()).collect::<Vec<_>>())
            })
            .collect::<Option<Vec<_>>>()
    };
    let common = || {
        let all = columns.concat();
        if all.is_empty() { Some(Type::Dynamic) } else { unify(&all) }
    };
    match first {
        Type::Object(object) if types.iter().all(|ty| matches!(ty, Type::Object(other) if other.attributes.keys().eq(object.attributes.keys()))) => {
            Some(Type::object(object.attributes.keys().cloned().zip(by_position()?)))
        }
        Type::Tuple(elements) if types.iter().all(|ty| matches!(ty, Type::Tuple(other) if other.len() == elements.len())) => by_position().map(Type::tuple),
        _ if types.iter().all(Type::is_mapping) => common().map(Type::map),
        _ if types.iter().all(Type::is_sequence) => {
            let any = |test: fn(&Type) -> bool| types.iter().any(test);
            let set = any(|ty| matches!(ty, Type::Set(_))) && !any(|ty| matches!(ty, Type::List(_)));
            common().map(if set { Type::set } else { Type::list })
        }
        _ => None,
    }
}
