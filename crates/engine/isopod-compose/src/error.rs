//! Errors in a project, with their positions.

use std::io;
use std::path::PathBuf;

use crate::node::Place;

/// A project cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ComposeError {
    /// A file is not YAML.
    #[error("{place}: invalid YAML: {reason}")]
    Yaml {
        /// The position in the source file.
        place: Place,
        /// The fault.
        reason: String,
    },
    /// A field is wrong.
    #[error("{place}: {field}: {reason}")]
    Field {
        /// The position in the source file.
        place: Place,
        /// The field's path, such as `services.web.ports[0]`.
        field: String,
        /// The fault, and the expected input.
        reason: String,
    },
    /// A file cannot be read.
    #[error("cannot read {}{}", path.display(), wanted.as_deref().map_or(String::new(), |w| format!(" ({w})")))]
    Read {
        /// The path concerned.
        path: PathBuf,
        /// The object that needs it.
        wanted: Option<String>,
        /// The cause.
        source: io::Error,
    },
    /// An environment file is wrong.
    #[error("{}:{line}: {reason}", path.display())]
    EnvFile {
        /// The path concerned.
        path: PathBuf,
        /// Line.
        line: usize,
        /// The fault, and the expected input.
        reason: String,
    },
    /// The project as a whole does not fit together.
    #[error("{0}")]
    Project(String),
}

impl ComposeError {
    pub(crate) fn field(place: &Place, field: &str, reason: impl Into<String>) -> Self {
        Self::Field { place: place.clone(), field: field.to_owned(), reason: reason.into() }
    }
}

pub(crate) type Result<T> = std::result::Result<T, ComposeError>;

/// Something that a person should know, although the project can be run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The position, if the warning has one.
    pub place: Option<Place>,
    /// The message.
    pub message: String,
}

impl std::fmt::Display for Warning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.place {
            Some(place) => write!(f, "{place}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}
