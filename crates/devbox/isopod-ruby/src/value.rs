//! Ruby's values, classes and methods.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use indexmap::IndexMap;
use lib_ruby_parser::Node;

use crate::interpreter::{Interpreter, Outcome};
use crate::scope::Scope;

pub(crate) type Table = IndexMap<Key, (Value, Value)>;
pub(crate) type Native = fn(&mut Interpreter, Call) -> Outcome;

#[derive(Clone, Default)]
pub(crate) enum Value {
    #[default]
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Symbol(Rc<str>),
    String(Rc<RefCell<String>>),
    Array(Rc<RefCell<Vec<Value>>>),
    Hash(Rc<RefCell<Table>>),
    Proc(Rc<Closure>),
    Binding(Scope),
    Object(Rc<Object>),
    Class(Rc<Class>),
}

/// A hash key: data by content, and everything else by identity.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    Scalar(&'static str, i64),
    Symbol(Rc<str>),
    String(String),
    List(Vec<Key>),
}

pub(crate) struct Object {
    pub(crate) class: RefCell<Rc<Class>>,
}

/// A class or a module.
#[derive(Default)]
pub(crate) struct Class {
    pub(crate) name: RefCell<String>,
    pub(crate) is_module: bool,
    pub(crate) is_singleton: bool,
    pub(crate) superclass: Option<Rc<Class>>,
    pub(crate) includes: RefCell<Vec<Rc<Class>>>,
    pub(crate) methods: RefCell<HashMap<String, Method>>,
    pub(crate) constants: RefCell<HashMap<String, Value>>,
    pub(crate) singleton: RefCell<Option<Rc<Class>>>,
}

#[derive(Clone)]
pub(crate) struct Method {
    pub(crate) body: Body,
    /// Whether the method is a global function, which takes no explicit receiver.
    pub(crate) is_function: bool,
}

#[derive(Clone)]
pub(crate) enum Body {
    /// A primitive, and the most arguments that it takes.
    Native(Native, usize),
    Def(Rc<Closure>),
    Block(Rc<Closure>),
}

/// The code of a block or method, and the scope that it was written in.
#[derive(Clone)]
pub(crate) struct Closure {
    pub(crate) parameters: &'static [Node],
    /// The number of implicit parameters, such as `_1`.
    pub(crate) numbered: u8,
    pub(crate) body: Option<&'static Node>,
    pub(crate) scope: Scope,
    /// The position in the source. Outer variables that are first assigned later are not visible.
    pub(crate) offset: usize,
    pub(crate) is_lambda: bool,
    /// The target of `break`.
    pub(crate) tag: u64,
}

/// A method's receiver and arguments.
#[derive(Clone, Default)]
pub(crate) struct Call {
    pub(crate) this: Value,
    pub(crate) arguments: Vec<Value>,
    pub(crate) block: Option<Rc<Closure>>,
}

impl Call {
    pub(crate) fn new(this: &Value, arguments: Vec<Value>) -> Self {
        Self { this: this.clone(), arguments, block: None }
    }

    pub(crate) fn argument(&self, index: usize) -> Value {
        self.arguments.get(index).cloned().unwrap_or_default()
    }
}

impl Value {
    pub(crate) fn string(text: impl Into<String>) -> Self {
        Self::String(Rc::new(RefCell::new(text.into())))
    }

    pub(crate) fn array(items: impl IntoIterator<Item = Value>) -> Self {
        Self::Array(Rc::new(RefCell::new(items.into_iter().collect())))
    }

    pub(crate) fn hash(pairs: impl IntoIterator<Item = (Value, Value)>) -> Self {
        let entries = pairs.into_iter().map(|(key, value)| (key.key(), (key, value)));
        Self::Hash(Rc::new(RefCell::new(entries.collect())))
    }

    pub(crate) fn count(count: usize) -> Self {
        Self::Int(count as i64)
    }

    pub(crate) fn is_true(&self) -> bool {
        !matches!(self, Self::Nil | Self::Bool(false))
    }

    pub(crate) fn key(&self) -> Key {
        self.key_within(4)
    }

    fn key_within(&self, depth: u8) -> Key {
        match self {
            Self::String(text) => Key::String(text.borrow().clone()),
            Self::Array(items) if depth > 0 => {
                Key::List(items.borrow().iter().map(|item| item.key_within(depth - 1)).collect())
            }
            Self::Hash(table) if depth > 0 => {
                let table = table.borrow();
                let pairs = table.values().flat_map(|(key, value)| [key, value]);
                let items = pairs.map(|item| item.key_within(depth - 1));
                Key::List(items.chain([Key::Scalar("hash", 0)]).collect())
            }
            _ => self.identity(),
        }
    }

    pub(crate) fn identity(&self) -> Key {
        let address = match self {
            Self::Nil => return Key::Scalar("nil", 0),
            Self::Bool(value) => return Key::Scalar("bool", i64::from(*value)),
            Self::Int(value) => return Key::Scalar("int", *value),
            Self::Float(value) => return Key::Scalar("float", value.to_bits() as i64),
            Self::Symbol(name) => return Key::Symbol(name.clone()),
            Self::String(shared) => Rc::as_ptr(shared).addr(),
            Self::Array(shared) => Rc::as_ptr(shared).addr(),
            Self::Hash(shared) => Rc::as_ptr(shared).addr(),
            Self::Proc(shared) => Rc::as_ptr(shared).addr(),
            Self::Binding(shared) => Rc::as_ptr(shared).addr(),
            Self::Object(shared) => Rc::as_ptr(shared).addr(),
            Self::Class(shared) => Rc::as_ptr(shared).addr(),
        };
        Key::Scalar("address", address as i64)
    }
}

impl Class {
    /// Returns the classes and modules in which methods are looked up, in order.
    pub(crate) fn ancestors(self: &Rc<Self>) -> Vec<Rc<Self>> {
        let mut ancestors = Vec::new();
        for class in std::iter::successors(Some(self), |class| class.superclass.as_ref()) {
            ancestors.push(class.clone());
            ancestors.extend(class.includes.borrow().iter().rev().cloned());
        }
        ancestors
    }

    pub(crate) fn inherits(self: &Rc<Self>, other: &Rc<Self>) -> bool {
        self.ancestors().iter().any(|ancestor| Rc::ptr_eq(ancestor, other))
    }

    pub(crate) fn define(&self, name: &str, body: Body, is_function: bool) {
        self.methods.borrow_mut().insert(name.to_owned(), Method { body, is_function });
    }
}
