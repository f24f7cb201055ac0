//! The interpreter, and the budget that bounds its time and memory.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use cel::common::ast::{
    CallExpr, EntryExpr, Expr, IdedExpr, ListExpr, LiteralValue, MapExpr, SelectExpr, operators,
};
use serde_json::Value as Json;

use crate::check::type_constant;
use crate::{Error, Program, Result, Value, fail, library, macros};

/// The budget of one expression. A unit is about one node, one element or ten bytes. Kubernetes'
/// units are coarser, so this is three times its limit.
const EXPRESSION_COST_MAX: usize = 3_000_000;
/// The budget of all expressions in one evaluator, which is the same number as in Kubernetes.
const TOTAL_COST_MAX: usize = 10_000_000;
/// The deepest nesting of a variable's value. Each variable could otherwise wrap the one before.
const VARIABLE_DEPTH_MAX: usize = 64;

/// Answers the spec of a SubjectAccessReview with its status. Without `user`, it asks about the
/// request's user.
pub type Authorizer<'a> = &'a dyn Fn(&Json) -> Json;

/// Variables and a budget, for the expressions of one request.
#[derive(Default)]
pub struct Evaluator<'a> {
    pub(crate) scope: Vec<(&'a str, Result<Value<'a>>)>,
    /// The members of `variables`. A failure counts only where the variable is used.
    defined: HashMap<&'a str, Result<Value<'a>>>,
    pub(crate) authorizer: Option<Authorizer<'a>>,
    pub(crate) patterns: HashMap<String, Rc<regex::Regex>>,
    spent: usize,
    limit: usize,
}

impl<'a> Evaluator<'a> {
    /// Returns an evaluator without variables.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a variable.
    pub fn bind(&mut self, name: &'a str, value: Value<'a>) {
        self.scope.retain(|(own, _)| *own != name);
        self.scope.push((name, Ok(value)));
    }

    /// Sets the function behind [`Value::authorizer`].
    pub fn set_authorizer(&mut self, authorizer: Authorizer<'a>) {
        self.authorizer = Some(authorizer);
    }

    /// Makes an expression's result available as `variables.NAME`.
    pub fn define(&mut self, name: &'a str, program: &'a Program) {
        let result = self
            .run(program)
            .and_then(|value| self.traverse(&value, VARIABLE_DEPTH_MAX).map(|()| value));
        self.defined.insert(name, result);
    }

