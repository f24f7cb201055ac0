//! A site's own settings, and the agent that acts on them: scheduled backups, alerts and pings.
//!
//! A site is one server, or the servers of a cluster. Commands change its [`record::Record`] by
//! [`calls`], which run on one of its machines. `DESIGN.md` has the files and the promises.
//!
//! ```
//! let record = isopod_site::record::Record::default();
//! assert!(record.backups.is_none());
//! ```

pub mod agent;
mod ages;
mod alerts;
mod backup_files;
pub mod calls;
pub mod channel;
mod cluster;
pub mod document;
mod launcher;
#[cfg(test)]
mod link_tests;
mod moves;
mod operations;
pub mod record;
mod recovery;
mod rehearsal;
mod remotes;
mod report;
mod repository;
mod schedule;
mod shared;
mod smtp;
mod store;
pub mod upgrade;

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::Command;

pub use launcher::launch_agent;
pub use moves::serve_moves;
pub use rehearsal::resume_rehearsal;
pub use report::status_part;
pub use repository::{adopt_credentials, backup_variables};
pub use shared::SharedDocument;
pub use smtp::fuzz as fuzz_smtp;

const CONFIG_DIRECTORY: &str = "/etc/isopod";
const STATE_DIRECTORY: &str = "/var/lib/isopod/site";
const RUN_DIRECTORY: &str = "/run/isopod/site";

/// Prints a step.
pub fn note(line: impl AsRef<str>) {
    // A client that has gone must not end an operation halfway.
    writeln!(std::io::stderr(), "{}", isopod_command::output::sanitize(line.as_ref())).ok();
}

/// Runs asynchronous work from a thread that has no runtime.
pub fn block_on<T, E>(work: impl Future<Output = Result<T, E>>) -> anyhow::Result<T>
where
    E: Into<anyhow::Error>,
{
    runtime().and_then(|runtime| runtime.block_on(work).map_err(Into::into))
}

fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

/// Returns a command of this program, even if an upgrade has replaced its file.
fn own_command(part: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").arg(part);
    command
}

/// Returns a client of the system's engine.
fn engine(starts_it: bool) -> isopod_client::Client {
    isopod_client::Client::new(isopod_client::Endpoint::default_socket(), starts_it, None)
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().to_lowercase()
}

fn now_s() -> i64 {
    isopod_base::times::Timestamp::now().seconds()
}
