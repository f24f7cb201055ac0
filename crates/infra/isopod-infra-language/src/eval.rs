//! Evaluates expressions.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use isopod_infra_values::{
    Attributes, Marks, Name, Refinement, Type, Value, convert, quote, unify,
};

use crate::ast::For;
use crate::operators::{get_attribute, get_index, numeric};
use crate::{Diagnostic, Expr, ExprKind, Result, Span, Traversal, type_constraint};

/// The name under which a splat binds its current element; no identifier can collide with it.
const SPLAT_ITEM: &str = "*";

/// Supplies the names and functions that expressions refer to.
pub trait Scope {
    /// Returns the value that the start of a traversal names, and the number of steps that took.
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)>;

    /// Calls a function. `try`, `can` and `convert` belong to the evaluator and never arrive here.
    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError>;

    /// Returns a place for results that depend only on the name `root`, if its value is final.
    fn cache(&self, _root: &str) -> Option<&Cache> {
        None
    }

    /// Returns a name that [`Bindings`] introduced.
    fn bound(&self, _name: &str) -> Option<&Value> {
        None
    }
}

/// The results of splats such as `aws_subnet.a[*].id`. Without it, a block whose instances each
/// pick one element of such a list would take quadratic time.
#[derive(Default)]
pub struct Cache(Mutex<HashMap<usize, (Expr, Value)>>);

impl Cache {
    fn get_or(&self, expr: &Expr, compute: impl FnOnce() -> Result<Value>) -> Result<Value> {
        // The entry keeps the expression alive, so that no other can take its address.
        let key = Arc::as_ptr(&expr.kind).addr();
        let entries = || isopod_base::lock(&self.0);
        if let Some((_, value)) = entries().get(&key) {
            return Ok(value.clone());
        }
        compute().inspect(|value| drop(entries().insert(key, (expr.clone(), value.clone()))))
    }
}

/// The ways a function call fails.
#[derive(Debug)]
pub enum CallError {
    /// There is no such function; holds a suggestion to append.
    Unknown(String),
    /// The argument for the named parameter is missing.
    TooFew(String),
    /// Only this many arguments are accepted.
    TooMany(usize),
    /// The argument at this position, for the named parameter, is invalid for this reason.
    Argument(usize, String, String),
    /// Any other failure.
    Failed(String),
    /// The context allows no calls.
    NotAllowed,
}

/// The scope of constant expressions: no names and no functions.
pub struct Constants;

impl Scope for Constants {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        Err(traversal.span.error("Variables not allowed", "Variables may not be used here."))
    }

    fn call(&self, _: &str, _: Vec<Value>) -> Result<Value, CallError> {
        Err(CallError::NotAllowed)
    }
}

/// A scope with some more names, which hide those of the outer one.
pub struct Bindings<'a>(pub &'a dyn Scope, pub &'a [(&'a str, Value)]);

impl Scope for Bindings<'_> {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        match self.1.iter().find(|(name, _)| **name == *traversal.root) {
            Some((_, value)) => Ok((value.clone(), 0)),
            None => self.0.resolve(traversal),
        }
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        self.0.call(name, arguments)
    }

    fn cache(&self, root: &str) -> Option<&Cache> {
        self.0.cache(root).filter(|_| self.1.iter().all(|(name, _)| *name != root))
    }

    fn bound(&self, wanted: &str) -> Option<&Value> {
        self.1
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, value)| value)
            .or_else(|| self.0.bound(wanted))
    }
}

