//! Errors of pulls and pushes.

use std::fmt;

use isopod_images::ImageError;
use tokio::task::JoinError;

/// A pull or a push failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The registry failed or refused.
    #[error(transparent)]
    Registry(#[from] isopod_registry::Error),
    /// The image store failed.
    #[error(transparent)]
    Store(#[from] ImageError),
    /// The request, or the image's content, is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The image, its platform or one of its layers does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A task panicked, or the runtime is shutting down.
    #[error("a task of the transfer failed")]
    Task(#[from] JoinError),
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn invalid(message: impl fmt::Display) -> Self {
        Self::Invalid(message.to_string())
    }

    pub(crate) fn not_found(message: impl fmt::Display) -> Self {
        Self::NotFound(message.to_string())
    }
}

/// Runs work on the image store on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}
