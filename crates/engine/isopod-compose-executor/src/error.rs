//! Failures of finding and running a project.

use std::io;
use std::path::PathBuf;

use isopod_client::ClientError;
use isopod_compose::{ComposeError, FILE_NAMES, Step};

/// The error of an [`ImageSource`](crate::ImageSource).
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A project cannot be found or run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the engine failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The project is invalid.
    #[error(transparent)]
    Compose(#[from] ComposeError),
    /// There is no project in a directory or its parents.
    #[error("no configuration file provided: not found: {} or Dockerfile in {} or its parents", FILE_NAMES.join(", "), directory.display())]
    NoComposeFile {
        /// The directory where the search started.
        directory: PathBuf,
        /// The project name that was given, by which its containers can still be found.
        name: Option<String>,
    },
    /// A step of a plan failed.
    #[error("cannot {}", action(step))]
    Step {
        /// The step.
        step: Box<Step>,
        /// The cause.
        source: Box<Error>,
    },
    /// A pull or build failed.
    #[error("service {service}: {action}")]
    Image {
        /// The service.
        service: String,
        /// The operation and the image.
        action: String,
        /// The cause.
        source: BoxError,
    },
    /// A local file cannot be read.
    #[error("{action}")]
    Io {
        /// The operation and the path.
        action: String,
        /// The cause.
        source: io::Error,
    },
    /// A container or hook failed, or the state of the engine conflicts with the project.
    #[error("{0}")]
    Failed(String),
    /// [`Executor::cancel`](crate::Executor::cancel) was called.
    #[error("canceled")]
    Canceled,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl From<isopod_compose_files::Error> for Error {
    fn from(error: isopod_compose_files::Error) -> Self {
        use isopod_compose_files::Error as Search;
        match error {
            Search::Compose(error) => Self::Compose(error),
            Search::NoComposeFile { directory, name } => Self::NoComposeFile { directory, name },
            Search::NoDirectory(source) => Self::io("find the current directory")(source),
        }
    }
}

impl Error {
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |source| Self::Io { action: action.into(), source }
    }
}

/// Describes a step without the reason for taking it, which would read as the cause of its failure.
fn action(step: &Step) -> String {
    match step {
        Step::Recreate { name, .. } => format!("recreate container {name}"),
        Step::Remove { name, .. } => format!("remove container {name}"),
        other => other.to_string(),
    }
}
