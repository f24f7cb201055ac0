//! The command line of `isopod infra`, which also answers to `terraform` and `tofu`.
//!
//! ```
//! assert_eq!(isopod_infra_cli::main(["infra", "version"].map(Into::into).into()), 0);
//! ```

mod backend;
mod backend_record;
mod commands;
mod console;
mod generate;
mod init;
mod plan_file;
mod providers;
mod registries;
mod run;
mod sensitive;
mod session;
mod show;
mod state;
mod test;
mod tools;
mod ui;
mod variables;
mod workspace;

use std::ffi::OsString;
use std::sync::atomic::{AtomicBool, Ordering};

use isopod_command::{Dialect, Program, Request, Syntax};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::Diagnostics;
use tokio::signal::unix::{SignalKind, signal};

use crate::session::Session;

/// Expressions may nest 1000 levels deep. Only the pages that are touched cost memory.
const STACK_BYTES: usize = 256 << 20;

/// The exit status of a command, or the errors that make it 1.
type Outcome<T = i32> = Result<T, Diagnostics>;

/// Set by the first SIGINT or SIGTERM.
static SIGNALLED: AtomicBool = AtomicBool::new(false);

/// Set if that signal stops the running plan or apply.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// The effect of the first signal. The second ends the process.
#[derive(Clone, Copy, PartialEq)]
enum FirstSignal {
    /// No further operation starts, and providers are asked to cancel theirs.
    Stops,
    /// Only [`SIGNALLED`] is set, for a command that checks it between its applies.
    IsNoted,
}

/// Runs a command line, whose first word is the program's name, and returns the exit status.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let words = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(|| dispatch(words))
        .ok()
        .and_then(|thread| thread.join().ok())
        .unwrap_or(11)
}

fn dispatch(mut words: Vec<String>) -> i32 {
    let called = if words.is_empty() { String::new() } else { words.remove(0) };
    let name = called
        .rsplit('/')
        .next()
        .filter(|name| matches!(*name, "terraform" | "tofu"))
        .unwrap_or("isopod infra");
    if let Some(directory) =
        words.first().and_then(|word| word.trim_start_matches('-').strip_prefix("chdir="))
    {
        if let Err(error) = isopod_infra_config::change_directory(directory.as_ref()) {
            return ui::Ui::plain().finish(fail(
                "Invalid -chdir option",
                format!("Cannot enter {directory}: {error}."),
            ));
        }
        words.remove(0);
    }
    match words.first().map(String::as_str) {
        Some("-v" | "-version" | "--version") => words[0] = "version".into(),
        Some("-help") => words[0] = "help".into(),
        _ => {}
    }
    let program = Program {
        syntax: Syntax::new(Dialect::GoFlag),
        commands: commands::ALL.iter().map(|command| command.spec()).collect(),
        groups: commands::GROUPS,
        examples: commands::EXAMPLES,
        usage_code: 1,
        ..Program::new(
            name,
            "Plan and apply infrastructure from Terraform and OpenTofu configurations",
        )
    };
    insert_default_arguments(&mut words);
    match program.select(&words) {
        Ok(Request::Command { index, flags }) => {
            let mut session = Session::new(
                name,
                isopod_command::Parsed::with_operands(&flags, flags.operands.clone()),
                &words,
            );
            if let Some(path) = flags.get("json-into")
                && let Err(errors) = session.ui.copy_json_into(path)
            {
                return session.ui.finish(Err(errors));
            }
            let mut ui = session.ui.clone();
            // Other commands print one JSON document, and their errors as text.
            ui.json &= matches!(
                commands::ALL[index].names[0],
                "init" | "get" | "plan" | "apply" | "destroy" | "refresh" | "test"
            );
            ui.finish((commands::ALL[index].run)(session, flags))
        }
        Ok(Request::Part { .. }) => 1,
        Err(reply) => reply.print(),
    }
}

/// Inserts `TF_CLI_ARGS` and `TF_CLI_ARGS_<command>` after the command's name.
fn insert_default_arguments(words: &mut Vec<String>) {
    let Some(length) = [2, 1].into_iter().find(|length| {
        words.get(..*length).is_some_and(|name| {
            commands::ALL.iter().any(|command| command.names.contains(&&*name.join(" ")))
        })
    }) else {
        return;
    };
    for variable in [
        format!("TF_CLI_ARGS_{}", words[..length].join("_").replace('-', "_")),
        "TF_CLI_ARGS".into(),
    ] {
        let mut added = vec![String::new()];
        let mut quote = None;
        for c in std::env::var(variable).unwrap_or_default().chars() {
            match c {
                '"' | '\'' if quote.is_none_or(|open| open == c) => quote = quote.xor(Some(c)),
                ' ' | '\t' | '\n' if quote.is_none() => added.push(String::new()),
                _ => added.last_mut().into_iter().for_each(|word| word.push(c)),
            }
        }
        words.splice(length..length, added.into_iter().filter(|word| !word.is_empty()));
    }
}

fn fail<T>(summary: impl Into<String>, detail: impl Into<String>) -> Outcome<T> {
    Err(Diagnostic::error(summary, detail).into())
}

/// Takes over SIGINT and SIGTERM. Only the first call counts.
fn handle_interrupts(first: FirstSignal) {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else {
            return;
        };
        let Ok((mut interrupt, mut terminate)) = runtime.block_on(async {
            signal(SignalKind::interrupt())
                .and_then(|interrupt| Ok((interrupt, signal(SignalKind::terminate())?)))
        }) else {
            return;
        };
        std::thread::spawn(move || {
            runtime.block_on(async {
                loop {
                    tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
                    if SIGNALLED.swap(true, Ordering::Relaxed) {
                        break;
                    }
                    ui::to_stderr(
                        "\nInterrupt received. Waiting for the running operations; interrupt \
                         again to exit at once.\n",
                    );
                    if first == FirstSignal::Stops {
                        INTERRUPTED.store(true, Ordering::Relaxed);
                        std::thread::spawn(providers::stop_all);
                    }
                }
                ui::to_stderr(
                    "\nTwo interrupts received. Exiting; the next run names the operations that \
                     were in flight.\n",
                );
                providers::kill_all();
                std::process::exit(1)
            })
        });
    });
}
