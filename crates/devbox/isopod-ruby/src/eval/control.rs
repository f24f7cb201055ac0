//! Conditions, loops, jumps and exceptions.

use lib_ruby_parser::{Node, nodes};

use crate::interpreter::{Interpreter, Outcome, Unwind};
use crate::scope::Scope;
use crate::value::{Call, Value};

impl Interpreter {
    pub(super) fn control(&mut self, node: &'static Node, scope: &Scope) -> Outcome {
        match node {
            Node::If(nodes::If { cond, if_true, if_false, .. })
            | Node::IfMod(nodes::IfMod { cond, if_true, if_false, .. }) => {
                let branch = if self.eval(cond, scope)?.is_true() { if_true } else { if_false };
                self.optional(branch, scope)
            }
            Node::IfTernary(test) => {
                let holds = self.eval(&test.cond, scope)?.is_true();
                self.eval(if holds { &test.if_true } else { &test.if_false }, scope)
            }
            Node::And(nodes::And { lhs, rhs, .. }) | Node::Or(nodes::Or { lhs, rhs, .. }) => {
                let left = self.eval(lhs, scope)?;
                if left.is_true() == matches!(node, Node::Or(_)) {
                    Ok(left)
                } else {
                    self.eval(rhs, scope)
                }
            }
            Node::Case(case) => self.case(case, scope),
            Node::While(it) => self.repeat(&it.cond, true, false, it.body.as_deref(), scope),
            Node::Until(it) => self.repeat(&it.cond, false, false, it.body.as_deref(), scope),
            Node::WhilePost(it) => self.repeat(&it.cond, true, true, Some(&it.body), scope),
            Node::UntilPost(it) => self.repeat(&it.cond, false, true, Some(&it.body), scope),
            Node::For(it) => self.for_loop(it, scope),
            Node::Break(jump) => Err(Unwind::Break(self.jump_value(&jump.args, scope)?)),
            Node::Next(jump) => Err(Unwind::Next(self.jump_value(&jump.args, scope)?)),
            Node::Return(jump) => {
                Err(Unwind::Leave(scope.context.return_tag, self.jump_value(&jump.args, scope)?))
            }
            Node::Retry(_) => Err(Unwind::Retry),
            Node::Rescue(rescue) => loop {
                match self.rescue(rescue, scope) {
                    Err(Unwind::Retry) => {}
                    result => break result,
                }
            },
            Node::Ensure(guarded) => {
                let result = self.optional(&guarded.body, scope);
                if !matches!(result, Err(Unwind::Fatal(_))) {
                    self.optional(&guarded.ensure, scope)?;
                }
                result
            }
            _ => self.literal(node, scope),
        }
    }

    fn jump_value(&mut self, arguments: &'static [Node], scope: &Scope) -> Outcome {
        let mut values = self.list(arguments, scope)?;
        Ok(if values.len() > 1 { Value::array(values) } else { values.pop().unwrap_or_default() })
    }

    fn case(&mut self, case: &'static nodes::Case, scope: &Scope) -> Outcome {
        let subject = self.optional(&case.expr, scope)?;
        for branch in &case.when_bodies {
            let Node::When(branch) = branch else { continue };
            for pattern in &branch.patterns {
                let patterns = self.list(std::slice::from_ref(pattern), scope)?;
                let holds = match case.expr {
                    Some(_) => self.any_matches(&patterns, &subject)?,
                    None => patterns.iter().any(Value::is_true),
                };
                if holds {
                    return self.optional(&branch.body, scope);
                }
            }
        }
        self.optional(&case.else_body, scope)
    }

    fn any_matches(&mut self, patterns: &[Value], subject: &Value) -> Outcome<bool> {
        for pattern in patterns {
            if self.send("===", Call::new(pattern, vec![subject.clone()]))?.is_true() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn repeat(
        &mut self,
        condition: &'static Node,
        expected: bool,
        mut skips_test: bool,
        body: Option<&'static Node>,
        scope: &Scope,
    ) -> Outcome {
        while std::mem::take(&mut skips_test) || self.eval(condition, scope)?.is_true() == expected
        {
            if let Some(value) = self.iteration(body, scope)? {
                return Ok(value);
            }
        }
        Ok(Value::Nil)
    }

    fn for_loop(&mut self, it: &'static nodes::For, scope: &Scope) -> Outcome {
        let collection = self.eval(&it.iteratee, scope)?;
        let array = self.send("to_a", Call::new(&collection, Vec::new()))?;
        let items = self.items(&array)?.borrow().clone();
        for item in items {
            self.assign(&it.iterator, item, scope)?;
            if let Some(value) = self.iteration(it.body.as_deref(), scope)? {
                return Ok(value);
            }
        }
        Ok(collection)
    }

    /// Runs a loop's body once. Returns the value of a `break`.
    fn iteration(&mut self, body: Option<&'static Node>, scope: &Scope) -> Outcome<Option<Value>> {
        match body.map(|body| self.eval(body, scope)) {
            None | Some(Ok(_) | Err(Unwind::Next(_))) => Ok(None),
            Some(Err(Unwind::Break(value))) => Ok(Some(value)),
            Some(Err(other)) => Err(other),
        }
    }

    fn rescue(&mut self, rescue: &'static nodes::Rescue, scope: &Scope) -> Outcome {
        let exception = match self.optional(&rescue.body, scope) {
            Err(Unwind::Raise(exception)) => exception,
            Ok(_) if rescue.else_.is_some() => return self.optional(&rescue.else_, scope),
            other => return other,
        };
        for clause in &rescue.rescue_bodies {
            let Node::RescueBody(clause) = clause else { continue };
            let classes = match self.optional(&clause.exc_list, scope)? {
                Value::Array(classes) => classes.borrow().clone(),
                _ => vec![Value::Class(self.class("StandardError"))],
            };
            if self.any_matches(&classes, &exception)? {
                self.globals.insert("$!".to_owned(), exception.clone());
                if let Some(variable) = &clause.exc_var {
                    self.assign(variable, exception, scope)?;
                }
                return self.optional(&clause.body, scope);
            }
        }
        Err(Unwind::Raise(exception))
    }
}
