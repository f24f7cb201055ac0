//! Checks an applied configuration against its schema, in the words of structured-merge-diff.
//!
//! Unlike merging, this looks inside atomic values too. An unknown field is always an error in an
//! apply, since its sender would own something that is never stored.

use std::collections::HashSet;

use isopod_kube_schema::{Field, Message, Shape, Type};
use serde_json::Value;

use crate::field_set::describe;
use crate::schema::Node;
use crate::{PatchError, Schema};

/// Reports every undeclared field, value of the wrong type, and repeated list key.
pub(crate) fn check(schema: Schema<'_>, config: &Value) -> Result<(), PatchError> {
    let mut checker = Checker::default();
    match schema {
        Schema::Builtin(message) => checker.message(message, config),
        Schema::Custom(schema) => checker.custom(schema, true, config),
    }

    match &checker.errors[..] {
        [] => Ok(()),
        [error] => Err(PatchError::Schema(error.clone())),
        errors => Err(PatchError::Schema(format!("errors:\n  {}", errors.join("\n  ")))),
    }
}

/// The types that a value is checked for. Null fits all of them.
#[derive(Clone, Copy)]
enum Expected {
    Boolean,
    List,
    Map,
    Numeric,
    Scalar,
    String,
}

#[derive(Default)]
struct Checker {
    path: String,
    errors: Vec<String>,
    /// Whether a schema above preserves unknown fields, which then holds for all below it.
    is_open: bool,
}

impl Checker {
    /// Keeps a hostile body from causing megabytes of errors.
    const ERRORS_MAX: usize = 100;

    fn report(&mut self, problem: &str) {
        if self.errors.len() < Self::ERRORS_MAX {
            self.errors.push(format!("{}: {problem}", self.path));
        }
    }

    fn at(&mut self, step: &str, visit: impl FnOnce(&mut Self)) {
        let length = self.path.len();
        self.path.push_str(step);
        visit(self);
        self.path.truncate(length);
    }

    fn expect(&mut self, expected: Expected, value: &Value) {
        let problem = match expected {
            _ if value.is_null() => return,
            Expected::Boolean if !value.is_boolean() => {
                format!("boolean, got &{{{}}}", go_text(value))
            }
            Expected::List if !value.is_array() => format!("list, got &{{{}}}", go_text(value)),
            Expected::Map if !value.is_object() => format!("map, got &{{{}}}", go_text(value)),
            Expected::Numeric if !value.is_number() => {
                format!("numeric (int or float), got {}", go_type(value))
            }
            Expected::Scalar if value.is_array() || value.is_object() => {
                format!("any scalar, got &{{{}}}", go_text(value))
            }
            Expected::String if !value.is_string() => {
                format!("string, got &value.valueUnstructured{{Value:{value}}}")
            }
            _ => return,
        };
        self.report(&format!("expected {problem}"));
    }

    fn members(&mut self, value: &Value, mut visit: impl FnMut(&mut Self, &str, &Value)) {
        self.expect(Expected::Map, value);
        for (name, member) in value.as_object().into_iter().flatten() {
            self.at(&format!(".{name}"), |checker| visit(checker, name, member));
        }
    }

    fn elements(&mut self, list: Node<'_>, value: &Value, visit: impl Fn(&mut Self, &Value)) {
        self.expect(Expected::List, value);

        let keyed = list.list();
        let mut seen = HashSet::new();
        for (index, element) in value.as_array().into_iter().flatten().enumerate() {
            let Some((node, keys)) = &keyed else {
                self.at(&format!("[{index}]"), |checker| visit(checker, element));
                continue;
            };

            let step = node.step_of(keys, element);
            if let Some(problem) = missing_key(keys, element, &step) {
                return self.report(&format!("element {index}: associative list {problem}"));
            }
            if !seen.insert(step.clone()) {
                self.report(&format!("duplicate entries for key {}", describe(&step)));
            }
            self.at(&describe(&step), |checker| visit(checker, element));
        }
    }

    fn message(&mut self, message: &'static Message, value: &Value) {
        self.members(value, |checker, name, member| match message.field(name) {
            Some(field) => checker.field(field, member),
            None if message.is_kind && matches!(name, "apiVersion" | "kind") => {}
            None => checker.report("field not declared in schema"),
        });
    }

    fn field(&mut self, field: &'static Field, value: &Value) {
        let visit = |checker: &mut Self, value: &Value| checker.builtin(field.element, value);
        match field.shape {
            Shape::Plain | Shape::Pointer => visit(self, value),
            Shape::List => self.elements(Node::of_field(field), value, visit),
            Shape::Map => self.members(value, |checker, _, member| visit(checker, member)),
        }
    }

    fn builtin(&mut self, element: Type, value: &Value) {
        match element {
            Type::Message(id) => self.message(id.get(), value),
            Type::String | Type::Bytes => self.expect(Expected::String, value),
            Type::Bool => self.expect(Expected::Boolean, value),
            Type::Int32 | Type::Int64 | Type::Float64 => self.expect(Expected::Numeric, value),
            Type::Quantity | Type::IntOrString | Type::Time | Type::MicroTime => {
                self.expect(Expected::Scalar, value);
            }
            _ => {}
        }
    }

    fn custom(&mut self, schema: &Value, is_resource: bool, value: &Value) {
        let node = Node::OpenApi(schema, is_resource);
        let was_open = self.is_open;
        self.is_open |= schema["x-kubernetes-preserve-unknown-fields"] == true;

        match schema["type"].as_str() {
            Some("string") => self.expect(Expected::String, value),
            Some("boolean") => self.expect(Expected::Boolean, value),
            Some("integer" | "number") => self.expect(Expected::Numeric, value),
            Some("array") => self.elements(node, value, |checker, element| {
                checker.custom_node(Node::of_schema(&schema["items"]), element);
            }),
            None if !value.is_object() => {}
            _ => self.members(value, |checker, name, member| match node.member(name) {
                Some((node, _)) => checker.custom_node(node, member),
                None if checker.is_open => {}
                None => checker.report("field not declared in schema"),
            }),
        }
        self.is_open = was_open;
    }

    fn custom_node(&mut self, node: Node<'_>, value: &Value) {
        match node {
            Node::OpenApi(schema, is_resource) => self.custom(schema, is_resource, value),
            Node::Message(metadata) => self.message(metadata, value),
            _ => {}
        }
    }
}

/// Describes an element that cannot be told from the others of its list.
fn missing_key(keys: &[&str], element: &Value, step: &str) -> Option<String> {
    Some(match element {
        Value::Null if keys.is_empty() => {
            "without keys has an element that's an explicit null".into()
        }
        _ if keys.is_empty() => return None,
        Value::Null => "with keys may not have a null element".into(),
        _ if !element.is_object() => "with keys may not have non-map elements".into(),
        _ if step == "k:{}" => format!(
            "with keys has an element that omits all key fields [\"{}\"] \
             (and doesn't have default values for any key fields)",
            keys.join("\" \"")
        ),
        _ => return None,
    })
}

/// Returns what Go's `%T` prints for a value that is not a number.
fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Bool(_) => "bool",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
        _ => "string",
    }
}

/// Returns what Go's `%v` prints.
fn go_text(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".into(),
        Value::String(text) => text.clone(),
        Value::Array(elements) => {
            format!("[{}]", Vec::from_iter(elements.iter().map(go_text)).join(" "))
        }
        Value::Object(members) => {
            let members =
                members.iter().map(|(name, member)| format!("{name}:{}", go_text(member)));
            format!("map[{}]", Vec::from_iter(members).join(" "))
        }
        other => other.to_string(),
    }
}
