//! Shows a value in a message with its fields in the schema's order, as Go's JSON encoder does.
//!
//! Declared rules see the API's own types. `go_value` is for the other rules, which see internal ones.

use isopod_kube_schema::{Shape, Type};
use serde_json::Value;

/// Renders a value of this type, or a list of them.
pub(super) fn render(element: Type, value: &Value) -> String {
    match (element, value) {
        (_, Value::Array(items)) => {
            let items = Vec::from_iter(items.iter().map(|item| render(element, item)));
            format!("[{}]", items.join(","))
        }
        (Type::Message(id), Value::Object(members)) => {
            let mut parts = Vec::new();
            for field in &id.get().fields {
                let text = match (field.shape, members.get(field.name)) {
                    (_, None) => continue,
                    (Shape::Map, Some(member)) => member.to_string(),
                    (_, Some(member)) => render(field.element, member),
                };
                parts.push(format!("\"{}\":{text}", field.name));
            }
            format!("{{{}}}", parts.join(","))
        }
        _ => value.to_string(),
    }
}
