//! `isopod status`: collects a report of each part, and prints them.

use std::fmt::Write as _;
use std::io::Write;

use anyhow::Result;
use isopod_command::Parsed;
use isopod_command::output::{print_json, sanitize, stdout};
use serde::Serialize;
use serde_json::Value;

use crate::processes::Process;
use crate::{Action, FLAGS, block_on, engine, parts, wants_json};

/// The lines below a part that the screen shows. JSON has all.
const NOTES_MAX: usize = 6;

pub(crate) static COMMAND: Action = Action {
    names: &["status"],
    summary: "Show every part of isopod that runs on this machine",
    details: "It starts nothing. The exit code is 0 whether or not a problem is found.",
    examples: &[("status", "See what runs, and what needs attention")],
    flags: &[FLAGS],
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Running,
    /// It runs, and something needs attention.
    Degraded,
    Stopped,
    /// It cannot be asked.
    Unknown,
}

/// The status of one part.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) part: &'static str,
    pub(crate) state: State,
    pub(crate) summary: String,
    /// Further lines, problems first.
    pub(crate) notes: Vec<String>,
    /// The same facts for programs.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub(crate) details: Value,
}

impl Report {
    pub(crate) fn new(part: &'static str, state: State, summary: impl Into<String>) -> Self {
        Self { part, state, summary: summary.into(), notes: Vec::new(), details: Value::Null }
    }

    pub(crate) fn stopped(part: &'static str) -> Self {
        Self::new(part, State::Stopped, "")
    }

    /// Returns the report of a part that runs, which is degraded if it has problems.
    pub(crate) fn running(
        part: &'static str,
        summary: String,
        problems: Vec<String>,
        details: Value,
    ) -> Self {
        let state = if problems.is_empty() { State::Running } else { State::Degraded };
        Self { part, state, summary, notes: problems, details }
    }
}

/// Returns `1 node` or `2 nodes`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn run(flags: &Parsed) -> Result<()> {
    let (is_json, processes) = (wants_json(flags)?, Process::all());
    let mut reports = std::thread::scope(|scope| {
        let others = parts::PROBES.map(|probe| {
            let processes = &processes;
            scope.spawn(move || probe(processes))
        });
        let mut reports = block_on(async { Ok(engine::reports(flags).await) })?;
        reports.extend(others.into_iter().filter_map(|thread| thread.join().ok().flatten()));
        anyhow::Ok(reports)
    })?;
    if is_json {
        return Ok(print_json(&reports)?);
    }
    let stopped = Vec::from_iter(reports.extract_if(.., |it| it.state == State::Stopped));
    Ok(write!(stdout(), "{}", screen(&reports, &stopped)?)?)
}

fn screen(reports: &[Report], stopped: &[Report]) -> Result<String> {
    let mut text = String::new();
    for Report { part, state, summary, notes, .. } in reports {
        let state = format!("{state:?}").to_lowercase();
        writeln!(text, "{part:12}{state:10}{}", sanitize(summary))?;
        let more = notes.len().checked_sub(NOTES_MAX).filter(|more| *more > 0);
        let more = more.map(|more| format!("and {more} more"));
        for note in notes.iter().take(NOTES_MAX).chain(&more) {
            writeln!(text, "{:22}{}", "", sanitize(note))?;
        }
    }
    if !stopped.is_empty() {
        let names = Vec::from_iter(stopped.iter().map(|report| report.part)).join(", ");
        writeln!(text, "{}Not running: {names}", if reports.is_empty() { "" } else { "\n" })?;
    }
    Ok(text)
}
