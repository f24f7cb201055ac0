//! The user's side of every move, drain and replacement: the plan, the question and the progress.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_app_move::Kind;
use isopod_app_move::mover::Progress;
use isopod_command::output::{align, sanitize, stderr, stdout};
use tokio::time::sleep;

use crate::compose::warn;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The time for which the client waits for a server that restarts.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);

/// Prints a line, which may hold text from other machines.
pub(super) fn say(line: &str) -> Result<()> {
    Ok(writeln!(stdout(), "{}", sanitize(line))?)
}

/// Prints a table, whose columns are separated by tabs.
pub(super) fn print_plan<'a>(
    title: &str,
    rows: impl IntoIterator<Item = &'a String>,
) -> Result<()> {
    let clean = |row: &String| Vec::from_iter(row.split('\t').map(sanitize)).join("\t");
    let table = String::from_iter(rows.into_iter().map(|row| format!("  {}\n", clean(row))));
    Ok(write!(stdout(), "{title}\n{}", align(&table))?)
}

/// Fails unless the user agrees, or `is_confirmed` by `--yes`.
pub fn ask(question: &str, is_confirmed: bool) -> Result<()> {
    if !is_confirmed {
        ensure!(std::io::stdin().is_terminal(), "add --yes to go on without a terminal");
        ensure!(crate::confirm(question)?, "nothing was changed");
    }
    Ok(())
}

/// Prints the progress of a move until it has ended, and returns its record.
///
/// An outer error of `read` is an outage, and is waited out. An inner one ends the wait.
pub(super) async fn follow<R>(
    kind: Kind,
    mut read: impl AsyncFnMut() -> Result<Result<R>>,
    progress_of: fn(&R) -> &Progress,
) -> Result<R> {
    let advice = match kind {
        Kind::Move => "the move goes on when the server is back; see `isopod move --status`",
        Kind::Drain | Kind::Replace => {
            "the servers go on when they are back; run this command again"
        }
    };
    let mut last_answer = Instant::now();
    let mut shown_phase = None;
    let mut shown_obstacle: Option<String> = None;
    loop {
        let record = match read().await {
            Err(_) if last_answer.elapsed() < OUTAGE_TIMEOUT => {
                sleep(RECONNECT_DELAY).await;
                continue;
            }
            answer => answer.context(advice)??,
        };
        last_answer = Instant::now();

        let Progress { phase, obstacle, notes, .. } = progress_of(&record);
        if phase.is_final() {
            notes.iter().try_for_each(|note| writeln!(stderr(), "{}", sanitize(note)))?;
            return Ok(record);
        }
        if shown_phase != Some(*phase)
            && let Some(line) = phase.description(kind)
        {
            writeln!(stderr(), "{line}")?;
        }
        if *obstacle != shown_obstacle
            && let Some(cause) = obstacle
        {
            warn(format!("the server keeps trying: {}", sanitize(cause)));
        }
        shown_phase = Some(*phase);
        shown_obstacle.clone_from(obstacle);
        sleep(POLL_INTERVAL).await;
    }
}
