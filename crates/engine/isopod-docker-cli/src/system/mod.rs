//! Commands about the engine as a whole, registries' credentials, and this program.

mod dial_stdio;
mod disk_usage;
mod events;
mod info;
mod inspect;
mod login;
mod shutdown;
mod time_query;
mod version;

use crate::commands::Command;

pub(crate) use inspect::{Kind, inspect_all};
pub use time_query::timestamp_query;

/// All of them.
pub(crate) const COMMANDS: &[&Command] = &[
    &inspect::INSPECT,
    &info::INFO,
    &version::VERSION,
    &crate::doctor::DOCTOR,
    &events::EVENTS,
    &disk_usage::DISK_USAGE,
    &crate::prune::SYSTEM,
    &shutdown::SHUTDOWN,
    &dial_stdio::DIAL_STDIO,
    &login::LOGIN,
    &login::LOGOUT,
];
