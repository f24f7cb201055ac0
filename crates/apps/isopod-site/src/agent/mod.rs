//! The site's agent: the process that copies the record to this machine, starts the scheduled
//! backups, and sends alerts. A failure of one of these tasks does not stop the others.

mod backups;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use isopod_status::monitor::{self, Findings, Problem};
use serde::{Deserialize, Serialize};

use self::backups::Runner;
pub(crate) use self::backups::rival_note;
use crate::alerts::{Announcer, Outbox};
use crate::channel::Channel;
use crate::cluster::Cluster;
use crate::launcher::Tenure;
use crate::record::Record;
use crate::report::{self, Report};
use crate::schedule::{Progress, Start};
use crate::{
    CONFIG_DIRECTORY, STATE_DIRECTORY, backup_files, document, host_name, now_s, recovery,
    rehearsal, store,
};

/// The internal command that runs the agent.
pub const PART: &str = "site-agent";
const TICK: Duration = Duration::from_secs(2);
const ROUND_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The state that outlasts the process. On a full disk, it lives in memory only.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    progress: Progress,
    outbox: Outbox,
}

/// The steps that can fail independently. A step's name, in lower case, is the key of its alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Announcements,
    Credentials,
    Examination,
    Files,
    OwnKeys,
    Record,
    Recovery,
    Rehearsal,
    Report,
    Schedule,
    Servers,
    State,
    Troubles,
}

#[derive(Default)]
struct Agent {
    /// The last record that could be read.
    record: Record,
    state: State,
    runner: Runner,
    announcer: Announcer,
    last_round: Option<Instant>,
    /// The latest failure of each of the agent's steps.
    failures: BTreeMap<Step, String>,
    /// The channels that have failed in the last round.
    undelivered: Vec<Problem>,
}

/// Runs [`PART`].
pub fn main(_: Vec<OsString>) -> i32 {
    isopod_daemon::log::to_stderr(isopod_daemon::log::inherited_level(), false);
    let tenure = match Tenure::claim() {
        Ok(tenure) => tenure,
        Err(error) => {
            tracing::error!("cannot start the site's agent: {error:#}");
            return 1;
        }
    };

    let mut agent = Agent::default();
    // Without its state the agent repeats alerts, which is better than sending none.
    agent.state =
        agent.check(Step::State, document::read(&state_path())).flatten().unwrap_or_default();
    agent.record = agent.check(Step::Record, store::local()).flatten().unwrap_or_default();
    while tenure.lasts() {
        agent.tick();
        std::thread::sleep(TICK);
    }
    0
}

/// Reads the record, and fails if it is missing. A deleted file must not end all backups and alerts.
fn read_record(cluster: Option<&Cluster>) -> Result<Record> {
    let record = store::read(cluster)?.content;
    ensure!(
        !record.id.is_empty(),
        "{CONFIG_DIRECTORY}/site.json is gone, so backups and alerts end at the next restart"
    );
    Ok(record)
}

fn state_path() -> PathBuf {
    Path::new(STATE_DIRECTORY).join("agent.json")
}

impl Agent {
    fn tick(&mut self) {
        // The machine may join a cluster at any time, and its credentials are renewed.
        let cluster = self.check(Step::Credentials, Cluster::of_this_machine()).flatten();
        let cluster = cluster.as_ref();
        // Any failure here may hide an unfinished restore, which must not be backed up.
        let is_half_restored = self.check(Step::Recovery, recovery::conclude(cluster)).is_none();
        if let Some(record) = self.check(Step::Record, read_record(cluster)) {
            if !is_half_restored {
                // An empty change brings this machine's files into line with the record.
                self.check(Step::Files, store::update(cluster, |_| Ok(())));
            }
            if record != self.record {
                self.record = record;
                self.last_round = None;
            }
        }

        // A rehearsal's heartbeat would hide an outage of production.
        let is_production = self.check(Step::Rehearsal, rehearsal::maintain()) == Some(false);
        if is_production
            && !is_half_restored
            && let Some(backups) = &self.record.backups
        {
            let result = self.runner.tick(backups, &mut self.state.progress);
            self.check(Step::Schedule, result);
        }
        if is_production && self.last_round.is_none_or(|time| time.elapsed() >= self.round_pause())
        {
            self.round(cluster);
            self.last_round = Some(Instant::now());
        }

        self.check(Step::State, document::write(&state_path(), &self.state));
        self.check(Step::Troubles, report::write_troubles(self.troubles()));
    }

