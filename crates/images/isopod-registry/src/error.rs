//! The registry client's errors.
//!
//! Printed with its chain of sources joined by `: `, an error reads as docker's does.

use std::io;

use isopod_base::Digest;
use isopod_http::{ConfigError, RequestError, Setback, UrlError};

use crate::answer::Answer;

/// An operation on a registry failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The registry does not know the manifest.
    #[error("manifest for {reference} not found")]
    ManifestNotFound {
        /// The reference in its familiar form.
        reference: String,
        /// The registry's response.
        #[source]
        source: Answer,
    },
    /// The repository does not exist, or these credentials may not read it.
    #[error(
        "pull access denied for {repository}, repository does not exist or may require 'docker login'"
    )]
    PullDenied {
        /// The repository in its familiar form.
        repository: String,
        /// The registry's response.
        #[source]
        source: Answer,
    },
    /// The registry does not know the repository.
    #[error("repository {repository} not found")]
    RepositoryNotFound {
        /// The repository in its familiar form.
        repository: String,
        /// The registry's response.
        #[source]
        source: Answer,
    },
    /// `isopod/base` would have come from Docker Hub.
    #[error(
        "isopod/base is not on Docker Hub: run `isopod package base` on this machine to build it"
    )]
    BaseImageIsLocal,
    /// The server has no file at an address.
    #[error("Get {url:?}: 404 Not Found")]
    NoFile {
        /// The address.
        url: String,
    },
    /// The registry answered with any other error.
    #[error(transparent)]
    Answer(#[from] Answer),
    /// No answer came.
    #[error("{method} \"{url}\"")]
    Request {
        /// The method as Go prints it: `Get`.
        method: &'static str,
        /// The address, without the query of a storage provider.
        url: String,
        /// The cause.
        #[source]
        source: RequestError,
    },
    /// The content did not have the digest that it was asked for by.
    #[error("{what} verification failed for digest {expected}: {registry} sent {actual}")]
    DigestMismatch {
        /// `manifest` or `blob`.
        what: &'static str,
        /// The registry asked.
        registry: String,
        /// The digest asked for.
        expected: Digest,
        /// The digest of what came.
        actual: Digest,
    },
    /// The content was shorter or longer than its descriptor says.
    #[error("{what} {digest}: expected {expected} bytes, got {actual}")]
    LengthMismatch {
        /// `manifest` or `blob`.
        what: &'static str,
        /// The digest asked for.
        digest: Digest,
        /// The length that the descriptor states.
        expected: u64,
        /// The length that the registry states or sent.
        actual: u64,
    },
    /// A document is larger than a client accepts.
    #[error("{what} from {url} is larger than {limit_bytes} bytes")]
    TooLarge {
        /// The kind of document.
        what: &'static str,
        /// The source URL.
        url: String,
        /// The limit.
        limit_bytes: usize,
    },
    /// The layer is not in the registry but at addresses that its manifest names.
    #[error(
        "layer {digest} is a foreign layer (media type {media_type}): it is distributed from \
         other addresses only, which isopod does not fetch"
    )]
    ForeignLayer {
        /// The layer.
        digest: Digest,
        /// Its media type.
        media_type: String,
    },
    /// The registry broke the protocol.
    #[error("unexpected answer from {url}: {reason}")]
    Protocol {
        /// The address asked.
        url: String,
        /// The fault, and the expected input.
        reason: String,
    },
    /// The address of a registry is malformed.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// The client's configuration cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Credentials could not be read.
    #[error("credentials for {registry}")]
    Credentials {
        /// The registry.
        registry: String,
        /// The cause.
        #[source]
        source: crate::docker_config::DockerConfigError,
    },
    /// The content to push could not be read.
    #[error("read blob {digest}")]
    Source {
        /// The blob.
        digest: Digest,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

impl From<isopod_http::Error> for Error {
    fn from(error: isopod_http::Error) -> Self {
        match error {
            isopod_http::Error::Url(error) => error.into(),
            isopod_http::Error::Config(error) => error.into(),
            isopod_http::Error::Request { method, url, source } => {
                Self::Request { method, url, source }
            }
            other => Self::Protocol { url: "the server".to_owned(), reason: other.to_string() },
        }
    }
}

impl Error {
    /// The registry's own words, if it was the registry that refused.
    pub fn answer(&self) -> Option<&Answer> {
        match self {
            Self::ManifestNotFound { source, .. }
            | Self::PullDenied { source, .. }
            | Self::RepositoryNotFound { source, .. }
            | Self::Answer(source) => Some(source),
            _ => None,
        }
    }

    /// Whether what was asked for does not exist (or is hidden).
    pub fn is_not_found(&self) -> bool {
        matches!(
            self,
            Self::ManifestNotFound { .. }
                | Self::PullDenied { .. }
                | Self::RepositoryNotFound { .. }
                | Self::BaseImageIsLocal
                | Self::NoFile { .. }
        ) || self.answer().is_some_and(|answer| answer.status == 404)
    }

    /// Whether credentials are missing, wrong or insufficient.
    pub fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Request { source: RequestError::NoBasicCredentials, .. })
            || self.answer().is_some_and(|answer| matches!(answer.status, 401 | 403))
    }

    /// Whether the same request may succeed later, at a registry that has answered before.
    pub(crate) fn is_transient(&self) -> bool {
        self.setback(true).is_some()
    }

    pub(crate) fn setback(&self, has_answered: bool) -> Option<Setback> {
        match self {
            Self::Request { source, .. } => Setback::of_error(source, has_answered),
            Self::Answer(answer) => answer.is_transient().then_some(Setback::Failure),
            _ => None,
        }
    }
}
