//! Comprehensions: those that the parser expands, and those that it leaves as calls.

use std::collections::BTreeMap;
use std::rc::Rc;

use cel::common::ast::{CallExpr, ComprehensionExpr, Expr, IdedExpr};

use crate::{Error, Evaluator, Result, Value, fail};

/// Returns the variables that a call declares, if it is a macro.
pub(crate) fn variables(call: &CallExpr) -> Vec<&str> {
    let count = match (call.func_name.as_str(), call.args.len()) {
        ("optMap" | "optFlatMap" | "sortBy", 2) => 1,
        ("all" | "exists" | "existsOne" | "exists_one", 3)
        | ("transformList" | "transformMap" | "transformMapEntry", 3 | 4) => 2,
        _ => return Vec::new(),
    };
    let names = call.args[..count]
        .iter()
        .map(|node| if let Expr::Ident(name) = &node.expr { Some(name.as_str()) } else { None });
    names.collect::<Option<_>>().unwrap_or_default()
}

impl<'a> Evaluator<'a> {
    pub(crate) fn comprehension(&mut self, each: &'a ComprehensionExpr) -> Result<Value<'a>> {
        let items = match self.evaluate(&each.iter_range)? {
            Value::List(items, _) => items,
            map => {
                self.charge(map.weight())?;
                Rc::new(map.entries()?.into_iter().map(|(key, _)| key).collect())
            }
        };

        let initial = self.evaluate(&each.accu_init);
        let slot = self.scope.len();
        self.scope.extend([(each.accu_var.as_str(), initial), (&each.iter_var, Ok(Value::Null))]);
        for item in items.iter() {
            self.scope[slot + 1].1 = Ok(item.clone());
            if self.condition(&each.loop_cond) != Ok(true) {
                break;
            }
            self.scope[slot].1 = self.evaluate(&each.loop_step);
        }

        let result = self.evaluate(&each.result);
        self.scope.truncate(slot);
        result
    }

    /// Adds to the innermost accumulator in place, which keeps `map` and `filter` linear.
    pub(crate) fn accumulate(&mut self, addend: &'a IdedExpr) -> Result<Value<'a>> {
        let addend = self.evaluate(addend)?;
        let slot = self
            .scope
            .iter_mut()
            .rfind(|(name, _)| name.starts_with('@'))
            .ok_or(Error::Overload)?;
        match (std::mem::replace(&mut slot.1, Ok(Value::Null))?, addend) {
            (Value::List(mut items, _), Value::List(more, _)) => {
                Rc::make_mut(&mut items).extend(more.iter().cloned());
                Ok(Value::List(items, true))
            }
            (total, addend) => self.operator("_+_", &[total, addend]),
        }
    }

    /// Evaluates a call that has [`variables`].
    pub(crate) fn expand(&mut self, call: &'a CallExpr, range: &Value<'a>) -> Result<Value<'a>> {
        let name = call.func_name.as_str();
        let names = variables(call);
        self.charge(range.weight())?;
        let entries = match range {
            Value::Optional(value) => {
                value.iter().map(|value| (Value::Null, Value::clone(value))).collect()
            }
            _ => range.entries()?,
        };

        let mut results = Vec::new();
        let mut failure = None;
        for (key, value) in entries {
            let slot = self.scope.len();
            self.scope
                .extend(names.iter().rev().copied().zip([Ok(value.clone()), Ok(key.clone())]));
            let result = self.body(&call.args[names.len()..]);
            self.scope.truncate(slot);
            match (name, result) {
                ("all", Ok(Some(Value::Bool(false)))) | ("exists", Ok(Some(Value::Bool(true)))) => {
                    return Ok(Value::Bool(name == "exists"));
                }
                (_, Ok(result)) => results.extend(result.map(|result| (key, value, result))),
                (_, Err(error)) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or_else(|| self.collect(name, results), Err)
    }

    /// Evaluates a macro's last argument, unless the filter before it is false.
    fn body(&mut self, arguments: &'a [IdedExpr]) -> Result<Option<Value<'a>>> {
        match arguments {
            [filter, _] if !self.condition(filter)? => Ok(None),
            _ => arguments.last().map(|body| self.evaluate(body)).transpose(),
        }
    }

    /// Builds a macro's value from the key, the element and the result of each iteration.
    fn collect(
        &mut self,
        name: &str,
        mut rows: Vec<(Value<'a>, Value<'a>, Value<'a>)>,
    ) -> Result<Value<'a>> {
        Ok(match name {
            "all" | "exists" => Value::Bool(name == "all"),
            "existsOne" | "exists_one" => Value::Bool(
                rows.iter().filter(|row| matches!(row.2, Value::Bool(true))).count() == 1,
            ),
            "optMap" => Value::optional(rows.pop().map(|row| row.2)),
            "optFlatMap" => rows.pop().map_or(Value::Optional(None), |row| row.2),
            "sortBy" => {
                self.sort(rows.into_iter().map(|(_, value, key)| (key, value)).collect())?
            }
            "transformList" => Value::list(rows.into_iter().map(|row| row.2)),
            _ => {
                let mut map = BTreeMap::new();
                for (key, _, result) in rows {
                    let entries = if name == "transformMap" {
                        vec![(key, result)]
                    } else {
                        result.entries()?
                    };
                    for (key, value) in entries {
                        self.charge(1 + key.weight())?;
                        if map.insert(key.key()?, value).is_some() {
                            return fail("insert failed: key already exists");
                        }
                    }
                }
                Value::Map(Rc::new(map))
            }
        })
    }
}
