//! Messages and progress. A closed terminal or pipe never stops a backup or a restore.

use std::io::{IsTerminal, Write};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use isopod_base::units::human_size;
use isopod_command::output::{ellipsis, sanitize};
use isopod_restic::Repository;

const TERMINAL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(30);
const CLEAR_LINE: &str = "\r\x1b[K";

/// Prints a result.
pub(crate) fn say(line: impl AsRef<str>) {
    // Write errors are dropped in this module: a closed terminal must not end a backup halfway.
    writeln!(std::io::stdout(), "{}", sanitize(line.as_ref())).ok();
}

/// Prints a step.
pub(crate) fn note(line: impl AsRef<str>) {
    writeln!(std::io::stderr(), "{}", sanitize(line.as_ref())).ok();
}

pub(crate) fn warn(line: impl AsRef<str>) {
    note(format!("warning: {}", line.as_ref()));
}

/// Asks a question on the terminal. Without one, it fails with `advice`.
pub(crate) fn confirm(question: &str, advice: &str) -> anyhow::Result<()> {
    anyhow::ensure!(std::io::stdin().is_terminal(), "{advice}");
    write!(std::io::stderr(), "{} [y/N] ", sanitize(question))?;

    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    let is_yes = ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    anyhow::ensure!(is_yes, "nothing was changed");
    Ok(())
}

/// Announces a step, and reports the bytes that it moves while it runs.
pub(crate) fn with_progress<T>(repository: &Repository, step: &str, work: impl FnOnce() -> T) -> T {
    note(ellipsis(step, 200));
    let transferred = repository.transferred();
    let before = transferred.load(Ordering::Relaxed);
    let is_terminal = std::io::stderr().is_terminal();
    let (interval, start, end) =
        if is_terminal { (TERMINAL_INTERVAL, CLEAR_LINE, "") } else { (LOG_INTERVAL, "", "\n") };

    std::thread::scope(|scope| {
        let (_running, finished) = mpsc::channel::<()>();
        scope.spawn(move || {
            while finished.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                let size = human_size(transferred.load(Ordering::Relaxed) - before);
                write!(std::io::stderr(), "{start}  {size} so far{end}").ok();
            }
            write!(std::io::stderr(), "{start}").ok();
        });
        work()
    })
}
