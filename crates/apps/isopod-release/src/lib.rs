//! The process that runs the release transaction of an application on an engine.
//!
//! The engine starts one worker for each operation. The worker takes the application's lock, and
//! from then on needs neither its client nor its own survival: the record is the journal, from
//! which the next worker continues. `isopod-app-service` makes the decisions.
//!
//! ```no_run
//! let code = isopod_release::worker_main(std::env::args_os().skip(1).collect());
//! std::process::exit(code);
//! ```

mod archive;
mod backup_age;
mod client;
mod engine;
mod error;
mod lock;
mod operations;
mod site;
mod store;
mod worker;

pub use archive::{Archive, ArchiveError};
pub use backup_age::backup_warning;
pub use worker::main as worker_main;
