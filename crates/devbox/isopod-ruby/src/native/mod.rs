//! The primitives on which the library in `ruby/` is written, and conversions of their arguments.

mod collection;
mod data;
mod number;
mod object;
mod system;
mod text;

use std::cell::RefCell;
use std::rc::Rc;

pub(crate) use number::parse_integer;

use crate::interpreter::{Interpreter, Outcome, Unwind};
use crate::value::{Body, Call, Class, Native, Table, Value};

/// `Class#method`, `Class.method` or a global function; the most arguments; the implementation.
type Primitive = (&'static str, usize, Native);

const ANY: usize = usize::MAX;

pub(crate) fn install(ruby: &Interpreter) {
    let tables = [
        collection::PRIMITIVES,
        data::PRIMITIVES,
        number::PRIMITIVES,
        object::PRIMITIVES,
        system::PRIMITIVES,
        text::PRIMITIVES,
    ];
    for &(path, most, function) in tables.into_iter().flatten() {
        let body = Body::Native(function, most);
        match (path.split_once('#'), path.split_once('.')) {
            (Some((class, name)), _) => ruby.class(class).define(name, body, false),
            (_, Some((class, name))) => {
                ruby.metaclass(&ruby.class(class)).define(name, body, false)
            }
            _ => ruby.object.define(path, body, true),
        }
    }
}

impl Interpreter {
    /// Returns the content of a string, a symbol or a path.
    pub(crate) fn text(&mut self, value: &Value) -> Outcome<String> {
        match value {
            Value::String(text) => Ok(text.borrow().clone()),
            Value::Symbol(name) => Ok(name.to_string()),
            _ if self.find_method(value, "to_path", false).is_some() => {
                let path = self.send("to_path", Call::new(value, Vec::new()))?;
                self.display(&path)
            }
            _ => Err(self.mismatch(value, "String")),
        }
    }

    fn text_at(&mut self, call: &Call, index: usize) -> Outcome<String> {
        self.text(&call.argument(index))
    }

    fn integer(&mut self, value: &Value) -> Outcome<i64> {
        match value {
            Value::Int(number) => Ok(*number),
            Value::Float(number) => Ok(*number as i64),
            _ => Err(self.mismatch(value, "Integer")),
        }
    }

    fn size_at(&mut self, call: &Call, index: usize) -> Outcome<usize> {
        let number = self.integer(&call.argument(index))?;
        usize::try_from(number).map_err(|_| self.raise("ArgumentError", "negative argument"))
    }

    pub(crate) fn items(&mut self, value: &Value) -> Outcome<Rc<RefCell<Vec<Value>>>> {
        if let Value::Array(items) = value {
            Ok(items.clone())
        } else {
            Err(self.mismatch(value, "Array"))
        }
    }

    pub(crate) fn table(&mut self, value: &Value) -> Outcome<Rc<RefCell<Table>>> {
        if let Value::Hash(table) = value {
            Ok(table.clone())
        } else {
            Err(self.mismatch(value, "Hash"))
        }
    }

    pub(crate) fn module(&mut self, value: &Value) -> Outcome<Rc<Class>> {
        if let Value::Class(class) = value {
            Ok(class.clone())
        } else {
            Err(self.mismatch(value, "Class"))
        }
    }

    fn mismatch(&mut self, value: &Value, expected: &str) -> Unwind {
        let actual = self.class_of(value).name.borrow().clone();
        self.raise("TypeError", format!("no implicit conversion of {actual} into {expected}"))
    }
}
