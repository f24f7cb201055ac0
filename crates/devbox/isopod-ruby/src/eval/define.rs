//! Definitions of methods, classes and modules, and the lookup of constants.

use std::rc::Rc;

use lib_ruby_parser::{Node, nodes};

use super::Child;
use crate::interpreter::{Interpreter, Outcome};
use crate::scope::{Context, Scope, Variables};
use crate::value::{Body, Call, Class, Value};

impl Class {
    pub(crate) fn set_constant(&self, name: &str, value: Value) {
        if let Value::Class(class) = &value
            && class.name.borrow().is_empty()
        {
            let qualified = format!("{}::{name}", self.name.borrow());
            class.name.replace(qualified.trim_start_matches("Object::").to_owned());
        }
        self.constants.borrow_mut().insert(name.to_owned(), value);
    }
}

impl Interpreter {
    pub(super) fn definition(&mut self, node: &'static Node, scope: &Scope) -> Outcome {
        match node {
            Node::Def(def) => {
                let owner = self.namespace(&None, scope)?;
                let body = Body::Def(Rc::new(self.closure(&def.args, def.body.as_deref(), scope)));
                if self.variable(&Value::Class(owner.clone()), "@module_function").is_true() {
                    self.metaclass(&owner).define(&def.name, body.clone(), false);
                }
                owner.define(&def.name, body, scope.context.modules.is_empty());
                Ok(Value::Symbol(def.name.as_str().into()))
            }
            Node::Defs(def) => {
                let owner = self.eval(&def.definee, scope)?;
                let body = Body::Def(Rc::new(self.closure(&def.args, def.body.as_deref(), scope)));
                self.singleton_class(&owner)?.define(&def.name, body, false);
                Ok(Value::Symbol(def.name.as_str().into()))
            }
            Node::Class(class) => {
                let superclass = match self.optional(&class.superclass, scope)? {
                    Value::Nil => self.object.clone(),
                    other => self.module(&other)?,
                };
                let opened = self.open(&class.name, Some(superclass), scope)?;
                self.module_body(opened, &class.body, scope)
            }
            Node::Module(module) => {
                let opened = self.open(&module.name, None, scope)?;
                self.module_body(opened, &module.body, scope)
            }
            Node::SClass(class) => {
                let owner = self.eval(&class.expr, scope)?;
                let opened = self.singleton_class(&owner)?;
                self.module_body(opened, &class.body, scope)
            }
            Node::Alias(alias) => {
                let names = vec![self.eval(&alias.to, scope)?, self.eval(&alias.from, scope)?];
                self.send("alias_method", Call::new(&self.definee(scope), names))
            }
            _ => Err(self.unsupported(node)),
        }
    }

    /// Finds or creates a class, or a module if there is no superclass.
    fn open(
        &mut self,
        name: &'static Node,
        superclass: Option<Rc<Class>>,
        scope: &Scope,
    ) -> Outcome<Rc<Class>> {
        let Node::Const(name) = name else { return Err(self.unsupported(name)) };
        let namespace = self.namespace(&name.scope, scope)?;
        let existing = namespace.constants.borrow().get(&name.name).cloned();
        if let Some(existing) = existing {
            return self.module(&existing);
        }
        let class =
            Rc::new(Class { is_module: superclass.is_none(), superclass, ..Class::default() });
        namespace.set_constant(&name.name, Value::Class(class.clone()));
        Ok(class)
    }

    fn module_body(&mut self, class: Rc<Class>, body: Child, scope: &Scope) -> Outcome {
        let modules = Rc::new(scope.context.modules.iter().chain([&class]).cloned().collect());
        let context =
            Context { this: Value::Class(class), modules, frame: None, ..scope.context.clone() };
        self.enter(body.as_deref(), &Variables::new(context, None), 0)
    }

    /// Returns the innermost class or module.
    pub(super) fn definee(&self, scope: &Scope) -> Value {
        Value::Class(scope.context.modules.last().unwrap_or(&self.object).clone())
    }

    pub(super) fn namespace(&mut self, explicit: Child, scope: &Scope) -> Outcome<Rc<Class>> {
        let value =
            if explicit.is_some() { self.optional(explicit, scope)? } else { self.definee(scope) };
        self.module(&value)
    }

    pub(super) fn constant(&mut self, constant: &'static nodes::Const, scope: &Scope) -> Outcome {
        let namespace = self.namespace(&constant.scope, scope)?;
        let found = match constant.scope {
            Some(_) => namespace
                .ancestors()
                .iter()
                .find_map(|class| class.constants.borrow().get(&constant.name).cloned()),
            None => self.find_constant(&scope.context.modules, &constant.name),
        };
        let name = vec![Value::string(&constant.name)];
        found.map_or_else(
            || self.send("const_missing", Call::new(&Value::Class(namespace), name)),
            Ok,
        )
    }

    pub(crate) fn find_constant(&self, modules: &[Rc<Class>], name: &str) -> Option<Value> {
        let inherited = modules.last().map(Class::ancestors).unwrap_or_default();
        let mut places =
            modules.iter().rev().cloned().chain(inherited).chain(self.object.ancestors());
        places.find_map(|class| class.constants.borrow().get(name).cloned())
    }

    pub(crate) fn metaclass(&self, class: &Rc<Class>) -> Rc<Class> {
        let create = || {
            let superclass = match &class.superclass {
                Some(parent) => self.metaclass(parent),
                None => self.class(if class.is_module { "Module" } else { "Class" }),
            };
            Rc::new(Class { is_singleton: true, superclass: Some(superclass), ..Class::default() })
        };
        class.singleton.borrow_mut().get_or_insert_with(create).clone()
    }

    pub(crate) fn singleton_class(&self, value: &Value) -> Outcome<Rc<Class>> {
        let current = self.class_of(value);
        match value {
            _ if current.is_singleton => Ok(current),
            Value::Object(object) => {
                let class = Rc::new(Class {
                    is_singleton: true,
                    superclass: Some(current),
                    ..Class::default()
                });
                object.class.replace(class.clone());
                Ok(class)
            }
            _ => Err(self.fatal("singleton methods on built-in values are not supported")),
        }
    }
}
