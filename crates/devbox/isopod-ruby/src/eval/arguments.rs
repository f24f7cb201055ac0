//! Binding of arguments to parameters.

use lib_ruby_parser::Node;

use crate::interpreter::{Interpreter, Outcome};
use crate::scope::Scope;
use crate::value::{Call, Closure, Key, Table, Value};

const NUMBERED: [&str; 9] = ["_1", "_2", "_3", "_4", "_5", "_6", "_7", "_8", "_9"];

impl Closure {
    /// Returns the numbers of required and optional parameters, and whether there is a splat.
    pub(crate) fn shape(&self) -> (usize, usize, bool) {
        let count = |test: fn(&&Node) -> bool| self.parameters.iter().filter(test).count();
        let required =
            count(|node| matches!(node, Node::Arg(_) | Node::Mlhs(_) | Node::Procarg0(_)));
        let optional = count(|node| matches!(node, Node::Optarg(_)));
        let has_rest = count(|node| matches!(node, Node::Restarg(_))) > 0;
        (required + usize::from(self.numbered), optional, has_rest)
    }

    /// Removes a trailing hash from `arguments` if the keyword parameters accept it.
    fn take_keywords(&self, arguments: &mut Vec<Value>) -> Table {
        let Some(Value::Hash(table)) = arguments.last().cloned() else { return Table::new() };
        let accepts = |key: &Key| {
            self.parameters.iter().any(|parameter| match (parameter, key) {
                (Node::Kwrestarg(_), _) => true,
                (Node::Kwarg(keyword), Key::Symbol(name)) => keyword.name == **name,
                (Node::Kwoptarg(keyword), Key::Symbol(name)) => keyword.name == **name,
                _ => false,
            })
        };
        let table = table.borrow();
        let fits =
            if table.is_empty() { accepts(&Key::Scalar("", 0)) } else { table.keys().all(accepts) };
        if arguments.len() <= self.shape().0 || !fits {
            return Table::new();
        }
        arguments.pop();
        table.clone()
    }
}

impl Interpreter {
    /// Declares the parameters in `scope`. Methods and lambdas are strict about their number.
    pub(super) fn bind(
        &mut self,
        closure: &Closure,
        call: Call,
        is_strict: bool,
        scope: &Scope,
    ) -> Outcome<()> {
        let (required, optional, has_rest) = closure.shape();
        let mut arguments = call.arguments;
        let spreads = !is_strict && required + optional + usize::from(has_rest) > 1;
        if spreads && let [Value::Array(items)] = arguments.as_slice() {
            let items = items.borrow().clone();
            arguments = items;
        }
        let mut keywords = closure.take_keywords(&mut arguments);
        let given = arguments.len();
        if is_strict && (given < required || !has_rest && given > required + optional) {
            let message = format!("wrong number of arguments (given {given}, expected {required})");
            return Err(self.raise("ArgumentError", message));
        }
        let mut spare = given.saturating_sub(required);
        let mut values = arguments.into_iter();
        for name in NUMBERED.iter().take(closure.numbered.into()) {
            scope.declare(name, values.next().unwrap_or_default());
        }
        for parameter in closure.parameters {
            let mut keyword =
                |name: &str| keywords.shift_remove(&Key::Symbol(name.into())).map(|pair| pair.1);
            let (name, value) = match parameter {
                Node::Optarg(declared) if spare == 0 => {
                    (Some(&declared.name), self.eval(&declared.default, scope)?)
                }
                Node::Optarg(declared) => {
                    spare -= 1;
                    (Some(&declared.name), values.next().unwrap_or_default())
                }
                Node::Restarg(declared) => {
                    (declared.name.as_ref(), Value::array(values.by_ref().take(spare)))
                }
                Node::Kwarg(declared) => match keyword(&declared.name) {
                    Some(value) => (Some(&declared.name), value),
                    None => {
                        return Err(self.raise(
                            "ArgumentError",
                            format!("missing keyword: :{}", declared.name),
                        ));
                    }
                },
                Node::Kwoptarg(declared) => (
                    Some(&declared.name),
                    keyword(&declared.name)
                        .map_or_else(|| self.eval(&declared.default, scope), Ok)?,
                ),
                Node::Kwrestarg(declared) => {
                    (declared.name.as_ref(), Value::hash(keywords.values().cloned()))
                }
                Node::Blockarg(declared) => {
                    (declared.name.as_ref(), call.block.clone().map_or(Value::Nil, Value::Proc))
                }
                Node::Shadowarg(declared) => (Some(&declared.name), Value::Nil),
                _ => (None, self.assign(parameter, values.next().unwrap_or_default(), scope)?),
            };
            if let Some(name) = name {
                scope.declare(name, value);
            }
        }
        Ok(())
    }
}
