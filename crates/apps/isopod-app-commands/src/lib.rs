//! The commands of applications that are plain clients of the site's API: their flags, their requests
//! and their output. The full program and the small client both run them, each with its [`Backend`].
//! The crate knows no engine, and builds for macOS and Windows too.
//!
//! ```
//! assert_eq!(isopod_app_commands::variables::SET.names, ["env set"]);
//! ```

pub mod apps;
pub mod checkpoints;
pub mod console;
mod env_file;
pub mod environments;
pub mod first_up;
pub mod flags;
pub mod fork;
pub mod jobs;
pub mod lifecycle;
pub mod logs;
pub mod named_files;
pub mod project;
pub mod promote;
pub mod releases;
pub mod rollback;
pub mod servers;
mod site;
pub mod timeline;
mod times;
pub mod trash;
pub mod upload;
pub mod variables;

pub use site::{Backend, Site, ensure_success, print_event};

/// A command without its action, which a program adds by `with_action`.
pub type Description = isopod_command::Command<(), ()>;
