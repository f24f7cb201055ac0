//! Positions in the input, and the error that carries one.

use std::fmt;

/// A position in the input. Nodes that were not parsed have line 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Position {
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// Invalid YAML, input past a limit, or a value that does not fit the requested type.
///
/// Displays as `line 3, column 9: spec.ports[0]: invalid type: ...`. The caller adds the file name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{}{message}", prefix(position), prefix(path))]
pub struct Error {
    position: Option<Position>,
    path: Option<String>,
    message: String,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Creates an error, for callers that validate a tree themselves.
    pub fn new(position: Position, message: impl Into<String>) -> Self {
        Self { position: None, path: None, message: message.into() }.at(position)
    }

    /// Returns the position of the offending text, if the value came from text.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// Returns the path of the value that could not be deserialized, such as `spec.ports[0]`.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        self.path.as_deref()
    }

    /// Returns the cause, without position and path.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Sets the position unless a more deeply nested node already did.
    pub(crate) fn at(mut self, position: Position) -> Self {
        if self.position.is_none() && position.line > 0 {
            self.position = Some(position);
        }
        self
    }

    /// Prepends a key or an `[index]` to the path.
    pub(crate) fn within(mut self, segment: &str) -> Self {
        self.path = Some(match self.path {
            None => segment.to_owned(),
            Some(rest) if rest.starts_with('[') => format!("{segment}{rest}"),
            Some(rest) => format!("{segment}.{rest}"),
        });
        self
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(Position::default(), message.to_string())
    }
}

fn prefix(part: &Option<impl fmt::Display>) -> String {
    part.as_ref().map_or_else(String::new, |part| format!("{part}: "))
}
