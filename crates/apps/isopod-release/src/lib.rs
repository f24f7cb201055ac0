//! The engine as a runtime of the application service.
//!
//! Each operation has a worker process. The worker takes the application's lock, and
//! from then on needs neither its client nor its own survival: the record is the journal, from
//! which the next worker continues. `isopod-app-service` makes the decisions.
//!
//! ```no_run
//! let code = isopod_release::worker_main(std::env::args_os().skip(1).collect());
//! std::process::exit(code);
//! ```

mod action;
mod archive;
mod backup_age;
pub mod checkpoints;
mod client;
mod engine;
mod error;
pub mod forks;
pub mod lifecycle;
mod lock;
mod operations;
mod site;
mod store;
pub mod wal;
mod worker;

pub use action::{
    Action, Directories, Rollback, check_name, mark_release, perform, read_output,
    read_released_variables, read_source,
};
pub use archive::{Archive, ArchiveError};
pub use backup_age::backup_warning;
pub use client::Audience;
pub use error::Error;
pub use operations::is_anonymous;
pub use worker::main as worker_main;
