//! Errors of the store and of registries as the engine reports them.

use crate::error::{Error, ErrorKind};
use isopod_base::chain;
use isopod_images::ImageError;

impl From<ImageError> for Error {
    fn from(error: ImageError) -> Self {
        let kind = match &error {
            // Nor is a word with which several ids begin an image: clients then pull by that name.
            ImageError::NotFound { .. }
            | ImageError::NoPlatform { .. }
            | ImageError::Ambiguous { .. } => ErrorKind::NotFound,
            ImageError::Conflict { .. } | ImageError::NameInUse { .. } => ErrorKind::Conflict,
            ImageError::Archive { .. }
            | ImageError::ArchiveTar(_)
            | ImageError::Change { .. }
            | ImageError::Document { .. }
            | ImageError::Layer { .. }
            | ImageError::Name { .. } => ErrorKind::InvalidParameter,
            _ => ErrorKind::Internal,
        };
        Self::new(kind, chain(&error))
    }
}

impl From<isopod_registry::Error> for Error {
    fn from(error: isopod_registry::Error) -> Self {
        // Older Docker clients answer a 401 with a prompt for a password, which hides the cause
        // from a script. Like dockerd, send it only where the registry refused.
        let kind = if error.is_not_found() {
            ErrorKind::NotFound
        } else if error.is_unauthorized() && error.answer().is_some() {
            ErrorKind::Unauthorized
        } else if matches!(error, isopod_registry::Error::Url(_)) {
            ErrorKind::InvalidParameter
        } else {
            ErrorKind::Internal
        };
        Self::new(kind, chain(&error))
    }
}

impl From<isopod_transfer::Error> for Error {
    fn from(error: isopod_transfer::Error) -> Self {
        match error {
            isopod_transfer::Error::Registry(error) => error.into(),
            isopod_transfer::Error::Store(error) => error.into(),
            isopod_transfer::Error::Invalid(message) => Self::invalid(message),
            isopod_transfer::Error::NotFound(message) => Self::not_found(message),
            other => Self::internal(chain(&other)),
        }
    }
}
