//! The first step of server-side apply: merges a configuration into the live object.
//!
//! Maps and structs merge by key, and lists by their elements' keys, unless the schema calls them
//! atomic. Nothing is removed here, not even by a null: removal follows from ownership.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::schema::Node;

/// Merges a checked configuration into a live value.
pub(crate) fn merge(node: Node<'_>, live: &mut Value, config: &Value) {
    if config.is_null() && node.children(live).is_some_and(|parts| !parts.is_empty()) {
        return;
    }
    match (&mut *live, config) {
        (Value::Object(entries), Value::Object(config)) if node.merges_keys() => {
            for (name, value) in config {
                let (node, _) = node.member(name).unwrap_or((Node::Deduced, false));
                merge(node, entries.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(items), Value::Array(config)) if node.list().is_some() => {
            *items = merge_list(node, std::mem::take(items), config);
        }
        _ => *live = config.clone(),
    }
}

/// Merges a keyed list. The configuration's elements come in its order, and each other element
/// stays ahead of the shared ones that followed it, so that two managers do not keep reordering.
fn merge_list(list: Node<'_>, live: Vec<Value>, config: &[Value]) -> Vec<Value> {
    let Some((node, keys)) = list.list() else { return config.to_vec() };
    let step_of = |element: &Value| node.step_of(&keys, element);
    let live_steps: Vec<String> = live.iter().map(step_of).collect();
    let config_steps: Vec<String> = config.iter().map(step_of).collect();
    let configured: HashSet<&String> = config_steps.iter().collect();

    // Live elements with the same key cannot be told apart, so the configuration replaces them.
    let mut shared: HashMap<&String, Value> = HashMap::new();
    for (step, element) in live_steps.iter().zip(&live) {
        if configured.contains(step) {
            shared.entry(step).and_modify(|twin| *twin = Value::Null).or_insert(element.clone());
        }
    }

    let shared_order: Vec<_> =
        config_steps.iter().filter(|step| shared.contains_key(step)).collect();
    let mut shared_order = shared_order.into_iter().peekable();

    let mut rest = live_steps.iter().zip(live).peekable();
    let mut merged = Vec::new();
    for (step, element) in config_steps.iter().zip(config) {
        // Everything up to the next shared element comes first.
        let next_shared = shared_order.peek().copied();
        while let Some((live_step, other)) = rest.next_if(|(own, _)| Some(*own) != next_shared) {
            if !configured.contains(live_step) {
                merged.push(other);
            }
        }
        if shared_order.next_if_eq(&step).is_some() {
            rest.next_if(|(own, _)| *own == step);
        }

        let mut value = shared.remove(step).unwrap_or_default();
        merge(node, &mut value, element);
        merged.push(value);
    }
    merged.extend(rest.filter(|(step, _)| !configured.contains(step)).map(|(_, other)| other));
    merged
}
