//! Each server's report to the others, and the part `site` of `isopod status`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use isopod_status::monitor::{self, Problem, SitePart};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Stored};
use crate::record::Record;
use crate::{RUN_DIRECTORY, document, launcher, now_s, rehearsal, store};

pub(crate) const SILENT: &str = "it does not report; it may be down, or run an older isopod";
/// A report that has not changed is written again after this time.
const REFRESH_S: i64 = 2 * 60;
/// The age beyond which a report is ignored, and its server counts as silent.
const AGE_MAX_S: i64 = 10 * 60;
/// The time that a server has for its first report after it has joined.
const FIRST_REPORT_TIME: Duration = Duration::from_secs(2 * 60);
const PROBLEMS_MAX: usize = 100;

/// The findings of one machine's agent.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Report {
    pub(crate) time_s: i64,
    pub(crate) problems: Vec<Problem>,
    /// The time of the last backup, if that is complete and has passed its trial restore.
    pub(crate) good_backup_s: Option<i64>,
    pub(crate) repository_test: Option<RepositoryTest>,
    /// Whether its backups include other machines.
    pub(crate) has_remotes: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct RepositoryTest {
    pub(crate) revision: String,
    pub(crate) failure: Option<String>,
}

/// The agent's own troubles, which `status` cannot find by itself.
#[derive(Default, Serialize, Deserialize)]
struct Troubles {
    problems: Vec<Problem>,
}

fn troubles_path() -> PathBuf {
    Path::new(RUN_DIRECTORY).join("troubles.json")
}

pub(crate) fn write_troubles(problems: Vec<Problem>) -> Result<()> {
    document::write(&troubles_path(), &Troubles { problems })
}

fn secret(server: &str) -> String {
    format!("isopod-site-report-{server}")
}

/// Returns a server's report, unless that is missing or out of date.
pub(crate) fn read(cluster: &Cluster, server: &str) -> Result<Option<Report>> {
    let report = cluster.read::<Report>(&secret(server))?.map(|stored| stored.content);
    Ok(report.filter(|report| now_s() - report.time_s <= AGE_MAX_S))
}

pub(crate) fn of_other_servers(cluster: &Cluster) -> Result<BTreeMap<String, Option<Report>>> {
    let servers = cluster.other_servers()?.into_iter();
    servers.map(|server| read(cluster, &server).map(|report| (server, report))).collect()
}

/// Stores this server's report, unless a recent one says the same.
pub(crate) fn publish(cluster: &Cluster, mut report: Report) -> Result<()> {
    let name = secret(&cluster.own_name()?);
    let Stored { content: old, revision } = cluster.read::<Report>(&name)?.unwrap_or_default();
    report.problems.truncate(PROBLEMS_MAX);

    let is_recent = (report.time_s - old.time_s).abs() < REFRESH_S;
    if is_recent && report == (Report { time_s: report.time_s, ..old }) {
        return Ok(());
    }
    cluster.write(&name, &mut Stored { content: report, revision })
}

/// Returns the part `site` of `isopod status`, if a site is set up and the caller is root.
pub fn status_part() -> Option<SitePart> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }

    let mut part = SitePart::default();
    let examined = match store::local() {
        Ok(None) => return None,
        Ok(Some(record)) => {
            describe(&record, &mut part);
            examine(&mut part)
        }
        Err(error) => Err(error),
    };
    if let Err(error) = examined {
        part.problems.push(Problem::new("", format!("{error:#}")));
    }
    Some(part)
}

fn describe(record: &Record, part: &mut SitePart) {
    let times = record.backups.as_ref().map_or("not set up".to_owned(), |it| it.times());
    let channels = Vec::from_iter(record.channels.keys().map(String::as_str)).join(", ");
    let channels = if channels.is_empty() { "nobody" } else { channels.as_str() };
    part.summary = format!("backups {times}; alerts to {channels}");

    if record.backups.is_some() {
        part.notes.extend(crate::agent::rival_note());
        // The part `backup` is absent until the first run, as on a new or recovered server.
        if monitor::last_backup_s().is_none() {
            part.notes.push("this machine has made no backup yet: isopod backup".to_owned());
        }
    }
}

/// Adds the problems of this machine's agent, and those that the other servers report.
fn examine(part: &mut SitePart) -> Result<()> {
    if launcher::is_agent_running() {
        part.problems = document::read::<Troubles>(&troubles_path())?.unwrap_or_default().problems;
    } else {
        let line = "no backups or alerts run on this machine: start or restart the engine";
        part.problems.push(Problem::new("agent", line));
    }

    if rehearsal::is_on()? {
        part.problems.push(Problem::new("rehearsal", rehearsal::PROBLEM));
    }

    let Some(cluster) = Cluster::of_this_machine()? else { return Ok(()) };
    for (server, report) in of_other_servers(&cluster)? {
        if report.is_none() && cluster.is_new_node(&server, FIRST_REPORT_TIME)? {
            part.notes.push(format!("{server}: it has just joined, and has not reported yet"));
            continue;
        }

        let problems = report.map_or_else(|| vec![Problem::new("", SILENT)], |it| it.problems);
        if problems.is_empty() {
            part.notes.push(monitor::healthy_note(&server));
        }
        let name = |it: Problem| {
            Problem::new(format!("{server}/{}", it.key), format!("{server}: {}", it.line))
        };
        part.problems.extend(problems.into_iter().map(name));
    }
    Ok(())
}
