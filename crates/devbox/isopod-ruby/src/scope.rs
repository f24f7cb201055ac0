//! Source files and lexical scopes.

use std::cell::RefCell;
use std::rc::Rc;

use lib_ruby_parser::traverse::visitor::{self, Visitor};
use lib_ruby_parser::{Node, nodes};

use crate::value::{Call, Class, Value};

pub(crate) type Scope = Rc<Variables>;

pub(crate) struct Source {
    pub(crate) name: String,
    pub(crate) text: String,
    /// Whether this is part of the library. Errors point at the user's files only.
    pub(crate) is_builtin: bool,
}

impl Source {
    pub(crate) fn line(&self, offset: usize) -> usize {
        1 + self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
    }
}

/// Everything in a scope but its variables. A block starts with a copy of its parent's.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) this: Value,
    pub(crate) source: &'static Source,
    /// The enclosing `class` and `module` bodies, outermost first.
    pub(crate) modules: Rc<Vec<Rc<Class>>>,
    pub(crate) frame: Option<Rc<Frame>>,
    pub(crate) return_tag: u64,
}

/// A running method.
pub(crate) struct Frame {
    pub(crate) name: String,
    pub(crate) owner: Rc<Class>,
    pub(crate) call: Call,
}

pub(crate) struct Variables {
    pub(crate) context: Context,
    parent: Option<Scope>,
    /// Each variable's name, the offset of its first assignment, and its value.
    slots: RefCell<Vec<(&'static str, usize, Value)>>,
}

impl Variables {
    pub(crate) fn new(context: Context, parent: Option<Scope>) -> Scope {
        Rc::new(Self { context, parent, slots: RefCell::default() })
    }

    fn chain(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |scope| scope.parent.as_deref())
    }

    pub(crate) fn get(&self, name: &str) -> Option<Value> {
        self.chain().find_map(|scope| {
            scope.slots.borrow().iter().find(|slot| slot.0 == name).map(|slot| slot.2.clone())
        })
    }

    pub(crate) fn set(&self, name: &'static str, value: Value) {
        for scope in self.chain() {
            if let Some(slot) = scope.slots.borrow_mut().iter_mut().find(|slot| slot.0 == name) {
                slot.2 = value;
                return;
            }
        }
        self.declare(name, value);
    }

    pub(crate) fn declare(&self, name: &'static str, value: Value) {
        self.slots.borrow_mut().insert(0, (name, 0, value));
    }

    /// Declares the assigned variables that code starting at `offset` does not inherit.
    pub(crate) fn hoist(&self, assignments: &[(&'static str, usize)], offset: usize) {
        for &(name, first) in assignments {
            let has = |scope: &Self| {
                let is_own = std::ptr::eq(scope, self);
                scope
                    .slots
                    .borrow()
                    .iter()
                    .any(|slot| slot.0 == name && (is_own || slot.1 <= offset))
            };
            if !self.chain().any(has) {
                self.slots.borrow_mut().push((name, first, Value::Nil));
            }
        }
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        let own = |scope: &Self| scope.slots.borrow().iter().map(|slot| slot.0).collect::<Vec<_>>();
        self.chain().flat_map(own).collect()
    }
}

/// Returns the local variables that `body` assigns outside of nested scopes, with their offsets.
pub(crate) fn assignments(body: &Node) -> Vec<(&'static str, usize)> {
    let mut collector = Collector(Vec::new());
    collector.visit(body);
    collector.0
}

struct Collector(Vec<(&'static str, usize)>);

impl Visitor for Collector {
    fn on_lvasgn(&mut self, node: &nodes::Lvasgn) {
        self.0.push((node.name.clone().leak(), node.expression_l.begin));
        visitor::visit_lvasgn(self, node);
    }
    fn on_block(&mut self, node: &nodes::Block) {
        self.visit(&node.call);
    }
    fn on_numblock(&mut self, node: &nodes::Numblock) {
        self.visit(&node.call);
    }
    fn on_def(&mut self, _: &nodes::Def) {}
    fn on_defs(&mut self, _: &nodes::Defs) {}
    fn on_class(&mut self, _: &nodes::Class) {}
    fn on_module(&mut self, _: &nodes::Module) {}
}
