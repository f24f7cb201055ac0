//! The command lines of `isopod status`, of `isopod log-level`, and of `isopod explain` for
//! containers, URLs and the whole machine.
//!
//! None starts anything.
//!
//! ```
//! assert_eq!(isopod_status::main(vec!["status".into(), "--help".into()]), 0);
//! ```

mod alerts;
mod applications;
mod checkpoints;
mod cluster;
mod cluster_access;
mod cluster_application;
mod comparison;
mod connection;
mod containers;
mod engine;
mod explain;
mod failed_requests;
mod forecast;
mod health;
mod jobs;
mod log_level;
mod machine;
mod missing;
pub mod monitor;
mod outlook;
mod parts;
mod pods;
mod processes;
mod proxy;
mod request;
mod sites;
mod status;
mod store;
mod supervisors;
mod url;

use std::ffi::OsString;
use std::io::Write;

use anyhow::Result;
use isopod_command::output::{is_broken_pipe, stderr};
use isopod_command::{Command, Flag, Program, Request, text};

pub use containers::health::{findings as engine_findings, health as engine_health};
pub use explain::names_containers;
pub use health::cluster::{findings as cluster_findings, health as cluster_health};
pub use parts::Probes;

/// A command, which returns its exit code.
type Action = Command<(), Result<i32>>;

const FLAGS: &[Flag] = &[
    text("host", 'H', "Engine socket (default: $ISOPOD_HOST, $DOCKER_HOST, or the local engine's)"),
    text("output", 'o', "Format: json"),
];

/// Runs the command that the first argument names: `status`, `explain` or `log-level`.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let commands = [&status::COMMAND, &explain::COMMAND, &log_level::COMMAND];
    let program = Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        usage_code: 1,
        ..Program::new("isopod", "From ISO to pod in one binary")
    };
    let result = match program.select(&words(&arguments)) {
        Ok(Request::Command { index, flags }) => (commands[index].run)((), flags),
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => return reply.print(),
    };
    if let Err(error) = &result
        && !is_broken_pipe(error.as_ref())
    {
        // If standard error is closed, only the exit code is left.
        writeln!(stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    }
    result.unwrap_or(1)
}

fn words(arguments: &[OsString]) -> Vec<String> {
    arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}

fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    // A name lookup that has run out of time is not waited for.
    runtime.shutdown_background();
    result
}
