//! Commands about images.

mod archive;
mod auth;
mod history;
mod list;
mod manage;
mod transfer;

use crate::commands::Command;

pub(crate) use archive::{load_directory, save_to};
pub use auth::auth_header;
pub(crate) use auth::{DEFAULT_REGISTRY, all_credentials, forget_credentials, store_credentials};
pub(crate) use list::{IMAGE_COLUMNS, image_rows};
pub use transfer::pull_image;
pub(crate) use transfer::push_image;

/// All of them.
pub(crate) const COMMANDS: &[&Command] = &[
    &list::LIST,
    &transfer::PULL,
    &transfer::PUSH,
    &archive::LOAD,
    &archive::SAVE,
    &archive::IMPORT,
    &manage::REMOVE,
    &manage::TAG,
    &manage::INSPECT,
    &history::HISTORY,
    &crate::prune::IMAGES,
];
