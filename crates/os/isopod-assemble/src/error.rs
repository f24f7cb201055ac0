//! Errors of a build.

use isopod_base::files::FileError;

/// A failure to assemble or write a system.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A problem that an entry of the configuration caused.
    #[error(transparent)]
    Config(#[from] isopod_linuxkit::Error),
    /// The content does not fit a format.
    #[error(transparent)]
    Image(#[from] isopod_boot_image::Error),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// A stream failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// An image's document is damaged.
    #[error("invalid JSON document")]
    Json(#[from] serde_json::Error),
    /// Any other input is unusable; the text says what to do.
    #[error("{0}")]
    Input(String),
}

impl Error {
    /// Wraps another library's error with its causes.
    pub fn other(error: impl std::error::Error + 'static) -> Self {
        Self::Input(isopod_base::chain(&error).to_string())
    }
}

/// Reads a file, naming it in the error.
pub(crate) fn read(path: &std::path::Path) -> Result<Vec<u8>, Error> {
    Ok(std::fs::read(path).map_err(FileError::at("read", path))?)
}
