//! docker's commands, as a client of the Docker Engine API.
//!
//! They talk to the engine over its socket only, and know nothing of applications. `isopod-cli` makes a
//! program of them, and the crate's items are plumbing for that and for the compose commands.
//!
//! ```
//! assert!(isopod_docker_cli::commands::find("run").is_some());
//! ```

pub mod args;
mod build;
mod cert;
pub mod commands;
pub mod container;
mod doctor;
mod extension;
pub mod identity;
pub mod image;
mod network;
pub mod output;
mod plugin;
pub mod prompt;
mod proxies;
pub mod proxy;
mod prune;
pub mod reference;
pub mod session;
mod socket;
mod stream;
pub mod system;
pub mod terminal;
mod volume;

use isopod_template as template;
