//! Failures to read or write a package or an index. The texts are apk-tools' where it has one.

use std::io;

/// A package, index or key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No signature was made by a trusted key.
    #[error("UNTRUSTED signature")]
    Untrusted,
    /// A signature names a trusted key but does not match the content.
    #[error("BAD signature")]
    BadSignature,
    /// The content differs from its checksum.
    #[error("file integrity error: {0}")]
    Integrity(String),
    /// The input ends early.
    #[error("unexpected end of file")]
    Truncated,
    /// The input is neither a v2 nor a v3 file.
    #[error("file format is invalid or inconsistent")]
    UnknownFormat,
    /// The input breaks the rules of its format.
    #[error("file format is invalid or inconsistent: {0}")]
    Invalid(String),
    /// A part of the input is larger than its limit.
    #[error("{what} is larger than the limit of {limit} bytes")]
    TooLarge {
        /// The part.
        what: String,
        /// The limit in bytes.
        limit: u64,
    },
    /// A key file cannot be used.
    #[error("cryptographic key format not recognized: {0}")]
    Key(&'static str),
    /// Reading or writing failed.
    #[error("{}", io_text(.0))]
    Io(io::Error),
}

impl Error {
    pub(crate) fn invalid(reason: impl Into<String>) -> Self {
        Self::Invalid(reason.into())
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let error = match error.downcast::<Self>() {
            Ok(own) => return own,
            Err(error) => error,
        };
        match error.downcast::<isopod_tar::Error>() {
            Ok(tar) => tar.into(),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Self::Truncated,
            Err(error) => Self::Io(error),
        }
    }
}

impl From<isopod_tar::Error> for Error {
    fn from(error: isopod_tar::Error) -> Self {
        match error {
            isopod_tar::Error::Io(error) => error.into(),
            isopod_tar::Error::Truncated { .. } => Self::Truncated,
            isopod_tar::Error::Limit { what, limit } => Self::TooLarge { what, limit },
            format @ isopod_tar::Error::Format { .. } => Self::Invalid(format.to_string()),
        }
    }
}

/// Returns the text of an error as `strerror` has it, without Rust's `(os error N)`.
#[must_use]
pub fn io_text(error: &io::Error) -> String {
    let mut text = error.to_string();
    text.truncate(text.rfind(" (os error ").unwrap_or(text.len()));
    text
}
