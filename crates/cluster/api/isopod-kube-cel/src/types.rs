//! The type check: finds operators and functions that cannot accept their operands.
//!
//! It may refuse only what Kubernetes refuses. So whatever it cannot infer is `dyn`, which fits
//! everywhere and leaves the check to evaluation.

use std::fmt;

use cel::common::ast::operators as op;
use cel::common::ast::{CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, LiteralValue};
use serde_json::Value as Json;

use crate::check::field_schema;
use crate::{library, macros};

/// The static type of an expression.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Type<'a> {
    Dyn,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Duration,
    Timestamp,
    List(Box<Self>),
    /// A map from strings to values of a type.
    Map(Box<Self>),
    /// An object with the properties of a schema.
    Object(&'a Json),
}

use Type::{Bool, Double, Duration, Dyn, Int, List, Map, Object, Timestamp, Uint};

/// A call that no overload accepts.
pub(crate) struct Mismatch<'a> {
    pub(crate) node: &'a IdedExpr,
    pub(crate) message: String,
}

type Inferred<'a> = Result<Type<'a>, Mismatch<'a>>;

/// Returns the type of an expression whose names and depth have been checked.
pub(crate) fn infer<'a>(root: &'a IdedExpr, variables: &[(&'a str, &'a Json)]) -> Inferred<'a> {
    let variables = variables.iter().map(|(name, schema)| (*name, Type::of_schema(schema)));
    Scope(variables.collect()).infer(root)
}

impl<'a> Type<'a> {
    fn of_schema(schema: &'a Json) -> Self {
        let values = &schema["additionalProperties"];
        match (schema["type"].as_str(), schema["format"].as_str()) {
            _ if schema["x-kubernetes-int-or-string"] == true => Dyn,
            (Some("boolean"), _) => Bool,
            (Some("integer"), _) => Int,
            (Some("number"), _) => Double,
            (Some("string"), Some("duration")) => Duration,
            (Some("string"), Some("date" | "date-time")) => Timestamp,
            // Kubernetes reads this format as bytes, and our evaluator as a string.
            (Some("string"), Some("byte")) => Dyn,
            (Some("string"), _) => Self::String,
            (Some("array"), _) => List(Self::of_schema(&schema["items"]).into()),
            (Some("object"), _) if values.is_object() => Map(Self::of_schema(values).into()),
            (Some("object"), _) if schema["properties"].is_object() => Object(schema),
            _ => Dyn,
        }
    }

    /// Returns the OpenAPI type, if it is known.
    pub(crate) fn openapi_name(&self) -> Option<&'static str> {
        match self {
            Dyn => None,
            Bool => Some("boolean"),
            Int | Uint => Some("integer"),
            Double => Some("number"),
            Self::String | Duration | Timestamp => Some("string"),
            List(_) => Some("array"),
            Map(_) | Object(_) => Some("object"),
        }
    }

    /// Returns whether two values may be compared for equality.
    fn fits(&self, other: &Self) -> bool {
        match (self, other) {
            (Dyn, _) | (_, Dyn) | (Object(_), Object(_)) => true,
            (List(a), List(b)) | (Map(a), Map(b)) => a.fits(b),
            _ => self == other,
        }
    }

    fn is_number(&self) -> bool {
        matches!(self, Int | Uint | Double)
    }

    fn is_ordered(&self) -> bool {
        !matches!(self, List(_) | Map(_) | Object(_))
    }
}

impl fmt::Display for Type<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Dyn => "dyn",
            Bool => "bool",
            Int => "int",
            Uint => "uint",
            Double => "double",
            Self::String => "string",
            Duration => "duration",
            Timestamp => "timestamp",
            Object(_) => "object",
            List(element) => return write!(f, "list({element})"),
            Map(value) => return write!(f, "map(string, {value})"),
        })
    }
}

/// The variables in scope, the innermost last.
struct Scope<'a>(Vec<(&'a str, Type<'a>)>);

