//! `isopod host status`, and the part `host` of `isopod status`.

use anyhow::Result;
use isopod_command::output::{align, wants_json};
use isopod_command::{Parsed, text};
use isopod_diagnosis::{Finding, PartStatus, Severity};
use isopod_update::{Entry, Slots};
use serde_json::{Value, json};

use crate::host::{ESP, Host, ROOT_FLAGS};
use crate::{Action, problems, say, warn};

pub(crate) static STATUS: Action = Action {
    names: &["status"],
    summary: "Show the releases in both slots, and problems with disks, units and updates",
    flags: &[ROOT_FLAGS, &[text("output", 'o', "Output format: json").named("FORMAT")]],
    run: |(), flags| status(&flags),
    ..Action::DEFAULT
};

/// A slot with its release.
struct Row<'a> {
    entry: &'a Entry,
    state: State,
    is_running: bool,
    is_next: bool,
}

#[derive(Clone, Copy)]
enum State {
    Good,
    Trial,
    Rejected,
    Staged,
}

impl State {
    fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Trial => "trial",
            Self::Rejected => "rejected",
            Self::Staged => "staged",
        }
    }
}

/// Examines the host that this process runs on.
pub fn examine() -> Result<PartStatus> {
    let host = Host::new(&Parsed::default());
    let mut findings = problems::find(&host)?;
    let slots = Slots::read(&host.path(ESP)?, &host.cmdline()?)?;
    let rows = rows(&slots);
    let details = to_json(&rows, &findings);

    let describe = |row: &Row<'_>| format!("release {} ({})", row.entry.version, row.state.name());
    for row in &rows {
        let (severity, line) = match row.state {
            State::Rejected => (Severity::Fault, format!("{} failed its trial", describe(row))),
            State::Staged => (Severity::Note, format!("{} runs after a reboot", describe(row))),
            State::Good | State::Trial => continue,
        };
        findings.push(severity.of(&line, &line));
    }
    Ok(PartStatus { summary: describe(&rows[0]), findings, details })
}

fn status(flags: &Parsed) -> Result<()> {
    let host = Host::new(flags);
    let problems = problems::find(&host)?;
    problems.iter().for_each(|problem| warn(&problem.message));

    let slots = Slots::read(&host.path(ESP)?, &host.cmdline()?)?;
    let rows = rows(&slots);
    if wants_json(flags)? {
        return say(format!("{:#}", to_json(&rows, &problems)));
    }

    let mut table = String::from("SLOT\tVERSION\tSTATE\tRUNNING\tNEXT\n");
    for Row { entry: Entry { slot, version, .. }, state, is_running, is_next } in rows {
        let [running, next] = [is_running, is_next].map(|it| if it { "yes" } else { "no" });
        table += &format!("{slot:?}\t{version}\t{}\t{running}\t{next}\n", state.name());
    }
    say(align(&table).trim_end())
}

/// Returns the running slot, and then the other if it has a release.
fn rows(slots: &Slots) -> Vec<Row<'_>> {
    let entries = [slots.running()].into_iter().chain(slots.passive());
    let rows = entries.map(|entry| {
        let is_running = entry == slots.running();
        let state = match (entry.tries_left, is_running) {
            (None, _) => State::Good,
            (_, true) => State::Trial,
            (Some(0), false) => State::Rejected,
            (Some(_), false) => State::Staged,
        };
        Row { entry, state, is_running, is_next: entry.slot == slots.next().slot }
    });
    rows.collect()
}

/// Returns the slots, of which the running one carries the host's problems.
fn to_json(rows: &[Row<'_>], problems: &[Finding]) -> Value {
    let mut slots = Value::from_iter(rows.iter().map(|row| {
        json!({
            "slot": row.entry.slot,
            "version": row.entry.version,
            "state": row.state.name(),
            "running": row.is_running,
            "next": row.is_next,
            "cmdline": row.entry.options,
        })
    }));
    slots[0]["problems"] = json!(problems);
    slots
}
