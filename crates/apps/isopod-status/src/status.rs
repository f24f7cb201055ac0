//! `isopod status`: collects a report of each part, and prints them.

use std::fmt::Write as _;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use isopod_cli_extension::engine::TLS_FLAGS;
use isopod_client::api::apps::{Application, Place};
use isopod_command::output::{print_json, sanitize, stdout, wants_json};
use isopod_command::{Flag, Parsed, boolean, list};
use isopod_diagnosis::Certificate;
use isopod_yaml::lenient::items;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::connection::Connection;
use crate::monitor::{healthy_note, remote_name};
use crate::processes::Process;
use crate::{Action, FLAGS, alerts, block_on, cluster, engine, outlook, parts, supervisors};

/// The lines below a part that the screen shows. JSON has all.
const NOTES_MAX: usize = 6;

const NO_BACKUPS: &str = "Nothing is backed up: see `isopod site backups set --help`\n";

/// The exit codes of `--check`, as Nagios plugins have them. 1 is left for a wrong command line.
const CRITICAL: i32 = 2;
const UNKNOWN: i32 = 3;

const PARTS: [&str; 15] = [
    "engine",
    "containers",
    "projects",
    "swarm",
    "store",
    "cluster",
    "offers",
    "registry",
    "dashboard",
    "host",
    "devbox",
    "backup",
    "disk",
    "certificates",
    "site",
];

/// The parts that the Engine API reports. The others are found on this machine.
const ENGINE_PARTS: [&str; 5] = ["engine", "containers", "projects", "swarm", "certificates"];

const CHECK_FLAGS: &[Flag] = &[
    boolean(
        "check",
        ' ',
        "Exit with 2 if a part is degraded or nothing runs, with 3 if one is unknown",
    ),
    list("require", ' ', "Part that must be running, such as cluster; implies --check"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["status"],
    summary: "Show every part of isopod that runs on this machine",
    details: "It starts nothing. Without --check, the exit code is 0 whether or not a problem is found.",
    examples: &[
        ("status", "See what runs, and what needs attention"),
        ("status --host ssh://me@server", "Ask a server, which answers for its whole site"),
        ("status --require cluster", "Give a monitor an exit code"),
        ("status --webhook-file /etc/isopod/webhook --every 30s", "Send an alert for each change"),
        ("status --webhook-file /etc/isopod/webhook --test-alert", "See that alerts arrive"),
    ],
    flags: &[FLAGS, TLS_FLAGS, CHECK_FLAGS, alerts::FLAGS],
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

/// The one machine that a run reports: that of the chosen engine.
#[derive(Debug)]
pub(crate) enum Machine {
    Local,
    /// Another one, by its engine's address. Only [`ENGINE_PARTS`] can be asked.
    Remote(String),
}

impl Machine {
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        // The part `engine` reports flags that name no engine.
        let connection = Connection::from_flags(flags).ok();
        connection.and_then(|it| it.other_machine()).map_or(Self::Local, Self::Remote)
    }

    pub(crate) fn name(&self) -> String {
        match self {
            Self::Local => rustix::system::uname().nodename().to_string_lossy().into_owned(),
            Self::Remote(address) => address.clone(),
        }
    }
}

/// A report in JSON.
#[derive(Serialize)]
struct Labelled<'a> {
    machine: &'a str,
    #[serde(flatten)]
    report: &'a Report,
}

/// Something that needs attention.
#[derive(Debug, Clone)]
pub(crate) struct Fault {
    /// Its identity within a part, which stays the same while counts and causes change.
    pub(crate) key: String,
    pub(crate) line: String,
    /// Whether it is expected to pass, as a start or a short maintenance is. `status` shows it, but no
    /// alert reports it.
    pub(crate) is_starting: bool,
    /// The name that it shares with the faults that may have the same cause. They raise one alert.
    pub(crate) incident: Option<String>,
    /// The application whose timeline shows it.
    pub(crate) subject: Option<Subject>,
}

/// An application, as an alert names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subject {
    pub(crate) application: String,
    /// Its namespace, if it is on a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) namespace: Option<String>,
}

impl From<&Application> for Subject {
    fn from(record: &Application) -> Self {
        let namespace = match &record.place {
            Place::Cluster { namespace } => Some(namespace.clone()),
            _ => None,
        };
        Self { application: record.name.clone(), namespace }
    }
}

impl Fault {
    pub(crate) fn new(key: impl Into<String>, line: String) -> Self {
        Self { key: key.into(), line, is_starting: false, incident: None, subject: None }
    }

    pub(crate) fn of_incident(self, incident: impl Into<String>) -> Self {
        Self { incident: Some(incident.into()), ..self }
    }

