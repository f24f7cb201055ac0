//! Evaluates `count`, `for_each` and `enabled`, and assembles the values of instances.

use std::collections::BTreeMap;

use isopod_infra_config::Repetition;
use isopod_infra_language::{Expr, Result, Scope, describe_references, evaluate};
use isopod_infra_model::Key;
use isopod_infra_values::{Marks, Type, Value, convert};

const MAX_COUNT: i64 = 10_000_000;

/// One instance: its key, and the `count` or `each` object that its expressions see.
#[derive(Clone)]
pub(crate) struct Instance {
    pub key: Key,
    pub binding: [(&'static str, Value); 1],
}

impl Instance {
    pub(crate) fn new(key: Key, each_value: Value) -> Self {
        let binding = match &key {
            Key::None => ("", Value::NULL),
            Key::Index(index) => ("count", Value::object([("index", Value::from(*index))])),
            Key::Name(name) => (
                "each",
                Value::object([("key", Value::String(name.clone())), ("value", each_value)]),
            ),
        };
        Self { key, binding: [binding] }
    }

    pub(crate) fn single() -> Self {
        Self::new(Key::None, Value::NULL)
    }

    /// Returns the instance that stands for all during validation.
    pub(crate) fn placeholder(repetition: &Repetition) -> Self {
        let binding = match repetition {
            Repetition::Count(_) => {
                ("count", Value::object([("index", Value::unknown(Type::Number))]))
            }
            Repetition::ForEach(_) => (
                "each",
                Value::object([("key", Value::unknown(Type::String)), ("value", Value::UNKNOWN)]),
            ),
            _ => ("", Value::NULL),
        };
        Self { key: Key::None, binding: [binding] }
    }
}

/// Returns the instances of a block, or `None` if they are not known yet.
pub(crate) fn expand(repetition: &Repetition, scope: &dyn Scope) -> Result<Option<Vec<Instance>>> {
    let Some(expr) = repetition.expr() else { return Ok(Some(vec![Instance::single()])) };
    let value = evaluate(expr, scope)?;
    let name = match repetition {
        Repetition::Count(_) => "count",
        Repetition::ForEach(_) => "for_each",
        _ => "enabled",
    };
    let invalid = |why: &str| {
        expr.span
            .error(
                format!("Invalid {name} argument"),
                format!("The given \"{name}\" argument value is unsuitable: {why}."),
            )
            .with_values(describe_references(expr, scope))
    };
    if value.is_null() {
        return Err(invalid("the given value is null"));
    }
    if value.marks().has(Marks::EPHEMERAL) {
        return Err(invalid("ephemeral values cannot decide which instances exist"));
    }
    if value.is_sensitive() && name != "count" {
        return Err(invalid("sensitive values could be exposed as the keys of instances"));
    }
    let ty = match name {
        "count" => Type::Number,
        "enabled" => Type::Bool,
        _ => Type::Dynamic,
    };
    let value = convert(&value, &ty).map_err(|error| invalid(&error.to_string()))?;
    Ok(Some(match (name, value.bare()) {
        ("for_each", Value::Unknown(ty, _))
            if ty.is_primitive() || matches!(ty, Type::List(_) | Type::Tuple(_)) =>
        {
            return Err(invalid(&format!(
                "it must be a map, or set of strings, and you have provided a value of type {}",
                ty.describe()
            )));
        }
        (_, Value::Unknown(..)) => return Ok(None),
        ("count", count) => {
            let count = count
                .as_i64()
                .filter(|count| (0..=MAX_COUNT).contains(count))
                .ok_or_else(|| invalid("must be a whole number between 0 and 10000000"))?;
            (0..count).map(|index| Instance::new(Key::Index(index), Value::NULL)).collect()
        }
        ("enabled", flag) => Vec::from_iter((*flag == Value::Bool(true)).then(Instance::single)),
        (_, Value::Map(_, entries) | Value::Object(entries)) => entries
            .iter()
            .map(|(key, value)| Instance::new(Key::Name(key.clone()), value.clone()))
            .collect(),
        (_, Value::Set(..)) if !value.is_wholly_known() => return Ok(None),
        (_, Value::Set(_, items)) => {
            let instance =
                |item: &Value| Some(Instance::new(Key::Name(item.as_str()?.into()), item.clone()));
            items
                .iter()
                .map(instance)
                .collect::<Option<_>>()
                .ok_or_else(|| invalid("a set must contain only strings, and no null"))?
        }
        (_, other) => {
            return Err(invalid(&format!(
                "it must be a map, or set of strings, and you have provided a value of type {}",
                other.ty().describe()
            )));
        }
    }))
}

/// Returns the instances of an `import` block, whose `for_each` also takes lists.
pub(crate) fn expand_import(for_each: Option<&Expr>, scope: &dyn Scope) -> Result<Vec<Instance>> {
    let Some(expr) = for_each else { return Ok(vec![Instance::single()]) };
    let entries = evaluate(expr, scope)?.entries().ok_or_else(|| {
        expr.span.error(
            "Invalid for_each argument",
            "The for_each of an import block must be a collection that is known during the plan.",
        )
    })?;
    Ok(entries
        .into_iter()
        .map(|(key, value)| Instance {
            key: Key::None,
            binding: [("each", Value::object([("key", key), ("value", value)]))],
        })
        .collect())
}

/// Returns the value that a reference to a whole block has.
pub(crate) fn assemble<'a>(
    repetition: &Repetition,
    mut instances: impl Iterator<Item = (&'a Key, Value)>,
) -> Value {
    match repetition {
        Repetition::Single | Repetition::Enabled(_) => {
            instances.next().map_or(Value::NULL, |(_, value)| value)
        }
        Repetition::Count(_) => Value::tuple(instances.map(|(_, value)| value)),
        Repetition::ForEach(_) => Value::object(instances.filter_map(|(key, value)| match key {
            Key::Name(name) => Some((name.clone(), value)),
            _ => None,
        })),
    }
}

/// Like [`assemble`], for instances that need not be the declared ones. Keys of another kind are
/// left out, and a gap in a `count` is unknown.
pub(crate) fn assemble_sparse(
    repetition: &Repetition,
    mut instances: BTreeMap<Key, Value>,
) -> Value {
    match repetition {
        Repetition::Single => instances.remove(&Key::None).unwrap_or(Value::UNKNOWN),
        Repetition::Enabled(_) => instances.remove(&Key::None).unwrap_or(Value::NULL),
        Repetition::ForEach(_) => {
            assemble(repetition, instances.iter().map(|(key, value)| (key, value.clone())))
        }
        Repetition::Count(_) => {
            let indexes = instances.keys().filter_map(|key| match key {
                Key::Index(index @ 0..MAX_COUNT) => Some(*index),
                _ => None,
            });
            let length = indexes.max().map_or(0, |last| last + 1);
            let item = |index| instances.remove(&Key::Index(index)).unwrap_or(Value::UNKNOWN);
            Value::tuple((0..length).map(item))
        }
    }
}
