//! The structural steps of server-side apply: check a configuration, merge it, prune the rest.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::field_set::{FieldSet, describe};
use crate::schema::Node;

/// Checks that a configuration has only declared fields, and that its list keys are distinct.
/// An error begins with the path.
pub(crate) fn check(node: Node<'_>, value: &Value) -> Result<(), String> {
    if let Some(entries) = value.as_object()
        && let Some(name) = entries.keys().find(|name| node.member(name).is_none())
    {
        return Err(format!(".{name}: field not declared in schema"));
    }
    let mut seen = HashSet::new();
    for child in node.children(value).into_iter().flatten() {
        if child.step == "k:{}" {
            return Err(
                ": associative list with keys has an element that omits all key fields".into()
            );
        }
        check(child.node, child.value).map_err(|error| describe(&child.step) + &error)?;
        if let Some(step) = seen.replace(child.step) {
            return Err(format!(": duplicate entries for key {}", describe(&step)));
        }
    }
    Ok(())
}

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

/// Puts the configuration's items in its order. Each other item stays before the shared item that
/// followed it.
fn merge_list(list: Node<'_>, live: Vec<Value>, config: &[Value]) -> Vec<Value> {
    let Some((node, keys)) = list.list() else { return config.to_vec() };
    let steps: Vec<String> = config.iter().map(|item| node.step_of(&keys, item)).collect();
    let configured: HashSet<&String> = steps.iter().collect();
    let mut shared: HashMap<String, (usize, Value)> = HashMap::new();
    let mut others = Vec::new();
    for (position, item) in live.into_iter().enumerate() {
        match node.step_of(&keys, &item) {
            step if configured.contains(&step) => {
                shared.entry(step).or_insert((position, item));
            }
            _ => others.push((position, item)),
        }
    }
    // For each configured item, the live position of the next shared one.
    let mut limits = vec![usize::MAX; steps.len() + 1];
    for (index, step) in steps.iter().enumerate().rev() {
        limits[index] = shared.get(step).map_or(limits[index + 1], |(position, _)| *position);
    }
    let mut others = others.into_iter().peekable();
    let mut merged = Vec::new();
    for ((step, item), limit) in steps.iter().zip(config).zip(limits) {
        while let Some((_, other)) = others.next_if(|(position, _)| *position < limit) {
            merged.push(other);
        }
        let mut value = shared.remove(step).map_or(Value::Null, |(_, value)| value);
        merge(node, &mut value, item);
        merged.push(value);
    }
    merged.extend(others.map(|(_, item)| item));
    merged
}

/// The fate of a named field, such as `spec.strategy`, after the last owned field inside it goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unowned {
    /// It goes, with the defaults in it.
    Remove,
    /// Its other content stays, since a manager may own that in another version.
    Keep,
}

/// Removes what the applier owned `before` and nobody has `owned` since. Returns whether that
/// emptied `value`.
pub(crate) fn prune(
    node: Node<'_>,
    value: &mut Value,
    before: &FieldSet,
    owned: &FieldSet,
    unowned: Unowned,
) -> bool {
    let Some(children) = node.children(value) else { return false };
    let children: Vec<_> = children.into_iter().map(|c| (c.step, c.node, c.is_named)).collect();
    let mut children = children.into_iter();
    let mut keep = |value: &mut Value| {
        let Some((step, node, is_named)) = children.next() else { return true };
        let Some(before) = before.children.get(&step) else { return true };
        let owned = owned.children.get(&step);
        // The owner of anything inside a named field owns the field too.
        let is_owned = owned.is_some_and(|owned| owned.is_member || is_named);
        if (before.is_member || (is_named && unowned == Unowned::Remove)) && !is_owned {
            return false;
        }
        let is_emptied = prune(node, value, before, owned.unwrap_or(&FieldSet::default()), unowned);
        !is_emptied || owned.is_some_and(|owned| owned.is_member)
    };
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            entries.retain(|_, value| keep(value));
            entries.is_empty()
        }
        Value::Array(items) if !items.is_empty() => {
            items.retain_mut(keep);
            items.is_empty()
        }
        _ => false,
    }
}
