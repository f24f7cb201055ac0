//! Paths into values, and errors that carry one.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::Name;

/// One step from a value to a part of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// An attribute of an object.
    Attribute(Name),
    /// An element of a map.
    Key(Name),
    /// An element of a list or tuple.
    Index(usize),
}

/// A path from a value to a part of it.
pub type Path = Vec<Step>;

/// A failure to convert or decode a part of a value.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}{message}", path.iter().map(Step::context).collect::<String>())]
pub struct ValueError {
    /// The part that failed.
    pub path: Path,
    /// The reason.
    pub message: String,
}

impl ValueError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { path: Vec::new(), message: message.into() }
    }

    pub(crate) fn within(mut self, step: Step) -> Self {
        self.path.insert(0, step);
        self
    }
}

impl Step {
    /// Returns the attribute name or map key.
    pub fn name(&self) -> Option<&Name> {
        match self {
            Self::Attribute(name) | Self::Key(name) => Some(name),
            Self::Index(_) => None,
        }
    }

    fn context(&self) -> String {
        match self {
            Self::Attribute(name) => format!("attribute {}: ", quote(name)),
            Self::Key(key) => format!("element {}: ", quote(key)),
            Self::Index(index) => format!("element {index}: "),
        }
    }
}

/// Formats a path as the language writes it, such as `.tags["a"]`.
pub fn format_path(path: &[Step]) -> String {
    let step = |step: &Step| match step {
        Step::Attribute(name) => format!(".{name}"),
        Step::Key(key) => format!("[{}]", quote(key)),
        Step::Index(index) => format!("[{index}]"),
    };
    path.iter().map(step).collect()
}

/// Puts text in double quotes, with control characters escaped.
pub fn quote(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c.is_control() || (c.is_whitespace() && c != ' ') => {
                write!(out, "\\u{:04x}", c as u32).ok();
            }
            c => out.push(c),
        }
    }
    out + "\""
}
