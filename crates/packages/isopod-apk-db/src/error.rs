//! Failures of operations on a root.

use std::io;

use isopod_apk_format::io_text;

/// An operation failed. The text includes the cause, because apk reports an error in one line.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error("{what}: {}", io_text(.cause))]
    Io {
        /// The operation or the file.
        what: String,
        /// The cause.
        cause: io::Error,
    },
    /// A package, index or database file cannot be used.
    #[error("{what}: {cause}")]
    Format {
        /// The package or the file.
        what: String,
        /// The cause.
        cause: isopod_apk_format::Error,
    },
    /// The constraints cannot be satisfied.
    #[error(transparent)]
    Unsatisfiable(#[from] isopod_apk_solver::Unsatisfiable),
    /// A transaction stopped after it had begun to change the root.
    #[error("{0}; the transaction is incomplete, run 'apk fix' to complete it")]
    Interrupted(Box<Error>),
    /// The request cannot be carried out, for the stated reason.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Returns the conversion of an IO error about `what`.
    pub fn io<E: Into<io::Error>>(what: impl ToString) -> impl FnOnce(E) -> Self {
        move |cause| Self::Io { what: what.to_string(), cause: cause.into() }
    }

    /// Returns the conversion of a format error about `what`.
    pub fn format(what: impl ToString) -> impl FnOnce(isopod_apk_format::Error) -> Self {
        move |cause| Self::Format { what: what.to_string(), cause }
    }
}
