//! The facts about a function's result that hold while its arguments are still unknown.
//!
//! They decide whether a plan knows `count = jsonencode(...) != "" ? 1 : 0`. Each rule is one that
//! go-cty's or OpenTofu's function of that name has, and `tests/data/unknowns.txt` compares them.

use isopod_infra_values::{Refinement, Type, Value};

/// Returns what is known of a call beyond its declared type.
pub(crate) fn partial_result(name: &str, args: &[Value]) -> Option<Value> {
    let first = args.first()?;
    match name {
        "jsonencode" => json_opening(first).map(|prefix| with_prefix(prefix.into())),
        "format" => format_opening(first.as_str()?).map(with_prefix),
        "sort" => {
            let unknown = Value::unknown(Type::String);
            Some(Value::list(&Type::String, vec![unknown; first.items()?.len()]))
        }
        "index" => {
            let (Value::List(_, items) | Value::Tuple(items)) = first else { return None };
            let position = items.iter().position(|item| item.equals(&args[1]) != Some(false))?;
            (items[position].equals(&args[1]) == Some(true)).then(|| (position as i64).into())
        }
        "keys" => match first.ty() {
            Type::Object(object) => {
                Some(Value::tuple(object.attributes.keys().cloned().map(Value::String)))
            }
            Type::Map(_) => Some(Value::unknown_not_null(Type::list(Type::String))),
            _ => None,
        },
        _ => result_type(name, args).map(Value::unknown_not_null),
    }
}

/// Returns the type of a result that depends only on the types of the arguments.
fn result_type(name: &str, args: &[Value]) -> Option<Type> {
    let types: Vec<Type> = args.iter().map(Value::ty).collect();
    match (name, &types[..]) {
        ("values", [Type::Map(element)]) => Some(Type::list((**element).clone())),
        ("values", [Type::Object(object)]) => {
            Some(Type::tuple(Vec::from_iter(object.attributes.values().cloned())))
        }
        ("reverse" | "slice", [Type::List(_), ..]) => Some(types[0].clone()),
        ("zipmap", [_, Type::List(element)]) => Some(Type::map((**element).clone())),
        ("concat", [Type::List(_), rest @ ..]) | ("merge", [Type::Map(_), rest @ ..])
            if rest.iter().all(|ty| *ty == types[0]) =>
        {
            Some(types[0].clone())
        }
        ("merge", _) => {
            // A null has a type too, but adds none of its attributes.
            let mut merged = std::collections::BTreeMap::new();
            for (arg, ty) in args.iter().zip(&types) {
                let Type::Object(object) = ty else { return None };
                if arg.may_be_null() {
                    return None;
                }
                merged.extend(object.attributes.clone());
            }
            Some(Type::object(merged))
        }
        ("setproduct", _) => {
            let row = |ty: &Type| match ty {
                Type::Tuple(_) => Some(Type::Dynamic),
                _ => ty.element().cloned(),
            };
            let row = Type::tuple(types.iter().map(row).collect::<Option<Vec<_>>>()?);
            let has_set = types.iter().any(|ty| matches!(ty, Type::Set(_)));
            Some(if has_set { Type::set(row) } else { Type::list(row) })
        }
        ("regex", _) => crate::strings::match_type(args[0].as_str()?),
        _ => None,
    }
}

fn json_opening(value: &Value) -> Option<&'static str> {
    match value.ty() {
        _ if value.may_be_null() => None,
        Type::String => Some("\""),
        ty if ty.is_mapping() => Some("{"),
        ty if ty.is_sequence() => Some("["),
        _ => None,
    }
}

/// Returns the text before a format's first verb.
fn format_opening(format: &str) -> Option<String> {
    let mut text = format.split_once('%')?.0.to_owned();
    // A final letter could still combine with an accent that follows it.
    if text.ends_with(char::is_alphanumeric) {
        text.pop();
    }
    Some(text)
}

fn with_prefix(prefix: String) -> Value {
    Value::Unknown(Type::String, Some(Refinement { not_null: true, prefix, minimum: None }.into()))
}
