//! `isopod uninstall`: stops one installation, undoes its changes to the host, and lists its data.
//!
//! Nothing is touched without a mark that shows it to be this installation's; `DESIGN.md` lists the
//! marks. Every phase looks at the host again, so an interrupted run can be repeated.
//!
//! ```
//! assert_eq!(isopod_uninstall::main(vec!["uninstall".into(), "--help".into()]), 0);
//! ```

mod cgroups;
mod cluster;
mod command;
mod containers;
mod daemons;
mod data;
mod files;
mod installation;
mod mounts;
mod network;
mod package;
mod phase;
mod processes;
mod units;
mod users;

use std::ffi::OsString;
use std::io::Write;

use isopod_command::output::stderr;
use isopod_command::{Program, Request};

/// Runs the command, and returns its exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let program = Program {
        commands: vec![command::COMMAND.spec()],
        usage_code: 1,
        ..Program::new("isopod", "From ISO to pod in one binary")
    };
    let words = Vec::from_iter(arguments.iter().map(|word| word.to_string_lossy().into_owned()));

    let result = match program.select(&words) {
        Ok(Request::Command { flags, .. }) => (command::COMMAND.run)((), flags),
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => return reply.print(),
    };
    if let Err(error) = &result {
        // If stderr is closed, the exit code still reports the failure.
        writeln!(stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    }
    i32::from(result.is_err())
}

/// Prints a line. A closed terminal must not end the command halfway.
fn say(line: impl std::fmt::Display) {
    writeln!(isopod_command::output::stdout(), "{line}").ok();
}

fn warn(message: impl std::fmt::Display) {
    writeln!(stderr(), "isopod: warning: {message}").ok();
}
