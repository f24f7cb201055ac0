//! Vagrant's command line: boxes, machines and provisioners.

mod boxes;
mod checksum;
mod cloud_init;
mod commands;
mod container;
mod disks;
mod folders;
mod guest;
mod host;
mod host_link;
mod ignition;
mod inventory;
mod keys;
mod lifecycle;
mod network;
mod probes;
mod project;
mod provision;
mod qemu;
mod rsync;
mod services;
mod setup;
mod storage;
mod ui;

use std::ffi::OsString;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use isopod_command::{Group, Program, Request};

pub use inventory::examine;

/// A flag without a short form.
const NONE: char = ' ';
/// The command line without the global flags, which Vagrantfiles read as `ARGV`.
static COMMAND_LINE: OnceLock<CommandLine> = OnceLock::new();

struct CommandLine {
    /// The options before the command, which are the Vagrantfile's own.
    file_options: Vec<String>,
    /// The command and its arguments.
    words: Vec<String>,
}

impl CommandLine {
    /// Splits off the Vagrantfile's options, as in `--nodes=3 up`.
    fn split(mut words: Vec<String>) -> Self {
        // Help and these commands read no Vagrantfile that could take the options.
        let command_at = words.iter().position(|word| !word.starts_with('-')).filter(|&at| {
            !["box", "global-status", "help", "init"].contains(&words[at].as_str())
                && !words[..at].iter().any(|word| word == "--help" || word == "-h")
        });

        let file_options = words.drain(..command_at.unwrap_or(0)).collect();
        Self { file_options, words }
    }

    /// Returns this process's command line, which is empty until [`main`] has parsed it.
    fn current() -> &'static Self {
        static EMPTY: CommandLine = CommandLine { file_options: Vec::new(), words: Vec::new() };
        COMMAND_LINE.get().unwrap_or(&EMPTY)
    }
}

/// Runs `isopod devbox`, and returns its exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let mut words: Vec<_> =
        arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();

    // A machine's background services run this program again, with a hidden command.
    if let [command, request] = words.as_slice()
        && command == services::COMMAND
    {
        return services::run(request)
            .map_err(|error| ui::print(&format!("{error:#}")))
            .map_or(1, |()| 0);
    }

    let global_flags = take_global_flags(&mut words);
    let is_machine_readable = global_flags.iter().any(|flag| flag == "--machine-readable");
    ui::MACHINE_READABLE.store(is_machine_readable, Ordering::Relaxed);

    if matches!(words.as_slice(), [word] if ["--version", "-v", "version"].contains(&word.as_str()))
    {
        // Tools parse this line to learn which commands they may use.
        ui::print(concat!("Vagrant 2.4.9 (isopod devbox ", env!("CARGO_PKG_VERSION"), ")"));
        return 0;
    }

    let command_line = COMMAND_LINE.get_or_init(|| CommandLine::split(words));
    let commands = commands::all();
    let program = Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        groups: &[
            Group { name: "box", summary: "Manage boxes" },
            Group { name: "snapshot", summary: "Manage snapshots" },
            Group { name: "fault", summary: "Inject faults" },
        ],
        usage_code: 1,
        ..Program::new("isopod devbox", "Run development machines from a Vagrantfile")
    };

    match program.select(&command_line.words) {
        Ok(Request::Command { index, flags }) => {
            (commands[index].run)((), flags).map_or_else(report, |()| 0)
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

/// Removes and returns the flags that may stand anywhere before `--`.
///
/// Most have no effect, because the output has no colours or terminal codes to turn off.
fn take_global_flags(words: &mut Vec<String>) -> Vec<String> {
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let has_own_tty = words[..end].iter().any(|word| word == "ssh" || word == "docker-exec");
    let is_global = |word: &mut String| {
        ["--machine-readable", "--no-color", "--color", "--debug", "--timestamp"]
            .contains(&word.as_str())
            || !has_own_tty && ["--tty", "--no-tty"].contains(&word.as_str())
    };
    words.extract_if(..end, is_global).collect()
}

/// Prints an error, and returns the exit code for it.
fn report(error: anyhow::Error) -> i32 {
    if let Some(isopod_vagrantfile::Error::Exit(code)) = error.downcast_ref() {
        return *code;
    }

    let message = isopod_base::chain(error.as_ref()).to_string();
    ui::record("", "error-exit", &["Vagrant::Errors::VagrantError", &ui::without_logins(&message)]);
    ui::warn(&format!("isopod: {message}"));
    1
}
