//! Accessors for objects as JSON. A missing field reads as Go's zero value.

use std::fmt;

use serde_json::{Value, json};

use crate::parse_time;

/// The namespace and name of an object. The namespace of a cluster-scoped object is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The namespace.
    pub namespace: String,
    /// The name.
    pub name: String,
}

impl Key {
    /// Creates a key.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.namespace.as_str() {
            "" => formatter.write_str(&self.name),
            namespace => write!(formatter, "{namespace}/{}", self.name),
        }
    }
}

/// Accessors for an object, and for the values in it.
pub trait Object {
    /// Returns a string value.
    fn text(&self) -> &str;
    /// Returns the items of an array value.
    fn items(&self) -> &[Value];
    /// Returns an integer value.
    fn int(&self) -> i64;
    /// Returns a time value in seconds since the Unix epoch.
    fn seconds(&self) -> Option<i64>;
    /// Returns `metadata.name`.
    fn name(&self) -> &str;
    /// Returns `metadata.namespace`.
    fn namespace(&self) -> &str;
    /// Returns the namespace and name.
    fn key(&self) -> Key;
    /// Returns `metadata.uid`.
    fn uid(&self) -> &str;
    /// Returns `metadata.resourceVersion` as a number.
    fn revision(&self) -> u64;
    /// Returns the value of a label.
    fn label(&self, name: &str) -> Option<&str>;
    /// Returns the value of an annotation.
    fn annotation(&self, name: &str) -> Option<&str>;
    /// Returns whether the object has a `deletionTimestamp`.
    fn is_terminating(&self) -> bool;
    /// Returns whether the object has a finalizer.
    fn has_finalizer(&self, name: &str) -> bool;
    /// Returns the owner reference that has `controller: true`.
    fn controller(&self) -> Option<&Value>;
    /// Returns an owner reference that makes this object a controller.
    fn as_controller(&self) -> Value;
    /// Returns the entry of `status.conditions` of a type.
    fn condition(&self, kind: &str) -> Option<&Value>;
    /// Returns whether the condition of a type has the status `True`.
    fn is_condition_true(&self, kind: &str) -> bool;
}

impl Object for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn int(&self) -> i64 {
        self.as_i64().unwrap_or_default()
    }

    fn seconds(&self) -> Option<i64> {
        parse_time(self.as_str()?).map(|(seconds, _)| seconds)
    }

    fn name(&self) -> &str {
        self["metadata"]["name"].text()
    }

    fn namespace(&self) -> &str {
        self["metadata"]["namespace"].text()
    }

    fn key(&self) -> Key {
        Key::new(self.namespace(), self.name())
    }

    fn uid(&self) -> &str {
        self["metadata"]["uid"].text()
    }

    fn revision(&self) -> u64 {
        self["metadata"]["resourceVersion"].text().parse().unwrap_or_default()
    }

    fn label(&self, name: &str) -> Option<&str> {
        self["metadata"]["labels"][name].as_str()
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        self["metadata"]["annotations"][name].as_str()
    }

    fn is_terminating(&self) -> bool {
        self["metadata"]["deletionTimestamp"].is_string()
    }

    fn has_finalizer(&self, name: &str) -> bool {
        self["metadata"]["finalizers"].items().iter().any(|finalizer| finalizer == name)
    }

    fn controller(&self) -> Option<&Value> {
        self["metadata"]["ownerReferences"].items().iter().find(|owner| owner["controller"] == true)
    }

    fn as_controller(&self) -> Value {
        json!({"apiVersion": self["apiVersion"], "kind": self["kind"], "name": self.name(),
            "uid": self.uid(), "controller": true, "blockOwnerDeletion": true})
    }

    fn condition(&self, kind: &str) -> Option<&Value> {
        self["status"]["conditions"].items().iter().find(|condition| condition["type"] == kind)
    }

    fn is_condition_true(&self, kind: &str) -> bool {
        self.condition(kind).is_some_and(|condition| condition["status"] == "True")
    }
}
