//! The reasons why a Quadlet file does not become a service.

use crate::error::{FileError, ValueError};

/// A part of a Quadlet file that cannot be honoured.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QuadletError {
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{key}={value} cannot be honoured")]
    Refused { key: String, value: String, source: Box<QuadletError> },
    #[error("Image={image}")]
    Image { image: String, source: Box<QuadletError> },
    #[error("Notify=")]
    Notify(#[source] ValueError),
    #[error("Image= is missing")]
    MissingImage,
    #[error("Group= needs User=")]
    GroupWithoutUser,
    #[error("this kind of file is not supported")]
    BuildFile,
    #[error("the name in {file} has a specifier")]
    SpecifierInName { file: String },
    #[error("the key or its value is not supported")]
    UnsupportedKey,
    #[error("the key is not supported")]
    UnsupportedPodKey,
    #[error("{key}= belongs into the pod's file")]
    NetworkKeyInPodMember { key: &'static str },
    #[error("the option {0} is not supported")]
    UnsupportedOption(String),
    #[error("its options are not supported")]
    NetworkOptions,
    #[error("use a bridge network")]
    RootlessNetwork,
    #[error("the engine maps no user IDs")]
    UserNamespace,
    #[error("the destination is missing")]
    MissingDestination,
    #[error("the engine does not mask {0}")]
    Unmasked(String),
}