/// Evaluates an expression. An error lists the values that the failing part refers to.
pub fn evaluate(expr: &Expr, scope: &dyn Scope) -> Result<Value> {
    let explain = |error: Diagnostic, span: &Span| {
        error.at(span).with_values(describe_references(expr, scope))
    };
    Ok(match &*expr.kind {
        ExprKind::Literal(value) => value.clone(),
        ExprKind::Traversal(traversal) => {
            let (mut value, used) = scope.resolve(traversal)?;
            for (index, step) in traversal.steps.iter().enumerate().skip(used) {
                let next = match step.key.as_str() {
                    Some(name) if step.is_attribute => get_attribute(&value, name),
                    _ => get_index(&value, &step.key),
                };
                value = next.map_err(|error| {
                    error
                        .at(&step.span)
                        .with_values(vec![(traversal.prefix(index), describe(&value))])
                })?;
            }
            value
        }
        ExprKind::Attribute(source, name, span) => {
            get_attribute(&evaluate(source, scope)?, name).map_err(|e| explain(e, span))?
        }
        ExprKind::Index(source, key, span) => {
            get_index(&evaluate(source, scope)?, &evaluate(key, scope)?)
                .map_err(|e| explain(e, span))?
        }
        ExprKind::Splat(source, each) => {
            let cache = match &*source.kind {
                ExprKind::Traversal(traversal) if is_path(each) => scope.cache(&traversal.root),
                _ => None,
            };
            let compute = || splat(source, each, scope);
            cache.map_or_else(compute, |cache| cache.get_or(expr, compute))?
        }
        ExprKind::SplatItem => scope.bound(SPLAT_ITEM).cloned().unwrap_or(Value::UNKNOWN),
        ExprKind::Tuple(items) => Value::Tuple(Arc::new(
            items.iter().map(|item| evaluate(item, scope)).collect::<Result<_>>()?,
        )),
        ExprKind::Object(items) => object(items, scope)?,
        ExprKind::Call { name, arguments, expand_last } => {
            call(expr, name, arguments, *expand_last, scope)?
        }
        ExprKind::Not(operand) => {
            let value = self::operand(operand, &Type::Bool, "unary", scope)?;
            truth(value.as_bool().map(|flag| !flag)).marked(value.marks())
        }
        ExprKind::Negate(operand) => {
            let value = self::operand(operand, &Type::Number, "unary", scope)?;
            value
                .as_number()
                .map_or_else(
                    || Value::unknown_not_null(Type::Number),
                    |number| number.negated().into(),
                )
                .marked(value.marks())
        }
        ExprKind::Binary(operator, left, right) => binary(expr, operator, left, right, scope)?,
        ExprKind::Conditional(condition, yes, no) => {
            conditional(expr, condition, [yes, no], scope)?
        }
        ExprKind::For(each) => for_expression(each, scope)?,
        ExprKind::Template(parts) => {
            join(parts.iter().map(|part| Ok((evaluate(part, scope)?, part))), scope)?
        }
        ExprKind::Join(parts) => {
            let value = evaluate(parts, scope)?;
            let text = if value.is_known() {
                join(value.children().map(|part| Ok((part.clone(), parts))), scope)?
            } else {
                Value::unknown_not_null(Type::String)
            };
            text.marked(value.marks())
        }
        ExprKind::Wrapped(inner) => evaluate(inner, scope)?,
        ExprKind::JsonString(text, _) if is_constant(scope) => Value::String(text.clone()),
        ExprKind::JsonString(_, template) => {
            evaluate(template.as_ref().map_err(Clone::clone)?, scope)?
        }
    })
}

/// Where nothing can be referred to, JSON strings are literal text and not templates.
fn is_constant(scope: &dyn Scope) -> bool {
    matches!(scope.call("", Vec::new()), Err(CallError::NotAllowed))
}

/// Evaluates an expression and converts the result, reporting a mismatch under `summary`.
pub fn evaluate_as(expr: &Expr, ty: &Type, summary: &str, scope: &dyn Scope) -> Result<Value> {
    convert(&evaluate(expr, scope)?, ty)
        .map_err(|error| fail(expr, scope, summary, format!("Unsuitable value: {error}.")))
}

fn fail(expr: &Expr, scope: &dyn Scope, summary: &str, detail: impl Into<String>) -> Diagnostic {
    expr.span.error(summary, detail).with_values(describe_references(expr, scope))
}

/// States the value of each reference in an expression, without revealing sensitive ones.
pub fn describe_references(expr: &Expr, scope: &dyn Scope) -> Vec<(String, String)> {
    let described = expr.references().into_iter().filter_map(|traversal| {
        let (value, used) = scope.resolve(traversal).ok()?;
        let value = traversal
            .steps
            .iter()
            .skip(used)
            .try_fold(value, |value, step| get_index(&value, &step.key).ok())?;
        Some((traversal.prefix(usize::MAX), describe(&value)))
    });
    described.collect::<BTreeMap<_, _>>().into_iter().collect()
}

