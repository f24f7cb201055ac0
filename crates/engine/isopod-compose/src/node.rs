//! YAML values with their positions in a file.

use std::fmt;
use std::sync::Arc;

/// A place in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The file's name, as it is shown in messages.
    pub file: Arc<str>,
    /// Line, from 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// A value and its place.
#[derive(Debug, Clone)]
pub struct Node {
    /// The value.
    pub kind: Kind,
    /// The start position.
    pub place: Place,
    /// The tag that decides how it merges with the earlier value.
    pub tag: Tag,
}

/// A value.
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// Nothing.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A number with a fraction.
    Float(f64),
    /// A text.
    Text(String),
    /// A list.
    List(Vec<Node>),
    /// Fields in their order.
    Map(Vec<(String, Node)>),
}

/// The YAML tags that Compose defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Tag {
    /// None.
    #[default]
    None,
    /// `!reset`: removes the earlier value.
    Reset,
    /// `!override`: replaces the earlier value without merging.
    Override,
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind
    }
}

impl Node {
    pub(crate) fn new(kind: Kind, place: &Place) -> Self {
        Self { kind, place: place.clone(), tag: Tag::None }
    }

    pub(crate) fn text(text: impl Into<String>, place: &Place) -> Self {
        Self::new(Kind::Text(text.into()), place)
    }

    /// A field of a map.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Node> {
        self.entries().iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// The field at a dotted path, such as `deploy.resources.limits`.
    #[must_use]
    pub fn at(&self, path: &str) -> Option<&Node> {
        path.split('.').try_fold(self, |node, name| node.get(name))
    }

    /// The fields of a map. Any other value has none.
    #[must_use]
    pub fn entries(&self) -> &[(String, Node)] {
        match &self.kind {
            Kind::Map(entries) => entries,
            _ => &[],
        }
    }

    /// The items of a list. Any other value has none.
    #[must_use]
    pub fn items(&self) -> &[Node] {
        match &self.kind {
            Kind::List(items) => items,
            _ => &[],
        }
    }

    /// The text, if it is one.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        match &self.kind {
            Kind::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The whole number, if it is one.
    #[must_use]
    pub fn as_int(&self) -> Option<i64> {
        match self.kind {
            Kind::Int(number) => Some(number),
            _ => None,
        }
    }

    /// The truth value, if it is one.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        match self.kind {
            Kind::Bool(value) => Some(value),
            _ => None,
        }
    }

    /// The number, if it is one.
    #[must_use]
    pub fn as_float(&self) -> Option<f64> {
        match self.kind {
            Kind::Float(number) => Some(number),
            Kind::Int(number) => Some(number as f64),
            _ => None,
        }
    }

    /// Returns a scalar's value or a collection's type, for error messages.
    pub(crate) fn describe(&self) -> String {
        match &self.kind {
            Kind::Null => "null".to_owned(),
            Kind::Bool(value) => value.to_string(),
            Kind::Int(number) => number.to_string(),
            Kind::Float(number) => number.to_string(),
            Kind::Text(text) => format!("{:?}", text.chars().take(80).collect::<String>()),
            Kind::List(_) => "a list".to_owned(),
            Kind::Map(_) => "a mapping".to_owned(),
        }
    }

    /// Replaces or adds a field of a map.
    pub fn set(&mut self, name: &str, value: Node) {
        if let Kind::Map(entries) = &mut self.kind {
            match entries.iter_mut().find(|(key, _)| key == name) {
                Some((_, known)) => *known = value,
                None => entries.push((name.to_owned(), value)),
            }
        }
    }

    /// Takes a field out of a map.
    pub fn remove(&mut self, name: &str) -> Option<Node> {
        let Kind::Map(entries) = &mut self.kind else { return None };
        let index = entries.iter().position(|(key, _)| key == name)?;
        Some(entries.remove(index).1)
    }

    /// Adds a field unless the map has it.
    pub(crate) fn set_default(&mut self, name: &str, kind: Kind) {
        if self.get(name).is_none() {
            self.set(name, Self::new(kind, &self.place));
        }
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&str, &Node) -> bool) {
        if let Kind::Map(entries) = &mut self.kind {
            entries.retain(|(name, value)| keep(name, value));
        }
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Node> {
        let Kind::Map(entries) = &mut self.kind else { return None };
        entries.iter_mut().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    pub(crate) fn items_mut(&mut self) -> &mut [Node] {
        match &mut self.kind {
            Kind::List(items) => items,
            _ => &mut [],
        }
    }

    /// Calls `action` on each node at a dotted path, in which `*` matches any field or item.
    pub fn visit(&mut self, path: &str, action: &mut dyn FnMut(&mut Node)) {
        if path.is_empty() {
            return action(self);
        }
        let (first, rest) = path.split_once('.').unwrap_or((path, ""));
        match &mut self.kind {
            Kind::Map(entries) => {
                let matching = entries.iter_mut().filter(|(name, _)| first == "*" || name == first);
                matching.for_each(|(_, value)| value.visit(rest, action));
            }
            Kind::List(items) if first == "*" => {
                items.iter_mut().for_each(|item| item.visit(rest, action))
            }
            _ => {}
        }
    }

    /// The value as JSON with sorted keys, for hashes and `--format json`.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        use serde_json::Value;
        match &self.kind {
            Kind::Null => Value::Null,
            Kind::Bool(value) => Value::Bool(*value),
            Kind::Int(number) => Value::from(*number),
            Kind::Float(number) => Value::from(*number),
            Kind::Text(text) => Value::from(text.as_str()),
            Kind::List(items) => Value::Array(items.iter().map(Node::to_json).collect()),
            Kind::Map(entries) => Value::Object(
                entries.iter().map(|(key, value)| (key.clone(), value.to_json())).collect(),
            ),
        }
    }
}
