//! The examinations of `isopod status` and its alerts, for the site's agent.

use std::fs::{File, TryLockError};

use anyhow::Result;
use isopod_command::Parsed;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use crate::alerts::ledger::{Alert, Ledger};
pub use crate::alerts::webhook::Webhook;
use crate::processes::Process;
use crate::status::{self, Depth, Fault, Machine, Report, State};
use crate::{alerts, cluster, outlook};

/// The state of a site's schedules and of its other machines.
#[derive(Debug, Default)]
pub struct SitePart {
    /// The line that `isopod status` shows for the part.
    pub summary: String,
    /// The things that need attention.
    pub problems: Vec<Problem>,
    /// Lines of information that need no attention.
    pub notes: Vec<String>,
}

/// Something that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Its identity, which stays the same while counts and causes change.
    pub key: String,
    /// Its description.
    pub line: String,
}

/// The result of one examination.
#[derive(Default)]
pub struct Findings(Vec<Report>);

impl Problem {
    /// Creates a problem from its identity and its description.
    pub fn new(key: impl Into<String>, line: impl Into<String>) -> Self {
        Self { key: key.into(), line: line.into() }
    }
}

impl From<SitePart> for Report {
    fn from(part: SitePart) -> Self {
        let faults = part.problems.into_iter().map(|it| Fault::new(it.key, it.line));
        let mut report = Self::running("site", part.summary, faults.collect(), Value::Null);
        report.notes.extend(part.notes);
        report
    }
}

impl Findings {
    /// Examines what only this machine can see.
    pub fn of_machine() -> Result<Self> {
        status::collect(&Parsed::default(), &Machine::Local, cluster::member_report, Depth::Monitor)
            .map(Self)
    }

    /// Examines what every server of the cluster sees alike.
    pub fn of_cluster() -> Self {
        let mut reports = vec![cluster::report(&Process::all())];
        reports.extend(outlook::certificates(&reports, Ok(Vec::new())));
        Self(reports)
    }

    /// Adds the part `site`.
    #[must_use]
    pub fn with_site(mut self, problems: Vec<Problem>) -> Self {
        self.0.push(SitePart { problems, ..SitePart::default() }.into());
        self
    }

    /// Returns the problems of all parts, each with its part's name.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for Report { part, state, summary, faults, .. } in &self.0 {
            let mut add = |key: &str, line: &str| {
                problems.push(Problem::new(format!("{part}/{key}"), format!("{part}: {line}")));
            };
            match state {
                State::Stopped if *part == "engine" => add("", "it has stopped"),
                State::Unknown | State::Degraded if faults.is_empty() => add("", summary),
                _ => {
                    for fault in faults.iter().filter(|fault| !fault.is_starting) {
                        add(&fault.key, &fault.line);
                    }
                }
            }
        }
        problems
    }

    /// Returns whether the part `backup` has no fault but an application's data outside its volumes.
    pub fn has_good_backup(&self) -> bool {
        let is_good = |report: &Report| {
            matches!(report.state, State::Running | State::Degraded)
                && report.faults.iter().all(|it| it.key.starts_with(outlook::UNSAVED_DATA))
        };
        self.0.iter().any(|it| it.part == "backup" && is_good(it))
    }

    /// Notes the findings in a ledger, and returns the changes that have lasted for `hold_s`.
    pub fn due(&self, ledger: &mut Ledger, now_s: i64, hold_s: i64) -> Vec<Alert> {
        let mut due = ledger.observe(&self.0, now_s, hold_s);
        alerts::add_links(&mut due, &Parsed::default());
        due
    }
}

/// Adds an alert that was sent to this machine's timeline.
pub fn note_alert(alert: &Alert) {
    alerts::note(&outlook::data_root(), alert);
}

/// Returns the note of the part `site` for a server that reports no problem.
pub fn healthy_note(server: &str) -> String {
    format!("{server}: no problem")
}

/// Returns the time of this machine's last complete backup, in seconds since the epoch.
pub fn last_backup_s() -> Option<i64> {
    outlook::last_backup_s()
}

/// Returns whether a cluster's server or agent runs on this machine.
pub fn runs_node() -> bool {
    Process::all().iter().any(|process| process.runs("server") || process.runs("agent"))
}

/// Returns whether an `isopod backup --every` runs with the machine's own settings.
pub fn has_backup_loop() -> bool {
    Process::all().iter().filter(|process| process.runs("backup")).any(|process| {
        let has = |flag: &str| process.flag(flag).is_some();
        has("--every") && !["--config", "--repo", "-r"].into_iter().any(has)
    })
}

/// Returns whether an `isopod status --webhook` of this machine is sending to a URL.
///
/// A lock that cannot be examined counts as free. The caller then sends the alerts itself, and a
/// duplicate is better than none.
pub fn has_watcher(url: &str) -> bool {
    let lock = File::open(alerts::ledger_path(url).with_extension("lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

pub(crate) fn remote_name() -> Option<String> {
    std::env::var(isopod_base::ssh::REMOTE_NAME).ok()
}
