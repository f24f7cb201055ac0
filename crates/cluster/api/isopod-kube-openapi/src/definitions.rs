//! The named schemas of a document. A built-in type is added when something refers to it.

use std::collections::HashSet;

use isopod_kube_schema::Message;
use serde_json::{Map, Value, json};

use crate::{Dialect, builtin};

pub(crate) struct Definitions {
    pub(crate) dialect: Dialect,
    schemas: Map<String, Value>,
    seen: HashSet<String>,
    pending: Vec<&'static Message>,
}

impl Definitions {
    pub(crate) fn new(dialect: Dialect) -> Self {
        Self { dialect, schemas: Map::new(), seen: HashSet::new(), pending: Vec::new() }
    }

    /// Adds a schema and returns a reference to it.
    pub(crate) fn insert(&mut self, name: &str, schema: Value) -> Value {
        self.schemas.insert(name.to_owned(), schema);
        self.reference(name)
    }

    /// Returns a reference to a built-in type.
    pub(crate) fn message(&mut self, message: &'static Message) -> Value {
        let name = message.openapi_name();
        let reference = self.reference(&name);
        if self.seen.insert(name) {
            self.pending.push(message);
        }
        reference
    }

    /// Returns a reference to a type of `meta.k8s.io/v1`.
    pub(crate) fn meta(&mut self, name: &str) -> Value {
        self.message(Message::named(&format!("meta.v1.{name}")).expect("the type is built in"))
    }

    fn reference(&self, name: &str) -> Value {
        match self.dialect {
            Dialect::V2 => json!({"$ref": format!("#/definitions/{name}")}),
            Dialect::V3 => json!({"$ref": format!("#/components/schemas/{name}")}),
        }
    }

    pub(crate) fn finish(mut self) -> Value {
        while let Some(message) = self.pending.pop() {
            let schema = builtin::schema(message, &mut self);
            self.schemas.insert(message.openapi_name(), schema);
        }
        self.schemas.into()
    }
}
