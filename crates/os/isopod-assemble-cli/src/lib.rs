//! The command line of isopod assemble, which also answers to the name `linuxkit`.

mod build;
mod build_arguments;
mod cache;
mod package;
mod run;

use std::ffi::OsString;
use std::io::Write;

use isopod_assemble::Error;
use isopod_command::{Group, Program, Request, output};

type Command = isopod_command::Command<(), Result<(), Error>>;

const NO_LETTER: char = ' ';

static COMMANDS: [&Command; 11] = [
    &build::BUILD,
    &build::VALIDATE,
    &run::RUN,
    &cache::KERNEL,
    &cache::LIST,
    &cache::PULL,
    &cache::IMPORT,
    &cache::REMOVE,
    &cache::CLEAN,
    &package::BUILD,
    &package::SHOW_TAG,
];

/// Runs `isopod assemble` and returns the exit status.
#[must_use]
pub fn main(arguments: Vec<OsString>) -> i32 {
    let program = Program {
        commands: COMMANDS.iter().map(|command| command.spec()).collect(),
        groups: &[
            Group { name: "cache", summary: "Manage the images that builds use" },
            Group { name: "pkg", summary: "Build LinuxKit packages" },
        ],
        ..Program::new(
            "isopod assemble",
            "Build and boot a small Linux system from container images",
        )
    };
    let words: Vec<_> =
        arguments.iter().skip(1).map(|word| long_form(&word.to_string_lossy())).collect();

    // The writers of images warn of what a format cannot store.
    isopod_daemon::log::to_stderr(isopod_daemon::log::LevelFilter::WARN, false);
    match program.select(&words) {
        Ok(Request::Command { index, flags }) => match (COMMANDS[index].run)((), flags) {
            Ok(()) => 0,
            Err(error) => {
                say(&format!("isopod assemble: {}", isopod_base::chain(&error)));
                1
            }
        },
        Ok(Request::Part { part, arguments }) => (part.main)(arguments),
        Err(reply) => reply.print(),
    }
}

/// Accepts the single-dash spelling of long flags, which LinuxKit's older scripts use.
fn long_form(word: &str) -> String {
    const NAMES: &str = "format name dir size pull docker arch cpus mem disk publish uefi iso";
    let name = word.strip_prefix('-').and_then(|rest| rest.split('=').next());
    if NAMES.split(' ').any(|known| Some(known) == name) { format!("-{word}") } else { word.into() }
}

/// Prints a line of progress on standard error. A build goes on if nobody reads it.
fn say(text: &str) {
    writeln!(output::stderr(), "{text}").ok();
}

/// Prints a line of data on standard output.
fn print(text: &str) -> Result<(), Error> {
    let mut stdout = output::stdout();
    writeln!(stdout, "{text}")?;
    Ok(stdout.flush()?)
}

/// Returns a command that runs this program under its main name.
fn isopod() -> Result<std::process::Command, Error> {
    let mut command = std::process::Command::new(std::env::current_exe()?);
    std::os::unix::process::CommandExt::arg0(&mut command, "isopod");
    Ok(command)
}

/// Parses a size as LinuxKit does: a bare number counts MiB.
fn parse_size(text: &str) -> Result<u64, Error> {
    let unit = if text.ends_with(|last: char| last.is_ascii_digit()) { "m" } else { "" };
    isopod_base::units::parse_bytes(&format!("{text}{unit}")).map_err(Error::other)
}
