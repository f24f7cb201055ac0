//! The reports of the parts besides the engine, from their processes and their own commands.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::cluster::kubeconfig_flag;
use crate::processes::Process;
use crate::status::{Fault, Report, State, count};

/// The time that a part has to answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a part's report, or `None` if the part does not apply to this machine.
type Probe = fn(&[Process]) -> Option<Report>;

pub(crate) const PROBES: [Probe; 6] = [
    |all| Some(offers(all)),
    |all| Some(daemon("registry", &["registry"], all)).filter(|it| it.state != State::Stopped),
    |all| Some(daemon("dashboard", &["dashboard"], all)).filter(|it| it.state != State::Stopped),
    |_| host(),
    |_| Some(devbox()),
    |_| crate::outlook::backup(),
];

/// Runs a command of this binary, and returns its output even if it reports a problem by its status.
pub(crate) fn ask(words: &[&str]) -> Result<String> {
    ask_within(words, TIMEOUT)
}

pub(crate) fn ask_within(words: &[&str], timeout: Duration) -> Result<String> {
    // This path still works after an upgrade has replaced the file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod");
    command.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let (mut child, began) = (command.spawn()?, Instant::now());

    // Threads empty the pipes, so that a long answer cannot block the child.
    let read = |mut pipe: Box<dyn Read + Send>| {
        std::thread::spawn(move || std::io::read_to_string(&mut pipe).unwrap_or_default())
    };
    let output = read(Box::new(child.stdout.take().context("no pipe")?));
    let errors = read(Box::new(child.stderr.take().context("no pipe")?));

    while child.try_wait()?.is_none() {
        if began.elapsed() > timeout {
            child.kill().and_then(|()| child.wait())?;
            bail!("no answer within {} s", timeout.as_secs());
        }
        std::thread::sleep(Duration::from_millis(5));
    }

    let [output, errors] = [output, errors].map(|thread| thread.join().unwrap_or_default());
    if output.is_empty() && !child.wait()?.success() {
        let line = errors.lines().next().unwrap_or_default();
        bail!("{}", line.trim_start_matches("isopod: ").trim_start_matches("error: "));
    }
    Ok(output)
}

pub(crate) fn ask_json(words: &[&str]) -> Result<Value> {
    Ok(serde_json::from_str(&ask(words)?)?)
}

/// Reports a part by its processes alone.
pub(crate) fn daemon(part: &'static str, commands: &[&str], all: &[Process]) -> Report {
    let found = Vec::from_iter(commands.iter().flat_map(|command| {
        all.iter().filter(|it| it.runs(command)).map(move |process| (*command, process.pid))
    }));
    if found.is_empty() {
        return Report::stopped(part);
    }
    let summary = Vec::from_iter(found.iter().map(|(name, pid)| format!("{name} (process {pid})")));
    let details = found.iter().map(|(name, pid)| json!({"command": name, "pid": pid})).collect();
    Report::running(part, summary.join(", "), Vec::new(), details)
}

fn offers(all: &[Process]) -> Report {
    let mut report = daemon("offers", &["kube-offers"], all);
    let Some(server) =
        all.iter().find(|it| it.runs("server")).filter(|_| report.state == State::Running)
    else {
        return report;
    };
    let flag = kubeconfig_flag(server);
    let counts = ["frameworks", "tasks"]
        .map(|list| ask_json(&["offers", list, "-o", "json", &flag]).map(|it| items(&it).len()));
    match counts {
        [Ok(frameworks), Ok(tasks)] => {
            report.summary =
                format!("{}, {}", count(frameworks, "framework"), count(tasks, "task"));
            report.details = json!({"frameworks": frameworks, "tasks": tasks});
        }
        [Err(error), _] | [_, Err(error)] => report.notes.push(error.to_string()),
    }
    report
}

/// Reports the container host OS. Returns `None` on any other system.
fn host() -> Option<Report> {
    let release = std::fs::read_to_string("/etc/os-release").ok()?;
    release.lines().find(|line| line.replace('"', "") == "ID=isopod")?;
    let slots = match ask_json(&["host", "status", "-o", "json"]) {
        Ok(slots) => slots,
        Err(error) => return Some(Report::new("host", State::Unknown, error.to_string())),
    };
    Some(host_report(slots))
}

/// Reports the output of `isopod host status`, whose running slot carries the host's problems.
fn host_report(slots: Value) -> Report {
    let describe =
        |slot: &Value| format!("release {} ({})", text(&slot["version"]), text(&slot["state"]));
    let (running, others): (Vec<_>, Vec<_>) =
        items(&slots).iter().partition(|it| it["running"] == true);
    let summary = running.first().map(|slot| describe(slot)).unwrap_or_default();
    let with_state = |state: &'static str| others.iter().filter(move |it| it["state"] == state);
    let problems = running.first().map_or(&[][..], |slot| items(&slot["problems"]));
    let (faults, notes): (Vec<_>, Vec<_>) =
        problems.iter().partition(|it| it["severity"] == "fault");
    let line = |problem: &Value| text(&problem["message"]).replace("\n  ", ". ");

    let rejected =
        with_state("rejected").map(|it| Fault::plain(format!("{} failed its trial", describe(it))));
    let faults = faults.into_iter().map(|it| Fault::new(text(&it["key"]), line(it)));
    let mut report =
        Report::running("host", summary, faults.chain(rejected).collect(), slots.clone());

    report.is_partial = notes.iter().any(|it| it["severity"] == "unchecked");
    if report.is_partial && report.state == State::Running {
        report.state = State::Unknown;
    }
    report.notes.extend(notes.into_iter().map(line));
    report
        .notes
        .extend(with_state("staged").map(|it| format!("{} runs after a reboot", describe(it))));
    report
}

fn devbox() -> Report {
    // The command fails in a build without devbox, which runs no such machine either.
    let table = ask(&["devbox", "global-status"]).unwrap_or_default();
    let machine = |line: &str| {
        let mut cells = line.split_whitespace();
        let (name, _, state) = (cells.next()?, cells.next()?, cells.next()?);
        let directory = line.find(" /").map_or("", |start| &line[start + 1..]);
        (state == "running").then(|| json!({"name": name, "directory": directory}))
    };
    let machines = Vec::from_iter(table.lines().filter_map(machine));
    if machines.is_empty() {
        return Report::stopped("devbox");
    }
    let notes =
        machines.iter().map(|it| format!("{} in {}", text(&it["name"]), text(&it["directory"])));
    let notes = notes.collect();
    Report {
        notes,
        ..Report::running("devbox", count(machines.len(), "machine"), Vec::new(), machines.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problems_of_the_host_decide_its_state() {
        for (severities, state, alerts) in [
            (&[][..], State::Running, 0),
            (&["note"], State::Running, 0),
            (&["unchecked"], State::Unknown, 0),
            (&["note", "fault", "unchecked"], State::Degraded, 1),
        ] {
            let problem = |severity| json!({"key": "a", "severity": severity, "message": "b"});
            let problems = Vec::from_iter(severities.iter().map(problem));
            let slot =
                json!({"version": "1", "state": "good", "running": true, "problems": problems});

            let report = host_report(json!([slot]));
            assert_eq!((report.state, report.faults.len()), (state, alerts), "{severities:?}");
            assert_eq!(report.notes.len(), severities.len());
        }
    }
}