    /// Evaluates an expression.
    pub fn run(&mut self, program: &'a Program) -> Result<Value<'a>> {
        self.limit = TOTAL_COST_MAX.min(self.spent.saturating_add(EXPRESSION_COST_MAX));
        let result = self.evaluate(&program.root);
        // `||` and `&&` can swallow an error, so the budget is checked once more.
        self.charge(0).and(result)
    }

    /// Evaluates a condition.
    pub fn test(&mut self, program: &'a Program) -> Result<bool> {
        match self.run(program)? {
            Value::Bool(holds) => Ok(holds),
            other => fail(format!("expected a bool, but got {}", other.type_name())),
        }
    }

    pub(crate) fn charge(&mut self, cost: usize) -> Result<()> {
        self.spent = self.spent.saturating_add(cost);
        if self.spent > self.limit { Err(Error::Cost) } else { Ok(()) }
    }

    /// Charges for all that a value holds, before a function reads or copies it.
    pub(crate) fn traverse(&mut self, value: &Value<'a>, depth_max: usize) -> Result<()> {
        self.charge(1 + value.weight())?;
        let depth_max = depth_max.checked_sub(1).ok_or(Error::Cost)?;
        match value {
            Value::List(items, _) => {
                items.iter().try_for_each(|item| self.traverse(item, depth_max))
            }
            Value::Map(map) => map.values().try_for_each(|item| self.traverse(item, depth_max)),
            Value::Optional(Some(inner)) => self.traverse(inner, depth_max),
            _ => Ok(()),
        }
    }

    pub(crate) fn evaluate(&mut self, node: &'a IdedExpr) -> Result<Value<'a>> {
        self.charge(1)?;
        let constant = || type_constant(node).map(|name| Value::Opaque("type", name.into()));
        match &node.expr {
            Expr::Literal(value) => Ok(literal(value)),
            Expr::Ident(name) => match self.scope.iter().rfind(|(own, _)| own == name) {
                Some((_, value)) => value.clone(),
                None => {
                    constant().map_or_else(|| fail(format!("no such attribute(s): {name}")), Ok)
                }
            },
            Expr::Select(select) => constant().map_or_else(|| self.select(select), Ok),
            Expr::Call(call) => self.call(call),
            Expr::Comprehension(each) => self.comprehension(each),
            Expr::List(list) => self.list(list),
            Expr::Map(map) => self.map(map),
            Expr::Struct(literal) => self.construct(literal),
            Expr::Unspecified => Err(Error::Overload),
        }
    }

    pub(crate) fn condition(&mut self, node: &'a IdedExpr) -> Result<bool> {
        if let Value::Bool(holds) = self.evaluate(node)? { Ok(holds) } else { Err(Error::Overload) }
    }

    fn select(&mut self, select: &'a SelectExpr) -> Result<Value<'a>> {
        if matches!(&select.operand.expr, Expr::Ident(name) if name == "variables")
            && let Some(result) = self.defined.get(select.field.as_str())
        {
            return if select.test { Ok(Value::Bool(true)) } else { result.clone() };
        }

        let parent = self.evaluate(&select.operand)?;
        let key = Value::text(select.field.as_str());
        match parent {
            Value::Check(_) if select.field == "requestResource" => self.request_resource(),
            Value::Null if select.test => Ok(Value::Bool(false)),
            Value::Null => fail(format!("no such key: {}", select.field)),
            _ if select.test => Ok(Value::Bool(matches!(
                self.index(&parent, &key, true)?,
                Value::Optional(Some(_))
            ))),
            _ => self.index(&parent, &key, false),
        }
    }

    fn request_resource(&self) -> Result<Value<'a>> {
        let found = self.scope.iter().find(|(name, _)| *name == "authorizer.requestResource");
        found.map_or(Err(Error::Overload), |(_, value)| value.clone())
    }

    /// Evaluates a call. The operators here do not evaluate all their operands first.
    fn call(&mut self, call: &'a CallExpr) -> Result<Value<'a>> {
        match (call.func_name.as_str(), &call.args[..]) {
            (operators::LOGICAL_AND, [left, right]) => self.short_circuit(left, right, false),
            (operators::LOGICAL_OR, [left, right]) => self.short_circuit(left, right, true),
            (operators::CONDITIONAL, [condition, then, otherwise]) => {
                let branch = if self.condition(condition)? { then } else { otherwise };
                self.evaluate(branch)
            }
            (operators::NOT_STRICTLY_FALSE, [value]) => {
                Ok(Value::Bool(self.condition(value) != Ok(false)))
            }
            (operators::ADD, [left, right]) if is_accumulator(left) => self.accumulate(right),
            _ => self.call_library(call),
        }
    }

    /// Evaluates `||`, for which true is `decisive`, or `&&`, for which false is. A decisive operand
    /// on either side gives the result, even if the other operand fails.
    fn short_circuit(
        &mut self,
        left: &'a IdedExpr,
        right: &'a IdedExpr,
        decisive: bool,
    ) -> Result<Value<'a>> {
        let left = self.condition(left);
        if left == Ok(decisive) {
            return Ok(Value::Bool(decisive));
        }
        let right = self.condition(right);
        if right == Ok(decisive) {
            return Ok(Value::Bool(decisive));
        }
        left.and(right).map(Value::Bool)
    }

    /// Evaluates a macro, a function or an ordinary operator.
    fn call_library(&mut self, call: &'a CallExpr) -> Result<Value<'a>> {
        let (name, target) = library::resolve(call);
        let mut arguments: Vec<_> =
            target.map(|target| self.evaluate(target)).transpose()?.into_iter().collect();

        // A macro evaluates its own arguments, and an optional with a value needs no fallback.
        match (&*name, &arguments[..]) {
            (_, [range]) if !macros::variables(call).is_empty() => return self.expand(call, range),
            ("or", [Value::Optional(Some(_))]) => return Ok(arguments.remove(0)),
            ("orValue", [Value::Optional(Some(value))]) => return Ok(Value::clone(value)),
            _ => {}
        }

        for argument in &call.args {
            arguments.push(self.evaluate(argument)?);
        }
        // The parser gives operators names such as `_+_` and `@in`.
        if name.starts_with(char::is_alphabetic) {
            self.function(&name, &arguments)
        } else {
            self.operator(&name, &arguments)
        }
    }

    /// Evaluates an element that `?` may mark as optional.
    pub(crate) fn element(
        &mut self,
        node: &'a IdedExpr,
        is_optional: bool,
    ) -> Result<Option<Value<'a>>> {
        match self.evaluate(node)? {
            value if !is_optional => Ok(Some(value)),
            Value::Optional(value) => Ok(value.as_deref().cloned()),
            _ => Err(Error::Overload),
        }
    }

    fn list(&mut self, list: &'a ListExpr) -> Result<Value<'a>> {
        let mut items = Vec::new();
        for (index, node) in list.elements.iter().enumerate() {
            items.extend(self.element(node, list.optional_indices.binary_search(&index).is_ok())?);
        }
        Ok(Value::list(items))
    }

    fn map(&mut self, map: &'a MapExpr) -> Result<Value<'a>> {
        let mut entries = BTreeMap::new();
        for entry in &map.entries {
            let EntryExpr::MapEntry(entry) = &entry.expr else { return Err(Error::Overload) };
            let key = self.evaluate(&entry.key)?;
            self.charge(10 + key.weight())?;
            if let Some(value) = self.element(&entry.value, entry.optional)? {
                entries.insert(key.key()?, value);
            }
        }
        Ok(Value::Map(Rc::new(entries)))
    }
}

/// Returns whether a node is the accumulator of an expanded macro, such as `map`. The parser starts
/// its name with `@`, which no identifier in the source can.
fn is_accumulator(node: &IdedExpr) -> bool {
    matches!(&node.expr, Expr::Ident(name) if name.starts_with('@'))
}

pub(crate) fn literal(value: &LiteralValue) -> Value<'_> {
    match value {
        LiteralValue::Null => Value::Null,
        LiteralValue::Boolean(value) => Value::Bool(*value.inner()),
        LiteralValue::Int(value) => Value::Int(*value.inner()),
        LiteralValue::UInt(value) => Value::Uint(*value.inner()),
        LiteralValue::Double(value) => Value::Double(*value.inner()),
        LiteralValue::String(text) => Value::text(text.inner()),
        LiteralValue::Bytes(bytes) => Value::Bytes(bytes.inner().into()),
    }
}
