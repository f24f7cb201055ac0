//! Compilation: parsing, and the checks of names, of a schema's fields and of depth.

use cel::common::ast::{CallExpr, EntryExpr, Expr, IdedExpr, LiteralValue, SourceInfo, StructExpr};
use serde_json::Value as Json;

use crate::value::unescape;
use crate::{Error, Result, library, macros, mutation, types};

const LENGTH_MAX: usize = 100_000;
const DEPTH_MAX: usize = 250;
pub(crate) const TYPE_NAMES: &str = "bool int uint double string bytes list map null_type type optional_type \
    google.protobuf.Duration google.protobuf.Timestamp";

/// A compiled expression.
#[derive(Debug)]
pub struct Program {
    pub(crate) root: IdedExpr,
    /// The variables that the expression refers to.
    used: Vec<String>,
    /// The OpenAPI type of the result, if it is known.
    result_type: Option<String>,
}

/// The variant of the language that an expression is compiled for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Plain,
    /// With a check of the operands' types.
    Typed,
    /// With the literals and the function of [`mutation`].
    Mutation,
}

impl Program {
    /// Compiles an expression over variables, each with its OpenAPI schema or null.
    pub fn compile(source: &str, variables: &[(&str, &Json)]) -> Result<Self> {
        Self::build(source, variables, Dialect::Plain)
    }

    /// Like [`Self::compile`], but also checks the types of operands, as far as the schemas give them.
    pub fn compile_typed(source: &str, variables: &[(&str, &Json)]) -> Result<Self> {
        Self::build(source, variables, Dialect::Typed)
    }

    /// Compiles a policy's mutation, which may use `Object{}`, `JSONPatch{}` and `jsonpatch.escapeKey`.
    pub fn compile_mutation(source: &str, variables: &[(&str, &Json)]) -> Result<Self> {
        Self::build(source, variables, Dialect::Mutation)
    }

    /// Returns the CEL type of the result, if the expression is a literal.
    pub fn literal_type(&self) -> Option<String> {
        literal_type(&self.root)
    }

    /// Checks only the syntax, for an expression that another program evaluates.
    pub fn check_syntax(source: &str) -> Result<()> {
        parse(source).map(drop)
    }

    fn build(source: &str, variables: &[(&str, &Json)], dialect: Dialect) -> Result<Self> {
        let (root, positions) = parse(source)?;
        let mut checker =
            Checker { dialect, positions: &positions, scope: variables.to_vec(), used: Vec::new() };
        let schema = checker.check(&root, 0)?;
        let result_type = match &root.expr {
            _ if dialect == Dialect::Typed => types::infer(&root, variables)
                .map_err(|mismatch| checker.error(mismatch.node, mismatch.message))?
                .openapi_name(),
            Expr::Literal(LiteralValue::String(_)) => Some("string"),
            Expr::Literal(LiteralValue::Int(_)) => Some("integer"),
            Expr::Literal(LiteralValue::Boolean(_)) => Some("boolean"),
            Expr::List(_) => Some("array"),
            _ => schema["type"].as_str(),
        };

        let result_type = result_type.map(String::from);
        let used = checker.used;
        Ok(Self { root, used, result_type })
    }

    /// Whether the expression refers to a variable.
    pub fn uses(&self, variable: &str) -> bool {
        self.used.iter().any(|name| name == variable)
    }

    /// Returns whether the result may have the OpenAPI type `expected`, which is true if its type is
    /// unknown. Only [`Self::compile_typed`] infers the type of more than literals and fields.
    pub fn may_return(&self, expected: &str) -> bool {
        self.result_type.as_ref().is_none_or(|own| own == expected)
    }
}

fn parse(source: &str) -> Result<(IdedExpr, SourceInfo)> {
    if source.len() > LENGTH_MAX {
        return Err(Error::Compile(format!("the expression is longer than {LENGTH_MAX} bytes")));
    }

    let parser =
        cel::parser::Parser::new().enable_optional_syntax(true).enable_ident_escape_syntax(true);
    parser.parse_with_source_info(source).map_err(|errors| {
        let first = errors.errors.first().map(ToString::to_string).unwrap_or_default();
        // The quoted source is indented by one space, as in the messages of `Checker::error`.
        Error::Compile(first.replace("\n|", "\n |"))
    })
}

/// Returns the type of a literal. A list or a map has the type of its first element.
fn literal_type(node: &IdedExpr) -> Option<String> {
    Some(match &node.expr {
        Expr::Literal(value) => crate::evaluate::literal(value).type_name().into(),
        Expr::Struct(literal) => literal.type_name.clone(),
        Expr::List(list) => match list.elements.first() {
            Some(first) => format!("list({})", literal_type(first)?),
            None => "list(dyn)".into(),
        },
        Expr::Map(map) => match map.entries.first().map(|entry| &entry.expr) {
            Some(EntryExpr::MapEntry(first)) => {
                format!("map({}, {})", literal_type(&first.key)?, literal_type(&first.value)?)
            }
            _ => "map(dyn, dyn)".into(),
        },
        _ => return None,
    })
}

struct Checker<'a> {
    dialect: Dialect,
    positions: &'a SourceInfo,
    /// The visible variables with their schemas, innermost last.
    scope: Vec<(&'a str, &'a Json)>,
    used: Vec<String>,
}

