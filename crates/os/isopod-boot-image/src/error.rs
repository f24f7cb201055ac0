//! Errors of the readers and writers.

use std::io;

/// A failure to build an image.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// One file of the tree cannot be stored.
    #[error("/{}: {reason}", String::from_utf8_lossy(path))]
    File {
        /// The file's path in the tree.
        path: Vec<u8>,
        /// The cause.
        reason: String,
    },
    /// The content exceeds a limit of the format or the space given to it.
    #[error("{what} needs {needed_bytes} bytes, but only {limit_bytes} fit")]
    TooLarge {
        /// The content.
        what: String,
        /// Its size.
        needed_bytes: u64,
        /// The limit.
        limit_bytes: u64,
    },
    /// An input is not in the expected format, or a format's library failed.
    #[error("{0}")]
    Format(String),
    /// A tar archive is damaged.
    #[error(transparent)]
    Tar(#[from] isopod_tar::Error),
    /// Reading or writing failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Error {
    pub(crate) fn file(path: &[u8], reason: impl Into<String>) -> Self {
        Self::File { path: path.to_vec(), reason: reason.into() }
    }

    /// Fails with [`Error::TooLarge`] if `needed_bytes` exceeds `limit_bytes`.
    pub(crate) fn check_size(what: &str, needed_bytes: u64, limit_bytes: u64) -> Result<(), Self> {
        if needed_bytes <= limit_bytes {
            return Ok(());
        }
        Err(Self::TooLarge { what: what.into(), needed_bytes, limit_bytes })
    }
}
