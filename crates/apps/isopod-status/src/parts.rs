//! The reports of the parts besides the engine, the store and the cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, OnceLock, mpsc};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_base::{chain, lock};
use isopod_diagnosis::{PartStatus, Severity};
use serde_json::json;

use crate::cluster_access::kubeconfig;
use crate::monitor::SitePart;
use crate::processes::Process;
use crate::status::{Fault, Report, State};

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

/// The examinations that belong to crates on which this one may not depend. A build may lack any.
#[derive(Clone, Copy, Default)]
pub struct Probes {
    /// Returns the part `site`, if a site is set up.
    pub site: Option<fn() -> Option<SitePart>>,
    /// Asks the Mesos master of the cluster that has this kubeconfig.
    pub offers: Option<fn(&Path) -> Result<PartStatus>>,
    /// Examines the container host OS.
    pub host: Option<fn() -> Result<PartStatus>>,
    /// Examines the user's development machines, if one runs.
    pub devbox: Option<fn() -> Result<Option<PartStatus>>>,
}

static CONNECTED: OnceLock<Probes> = OnceLock::new();

impl Probes {
    /// Makes every examination of this process use them. Only the first call counts.
    pub fn connect(self) {
        CONNECTED.get_or_init(|| self);
    }

    fn connected() -> Self {
        CONNECTED.get().copied().unwrap_or_default()
    }
}

/// Runs a part's probe on a thread that is abandoned after `limit`. While such a thread hangs, no
/// second one is started, so that a monitor does not collect them.
fn ask<T: Send + 'static>(
    part: &'static str,
    limit: Duration,
    probe: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    static BUSY: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let silence = format!("no answer within {} s", limit.as_secs());
    ensure!(lock(&BUSY).insert(part), silence);

    let (sender, receiver) = mpsc::channel();
    let run = move || {
        let answer = probe();
        lock(&BUSY).remove(part);
        // Sending fails if nobody waits any more.
        sender.send(answer).ok();
    };
    std::thread::Builder::new().spawn(run).inspect_err(|_| _ = lock(&BUSY).remove(part))?;
    receiver.recv_timeout(limit).ok().context(silence)?
}

/// Returns the part `site`.
pub(crate) fn site() -> Option<Report> {
    Probes::connected().site?().map(Report::from)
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
    if report.state == State::Running
        && let Some(server) = all.iter().find(|it| it.runs("server"))
        && let Some(probe) = Probes::connected().offers
    {
        let kubeconfig = kubeconfig(server);
        match ask("offers", TIMEOUT, move || probe(&kubeconfig)) {
            Ok(status) => return translate("offers", status),
            Err(error) => report.notes.push(chain(error.as_ref()).to_string()),
        }
    }
    report
}

/// Reports the container host OS. Returns `None` on any other system.
fn host() -> Option<Report> {
    let release = std::fs::read_to_string("/etc/os-release").ok()?;
    release.lines().find(|line| line.replace('"', "") == "ID=isopod")?;

    let probe = Probes::connected().host.context("this build of isopod has no `host`");
    Some(match probe.and_then(|probe| ask("host", TIMEOUT, probe)) {
        Ok(status) => translate("host", status),
        Err(error) => Report::new("host", State::Unknown, chain(error.as_ref()).to_string()),
    })
}

fn devbox() -> Report {
    // A server's alerts must not depend on the development machines of the account that sends them,
    // so machines that cannot be listed count as stopped.
    match Probes::connected().devbox.map(|probe| ask("devbox", TIMEOUT, probe)) {
        Some(Ok(Some(status))) => translate("devbox", status),
        _ => Report::stopped("devbox"),
    }
}

fn translate(part: &'static str, PartStatus { summary, findings, details }: PartStatus) -> Report {
    let line = |message: &str| message.replace("\n  ", ". ");
    let (faults, notes): (Vec<_>, Vec<_>) =
        findings.iter().partition(|it| it.severity == Severity::Fault);
    let faults = faults.into_iter().map(|it| Fault::new(&it.key, line(&it.message)));

    let mut report = Report::running(part, summary, faults.collect(), details);
    report.notes.extend(notes.iter().map(|it| line(&it.message)));
    report.is_partial = notes.iter().any(|it| it.severity == Severity::Unchecked);
    if report.is_partial && report.state == State::Running {
        report.state = State::Unknown;
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_findings_of_a_part_decide_its_state() {
        use Severity::{Fault, Note, Unchecked};

        for (severities, state, alerts) in [
            (&[][..], State::Running, 0),
            (&[Note], State::Running, 0),
            (&[Unchecked], State::Unknown, 0),
            (&[Note, Fault, Unchecked], State::Degraded, 1),
        ] {
            let findings = severities.iter().map(|severity| severity.of("a", "b")).collect();

            let report = translate("host", PartStatus { findings, ..PartStatus::default() });
            assert_eq!((report.state, report.faults.len()), (state, alerts), "{severities:?}");
            assert_eq!(report.notes.len(), severities.len());
        }
    }

    #[test]
    fn a_probe_that_hangs_is_abandoned_and_not_started_again() {
        let (release, released) = mpsc::channel::<()>();
        let hang = move || Ok(released.recv().is_ok());
        assert!(ask("test", Duration::ZERO, hang).is_err());
        assert!(ask("test", TIMEOUT, || Ok(())).is_err());

        drop(release);
        while ask("test", TIMEOUT, || Ok(())).is_err() {
            std::thread::yield_now();
        }
    }
}
