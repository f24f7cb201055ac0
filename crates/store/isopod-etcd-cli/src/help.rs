//! Help, laid out as etcdctl's.

use std::fmt::Write as _;
use std::io::Write;

use crate::command::{Command, Program};
use crate::failure::{ERROR, Failure};
use crate::flags::{Flag, Kind};

/// The version whose commands these are.
pub(crate) const VERSION: &str = "3.5.1";
pub(crate) const API_VERSION: &str = "3.5";
/// Columns are tabs apart.
const TAB: usize = 8;

static HELP: Flag = Flag::switch("help", "").short('h');

/// Prints the help of a command, or of the program.
pub(crate) fn print(
    program: &Program,
    name: &str,
    command: Option<&Command>,
) -> Result<(), Failure> {
    Ok(std::io::stdout().write_all(text(program, name, command).as_bytes())?)
}

/// Says something on standard error.
pub(crate) fn complain(text: &str) {
    // There is nobody left to tell if this fails.
    std::io::stderr().write_all(text.as_bytes()).ok();
}

/// Tells of a mistake in the flags, and what there are.
pub(crate) fn after_mistake(
    program: &Program,
    name: &str,
    command: Option<&Command>,
    mistake: &str,
) -> Failure {
    complain(&format!("Error: {mistake}\n"));
    // The exit code reports the mistake, even if the help cannot be written.
    print(program, name, command).ok();
    Failure::silent(ERROR)
}

fn text(program: &Program, name: &str, command: Option<&Command>) -> String {
    let (title, short, usage) = match command {
        None => (name, program.short, format!("{name} [flags]")),
        Some(command) => {
            let usage = [name, command.path, command.arguments, "[flags]"];
            let usage = usage.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>();
            (command.path, command.short, usage.join(" "))
        }
    };
    let mut text = format!("NAME:\n\t{title} - {short}\n\nUSAGE:\n\t{usage}\n");
    if command.is_none() {
        text += &format!("\nVERSION:\n\t{VERSION}\n");
    }
    let commands: Vec<(String, &str)> = below(program, command);
    if !commands.is_empty() {
        text += &format!("\nAPI VERSION:\n\t{API_VERSION}\n\n\nCOMMANDS:\n");
        columns(&mut text, "\t", &commands);
    }
    if let Some(long) = command.map(|command| command.long).filter(|long| !long.is_empty()) {
        text += "\nDESCRIPTION:\n";
        long.trim().lines().for_each(|line| text += &format!("\t{line}\n"));
    }
    let own = command
        .map_or(program.flags.iter().collect(), |command| command.flags().collect::<Vec<_>>());
    text += "\nOPTIONS:\n";
    columns(&mut text, "", &options(own, title.rsplit(' ').next().unwrap_or(title)));
    if command.is_some() {
        text += "\nGLOBAL OPTIONS:\n";
        columns(&mut text, "", &options(program.flags.iter().collect(), ""));
    }
    text + "\n"
}

/// The commands that can be run below a command, by their names below it.
fn below(program: &Program, command: Option<&Command>) -> Vec<(String, &'static str)> {
    let prefix = command.map(|command| format!("{} ", command.path)).unwrap_or_default();
    let mut found: Vec<_> = program
        .commands
        .iter()
        .filter(|command| command.run.is_some())
        .filter_map(|command| Some((command.path.strip_prefix(&prefix)?.to_owned(), command.short)))
        .collect();
    if command.is_none() {
        found.push(("completion".to_owned(), "Generate completion script"));
        found.push(("help".to_owned(), "Help about any command"));
    }
    found.sort();
    found
}

/// Flags with their defaults; `helped` is what the flag for help is about.
fn options(mut flags: Vec<&'static Flag>, helped: &str) -> Vec<(String, &'static str)> {
    if !helped.is_empty() {
        flags.push(&HELP);
    }
    flags.sort_by_key(|flag| flag.name);
    let line = |flag: &'static Flag| {
        let short = flag.short.map_or("    ".to_owned(), |short| format!("-{short}, "));
        let default = flag.default;
        let value = match flag.kind {
            Kind::Switch => format!("[={default}]"),
            Kind::Text => format!("={default:?}"),
            Kind::List => format!("=[{default}]"),
            Kind::Number | Kind::Duration => format!("={default}"),
        };
        let help = if flag.name == "help" { "show this help" } else { flag.help };
        (format!("  {short}--{}{value}", flag.name), help)
    };
    flags.into_iter().map(line).collect()
}

/// Two columns with tabs between them.
fn columns(text: &mut String, before: &str, rows: &[(String, &str)]) {
    let widest = rows.iter().map(|(left, _)| left.len()).max().unwrap_or_default();
    let width = (widest + 1).next_multiple_of(TAB);
    for (left, right) in rows {
        let tabs = "\t".repeat((width - left.len()).div_ceil(TAB));
        writeln!(text, "{before}{left}{tabs}{right}").expect("writing to a string cannot fail");
    }
}
