//! The command line of `isopod offers`.
//!
//! Every command but `simulate` is an ordinary client of Mesos' scheduler or operator API.
//!
//! ```
//! assert_eq!(isopod_offers_cli::main(vec!["offers".into(), "--help".into()]), 0);
//! ```

mod connection;
mod lists;
mod logs;
mod policy;
mod run;
mod simulate;
mod status;

use std::ffi::OsString;
use std::io::Write;

use isopod_command::{Command, Program, Request};

pub use status::examine;

/// A command, whose result is its exit code.
type Action = Command<(), anyhow::Result<i32>>;

const USAGE_CODE: i32 = 2;
const COMMANDS: [&Action; 8] = [
    &run::COMMAND,
    &lists::FRAMEWORKS,
    &lists::TASKS,
    &lists::ROLES,
    &lists::AGENTS,
    &policy::WEIGHT,
    &policy::QUOTA,
    &simulate::COMMAND,
];

/// Runs `isopod offers`.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let words: Vec<_> = match arguments.into_iter().skip(1).map(OsString::into_string).collect() {
        Ok(words) => words,
        Err(word) => {
            note(format_args!("{word:?} is not valid UTF-8"));
            return USAGE_CODE;
        }
    };
    let program = Program {
        commands: COMMANDS.iter().map(|command| command.spec()).collect(),
        examples: &[
            ("run -n 10 'echo $TASK_INDEX'", "Run ten copies of a command across the cluster"),
            ("roles", "Show each role's share of the cluster"),
        ],
        usage_code: USAGE_CODE,
        ..Program::new(
            "isopod offers",
            "Run and inspect Mesos tasks, on a server with --offers-listen",
        )
    };
    match program.select(&words) {
        Ok(Request::Command { index, flags }) => {
            (COMMANDS[index].run)((), flags).unwrap_or_else(|error| {
                if !isopod_command::output::is_broken_pipe(error.as_ref()) {
                    note(format_args!("{}", isopod_base::chain(error.as_ref())));
                }
                1
            })
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

fn note(text: std::fmt::Arguments<'_>) {
    // A closed stderr must not fail the command.
    writeln!(std::io::stderr(), "isopod: {text}").ok();
}

fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
