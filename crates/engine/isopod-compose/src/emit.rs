//! A project written out again: what `config` prints.

use std::fmt::Write;

use crate::node::{Kind, Node, Place};
use crate::project::Project;
use crate::yaml::plain;

/// A longer key must be announced by `?` (YAML 1.2, section 7.4.2).
const IMPLICIT_KEY_BYTES: usize = 1024;

impl Project {
    /// The whole project as a compose file, long forms throughout. It can be read again.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut out = String::new();
        for (name, node) in self.document() {
            entry(&mut out, &name, &node, 0);
        }
        out
    }

    /// The same as JSON.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        let all = self.document().into_iter().map(|(name, node)| (name, node.to_json()));
        serde_json::Value::Object(all.collect())
    }

    /// The top of the file. Dollar signs are doubled, unless variables were left as they are.
    fn document(&self) -> Vec<(String, Node)> {
        let place = Place { file: "".into(), line: 0 };
        let map = |entries| Node::new(Kind::Map(entries), &place);
        let services = self.services.iter().map(|(name, s)| (name.clone(), s.node.clone()));
        let mut all = vec![
            ("name".to_owned(), Node::text(self.name.as_str(), &place)),
            ("services".to_owned(), map(services.collect())),
        ];
        for (name, section) in [
            ("networks", &self.networks),
            ("volumes", &self.volumes),
            ("secrets", &self.secrets),
            ("configs", &self.configs),
        ] {
            all.push((name.to_owned(), map(section.clone().into_iter().collect())));
        }
        all.retain(|(name, node)| name == "name" || !node.entries().is_empty());
        all.extend(self.extensions.iter().cloned());
        if !self.has_variables {
            all.iter_mut().for_each(|(_, node)| double_dollars(node));
        }
        all
    }
}

fn double_dollars(node: &mut Node) {
    match &mut node.kind {
        Kind::Text(text) => *text = text.replace('$', "$$"),
        Kind::List(items) => items.iter_mut().for_each(double_dollars),
        Kind::Map(entries) => entries.iter_mut().for_each(|(_, node)| double_dollars(node)),
        _ => {}
    }
}

fn entry(out: &mut String, name: &str, node: &Node, depth: usize) {
    let (indent, key) = ("  ".repeat(depth), quoted(name));
    let _ = if key.len() < IMPLICIT_KEY_BYTES {
        write!(out, "{indent}{key}:")
    } else {
        write!(out, "{indent}? {key}\n{indent}:")
    };
    value(out, node, depth);
}

/// What follows a colon or a dash.
fn value(out: &mut String, node: &Node, depth: usize) {
    match &node.kind {
        Kind::Map(entries) if entries.is_empty() => out.push_str(" {}\n"),
        Kind::List(items) if items.is_empty() => out.push_str(" []\n"),
        Kind::Map(entries) => {
            out.push('\n');
            for (name, below) in sorted(entries) {
                entry(out, name, below, depth + 1);
            }
        }
        Kind::List(items) => {
            out.push('\n');
            for item in items {
                list_item(out, item, depth + 1);
            }
        }
        _ => {
            let _ = writeln!(out, " {}", scalar(node));
        }
    }
}

fn list_item(out: &mut String, node: &Node, depth: usize) {
    let indent = "  ".repeat(depth);
    match &node.kind {
        Kind::Map(entries) if !entries.is_empty() => {
            // The first field stands beside the dash.
            let mut text = String::new();
            for (name, below) in sorted(entries) {
                entry(&mut text, name, below, depth + 1);
            }
            let _ = write!(out, "{indent}- {}", text.trim_start());
        }
        Kind::List(items) if !items.is_empty() => {
            let _ = writeln!(out, "{indent}-");
            items.iter().for_each(|item| list_item(out, item, depth + 1));
        }
        _ => {
            let _ = write!(out, "{indent}-");
            value(out, node, depth);
        }
    }
}

fn sorted(entries: &[(String, Node)]) -> Vec<(&str, &Node)> {
    let mut entries: Vec<(&str, &Node)> =
        entries.iter().map(|(name, node)| (name.as_str(), node)).collect();
    entries.sort_by_key(|(name, _)| *name);
    entries
}

fn scalar(node: &Node) -> String {
    match &node.kind {
        Kind::Text(text) => quoted(text),
        Kind::Null => "null".to_owned(),
        _ => node.describe(),
    }
}

/// A text as YAML reads it back.
fn quoted(text: &str) -> String {
    let simple = matches!(plain(text), Kind::Text(_))
        && !matches!(text.to_ascii_lowercase().as_str(), "yes" | "no" | "on" | "off" | "y" | "n")
        && !text.starts_with(|c: char| "!&*?|>@`%\"'#{}[],-: ".contains(c))
        && !text.contains(": ")
        && !text.contains(" #")
        && !text.ends_with([':', ' '])
        && text.chars().all(|c| !c.is_control());
    if simple || (text.len() > 1 && text.starts_with('-') && is_option(text)) {
        return text.to_owned();
    }
    serde_json::Value::from(text).to_string()
}

/// `-c`, `--flag`: no list, no number.
fn is_option(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'=' | b'/'))
        && text.trim_start_matches('-').starts_with(|c: char| c.is_ascii_alphabetic())
}
