//! Shows a struct in a message as Kubernetes does.
//!
//! It validates internal types, which have no JSON tags. So a value has Go's field names, in Go's
//! order, and omits nothing.

use isopod_kube_schema::{Message, Shape, Type};
use serde_json::Value;

/// The field names that are not simply capitalized.
const INITIALISMS: [(&str, &str); 2] = [("seLinux", "SELinux"), ("gmsa", "GMSA")];

/// Renders a value of a type in the table, such as `core.v1.SecurityContext`.
pub(super) fn render(type_name: &str, value: &Value) -> String {
    Message::named(type_name).map_or_else(|| value.to_string(), |message| fields(message, value))
}

fn fields(message: &Message, value: &Value) -> String {
    let members = message.fields.iter().map(|field| {
        let member = &value[field.name];
        let text = match (field.shape, field.element) {
            (Shape::Plain, Type::String) if member.is_null() => "\"\"".to_owned(),
            (Shape::Pointer, Type::Message(id)) if !member.is_null() => fields(id.get(), member),
            _ => member.to_string(),
        };
        format!("\"{}\":{text}", go_name(field.name))
    });
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

fn go_name(name: &str) -> String {
    let special = INITIALISMS.iter().find_map(|(json, go)| Some((*go, name.strip_prefix(json)?)));
    match special {
        Some((start, rest)) => format!("{start}{rest}"),
        None => name[..1].to_uppercase() + &name[1..],
    }
}
