//! Semantic equality: quantities compare by value, so `1Gi` equals `1073741824`.

use isopod_kube_schema::{Message, Quantity, Shape, Type};
use serde_json::Value;

/// Returns `old` with `new`'s spelling of each quantity that is equal in both. The result can be
/// compared with `new` as plain JSON.
pub(crate) fn respelled(message: &Message, old: &Value, new: &Value) -> Value {
    let mut old = old.clone();
    respell_fields(message, &mut old, new);
    old
}

fn respell_fields(message: &Message, old: &mut Value, new: &Value) {
    for field in &message.fields {
        let Some(old) = old.get_mut(field.name) else { continue };
        let new = &new[field.name];
        if old == new {
            continue;
        }

        match (field.shape, old) {
            (Shape::List, Value::Array(items)) => {
                for (index, item) in items.iter_mut().enumerate() {
                    respell(field.element, item, &new[index]);
                }
            }
            (Shape::Map, Value::Object(entries)) => {
                for (key, entry) in entries {
                    respell(field.element, entry, &new[key]);
                }
            }
            (_, old) => respell(field.element, old, new),
        }
    }
}

fn respell(element: Type, old: &mut Value, new: &Value) {
    let quantity = |value: &Value| value.as_str()?.parse::<Quantity>().ok();
    match element {
        Type::Message(id) => respell_fields(id.get(), old, new),
        Type::Quantity if quantity(old).is_some() && quantity(old) == quantity(new) => {
            *old = new.clone();
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_quantities_compare_by_value() {
        let spec = |memory: &str, variable: &str| {
            json!({
                "containers": [{"resources": {"limits": {"memory": memory}}, "args": [variable]}],
                "volumes": [{"emptyDir": {"sizeLimit": memory}}],
            })
        };
        let message = Message::named("core.v1.PodSpec").unwrap();
        let base = spec("1Gi", "1Gi");

        let is_same = |other: Value| respelled(message, &base, &other) == other;
        assert!(is_same(spec("1073741824", "1Gi")));
        assert!(!is_same(spec("1G", "1Gi")));
        assert!(!is_same(spec("1Gi", "1073741824")));
    }
}
