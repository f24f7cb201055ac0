//! Merges one file over another, on long forms, by the rules of the compose specification.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::node::{Kind, Node, Tag};
use crate::shape::Shape;

/// Merges `over` into `base`.
pub(crate) fn merge(base: Node, over: Node, shape: Shape) -> Node {
    match over.tag {
        Tag::Override => return plain(over),
        Tag::Reset => return Node { kind: Kind::Null, tag: Tag::None, ..over },
        Tag::None => {}
    }
    match shape {
        Shape::Object(fields) => maps(base, over, |name| {
            fields.iter().find(|field| field.name == name).map_or(Shape::Any, |field| field.shape)
        }),
        Shape::Named(inner) | Shape::NamedOrNames(inner, _) => maps(base, over, |_| *inner),
        Shape::Pairs => maps(base, over, |_| Shape::Text),
        Shape::Short(_, long) => merge(base, over, *long),
        Shape::MergedBy(merge, _) => merge(base, over),
        Shape::Words | Shape::WordOrWords | Shape::Hosts => lists(base, over, whole_value),
        Shape::Items(items) => lists(base, over, items.key.unwrap_or(whole_value)),
        Shape::Any => match over.kind {
            Kind::Null => base,
            Kind::List(_) => lists(base, over, whole_value),
            _ => maps(base, over, |_| Shape::Any),
        },
        _ => over,
    }
}

/// Puts the tags of `original` back on the result of merging it, for a further merge.
pub(crate) fn restore_tags(merged: &mut Node, original: &Node) {
    merged.tag = original.tag;
    for (name, value) in original.entries() {
        match merged.get_mut(name) {
            Some(field) => restore_tags(field, value),
            None if value.tag == Tag::Reset => merged.set(name, value.clone()),
            None => {}
        }
    }
}

/// Merges `logging`. The options of one driver mean nothing to another.
pub(crate) fn logging(base: Node, over: Node) -> Node {
    match (base.get("driver"), over.get("driver")) {
        (Some(old), Some(new)) if old != new => plain(over),
        _ => maps(base, over, |name| if name == "options" { Shape::Pairs } else { Shape::Text }),
    }
}

/// Merges `ipam.config`. The override lists all subnets, and each inherits from its namesake.
pub(crate) fn subnets(base: Node, mut over: Node) -> Node {
    for subnet in over.items_mut() {
        if let Some(old) = base.items().iter().find(|old| old.get("subnet") == subnet.get("subnet"))
        {
            *subnet = merge(old.clone(), subnet.clone(), Shape::Any);
        }
    }
    plain(over)
}

fn maps(base: Node, over: Node, shape_of: impl Fn(&str) -> Shape) -> Node {
    let (entries, others) = match (base.kind, over.kind) {
        (Kind::Map(entries), Kind::Map(others)) => (entries, others),
        (_, kind) => return plain(Node { kind, ..over }),
    };
    let order: Vec<String> = others.iter().map(|(name, _)| name.clone()).collect();
    let mut others: HashMap<String, Node> = others.into_iter().collect();
    let mut merged = Vec::with_capacity(entries.len());
    for (name, value) in entries {
        match others.remove(&name) {
            Some(other) if other.tag == Tag::Reset => {}
            Some(other) => {
                let value = merge(value, other, shape_of(&name));
                merged.push((name, value));
            }
            None => merged.push((name, value)),
        }
    }
    let added = order.iter().filter_map(|name| others.remove_entry(name));
    merged.extend(
        added
            .filter(|(_, value)| value.tag != Tag::Reset)
            .map(|(name, value)| (name, plain(value))),
    );
    Node::new(Kind::Map(merged), &over.place)
}

fn lists(base: Node, over: Node, key: fn(&Node) -> String) -> Node {
    let over = plain(over);
    match (base.kind, over.kind) {
        (Kind::List(items), Kind::List(others)) => {
            Node::new(Kind::List(unique(items.into_iter().chain(others), key)), &over.place)
        }
        (_, kind) => Node { kind, ..over },
    }
}

/// Keeps one item per key: the last one, at the position of the first.
pub(crate) fn unique(items: impl IntoIterator<Item = Node>, key: fn(&Node) -> String) -> Vec<Node> {
    let mut out = Vec::new();
    let mut indexes = HashMap::new();
    for item in items {
        // Under `--no-interpolate` a short form may still be a string.
        match indexes.entry(item.as_str().map_or_else(|| key(&item), str::to_owned)) {
            Entry::Occupied(index) => out[*index.get()] = item,
            Entry::Vacant(slot) => {
                slot.insert(out.len());
                out.push(item);
            }
        }
    }
    out
}

pub(crate) fn whole_value(node: &Node) -> String {
    node.to_json().to_string()
}

/// Removes tags, and the values that `!reset` marks.
pub(crate) fn plain(node: Node) -> Node {
    let kind = match node.kind {
        Kind::Map(entries) => Kind::Map(
            entries
                .into_iter()
                .filter(|(_, value)| value.tag != Tag::Reset)
                .map(|(name, value)| (name, plain(value)))
                .collect(),
        ),
        Kind::List(items) => {
            Kind::List(items.into_iter().filter(|item| item.tag != Tag::Reset).map(plain).collect())
        }
        other => other,
    };
    Node { kind, tag: Tag::None, place: node.place }
}
