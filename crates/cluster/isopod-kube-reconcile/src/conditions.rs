//! Edits of `status.conditions`.

use serde_json::{Value, json};

use crate::object::{Millis, Object, push, retain, timestamp};

pub(crate) fn condition(kind: &str, holds: bool, reason: &str, message: &str) -> Value {
    let status = if holds { "True" } else { "False" };
    json!({"type": kind, "status": status, "reason": reason, "message": message})
}

/// Returns the condition of this type in a status, or null.
pub(crate) fn find<'a>(status: &'a Value, kind: &str) -> &'a Value {
    status["conditions"].items().iter().find(|own| own["type"] == kind).unwrap_or(&Value::Null)
}

/// Adds or replaces a condition. The transition time changes only with its `status`.
pub(crate) fn set(status: &mut Value, mut condition: Value, now: Millis) {
    let mut existing = status["conditions"].as_array_mut().into_iter().flatten();
    condition["lastTransitionTime"] = timestamp(now);
    match existing.find(|own| own["type"] == condition["type"]) {
        Some(own) => {
            if own["status"] == condition["status"] {
                condition["lastTransitionTime"] = own["lastTransitionTime"].take();
            }
            *own = condition;
        }
        None => push(&mut status["conditions"], condition),
    }
}

pub(crate) fn remove(status: &mut Value, kind: &str) {
    retain(&mut status["conditions"], |own| own["type"] != kind);
}