fn describe(value: &Value) -> String {
    let count =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    match value {
        Value::Marked(..) if value.is_sensitive() => "has a sensitive value".into(),
        Value::Marked(..) => "has an ephemeral value".into(),
        Value::Unknown(Type::Dynamic, _) => "will be known only after apply".into(),
        Value::Unknown(ty, _) => format!("is a {}", ty.describe()),
        Value::Null(_) => "is null".into(),
        Value::Bool(flag) => format!("is {flag}"),
        Value::Number(number) => format!("is {number}"),
        Value::String(text) => format!("is {}", quote(text)),
        Value::Object(entries) => match entries.keys().next() {
            None => "is object with no attributes".into(),
            Some(name) if entries.len() == 1 => {
                format!("is object with 1 attribute {}", quote(name))
            }
            _ => format!("is object with {}", count(entries.len(), "attribute")),
        },
        Value::Tuple(items) if !items.is_empty() => {
            format!("is tuple with {}", count(items.len(), "element"))
        }
        _ if value.children().next().is_none() => format!("is empty {}", value.ty().describe()),
        _ => format!(
            "is {} with {}",
            value.ty().describe(),
            count(value.children().count(), "element")
        ),
    }
}

fn truth(known: Option<bool>) -> Value {
    known.map_or_else(|| Value::unknown_not_null(Type::Bool), Value::Bool)
}

fn operand(expr: &Expr, ty: &Type, side: &str, scope: &dyn Scope) -> Result<Value> {
    let value = convert(&evaluate(expr, scope)?, ty).map_err(|error| {
        fail(
            expr,
            scope,
            "Invalid operand",
            format!("Unsuitable value for {side} operand: {error}."),
        )
    })?;
    if value.is_null() {
        Err(fail(
            expr,
            scope,
            "Operation failed",
            "Error during operation: argument must not be null.",
        ))
    } else {
        Ok(value)
    }
}

fn binary(
    whole: &Expr,
    operator: &str,
    left: &Expr,
    right: &Expr,
    scope: &dyn Scope,
) -> Result<Value> {
    match operator {
        "==" | "!=" => {
            let a = evaluate(left, scope)?;
            let b = evaluate(right, scope)?;
            // Whether a value is null tells nothing about the secrets inside it.
            let marks = if a.is_null() || b.is_null() {
                a.marks() | b.marks()
            } else {
                a.deep_marks() | b.deep_marks()
            };
            Ok(truth(a.equals(&b).map(|same| same == (operator == "=="))).marked(marks))
        }
        "&&" | "||" => {
            // An operand that decides the result hides errors and unknowns in the other one.
            let decisive = operator == "||";
            let a = operand(left, &Type::Bool, "left", scope);
            let b = operand(right, &Type::Bool, "right", scope);
            let marks = a.iter().chain(&b).fold(Marks::NONE, |marks, value| marks | value.marks());
            if a.iter().chain(&b).any(|value| value.as_bool() == Some(decisive)) {
                return Ok(Value::Bool(decisive).marked(marks));
            }
            Ok(truth(if a?.is_known() { b?.as_bool() } else { None }).marked(marks))
        }
        _ => {
            let a = operand(left, &Type::Number, "left", scope)?;
            let b = operand(right, &Type::Number, "right", scope)?;
            let result = numeric(operator, &a, &b).ok_or_else(|| {
                fail(
                    whole,
                    scope,
                    "Operation failed",
                    "Error during operation: the result is not a number.",
                )
            })?;
            Ok(result.marked(a.marks() | b.marks()))
        }
    }
}

fn conditional(
    whole: &Expr,
    condition: &Expr,
    branches: [&Expr; 2],
    scope: &dyn Scope,
) -> Result<Value> {
    let test = evaluate(condition, scope)?;
    if test.is_null() {
        return Err(fail(
            condition,
            scope,
            "Null condition",
            "The condition value is null. Conditions must either be true or false.",
        ));
    }
    let test = convert(&test, &Type::Bool).map_err(|_| {
        fail(
            condition,
            scope,
            "Incorrect condition type",
            "The condition expression must be of type bool.",
        )
    })?;
    // Both branches decide the type, but only the chosen one may fail.
    let [yes, no] = branches.map(|branch| evaluate(branch, scope));
    let a = yes.as_ref().unwrap_or(&Value::UNKNOWN);
    let b = no.as_ref().unwrap_or(&Value::UNKNOWN);
    let types = [a.ty(), b.ty()];
    let inconsistent = |why: String| {
        fail(
            whole,
            scope,
            "Inconsistent conditional result types",
            format!("The true and false result expressions must have consistent types. {why}."),
        )
    };
    let undecided = [a, b].iter().any(|value| *value.bare() == Value::UNKNOWN);
    let ty = if undecided {
        Type::Dynamic
    } else {
        unify(&types).ok_or_else(|| {
            inconsistent(format!(
                "The 'true' value is {}, but the 'false' value is {}",
                types[0].describe(),
                types[1].describe()
            ))
        })?
    };
    let marks = test.marks() | a.marks() | b.marks();
    let chosen = match test.as_bool() {
        Some(true) => yes?,
        Some(false) => no?,
        None if a.is_null() && b.is_null() => Value::Null(ty.clone()),
        None if a.may_be_null() || b.may_be_null() => Value::unknown(ty.clone()),
        None => either(a, b, &ty),
    };
    Ok(convert(&chosen, &ty).map_err(|error| inconsistent(error.to_string()))?.marked(marks))
}

