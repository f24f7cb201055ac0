//! The supervisor of one container. It starts the container through the OCI runtime library, holds
//! its standard streams, writes its log, records its exit status and runs its exec sessions.
//!
//! It has one thread and no async runtime. It outlives the engine that started it, and a restarted
//! engine reconnects to its socket. If the supervisor dies, the engine starts another, which adopts
//! the container without losing a log line or the exit status. `DESIGN.md` explains how.
//!
//! The engine uses [`Config`] and the names in [`mod@file`] for the runtime directory, and
//! [`protocol`] for the socket.
//!
//! ```
//! use isopod_supervisor::protocol::{Message, Reply, Request, decode, encode};
//!
//! let mut wire = Vec::new();
//! encode(&Request::Start, &mut wire);
//! assert!(matches!(decode(&mut wire)?, Some(Request::Start)));
//! # Ok::<(), isopod_supervisor::protocol::DecodeError>(())
//! ```

mod client;
mod config;
mod container;
mod exit;
mod init;
mod launch;
pub mod local_log;
mod logfile;
mod outlet;
pub mod protocol;
mod record;
mod requests;
mod server;
mod session;
mod spool;
mod start;
mod stdio;
mod streams;

pub use config::{
    Config, FluentdConfig, GelfCompression, GelfConfig, GelfTransport, LogConfig, LogFormat,
    OutletConfig, OutletKind, SyslogAddress, SyslogFormat, file,
};
pub use launch::{Mode, send_mounts};
pub use logfile::{compressed, identity, identity_of_compressed, numbered};
pub use session::start_ticks;

use std::ffi::OsString;

/// Runs `isopod supervisor MODE DIRECTORY`, and returns the exit code.
///
/// Standard input is the listening control socket. The [`Mode`] says what standard output is.
#[must_use]
pub fn main(args: Vec<OsString>) -> i32 {
    launch::main(&args)
}

/// Runs `isopod container-init [--] PROGRAM [ARGUMENT…]`, and returns the program's exit code.
#[must_use]
pub fn init_main(args: Vec<OsString>) -> i32 {
    init::run(args.get(1..).unwrap_or_default())
}