impl<'a> Scope<'a> {
    fn infer(&mut self, node: &'a IdedExpr) -> Inferred<'a> {
        Ok(match &node.expr {
            Expr::Literal(LiteralValue::Boolean(_)) => Bool,
            Expr::Literal(LiteralValue::Int(_)) => Int,
            Expr::Literal(LiteralValue::UInt(_)) => Uint,
            Expr::Literal(LiteralValue::Double(_)) => Double,
            Expr::Literal(LiteralValue::String(_)) => Type::String,
            Expr::Ident(name) => {
                let variable = self.0.iter().rfind(|(own, _)| own == name);
                variable.map_or(Dyn, |(_, own)| own.clone())
            }
            Expr::Select(select) => match self.infer(&select.operand)? {
                _ if select.test => Bool,
                Object(schema) => field_schema(schema, &select.field).map_or(Dyn, Type::of_schema),
                Map(value) => *value,
                _ => Dyn,
            },
            Expr::List(list) => {
                let elements = self.infer_all(&list.elements)?;
                let common = elements.first().filter(|one| elements.iter().all(|own| own == *one));
                List(common.cloned().unwrap_or(Dyn).into())
            }
            Expr::Map(map) => {
                for entry in &map.entries {
                    if let EntryExpr::MapEntry(entry) = &entry.expr {
                        self.infer_all([&entry.key, &entry.value])?;
                    }
                }
                Dyn
            }
            Expr::Call(call) => self.call(node, call)?,
            Expr::Comprehension(each) => self.comprehension(each)?,
            Expr::Literal(_) | Expr::Struct(_) | Expr::Unspecified => Dyn,
        })
    }

    fn infer_all(
        &mut self,
        nodes: impl IntoIterator<Item = &'a IdedExpr>,
    ) -> Result<Vec<Type<'a>>, Mismatch<'a>> {
        nodes.into_iter().map(|node| self.infer(node)).collect()
    }

    fn comprehension(&mut self, each: &'a ComprehensionExpr) -> Inferred<'a> {
        let element = match self.infer(&each.iter_range)? {
            List(element) => *element,
            Map(_) => Type::String,
            _ => Dyn,
        };
        let accumulator = self.infer(&each.accu_init)?;

        let outer = self.0.len();
        self.0.extend([(each.iter_var.as_str(), element), (&each.accu_var, accumulator)]);
        self.infer(&each.loop_step)?;
        let result = self.infer(&each.result)?;
        self.0.truncate(outer);
        Ok(result)
    }

    fn call(&mut self, node: &'a IdedExpr, call: &'a CallExpr) -> Inferred<'a> {
        let (name, receiver) = library::resolve(call);
        let mut operands = self.infer_all(receiver)?;

        let outer = self.0.len();
        self.0.extend(macros::variables(call).into_iter().map(|name| (name, Dyn)));
        operands.extend(self.infer_all(&call.args)?);
        self.0.truncate(outer);

        let result = match name.starts_with(char::is_alphabetic) {
            true => function(&name, &operands),
            false => operator(&name, &operands),
        };
        result.ok_or_else(|| {
            let mut types: Vec<String> = operands.iter().map(ToString::to_string).collect();
            let receiver = receiver.map(|_| types.remove(0) + ".").unwrap_or_default();
            let types = types.join(", ");
            let message =
                format!("found no matching overload for '{name}' applied to '{receiver}({types})'");
            Mismatch { node, message }
        })
    }
}

/// Returns the result of an operator, or `None` if it does not take these operands.
fn operator<'a>(name: &str, operands: &[Type<'a>]) -> Option<Type<'a>> {
    match (name, operands) {
        (op::LOGICAL_AND | op::LOGICAL_OR | op::LOGICAL_NOT, _) => {
            operands.iter().all(|operand| operand.fits(&Bool)).then_some(Bool)
        }
        (op::CONDITIONAL, [condition, a, b]) => {
            (condition.fits(&Bool) && a.fits(b)).then(|| if a == b { a.clone() } else { Dyn })
        }
        (op::EQUALS | op::NOT_EQUALS, [a, b]) => a.fits(b).then_some(Bool),
        (op::LESS | op::LESS_EQUALS | op::GREATER | op::GREATER_EQUALS, [a, b]) => {
            // Unlike equality, order is defined between different types of numbers.
            let is_alike = a.fits(b) || (a.is_number() && b.is_number());
            (is_alike && a.is_ordered() && b.is_ordered()).then_some(Bool)
        }
        (op::IN, [item, List(element)]) => item.fits(element).then_some(Bool),
        (op::IN, [key, Map(_)]) => key.fits(&Type::String).then_some(Bool),
        (op::IN, [_, collection]) => (*collection == Dyn).then_some(Bool),
        (op::INDEX, [List(element), index]) => index.fits(&Int).then(|| Type::clone(element)),
        (op::INDEX, [Map(value), key]) => key.fits(&Type::String).then(|| Type::clone(value)),
        (op::ADD | op::SUBSTRACT | op::MULTIPLY | op::DIVIDE | op::MODULO, [a, b]) => {
            arithmetic(name, a, b)
        }
        _ => Some(Dyn),
    }
}

fn arithmetic<'a>(name: &str, a: &Type<'a>, b: &Type<'a>) -> Option<Type<'a>> {
    match (name, a, b) {
        (_, Dyn, _) | (_, _, Dyn) => Some(Dyn),
        (op::MODULO, Double, _) => None,
        _ if a.is_number() && a == b => Some(a.clone()),
        (op::ADD, Type::String, Type::String) => Some(Type::String),
        (op::ADD, List(_), List(_)) => a.fits(b).then(|| List(Dyn.into())),
        (op::ADD | op::SUBSTRACT, Duration, Duration) | (op::SUBSTRACT, Timestamp, Timestamp) => {
            Some(Duration)
        }
        (op::ADD | op::SUBSTRACT, Timestamp, Duration) | (op::ADD, Duration, Timestamp) => {
            Some(Timestamp)
        }
        _ => None,
    }
}

/// Returns the result of a function, or `None` if it does not take these operands.
fn function<'a>(name: &str, operands: &[Type<'a>]) -> Option<Type<'a>> {
    let are_strings = operands.iter().all(|operand| operand.fits(&Type::String));
    match (name, operands) {
        ("size", [sized]) => matches!(sized, Dyn | Type::String | List(_) | Map(_)).then_some(Int),
        ("contains" | "startsWith" | "endsWith" | "matches", _) => are_strings.then_some(Bool),
        ("isURL" | "isIP" | "isCIDR" | "isQuantity", _) => are_strings.then_some(Bool),
        ("lowerAscii" | "upperAscii" | "trim" | "find", _) => are_strings.then_some(Type::String),
        ("split", [text, ..]) => text.fits(&Type::String).then(|| List(Type::String.into())),
        ("bool", _) => Some(Bool),
        ("int", _) => Some(Int),
        ("uint", _) => Some(Uint),
        ("double", _) => Some(Double),
        ("string", _) => Some(Type::String),
        ("duration", _) => Some(Duration),
        ("timestamp", _) => Some(Timestamp),
        _ => Some(Dyn),
    }
}