/// Returns what is known of a value that will be one of two, neither of which is null.
fn either(a: &Value, b: &Value, ty: &Type) -> Value {
    let at_least = |minimum| {
        let refinement = Refinement { not_null: true, minimum, prefix: String::new() };
        Value::Unknown(ty.clone(), Some(refinement.into()))
    };
    let least = |value: &Value| {
        let number = value.as_number().cloned().or_else(|| value.minimum())?;
        Value::Number(number.floor()).as_i64()
    };

    match (a.bare(), b.bare()) {
        (Value::Number(x), Value::Number(y)) if x == y => a.bare().clone(),
        (Value::List(element, x), Value::List(other, y))
            if element == other && x.len() == y.len() =>
        {
            Value::list(element, vec![Value::unknown(element.clone()); x.len()])
        }
        (Value::Set(element, x), Value::Set(other, y))
            if element == other && x.len() == y.len() && x.len() <= 1 =>
        {
            Value::set(element, vec![Value::unknown(element.clone()); x.len()])
        }
        (a @ (Value::List(..) | Value::Set(..) | Value::Map(..)), b) if a.ty() == b.ty() => {
            let [x, y] = [a, b].map(|value| value.children().count());
            // Unknown elements of a set may turn out equal.
            let is_exact =
                !matches!(ty, Type::Set(_)) || (a.is_wholly_known() && b.is_wholly_known());
            at_least(Some(x.min(y).min(if is_exact { usize::MAX } else { 1 }) as i64))
        }
        _ if *ty == Type::Number => at_least(least(a).zip(least(b)).map(|(x, y)| x.min(y))),
        _ => Value::unknown_not_null(ty.clone()),
    }
}

fn join<'a>(
    parts: impl Iterator<Item = Result<(Value, &'a Expr)>>,
    scope: &dyn Scope,
) -> Result<Value> {
    const INVALID: &str = "Invalid template interpolation value";
    let mut text = String::new();
    let mut marks = Marks::NONE;
    let mut known = true;
    for part in parts {
        let (value, expr) = part?;
        if value.is_null() {
            return Err(fail(
                expr,
                scope,
                INVALID,
                "The expression result is null. Cannot include a null value in a string template.",
            ));
        }
        let value = convert(&value, &Type::String).map_err(|error| {
            fail(
                expr,
                scope,
                INVALID,
                format!("Cannot include the given value in a string template: {error}."),
            )
        })?;
        marks |= value.marks();
        known &= value.is_known();
        text.extend(value.as_str().filter(|_| known));
    }
    if known {
        return Ok(Value::from(text).marked(marks));
    }
    // A final letter could still combine with an accent that follows it.
    if text.ends_with(char::is_alphanumeric) {
        text.pop();
    }
    Ok(Value::Unknown(
        Type::String,
        Some(Arc::new(Refinement { not_null: true, prefix: text, minimum: None })),
    )
    .marked(marks))
}

fn object_key(expr: &Expr, scope: &dyn Scope, marks: &mut Marks) -> Result<Option<Name>> {
    let key = evaluate(expr, scope)?;
    if key.is_null() {
        return Err(fail(expr, scope, "Null value as key", "Can't use a null value as a key."));
    }
    let key = convert(&key, &Type::String).map_err(|error| {
        fail(expr, scope, "Incorrect key type", format!("Can't use this value as a key: {error}."))
    })?;
    *marks |= key.marks();
    Ok(match key.bare() {
        Value::String(name) => Some(name.clone()),
        _ => None,
    })
}