    /// Returns a fault whose text does not change.
    pub(crate) fn plain(line: String) -> Self {
        Self::new(line.clone(), line)
    }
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
    #[serde(skip)]
    pub(crate) faults: Vec<Fault>,
    /// Whether some of it could not be examined, so that `faults` may lack some.
    #[serde(skip)]
    pub(crate) is_partial: bool,
    /// The directories with its data, for the part `disk`.
    #[serde(skip)]
    pub(crate) directories: Vec<PathBuf>,
    /// The certificates that it serves, for the part `certificates`.
    #[serde(skip)]
    pub(crate) certificates: Vec<Certificate>,
}

impl Report {
    pub(crate) fn new(part: &'static str, state: State, summary: impl Into<String>) -> Self {
        Self {
            part,
            state,
            summary: summary.into(),
            notes: Vec::new(),
            details: Value::Null,
            faults: Vec::new(),
            is_partial: false,
            directories: Vec::new(),
            certificates: Vec::new(),
        }
    }

    pub(crate) fn stopped(part: &'static str) -> Self {
        Self::new(part, State::Stopped, "")
    }

    /// Returns the report of a part that runs, which is degraded if it has problems.
    pub(crate) fn running(
        part: &'static str,
        summary: String,
        faults: Vec<Fault>,
        details: Value,
    ) -> Self {
        let state = if faults.is_empty() { State::Running } else { State::Degraded };
        let notes = faults.iter().map(|fault| fault.line.clone()).collect();
        Self { notes, details, faults, ..Self::new(part, state, summary) }
    }
}

/// Returns `1 node` or `2 nodes`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn run(flags: &Parsed) -> Result<i32> {
    let is_json = wants_json(flags)?;
    let required = flags.list("require");
    let machine = Machine::from_flags(flags);
    check_required(required, &machine)?;

    let is_check = flags.on("check") || !required.is_empty();
    if let Some(alerter) = alerts::Alerter::from_flags(flags, &machine)? {
        ensure!(
            !is_json && !is_check,
            "a webhook cannot be combined with -o, --check or --require"
        );
        return alerter
            .run(|| collect(flags, &machine, cluster::full_report, Depth::Monitor))
            .map(|()| 0);
    }

    let mut reports = collect(flags, &machine, cluster::full_report, Depth::Whole)?;
    if matches!(machine, Machine::Local) {
        reports.extend(parts::site());
        drop_outdated_notes(&mut reports);
    }

    let code = if is_check { exit_code(&reports, required) } else { 0 };
    if is_json {
        let machine = remote_name().unwrap_or_else(|| machine.name());
        print_json(&Vec::from_iter(
            reports.iter().map(|report| Labelled { machine: &machine, report }),
        ))?;
        return Ok(code);
    }

    let advice = if lacks_backups(&reports) { NO_BACKUPS } else { "" };
    let text = screen(reports)?;
    match &machine {
        Machine::Local => {
            let title = remote_name().map(|name| format!("On {name}:\n")).unwrap_or_default();
            write!(stdout(), "{title}{text}{advice}")?;
        }
        Machine::Remote(address) => writeln!(
            stdout(),
            "On {address}:\n{text}Not checked: its cluster, backups and disks. Run `isopod status` there."
        )?,
    }
    Ok(code)
}

/// Drops the site's good news of servers that are down. A server's last report outlives it.
fn drop_outdated_notes(reports: &mut [Report]) {
    let Some(cluster) = reports.iter().find(|it| it.part == "cluster") else { return };
    let down = items(&cluster.details["servers"]).iter().filter(|it| it["healthy"] == false);
    let outdated = Vec::from_iter(down.filter_map(|it| it["name"].as_str()).map(healthy_note));

    for site in reports.iter_mut().filter(|it| it.part == "site") {
        site.notes.retain(|note| !outdated.contains(note));
    }
}

/// Fails if `--require` names a part that this machine can never report.
fn check_required(required: &[String], machine: &Machine) -> Result<()> {
    if let Some(name) = required.iter().find(|name| !PARTS.contains(&name.as_str())) {
        bail!("invalid --require {name:?}: expected one of {}", PARTS.join(", "));
    }
    if let Machine::Remote(address) = machine
        && let Some(name) = required.iter().find(|name| !ENGINE_PARTS.contains(&name.as_str()))
    {
        bail!(
            "the engine at {address} does not report the part {name}: run isopod status on that machine"
        );
    }
    Ok(())
}

/// Returns whether there are applications, and no sign of a backup. The part `site` speaks for itself.
fn lacks_backups(reports: &[Report]) -> bool {
    let has = |part| reports.iter().any(|it| it.part == part && it.state != State::Stopped);
    (has("projects") || has("cluster")) && !has("backup") && !has("site")
}

/// The examination of the cluster, which is the costly one.
pub(crate) type ClusterProbe = fn(&[Process]) -> Report;

/// The extent of an examination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// All but the engine's containers, projects and sites, which `explain` examines itself.
    WithoutContainers,
    Whole,
    /// The whole, by a run that sends alerts. It also records the free space of the disks.
    Monitor,
}

