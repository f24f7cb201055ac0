//! Sets of field paths, as `managedFields` stores them in `fieldsV1`.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::schema::Node;

/// A trie of path elements. A child is kept only if it or something below it is a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FieldSet {
    pub(crate) is_member: bool,
    pub(crate) children: BTreeMap<String, FieldSet>,
}

/// The difference between two objects.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The added and the modified fields.
    pub(crate) written: FieldSet,
    pub(crate) removed: FieldSet,
}

impl FieldSet {
    pub(crate) fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    fn add(&mut self, step: &str, child: Self) {
        if !child.is_empty() {
            self.children.entry(step.to_owned()).or_default().extend(&child);
        }
    }

    /// Returns the fields that a configuration sets.
    pub(crate) fn of(node: Node<'_>, value: &Value) -> Self {
        let Some(children) = node.children(value) else {
            return Self { is_member: true, ..Self::default() };
        };
        let mut set = Self::default();
        for child in children {
            let mut inner = Self::of(child.node, child.value);
            inner.is_member |=
                !child.is_named || child.value.as_object().is_some_and(Map::is_empty);
            set.add(&child.step, inner);
        }
        set
    }

    /// Reads `fieldsV1`, or returns `None` if it is malformed.
    pub(crate) fn from_json(fields: &Value) -> Option<Self> {
        let mut set = Self::default();
        for (step, inner) in fields.as_object()? {
            if step == "." {
                set.is_member = true;
                continue;
            }
            let mut child = Self::from_json(inner)?;
            child.is_member |= child.children.is_empty();
            // Keys and values are JSON, which another writer may spell differently.
            match step.split_once(':')? {
                (kind @ ("k" | "v"), json) => {
                    set.add(
                        &format!("{kind}:{}", serde_json::from_str::<Value>(json).ok()?),
                        child,
                    );
                }
                _ => set.add(step, child),
            }
        }
        Some(set)
    }

    pub(crate) fn to_json(&self) -> Value {
        let own = (self.is_member && !self.children.is_empty()).then(|| (".", Map::new().into()));
        let children = self.children.iter().map(|(step, child)| (step.as_str(), child.to_json()));
        own.into_iter().chain(children).collect()
    }

    pub(crate) fn extend(&mut self, other: &Self) {
        self.is_member |= other.is_member;
        for (step, child) in &other.children {
            self.children.entry(step.clone()).or_default().extend(child);
        }
    }

    pub(crate) fn subtract(&mut self, other: &Self) {
        self.is_member &= !other.is_member;
        self.children.retain(|step, child| {
            if let Some(other) = other.children.get(step) {
                child.subtract(other);
            }
            !child.is_empty()
        });
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let mut both = Self { is_member: self.is_member && other.is_member, ..Self::default() };
        for (step, child) in &self.children {
            if let Some(other) = other.children.get(step) {
                both.add(step, child.intersection(other));
            }
        }
        both
    }

    /// Removes the field at a dotted path, with everything below it.
    pub(crate) fn remove_tree(&mut self, path: &str) {
        let (name, rest) = path.split_once('.').unwrap_or((path, ""));
        let step = format!("f:{name}");
        let Some(child) = self.children.get_mut(&step) else { return };
        if !rest.is_empty() {
            child.remove_tree(rest);
        }
        if rest.is_empty() || child.is_empty() {
            self.children.remove(&step);
        }
    }

    /// Returns the members as conflict messages spell them: `.spec.containers[name="web"].image`.
    pub(crate) fn paths(&self) -> Vec<String> {
        let mut paths: Vec<String> = self.is_member.then(String::new).into_iter().collect();
        for (step, child) in &self.children {
            paths.extend(child.paths().into_iter().map(|rest| describe(step) + &rest));
        }
        paths
    }
}

/// Spells one path element for a message.
pub(crate) fn describe(step: &str) -> String {
    match step.split_once(':') {
        Some(("k", json)) => {
            let keys: Map<String, Value> = serde_json::from_str(json).unwrap_or_default();
            let keys: Vec<String> =
                keys.iter().map(|(key, value)| format!("{key}={value}")).collect();
            format!("[{}]", keys.join(","))
        }
        Some(("v", json)) => format!("[={json}]"),
        Some((_, name)) => format!(".{name}"),
        None => step.to_owned(),
    }
}

impl Changes {
    /// Compares two values, of which one may be absent.
    pub(crate) fn between(node: Node<'_>, old: Option<&Value>, new: Option<&Value>) -> Self {
        let mut changes = Self::default();
        if old == new {
            return changes;
        }
        let parts = |value: Option<_>| value.and_then(|value| node.children(value));
        let old_parts = parts(old);
        let new_parts = parts(new);
        let is_leaf = |value: Option<&Value>, has_parts: bool| {
            value.is_some_and(|value| !value.is_null()) && !has_parts
        };
        let is_replaced = is_leaf(old, old_parts.is_some()) || is_leaf(new, new_parts.is_some());
        changes.written.is_member = new.is_some() && (old.is_none() || is_replaced);
        changes.removed.is_member = new.is_none();

        let mut pairs: BTreeMap<String, (Node<'_>, [Option<&Value>; 2])> = BTreeMap::new();
        for (side, parts) in [old_parts, new_parts].into_iter().enumerate() {
            for child in parts.into_iter().flatten() {
                pairs.entry(child.step).or_insert((child.node, [None; 2])).1[side] =
                    Some(child.value);
            }
        }
        for (step, (node, [old, new])) in pairs {
            let inner = Self::between(node, old, new);
            for (set, inner) in
                [(&mut changes.written, inner.written), (&mut changes.removed, inner.removed)]
            {
                set.children.extend((!inner.is_empty()).then(|| (step.clone(), inner)));
            }
        }
        changes
    }
}
