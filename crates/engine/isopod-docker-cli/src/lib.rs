//! docker's commands, as a client of the Docker Engine API.
//!
//! They talk to the engine over its socket only, and know nothing of applications. `isopod-cli` makes a
//! program of them, and the crate's items are plumbing for that and for the compose commands.
//!
//! ```
//! assert!(isopod_docker_cli::commands::find("run").is_some());
//! ```

#[doc(hidden)]
pub mod args;
mod build;
mod cert;
#[doc(hidden)]
pub mod commands;
#[doc(hidden)]
pub mod container;
mod doctor;
mod extension;
#[doc(hidden)]
pub mod identity;
#[doc(hidden)]
pub mod image;
mod network;
#[doc(hidden)]
pub mod output;
#[doc(hidden)]
pub mod prompt;
mod proxies;
#[doc(hidden)]
pub mod proxy;
#[doc(hidden)]
pub mod reference;
#[doc(hidden)]
pub mod session;
mod socket;
mod stream;
#[doc(hidden)]
pub mod system;
#[doc(hidden)]
pub mod terminal;
mod volume;

use isopod_template as template;