impl<'a> Checker<'a> {
    /// Returns the schema of an expression's value, or null if it is not known.
    fn check(&mut self, node: &'a IdedExpr, depth: usize) -> Result<&'a Json> {
        if depth > DEPTH_MAX {
            return Err(
                self.error(node, format!("expression recursion limit exceeded: {DEPTH_MAX}"))
            );
        }

        let depth = depth + 1;
        match &node.expr {
            Expr::Ident(name) => match self.scope.iter().rfind(|(own, _)| own == name) {
                Some((_, schema)) => {
                    self.used.push(name.clone());
                    return Ok(schema);
                }
                None if type_constant(node).is_some() => {}
                None => return Err(self.undeclared(node, name)),
            },
            Expr::Select(_) if type_constant(node).is_some() => {}
            Expr::Select(select) => {
                let parent = self.check(&select.operand, depth)?;
                let field = field_schema(parent, &select.field);
                let field = field.ok_or_else(|| {
                    self.error(node, format!("undefined field '{}'", select.field))
                })?;
                // `has(a.b)` is a bool, whatever the field's schema.
                return Ok(if select.test { &Json::Null } else { field });
            }
            Expr::Call(call) => self.call(node, call, depth)?,
            Expr::Comprehension(each) => {
                let range = self.check(&each.iter_range, depth)?;
                let outer = self.scope.len();
                self.scope.extend([
                    (each.iter_var.as_str(), &range["items"]),
                    (&each.accu_var, &Json::Null),
                ]);
                self.all([&each.accu_init, &each.loop_cond, &each.loop_step, &each.result], depth)?;
                self.scope.truncate(outer);
            }
            Expr::List(list) => self.all(&list.elements, depth)?,
            Expr::Map(map) => {
                for entry in &map.entries {
                    if let EntryExpr::MapEntry(entry) = &entry.expr {
                        self.all([&entry.key, &entry.value], depth)?;
                    }
                }
            }
            Expr::Struct(literal) => self.fields(node, literal, depth)?,
            Expr::Literal(_) | Expr::Unspecified => {}
        }
        Ok(&Json::Null)
    }

    fn all(&mut self, nodes: impl IntoIterator<Item = &'a IdedExpr>, depth: usize) -> Result<()> {
        nodes.into_iter().try_for_each(|node| self.check(node, depth).map(drop))
    }

    fn fields(&mut self, node: &'a IdedExpr, literal: &'a StructExpr, depth: usize) -> Result<()> {
        if self.dialect != Dialect::Mutation || !mutation::is_type(&literal.type_name) {
            return Err(self.undeclared(node, &literal.type_name));
        }

        for entry in &literal.entries {
            let EntryExpr::StructField(entry) = &entry.expr else { continue };
            if !mutation::has_field(&literal.type_name, &entry.field) {
                return Err(self.error(node, format!("undefined field '{}'", entry.field)));
            }
            self.check(&entry.value, depth)?;
        }
        Ok(())
    }

    fn call(&mut self, node: &'a IdedExpr, call: &'a CallExpr, depth: usize) -> Result<()> {
        let (name, target) = library::resolve(call);
        if name == mutation::ESCAPE_KEY && self.dialect != Dialect::Mutation {
            return Err(self.undeclared(call.target.as_deref().unwrap_or(node), "jsonpatch"));
        }

        self.all(target, depth)?;
        let variables = macros::variables(call);
        let outer = self.scope.len();
        let is_operator = !name.starts_with(char::is_alphabetic);
        if variables.is_empty() && !is_operator && !library::exists(&name) {
            return Err(self.undeclared(node, &name));
        }
        self.scope.extend(variables.iter().map(|name| (*name, &Json::Null)));
        self.all(&call.args, depth)?;
        self.scope.truncate(outer);
        Ok(())
    }

    fn undeclared(&self, node: &IdedExpr, name: &str) -> Error {
        self.error(node, format!("undeclared reference to '{name}' (in container '')"))
    }

    /// Returns an error in cel-go's format: the position, the line of source and a caret.
    fn error(&self, node: &IdedExpr, message: String) -> Error {
        let source = &self.positions.source;
        let offset = self.positions.offset_for(node.id).map_or(0, |(start, _)| start);
        let before = source.get(..offset as usize).unwrap_or_default();
        let row = before.matches('\n').count();
        let column = before.chars().rev().take_while(|c| *c != '\n').count();
        let line = source.lines().nth(row).unwrap_or_default();
        let dots = ".".repeat(column);
        Error::Compile(format!(
            "ERROR: <input>:{}:{}: {message}\n | {line}\n | {dots}^",
            row + 1,
            column + 1
        ))
    }
}

/// Returns the schema of a field; `None` if the parent is known not to have it.
pub(crate) fn field_schema<'a>(parent: &'a Json, field: &str) -> Option<&'a Json> {
    // A resource has these fields even if its schema does not declare them.
    let is_implicit = matches!(field, "apiVersion" | "kind" | "metadata");
    match parent.get("properties") {
        Some(_) if is_implicit => Some(&Json::Null),
        Some(properties) => properties.get(&*unescape(field)).or(properties.get(field)),
        None if has_no_members(parent) => is_implicit.then_some(&Json::Null),
        None => Some(&parent["additionalProperties"]),
    }
}

/// Returns whether pruning leaves an object without `properties` empty.
fn has_no_members(schema: &Json) -> bool {
    schema["type"] == "object"
        && schema["additionalProperties"].is_null()
        && schema["x-kubernetes-preserve-unknown-fields"] != true
}

/// Returns the type that a name stands for, such as `int` or `google.protobuf.Duration`.
pub(crate) fn type_constant(node: &IdedExpr) -> Option<&'static str> {
    let name = match &node.expr {
        Expr::Ident(name) => name.clone(),
        Expr::Select(last) => match &last.operand.expr {
            Expr::Select(middle)
                if middle.field == "protobuf"
                    && middle.operand.expr == Expr::Ident("google".into()) =>
            {
                format!("google.protobuf.{}", last.field)
            }
            _ => return None,
        },
        _ => return None,
    };
    TYPE_NAMES.split_whitespace().find(|own| *own == name)
}
