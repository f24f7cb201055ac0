//! The crate's errors.

use isopod_tls::TlsError;
use std::io;
use std::path::{Path, PathBuf};

/// Certificates could not be made or read.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A certificate cannot be read.
    #[error("cannot read a certificate")]
    Read(#[source] TlsError),
    /// A file cannot be read.
    #[error("cannot read {}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file does not hold what it should.
    #[error("{}: {reason}", path.display())]
    Contents {
        /// The file.
        path: PathBuf,
        /// The expected input, and how this one differs.
        reason: String,
    },
    /// A name cannot be in a certificate.
    #[error("\"{name}\" is neither an IP address nor a host name, so no certificate can be for it")]
    Name {
        /// The name.
        name: String,
    },
    /// A certificate cannot be made.
    #[error("cannot {action}")]
    Make {
        /// The operation that failed.
        action: &'static str,
        /// The cause.
        source: rcgen::Error,
    },
    /// The authority ends before anything could be signed.
    #[error("the CA certificate expired on {until}: create a new CA")]
    Expired {
        /// Its last moment.
        until: String,
    },
    /// A certificate has lifetimes that no calendar has.
    #[error("{days} days from now is out of range")]
    Calendar {
        /// The lifetime.
        days: u32,
    },
}

impl CertificateError {
    pub(crate) fn contents(path: &Path, reason: impl Into<String>) -> Self {
        Self::Contents { path: path.to_owned(), reason: reason.into() }
    }

    pub(crate) fn make(action: &'static str) -> impl FnOnce(rcgen::Error) -> Self {
        move |source| Self::Make { action, source }
    }
}