fn object(items: &[(Expr, Expr)], scope: &dyn Scope) -> Result<Value> {
    let mut attributes = Attributes::new();
    let mut marks = Marks::NONE;
    let mut known = true;
    for (key, value) in items {
        let key = object_key(key, scope, &mut marks)?;
        let value = evaluate(value, scope)?;
        known &= key.is_some();
        attributes.extend(key.map(|key| (key, value)));
    }
    Ok(if known { Value::Object(Arc::new(attributes)) } else { Value::UNKNOWN }.marked(marks))
}

fn for_expression(each: &For, outer: &dyn Scope) -> Result<Value> {
    let collection = evaluate(&each.collection, outer)?;
    match iterate(each, &collection, Marks::NONE, outer) {
        // The elements of a marked collection are bound without marks, so the error may reveal them.
        Err(_) if collection.marks() != Marks::NONE => {
            iterate(each, &collection, collection.marks(), outer)
        }
        result => result,
    }
}

fn iterate(
    each: &For,
    collection: &Value,
    element_marks: Marks,
    outer: &dyn Scope,
) -> Result<Value> {
    let mut marks = collection.marks();
    let entries = match collection.bare() {
        Value::Null(_) => {
            return Err(fail(
                &each.collection,
                outer,
                "Iteration over null value",
                "A null value cannot be used as the collection in a 'for' expression.",
            ));
        }
        Value::Unknown(ty, _) if !ty.is_primitive() => return Ok(Value::UNKNOWN.marked(marks)),
        other => other.entries().ok_or_else(|| {
            fail(
                &each.collection,
                outer,
                "Iteration over non-iterable value",
                format!(
                    "A value of type {} cannot be used as the collection in a 'for' expression.",
                    other.ty().describe()
                ),
            )
        })?,
    };
    let (mut items, mut groups, mut known) =
        (Vec::new(), BTreeMap::<Name, Vec<Value>>::new(), true);
    for (key, item) in entries {
        let names = [
            (&*each.value_name, item.marked(element_marks)),
            (each.key_name.as_deref().unwrap_or_default(), key.marked(element_marks)),
        ];
        let scope = Bindings(outer, &names);
        if let Some(condition) = &each.condition {
            let include = evaluate_as(condition, &Type::Bool, "Invalid 'for' condition", &scope)?;
            if include.is_null() {
                return Err(fail(
                    condition,
                    &scope,
                    "Condition is null",
                    "The value of the 'if' clause must not be null.",
                ));
            }
            marks |= include.marks();
            known &= include.is_known();
            if include.as_bool() != Some(true) {
                continue;
            }
        }
        let Some(key_expr) = &each.key else {
            items.push(evaluate(&each.value, &scope)?);
            continue;
        };
        let Some(key) = object_key(key_expr, &scope, &mut marks)? else {
            known = false;
            continue;
        };
        if !each.group && groups.contains_key(&key) {
            let shown = if marks == Marks::NONE { quote(&key) } else { "(sensitive value)".into() };
            return Err(key_expr.span.error(
                "Duplicate object key",
                format!(
                    "Two different items produced the key {shown} in this 'for' expression. If \
                     duplicates are expected, use the ellipsis (...) after the value expression \
                     to enable grouping by key."
                ),
            ));
        }
        groups.entry(key).or_default().push(evaluate(&each.value, &scope)?);
    }
    let result = match each.key {
        _ if !known => Value::UNKNOWN,
        None => Value::tuple(items),
        Some(_) => Value::object(groups.into_iter().map(|(key, mut group)| {
            (key, if each.group { Value::tuple(group) } else { group.remove(0) })
        })),
    };
    Ok(result.marked(marks))
}

/// Tells whether the steps of a splat are only attributes and constant indexes.
fn is_path(steps: &Expr) -> bool {
    match &*steps.kind {
        ExprKind::Attribute(before, ..) => is_path(before),
        ExprKind::Index(before, key, _) => {
            matches!(*key.kind, ExprKind::Literal(_)) && is_path(before)
        }
        other => matches!(other, ExprKind::SplatItem),
    }
}

