//! Changes to a YAML document that keep the order of its keys.

use anyhow::{Context, Result};
use isopod_yaml::{Node, Value};

/// Returns the entry of a mapping, which is added as null if it is missing. Any other node first
/// becomes an empty mapping.
pub(super) fn entry<'a>(node: &'a mut Node, key: &str) -> &'a mut Node {
    if !matches!(node.value, Value::Mapping(_)) {
        node.value = Value::Mapping(Vec::new());
    }
    let Value::Mapping(entries) = &mut node.value else { unreachable!("it was just made one") };
    let index = position(entries, key).unwrap_or(entries.len());
    if index == entries.len() {
        entries.push((key.into(), Node::default()));
    }
    &mut entries[index].1
}

pub(super) fn remove(node: &mut Node, key: &str) -> Option<Node> {
    let Value::Mapping(entries) = &mut node.value else { return None };
    Some(entries.remove(position(entries, key)?).1)
}

/// Appends to the list at `key`.
pub(super) fn push(node: &mut Node, key: &str, item: Node) {
    let list = entry(node, key);
    match &mut list.value {
        Value::Sequence(items) => items.push(item),
        _ => *list = Value::Sequence(vec![item]).into(),
    }
}

/// Takes the items out of the list at `key`, and leaves its place. A scalar counts as one item.
pub(super) fn take_items(node: &mut Node, key: &str) -> Vec<Node> {
    if node.get(key).is_none() {
        return Vec::new();
    }
    match std::mem::take(&mut entry(node, key).value) {
        Value::Sequence(items) => items,
        Value::Null => Vec::new(),
        other => vec![other.into()],
    }
}

/// Removes a mapping's entries that are null.
pub(super) fn drop_empty(node: &mut Node) {
    if let Value::Mapping(entries) = &mut node.value {
        entries.retain(|(_, value)| !value.is_null());
    }
}

/// Returns the entries of the mapping at `key`, if there is one.
pub(super) fn children<'a>(node: &'a mut Node, key: &str) -> Vec<(String, &'a mut Node)> {
    if node.get(key).is_none() {
        return Vec::new();
    }
    match &mut entry(node, key).value {
        Value::Mapping(entries) => entries.iter_mut().map(|(key, it)| (text(key), it)).collect(),
        _ => Vec::new(),
    }
}

/// Returns a scalar's text. Null and collections have none.
pub(super) fn text(node: &Node) -> String {
    node.text().filter(|_| !node.is_null()).unwrap_or_default().into_owned()
}

/// Calls `change` on every string that is not a key.
pub(super) fn for_each_string(node: &mut Node, change: &mut dyn FnMut(&mut String)) {
    match &mut node.value {
        Value::String(text) => change(text),
        Value::Sequence(items) => items.iter_mut().for_each(|it| for_each_string(it, change)),
        Value::Mapping(entries) => {
            entries.iter_mut().for_each(|it| for_each_string(&mut it.1, change))
        }
        _ => {}
    }
}

/// Turns a service's `environment` into a mapping, if it is a list.
pub(super) fn normalize_environment(service: &mut Node) -> Result<()> {
    if service.get("environment").is_none_or(|it| it.items().is_empty()) {
        return Ok(());
    }
    for item in take_items(service, "environment") {
        let line = item.as_str().context("expected NAME or NAME=VALUE in `environment`")?;
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, value.into()),
            None => (line, Node::default()),
        };
        *entry(entry(service, "environment"), name) = value;
    }
    Ok(())
}

fn position(entries: &[(Node, Node)], key: &str) -> Option<usize> {
    entries.iter().position(|(name, _)| name.text().as_deref() == Some(key))
}
