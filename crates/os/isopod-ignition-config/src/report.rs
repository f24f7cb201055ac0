//! Errors and warnings, each with the path and the position of its value.

use std::fmt;

use isopod_yaml::Node;
use serde::Serialize;

use crate::schema::snake_case;

/// The weight of a diagnostic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The configuration is invalid.
    Error,
    /// The configuration is valid, but probably not what was meant.
    Warning,
}

/// One finding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Diagnostic {
    /// Error or warning.
    pub severity: Severity,
    /// The value's path, such as `$.storage.files.0.path`.
    pub path: String,
    /// Line and column, both from 1.
    pub position: Option<(usize, usize)>,
    /// The problem.
    pub message: String,
}

/// All findings about one configuration.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The findings, in the order of the text once they are located.
    pub entries: Vec<Diagnostic>,
}

impl Report {
    /// Tells whether any entry is an error.
    pub fn has_errors(&self) -> bool {
        self.entries.iter().any(|entry| entry.severity == Severity::Error)
    }

    /// Adds an error.
    pub fn error(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.add(Severity::Error, path.into(), message.into());
    }

    /// Adds a warning.
    pub fn warning(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.add(Severity::Warning, path.into(), message.into());
    }

    fn add(&mut self, severity: Severity, path: String, message: String) {
        self.entries.push(Diagnostic { severity, path, position: None, message });
    }

    /// Gives each entry the position of its value in `text`, or of the nearest enclosing one.
    pub fn locate(&mut self, text: &[u8]) {
        if self.entries.iter().all(|entry| entry.position.is_some()) {
            return;
        }
        let Ok(text) = isopod_base::text::decode(text) else { return };
        let is_json = crate::document::is_json(text.as_bytes());
        // JSON is YAML, except that tabs may indent it.
        let text = if is_json { text.replace('\t', " ") } else { text.into_owned() };
        let options = isopod_yaml::Options { allow_duplicate_keys: true, ..Default::default() };
        let Ok(root) = isopod_yaml::parse_one(&text, &options) else { return };
        for entry in self.entries.iter_mut().filter(|entry| entry.position.is_none()) {
            let mut node = &root;
            let mut steps: Vec<String> = entry.path.split('.').map(String::from).collect();
            for step in steps.iter_mut().skip(1) {
                if !is_json && node.get(step).is_none() {
                    *step = snake_case(step);
                }
                node = child(node, step).unwrap_or(node);
            }
            entry.path = steps.join(".");
            entry.position = Some((node.position.line, node.position.column));
        }
        self.entries.sort_by_key(|entry| entry.position);
    }
}

fn child<'a>(node: &'a Node, step: &str) -> Option<&'a Node> {
    node.get(step).or_else(|| node.items().get(step.parse::<usize>().ok()?))
}

/// Writes `LINE:COLUMN: SEVERITY: PATH: MESSAGE`, to follow a file's name and a colon.
impl fmt::Display for Diagnostic {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((line, column)) = self.position {
            write!(formatter, "{line}:{column}:")?;
        }
        formatter.write_str(if self.severity == Severity::Error {
            " error: "
        } else {
            " warning: "
        })?;
        if self.path != "$" {
            write!(formatter, "{}: ", self.path)?;
        }
        formatter.write_str(&self.message)
    }
}