pub(crate) fn collect(
    flags: &Parsed,
    machine: &Machine,
    cluster: ClusterProbe,
    depth: Depth,
) -> Result<Vec<Report>> {
    let of_engine = || block_on(async { Ok(engine::reports(flags, depth).await) });
    let mut reports = match machine {
        Machine::Local => collect_local(of_engine, cluster)?,
        Machine::Remote(_) => of_engine()?,
    };
    if matches!(machine, Machine::Local) {
        reports.extend(outlook::disk(&reports, depth));
    }

    let has_engine = reports.iter().any(|it| it.part == "engine" && it.state != State::Unknown);
    let ask = async { crate::proxy::certificates(&Connection::from_flags(flags)?).await };
    let of_proxy = if has_engine { block_on(ask) } else { Ok(Vec::new()) };
    reports.extend(outlook::certificates(&reports, of_proxy));
    Ok(reports)
}

/// Examines the parts of this machine while the engine is asked.
fn collect_local(
    of_engine: impl FnOnce() -> Result<Vec<Report>>,
    cluster: ClusterProbe,
) -> Result<Vec<Report>> {
    let processes = Process::all();
    std::thread::scope(|scope| {
        let processes = &processes;
        let store = scope.spawn(move || Some(crate::store::report(processes)));
        let cluster = scope.spawn(move || Some(cluster(processes)));
        let others = parts::PROBES.map(|probe| scope.spawn(move || probe(processes)));

        let mut reports = of_engine()?;
        if reports.iter().any(|it| it.part == "engine" && it.state == State::Stopped) {
            reports.extend(supervisors::unattended(processes));
        }

        for thread in [store, cluster].into_iter().chain(others) {
            // A part that is left out would look healthy to a monitor.
            let Ok(report) = thread.join() else { bail!("a part could not be examined") };
            reports.extend(report);
        }
        Ok(reports)
    })
}

fn exit_code(reports: &[Report], required: &[String]) -> i32 {
    let any = |state: State| reports.iter().any(|report| report.state == state);
    let is_present =
        |name: &str| reports.iter().any(|it| it.part == name && it.state != State::Stopped);
    // These parts describe files, and are there even if no process is.
    let mut services =
        PARTS.iter().filter(|name| !["backup", "disk", "certificates", "site"].contains(name));

    let is_missing =
        !services.any(|name| is_present(name)) || !required.iter().all(|it| is_present(it));
    if is_missing || any(State::Degraded) {
        return CRITICAL;
    }
    if any(State::Unknown) { UNKNOWN } else { 0 }
}

fn screen(mut reports: Vec<Report>) -> Result<String> {
    let stopped = Vec::from_iter(reports.extract_if(.., |it| it.state == State::Stopped));
    let mut text = String::new();
    for Report { part, state, summary, notes, .. } in &reports {
        let state = format!("{state:?}").to_lowercase();
        writeln!(text, "{part:12} {state:10}{}", sanitize(summary))?;
        let more = notes.len().checked_sub(NOTES_MAX).filter(|more| *more > 0);
        let more = more.map(|more| format!("and {more} more"));
        for note in notes.iter().take(NOTES_MAX).chain(&more) {
            writeln!(text, "{:23}{}", "", sanitize(note))?;
        }
    }
    if !stopped.is_empty() {
        let names = Vec::from_iter(stopped.iter().map(|report| report.part)).join(", ");
        writeln!(text, "{}Not running: {names}", if reports.is_empty() { "" } else { "\n" })?;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_down_is_not_called_healthy() {
        let details = serde_json::json!({
            "servers": [{"name": "b", "healthy": false}, {"name": "c", "healthy": true}],
        });
        let notes = vec![healthy_note("b"), healthy_note("c")];
        let mut reports = [
            Report { details, ..Report::new("cluster", State::Degraded, "") },
            Report { notes, ..Report::new("site", State::Running, "") },
        ];

        drop_outdated_notes(&mut reports);
        assert_eq!(reports[1].notes, ["c: no problem"]);
    }

    #[test]
    fn a_monitor_gets_the_worst_state() {
        use State::{Degraded, Running, Stopped, Unknown};
        for (engine, cluster, required, expected) in [
            (Running, Stopped, None, 0),
            (Running, Stopped, Some("cluster"), CRITICAL),
            (Running, Running, Some("projects"), CRITICAL),
            (Stopped, Stopped, None, CRITICAL),
            (Unknown, Degraded, None, CRITICAL),
            (Running, Unknown, Some("cluster"), UNKNOWN),
        ] {
            let parts = [("engine", engine), ("cluster", cluster), ("backup", Running)];
            let reports = parts.map(|(part, state)| Report::new(part, state, ""));
            let required = Vec::from_iter(required.map(str::to_owned));
            assert_eq!(exit_code(&reports, &required), expected, "{parts:?} {required:?}");
        }
    }
}
