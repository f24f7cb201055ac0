//! Conversions and marks.

use std::mem::discriminant;

use isopod_infra_values::{Marks, Type, Value, convert, quote};

use crate::Mode::Raw;
use crate::{Call, Entry, Outcome, bad};

pub(crate) const TABLE: &[Entry] = &[
    ("tobool(v any?) bool", Raw, |c| to(c, &Type::Bool)),
    ("tonumber(v any?) number", Raw, |c| to(c, &Type::Number)),
    ("tostring(v any?) string", Raw, |c| to(c, &Type::String)),
    ("tolist(v any?) list", Raw, |c| to(c, &Type::list(Type::Dynamic))),
    ("toset(v any?) set", Raw, |c| to(c, &Type::set(Type::Dynamic))),
    ("tomap(v any?) map", Raw, |c| to(c, &Type::map(Type::Dynamic))),
    ("sensitive(value any?) any", Raw, |c| Ok(c.args[0].clone().marked(Marks::SENSITIVE))),
    ("nonsensitive(value any?) any", Raw, |c| {
        Ok(c.args[0].bare().clone().marked(c.args[0].marks().without(Marks::SENSITIVE)))
    }),
    ("issensitive(value any?) bool", Raw, |c| {
        Ok(if c.args[0].is_known() || c.args[0].is_sensitive() {
            c.args[0].is_sensitive().into()
        } else {
            Value::unknown_not_null(Type::Bool)
        })
    }),
    ("ephemeralasnull(value any?) any", Raw, |c| Ok(ephemeral_as_null(&c.args[0]))),
    // The evaluator handles these three, and passes on only calls with a wrong number of arguments.
    ("can(expression any?) bool", Raw, |_| Ok(true.into())),
    ("convert(value any?, type any?) any", Raw, |_| Err(bad(1, "a type must be written here"))),
    ("try(expression any?) any", Raw, |c| Ok(c.args[0].clone())),
];

fn to(call: &Call<'_>, ty: &Type) -> Outcome {
    let value = &call.args[0];
    if matches!(ty, Type::List(_) | Type::Set(_)) && mixes_null_with_collections(value) {
        let wanted = ty.describe().replace("dynamic", "any single type");
        return Err(bad(0, format!("cannot convert {} to {wanted}", value.ty().describe())));
    }
    convert(value, ty).map_err(|_| match (value.as_str(), ty) {
        (Some(text), Type::Number) => bad(
            0,
            format!(
                "cannot convert {} to number; given string must be a decimal representation of a \
                 number",
                quote(text)
            ),
        ),
        (Some(text), Type::Bool) => bad(
            0,
            format!(
                "cannot convert {} to bool; only the strings \"true\" or \"false\" are allowed",
                quote(text)
            ),
        ),
        _ => bad(
            0,
            format!(
                "cannot convert {} to {}",
                value.ty().describe(),
                ty.describe().replace("dynamic", "any single type")
            ),
        ),
    })
}

/// go-cty finds no element type for an untyped null beside collections of one kind, although it
/// does beside strings and numbers.
fn mixes_null_with_collections(value: &Value) -> bool {
    let items = value.items().unwrap_or_default().iter().map(Value::bare);
    let (nulls, others): (Vec<_>, Vec<_>) = items.partition(|item| **item == Value::NULL);
    let is_like_first = |item: &&Value| discriminant(*item) == discriminant(others[0]);
    let is_collection = |item: &&Value| item.items().is_some() || item.attributes().is_some();
    !nulls.is_empty()
        && others.first().is_some_and(is_collection)
        && others.iter().all(is_like_first)
}

fn ephemeral_as_null(value: &Value) -> Value {
    if value.marks().has(Marks::EPHEMERAL) {
        return Value::Null(value.ty()).marked(value.marks().without(Marks::EPHEMERAL));
    }
    value.map_children(&mut |_, child| ephemeral_as_null(child))
}
