//! Duplicate keys and merge keys (`<<`).

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::error::{Error, Result};
use crate::node::{Node, Value};
use crate::options::Options;

/// Builds a mapping. Its own keys win over merged ones, and earlier merges over later ones.
pub(crate) fn build(written: Vec<(Node, Node)>, options: &Options) -> Result<Value> {
    let mut entries: Vec<(Node, Node)> = Vec::with_capacity(written.len());
    let mut indexes = HashMap::with_capacity(written.len());
    let mut sources = Vec::new();
    for (key, value) in written {
        if is_merge_key(&key) {
            match value.value {
                Value::Sequence(items) => sources.extend(items),
                _ => sources.push(value),
            }
            continue;
        }
        match indexes.entry(identity(&key)?) {
            Entry::Vacant(slot) => {
                slot.insert(entries.len());
                entries.push((key, value));
            }
            Entry::Occupied(slot) if options.allow_duplicate_keys => {
                entries[*slot.get()] = (key, value);
            }
            Entry::Occupied(slot) => {
                let line = entries[*slot.get()].0.position.line;
                let message =
                    format!("duplicate key {:?}, first defined at line {line}", slot.key());
                return Err(Error::new(key.position, message));
            }
        }
    }
    for source in sources {
        let Value::Mapping(merged) = source.value else {
            return Err(Error::new(
                source.position,
                "<< takes a mapping or a sequence of mappings",
            ));
        };
        for (key, value) in merged {
            if let Entry::Vacant(slot) = indexes.entry(identity(&key)?) {
                slot.insert(entries.len());
                entries.push((key, value));
            }
        }
    }
    Ok(Value::Mapping(entries))
}

fn is_merge_key(key: &Node) -> bool {
    key.as_str() == Some("<<") && key.tag.as_deref().map_or(key.plain, |tag| tag == "!!merge")
}

/// Keys are compared as written, like go-yaml v3 does: `1.1` and `1.10` differ, `1` and `"1"` do not.
fn identity(key: &Node) -> Result<String> {
    let message = "a key must be a scalar: quote a value that starts with { or [";
    key.text().map(String::from).ok_or_else(|| Error::new(key.position, message))
}
