//! Warnings, questions and tables.

use std::io::{BufRead, IsTerminal, Read, Write};

use anyhow::{Context, Result};
use isopod_command::Parsed;
use isopod_command::output::{align, sanitize, stderr, stdout};

/// Returns the mode of `--progress`, or else that of `COMPOSE_PROGRESS` if it is a known one.
pub fn progress(flags: &Parsed) -> Option<&str> {
    flags.get("progress").or_else(|| {
        let variable = std::env::var("COMPOSE_PROGRESS").ok()?;
        ["auto", "plain", "tty", "quiet"].into_iter().find(|mode| *mode == variable)
    })
}

/// Prints a warning.
pub fn warn(message: impl std::fmt::Display) {
    // A closed standard error must not hide the outcome.
    writeln!(stderr(), "warning: {message}").ok();
}

/// Reports whether a person can see and answer a question.
#[must_use]
pub fn may_ask() -> bool {
    std::io::stdin().is_terminal() && stderr().is_terminal()
}

/// Asks a question on the terminal. One that cannot be asked or answered is answered with no.
pub fn ask(question: &str) -> bool {
    let mut answer = String::new();
    let asked = write!(stderr(), "{question} [y/N] ");
    let read = asked.and_then(|()| std::io::stdin().lock().take(1024).read_line(&mut answer));
    read.is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Prints a table. `header` has a tab between its titles, and the cells may be any text.
pub fn print_table<const N: usize>(
    header: &str,
    rows: impl Iterator<Item = [String; N]>,
) -> Result<()> {
    let line = |row: [String; N]| {
        row.map(|cell| sanitize(&cell.replace(['\t', '\n'], " "))).join("\t") + "\n"
    };
    let text = format!("{header}\n{}", String::from_iter(rows.map(line)));
    write!(stdout(), "{}", align(&text)).context("write to standard output")
}
