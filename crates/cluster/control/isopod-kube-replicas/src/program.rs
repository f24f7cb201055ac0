//! Runs the host's drbd-utils and e2fsprogs.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::{Error, Result, at};

/// A service's own PATH may lack the administrator's directories.
const PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin";
/// The most words of a program's output that an error quotes.
const OUTPUT_WORDS_MAX: usize = 80;

/// Returns whether a program is on [`PATH`]. A file that cannot be inspected could not be run
/// either, so it counts as missing.
pub(crate) fn is_installed(program: &str) -> bool {
    PATH.split(':').any(|directory| Path::new(directory).join(program).is_file())
}

pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    run_accepting(program, arguments, &[0])
}

/// Runs a program for which several exit statuses mean success.
pub(crate) fn run_accepting(program: &str, arguments: &[&str], statuses: &[i32]) -> Result<()> {
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", PATH).stdin(Stdio::null());
    let output = command.output().map_err(at("run", Path::new(program)))?;
    if output.status.code().is_some_and(|status| statuses.contains(&status)) {
        return Ok(());
    }

    let printed = [output.stderr, output.stdout].concat();
    let printed = String::from_utf8_lossy(&printed);
    let words = Vec::from_iter(printed.split_whitespace().take(OUTPUT_WORDS_MAX));
    Err(Error::Program {
        // A later argument may be the shared secret.
        command: format!("{program} {}", arguments.first().unwrap_or(&"")),
        output: format!("{} ({})", words.join(" "), output.status),
    })
}
