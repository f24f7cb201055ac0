//! Sets of field paths, as `managedFields` stores them in `fieldsV1`.
//!
//! A path element is `f:NAME` for a member of a map or a struct, `k:{KEYS}` for an element of a
//! keyed list, and `v:VALUE` for one of a set. Positions never appear, so reordering changes nothing.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::schema::{Child, Node};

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

    /// Returns the fields that a configuration sets. A struct is a member only if it is empty, so
    /// that managers of different fields in it share nothing.
    pub(crate) fn of(node: Node<'_>, value: &Value) -> Self {
        let Some(children) = node.children(value) else {
            return Self { is_member: true, ..Self::default() };
        };
        let mut set = Self::default();
        for child in children {
            let mut inner = Self::of(child.node, child.value);
            inner.is_member |=
                !child.is_named || child.value.as_object().is_some_and(Map::is_empty);
            // List elements with the same key are owned together, as a single member without parts.
            if set.children.contains_key(&child.step) {
                inner = Self { is_member: true, ..Self::default() };
                set.children.remove(&child.step);
            }
            set.add(&child.step, inner);
        }
        set
    }

    /// Returns the set with each declared field above a member as a member too.
    pub(crate) fn with_named_fields(&self, node: Node<'_>) -> Self {
        let mut set = Self { is_member: self.is_member, ..Self::default() };
        for (step, child) in &self.children {
            let (node, is_named) = node.at(step).unwrap_or((Node::Deduced, false));
            let mut child = child.with_named_fields(node);
            child.is_member |= is_named;
            set.children.insert(step.clone(), child);
        }
        set
    }

    /// Adapts the set to a CRD that has made a map or a list atomic since the set was recorded. The
    /// owner of a part then owns the whole.
    pub(crate) fn follow_schema(&mut self, node: Node<'_>) {
        if node.is_declared_atomic() && !self.children.is_empty() {
            *self = Self { is_member: true, ..Self::default() };
        }
        for (step, child) in &mut self.children {
            if let Some((node @ Node::OpenApi(..), _)) = node.at(step) {
                child.follow_schema(node);
            }
        }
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
        if self.children.is_empty() {
            return;
        }

        let (name, rest) = path.split_once('.').unwrap_or((path, ""));
        let step = crate::schema::field_step(name);
        let Some(child) = self.children.get_mut(&step) else { return };
        if !rest.is_empty() {
            child.remove_tree(rest);
        }
        if rest.is_empty() || child.is_empty() {
            self.children.remove(&step);
        }
    }

    /// Returns whether some list has an element with none of its key fields.
    pub(crate) fn has_keyless_element(&self) -> bool {
        self.children.contains_key("k:{}") || self.children.values().any(Self::has_keyless_element)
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
            // Only a message depends on this, so keys that are not an object show as `[]`.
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
        // An empty map and a null differ, but have no parts in which that would show.
        let is_empty = |parts: &Option<Vec<_>>| parts.as_ref().is_none_or(Vec::is_empty);
        let has_no_parts = is_empty(&old_parts) && is_empty(&new_parts);
        changes.written.is_member = new.is_some() && (old.is_none() || is_replaced || has_no_parts);
        changes.removed.is_member = new.is_none();

        let pairs = pair_by_step(old_parts.unwrap_or_default(), new_parts.unwrap_or_default());
        for (step, Pair { node, old, new }) in pairs {
            let inner = Self::between_elements(node, &old, &new);
            if !inner.written.is_empty() {
                changes.written.children.insert(step.clone(), inner.written);
            }
            if !inner.removed.is_empty() {
                changes.removed.children.insert(step, inner.removed);
            }
        }
        changes
    }

    /// Compares the values at one path element. A list may have several, if validation allows
    /// them the same key, as for a container's `env`. Those are owned together, without parts.
    fn between_elements(node: Node<'_>, old: &[&Value], new: &[&Value]) -> Self {
        let single_old = if let [only] = old { Some(*only) } else { None };
        let single_new = if let [only] = new { Some(*only) } else { None };
        let mut changes = Self::between(node, single_old, single_new);
        changes.written.is_member |= new.len() > 1 && old != new;
        changes.removed.is_member |= old.len() > 1 && new.len() <= 1;
        changes
    }
}

/// The old and the new values at one path element.
struct Pair<'a, 'v> {
    node: Node<'a>,
    old: Vec<&'v Value>,
    new: Vec<&'v Value>,
}

/// Groups the children of an old and a new value by their path element.
fn pair_by_step<'a, 'v>(
    old: Vec<Child<'a, 'v>>,
    new: Vec<Child<'a, 'v>>,
) -> BTreeMap<String, Pair<'a, 'v>> {
    let empty = |node: Node<'a>| Pair { node, old: Vec::new(), new: Vec::new() };
    let mut pairs: BTreeMap<String, Pair<'a, 'v>> = BTreeMap::new();
    for Child { step, value, node, .. } in old {
        pairs.entry(step).or_insert_with(|| empty(node)).old.push(value);
    }
    for Child { step, value, node, .. } in new {
        pairs.entry(step).or_insert_with(|| empty(node)).new.push(value);
    }
    pairs
}