fn splat(source: &Expr, each: &Expr, scope: &dyn Scope) -> Result<Value> {
    let value = evaluate(source, scope)?;
    let apply = |item: &Value| evaluate(each, &Bindings(scope, &[(SPLAT_ITEM, item.clone())]));
    let all = |items: &[Value]| items.iter().map(apply).collect::<Result<Vec<_>>>();
    let result_type =
        |element: &Type| apply(&Value::unknown(element.clone())).map(|result| result.ty());
    let result = match value.bare() {
        Value::Null(ty) if ty.is_sequence() => {
            return Err(fail(
                source,
                scope,
                "Splat of null value",
                "Splat expressions (with the * symbol) cannot be applied to null sequences.",
            ));
        }
        Value::Null(_) => Value::tuple([]),
        Value::Unknown(Type::List(element) | Type::Set(element), _) => {
            Value::unknown_not_null(Type::list(result_type(element)?))
        }
        Value::Unknown(ty, _) if ty.is_sequence() || value.may_be_null() => Value::UNKNOWN,
        Value::List(element, items) | Value::Set(element, items) if items.is_empty() => {
            Value::list(&result_type(element)?, Vec::new())
        }
        Value::List(_, items) | Value::Set(_, items) => Value::list(&Type::Dynamic, all(items)?),
        Value::Tuple(items) => Value::tuple(all(items)?),
        single => Value::tuple([apply(single)?]),
    };
    Ok(result.marked(value.marks()))
}

fn call(
    whole: &Expr,
    name: &str,
    arguments: &[Expr],
    expand_last: bool,
    scope: &dyn Scope,
) -> Result<Value> {
    match (name.strip_prefix("core::").unwrap_or(name), arguments) {
        ("try" | "can" | "convert", _) if is_constant(scope) => {}
        ("can", [only]) => {
            return Ok(truth(
                evaluate(only, scope)
                    .map_or(Some(false), |value| value.is_wholly_known().then_some(true)),
            ));
        }
        ("try", [_, ..]) => return first_success(whole, arguments, scope),
        ("convert", [value, ty]) => {
            return convert(&evaluate(value, scope)?, &type_constraint(ty)?).map_err(|why| {
                let detail = format!("Invalid value for \"value\" parameter: {why}.");
                fail(value, scope, "Invalid function argument", detail)
            });
        }
        _ => {}
    }
    let mut values =
        arguments.iter().map(|argument| evaluate(argument, scope)).collect::<Result<Vec<_>>>()?;
    if let Some(last) = values.pop_if(|_| expand_last) {
        if !last.is_known() {
            return Ok(Value::UNKNOWN.marked(last.marks()));
        }
        let items = last.items().ok_or_else(|| {
            fail(
                whole,
                scope,
                "Invalid expanding argument value",
                "The expanding argument (indicated by ...) must be of a tuple, list, or set type.",
            )
        })?;
        values.extend(items.iter().map(|item| item.clone().marked(last.marks())));
    }
    scope.call(name, values).map_err(|error| match error {
        CallError::NotAllowed => {
            whole.span.error("Function calls not allowed", "Functions may not be called here.")
        }
        CallError::Unknown(hint) => whole.span.error(
            "Call to unknown function",
            format!("There is no function named \"{name}\".{hint}"),
        ),
        CallError::TooFew(parameter) => whole.span.error(
            "Not enough function arguments",
            format!("Function \"{name}\" is missing a value for \"{parameter}\"."),
        ),
        CallError::TooMany(count) => whole.span.error(
            "Too many function arguments",
            format!("Function \"{name}\" expects only {count} argument(s)."),
        ),
        CallError::Argument(index, parameter, why) => fail(
            arguments.get(index).unwrap_or(whole),
            scope,
            "Invalid function argument",
            format!("Invalid value for \"{parameter}\" parameter: {why}."),
        ),
        CallError::Failed(why) => fail(
            whole,
            scope,
            "Error in function call",
            format!("Call to function \"{name}\" failed: {why}."),
        ),
    })
}

fn first_success(whole: &Expr, arguments: &[Expr], scope: &dyn Scope) -> Result<Value> {
    let mut errors = Vec::new();
    for argument in arguments {
        match evaluate(argument, scope) {
            Ok(value) if value.is_wholly_known() => return Ok(value),
            // The argument may yet fail once its unknown parts are known.
            Ok(_) => return Ok(Value::UNKNOWN),
            Err(error) => errors.push(error),
        }
    }
    let reasons: String =
        errors.iter().map(|error| format!("\n- {}\n  {}", error.summary, error.detail)).collect();
    Err(fail(
        whole,
        scope,
        "Error in function call",
        format!(
            "Call to function \"try\" failed: no expression succeeded:{reasons}\n\nAt least one \
             expression must produce a successful result."
        ),
    ))
}
