//! Reads type constraints such as `map(object({ port = optional(number, 80) }))`.

use std::sync::Arc;

use isopod_infra_values::{ObjectType, Type, Value};

use crate::{Constants, Expr, ExprKind, Result, evaluate, evaluate_as};

/// Reads an expression as a type constraint.
pub fn type_constraint(expr: &Expr) -> Result<Type> {
    let invalid = |detail: &str| expr.span.error("Invalid type specification", detail);
    let native = expr.as_native();
    if let Some(keyword) = native.as_keyword() {
        return match &*keyword {
            "any" => Ok(Type::Dynamic),
            "bool" => Ok(Type::Bool),
            "number" => Ok(Type::Number),
            "string" => Ok(Type::String),
            "list" | "map" | "set" | "object" | "tuple" => {
                Err(invalid(&format!("The {keyword} type constructor requires one argument.")))
            }
            _ => Err(invalid(&format!(
                "The keyword \"{keyword}\" is not a valid type specification."
            ))),
        };
    }
    let ExprKind::Call { name, arguments, .. } = &*native.kind else {
        return Err(invalid(
            "A type specification is either a primitive type keyword (bool, number, string) or a \
             complex type constructor call, like list(string).",
        ));
    };
    match (&**name, &arguments[..]) {
        ("list", [element]) => type_constraint(element).map(Type::list),
        ("set", [element]) => type_constraint(element).map(Type::set),
        ("map", [element]) => type_constraint(element).map(Type::map),
        ("tuple", [elements]) => Ok(Type::tuple(
            elements.as_list()?.iter().map(type_constraint).collect::<Result<Vec<_>>>()?,
        )),
        ("object", [attributes]) => object_type(attributes),
        ("optional", _) => Err(invalid(
            "Keyword \"optional\" is valid only as a modifier for object type attributes, with a \
             type and at most a default.",
        )),
        _ => Err(invalid(&format!(
            "\"{name}\" is not a type constructor that takes these arguments."
        ))),
    }
}

fn object_type(attributes: &Expr) -> Result<Type> {
    let mut object = ObjectType::default();
    for (key, value) in attributes.as_map()? {
        let Value::String(name) = evaluate(key, &Constants)? else {
            return Err(key.span.error(
                "Invalid type specification",
                "Object constructor map keys must be attribute names.",
            ));
        };
        let ty = match &*value.kind {
            ExprKind::Call { name: modifier, arguments, .. }
                if &**modifier == "optional" && (1..=2).contains(&arguments.len()) =>
            {
                let ty = type_constraint(&arguments[0])?;
                let default = arguments.get(1).map(|default| {
                    evaluate_as(
                        default,
                        &ty,
                        "Invalid default value for optional attribute",
                        &Constants,
                    )
                });
                object.optional.insert(name.clone(), default.transpose()?.unwrap_or(Value::NULL));
                ty
            }
            _ => type_constraint(value)?,
        };
        object.attributes.insert(name, ty);
    }
    Ok(Type::Object(Arc::new(object)))
}