    /// Returns the pause between rounds. It is at most half of each channel's `hold_s`, so that a
    /// problem is seen twice within that time.
    fn round_pause(&self) -> Duration {
        let holds = self.record.channels.values().map(|it| Duration::from_secs(it.hold_s.into()));
        holds.fold(ROUND_PAUSE_MAX, |pause, hold| pause.min(hold / 2))
    }

    /// Examines the machine, and reports to the channels and the other servers.
    fn round(&mut self, cluster: Option<&Cluster>) {
        let channels = self.record.channels.clone();
        if channels.is_empty() {
            // This step does not run without channels, so no success would clear its failure.
            self.failures.remove(&Step::Announcements);
        }
        if channels.is_empty() && cluster.is_none() {
            self.undelivered.clear();
            return;
        }

        let Some(findings) = self.check(Step::Examination, Findings::of_machine()) else { return };
        let findings = findings.with_site(self.troubles());
        // A backup that still runs may yet fail its trial restore.
        let is_good = findings.has_good_backup() && !self.runner.is_running();
        let remotes = self.check(Step::OwnKeys, backup_files::remotes(Path::new(CONFIG_DIRECTORY)));
        let report = Report {
            time_s: now_s(),
            problems: findings.problems(),
            good_backup_s: if is_good { monitor::last_backup_s() } else { None },
            repository_test: self.runner.test().cloned(),
            has_remotes: remotes.is_some_and(|list| !list.is_empty()),
        };
        self.undelivered = self.state.outbox.announce(&channels, &findings, &host_name());

        match cluster {
            Some(cluster) => self.cluster_round(cluster, &channels, report),
            // With unreadable credentials this may still be a server of a cluster. A ping vouches
            // for all servers, so none is sent.
            None if self.failures.contains_key(&Step::Credentials) => {}
            None => self.undelivered.extend(self.state.outbox.ping(&channels, &[report])),
        }
    }

    /// Exchanges reports with the other servers, and announces the cluster's problems.
    fn cluster_round(
        &mut self,
        cluster: &Cluster,
        channels: &BTreeMap<String, Channel>,
        report: Report,
    ) {
        // If the API is down, `Step::Record` reports that. The steps below would only repeat it.
        if self.failures.contains_key(&Step::Record) {
            return;
        }
        self.check(Step::Report, report::publish(cluster, report.clone()));
        let Some(others) = self.check(Step::Servers, report::of_other_servers(cluster)) else {
            return;
        };
        let may_be_backed_up_remotely =
            !report.has_remotes && others.values().flatten().any(|it| it.has_remotes);
        self.runner.start =
            if may_be_backed_up_remotely { Start::AfterOthers } else { Start::OnTime };

        if !channels.is_empty() {
            let result =
                self.announcer.round(cluster, channels, report, others, self.round_pause());
            let undelivered = self.check(Step::Announcements, result);
            self.undelivered.extend(undelivered.into_iter().flatten());
        }
    }

    /// Returns the agent's own problems: failed steps, the repository's test, and channels.
    fn troubles(&self) -> Vec<Problem> {
        let failures = self
            .failures
            .iter()
            .map(|(step, line)| Problem::new(format!("{step:?}").to_lowercase(), line));
        let repository = self.runner.test().and_then(|test| test.failure.as_ref());
        let repository = repository.map(|why| {
            let minutes = backups::RETEST_PAUSE.as_secs() / 60;
            let line = format!("no backup can be made: {why} (tested every {minutes} minutes)");
            Problem::new("repository", line)
        });
        failures.chain(repository).chain(self.undelivered.iter().cloned()).collect()
    }

    /// Records the outcome of a step for [`Self::troubles`], and returns its value if it has
    /// succeeded. A lasting failure is logged once.
    fn check<T>(&mut self, step: Step, result: Result<T>) -> Option<T> {
        let has_failed_before = self.failures.remove(&step).is_some();
        if let Err(error) = &result {
            if !has_failed_before {
                tracing::warn!(?step, "the site's agent: {error:#}");
            }
            self.failures.insert(step, format!("{error:#}"));
        }
        result.ok()
    }
}
