//! Sends each alert and ping once. A machine announces its own problems. One server at a time
//! announces those of the cluster, from an outbox in the API that its successor takes over.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use isopod_status::monitor::{self, Findings, Ledger, Problem};
use serde::{Deserialize, Serialize};

use crate::channel::{Channel, Kind};
use crate::cluster::{Cluster, Stored};
use crate::now_s;
use crate::report::{self, Report};
use crate::smtp::PartlyDelivered;

const SECRET: &str = "isopod-site-alerts";
/// The least time between health pings. It is just under two rounds of 30 s, so that every second
/// round pings although rounds vary in length.
const HEALTH_PING_PAUSE_S: i64 = 50;
/// The time that the announcer may take for a round, besides its pauses.
const ROUND_ALLOWANCE: Duration = Duration::from_secs(30);
/// The number of failed alerts after which a channel is skipped for the round. A receiver that
/// refuses an alert may accept the next, but a receiver that is down must not hold up the round.
const FAILURES_MAX: usize = 2;
/// The time for which refused recipients are reported. The alert about its end tries them again.
const REFUSAL_LIFE_S: i64 = 24 * 3600;

type Channels = BTreeMap<String, Channel>;

/// The alerts and pings that each channel has received.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Outbox {
    ledgers: BTreeMap<String, Ledger>,
    /// The time of a channel's last health ping, or of the newest backup that it was pinged for.
    pinged_s: BTreeMap<String, i64>,
    /// The last alert of a channel, if it reached only some recipients.
    refusals: BTreeMap<String, Refusal>,
}

/// An alert that counts as sent, since the other recipients must not get it twice.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Refusal {
    message: String,
    time_s: i64,
    /// The channel's recipients at that time. Changing them ends the report.
    kind: Kind,
}

impl Outbox {
    /// Sends the alerts that are due, and returns the failures. An undelivered alert stays due.
    pub(crate) fn announce(
        &mut self,
        channels: &Channels,
        findings: &Findings,
        subject: &str,
    ) -> Vec<Problem> {
        self.ledgers.retain(|name, _| channels.contains_key(name));
        self.refusals.retain(|name, refusal| {
            let is_unchanged = channels.get(name).is_some_and(|it| it.kind == refusal.kind);
            is_unchanged && (now_s() - refusal.time_s).abs() < REFUSAL_LIFE_S
        });

        let mut failures = Vec::new();
        for (name, channel) in channels {
            // A running `isopod status --webhook` sends the same alerts to its URL.
            if !channel.takes_alerts() || monitor::has_watcher(&channel.url) {
                continue;
            }
            let ledger = self.ledgers.entry(name.clone()).or_default();
            let due = findings.due(ledger, now_s(), channel.hold_s.into());

            let mut errors = Vec::new();
            for alert in due {
                match channel.send(&alert, subject) {
                    Ok(()) => {
                        ledger.confirm(&alert);
                        monitor::note_alert(&alert);
                        self.refusals.remove(name);
                    }
                    Err(error) if error.is::<PartlyDelivered>() => {
                        ledger.confirm(&alert);
                        let message = error.root_cause().to_string();
                        let refusal =
                            Refusal { message, time_s: now_s(), kind: channel.kind.clone() };
                        self.refusals.insert(name.clone(), refusal);
                    }
                    Err(error) => errors.push(error),
                }
                if errors.len() == FAILURES_MAX {
                    break;
                }
            }
            if let Some(error) = errors.last() {
                failures.push(undelivered(name, error));
            } else if let Some(refusal) = self.refusals.get(name) {
                failures.push(undelivered(name, &anyhow!("{}", refusal.message)));
            }
        }
        failures
    }

    /// Sends the pings that the reports of all servers allow, and returns the failures.
    pub(crate) fn ping(&mut self, channels: &Channels, reports: &[Report]) -> Vec<Problem> {
        self.pinged_s.retain(|name, _| channels.contains_key(name));

        let mut failures = Vec::new();
        for (name, channel) in channels {
            let last_s = self.pinged_s.entry(name.clone()).or_default();
            let Some(time_s) = due_ping(&channel.kind, reports, *last_s, now_s()) else { continue };
            match channel.ping() {
                Ok(()) => *last_s = time_s,
                Err(error) => failures.push(undelivered(name, &error)),
            }
        }
        failures
    }
}

fn undelivered(name: &str, error: &anyhow::Error) -> Problem {
    Problem::new(format!("channel/{name}"), format!("the channel {name}: {error:#}"))
}

/// Returns the time to remember for a ping, if one is due.
fn due_ping(kind: &Kind, reports: &[Report], last_s: i64, now_s: i64) -> Option<i64> {
    match kind {
        Kind::HealthPing => {
            let is_healthy = reports.iter().all(|report| report.problems.is_empty());
            (is_healthy && (now_s - last_s).abs() >= HEALTH_PING_PAUSE_S).then_some(now_s)
        }
        Kind::BackupPing => {
            let times = reports.iter().map(|report| report.good_backup_s);
            let are_all_new = times.clone().all(|time_s| time_s.is_some_and(|it| it > last_s));
            if are_all_new { times.max().flatten() } else { None }
        }
        Kind::Webhook { .. } | Kind::Email { .. } => None,
    }
}

/// The cluster's outbox, which is also the announcer's lease.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Shared {
    announcer: String,
    /// A counter of rounds, by which the other servers see that the announcer is alive.
    round: u64,
    outbox: Outbox,
}

/// One server's part in announcing the cluster's problems.
#[derive(Default)]
pub(crate) struct Announcer {
    /// The last round of another server, and when it was first seen here. No clocks are compared.
    seen: Option<(u64, Instant)>,
}

impl Announcer {
    /// Runs the cluster's round, unless another server does. Returns the failures of channels.
    pub(crate) fn round(
        &mut self,
        cluster: &Cluster,
        channels: &Channels,
        mut own: Report,
        others: BTreeMap<String, Option<Report>>,
        pause: Duration,
    ) -> Result<Vec<Problem>> {
        let name = cluster.own_name()?;
        let mut stored: Stored<Shared> = cluster.read(SECRET)?.unwrap_or_default();
        let is_taken = stored.revision.is_some() && stored.content.announcer != name;
        if is_taken && self.silence(stored.content.round) < pause + ROUND_ALLOWANCE {
            return Ok(Vec::new());
        }

        let findings = Findings::of_cluster().with_site(silent_servers(&others));

        // The write is a compare-and-swap, so only one of the competing servers gets the lease.
        stored.content.announcer = name;
        stored.content.round += 1;
        match cluster.write(SECRET, &mut stored) {
            Err(error) if crate::cluster::is_lost_race(&error) => return Ok(Vec::new()),
            written => written?,
        }

        // A silent server gets an empty report, which has no backup and so prevents the backup ping.
        // Its silence is among the findings, and those prevent the health ping.
        own.problems.extend(findings.problems());
        let reports =
            Vec::from_iter(others.into_values().map(Option::unwrap_or_default).chain([own]));
        let outbox = &mut stored.content.outbox;
        let mut failures = outbox.announce(channels, &findings, "the cluster");
        failures.extend(outbox.ping(channels, &reports));

        // A receiver that hangs can outlast the lease. What was sent must be recorded all the same.
        stored.revision = cluster.read::<Shared>(SECRET)?.and_then(|current| current.revision);
        cluster.write(SECRET, &mut stored)?;
        Ok(failures)
    }

    /// Returns the time for which this server has seen the announcer stay at `round`.
    fn silence(&mut self, round: u64) -> Duration {
        self.seen.take_if(|(seen, _)| *seen != round);
        self.seen.get_or_insert_with(|| (round, Instant::now())).1.elapsed()
    }
}

/// Returns a problem for each server that has no current report.
fn silent_servers(reports: &BTreeMap<String, Option<Report>>) -> Vec<Problem> {
    let silent = reports.iter().filter(|(_, report)| report.is_none());
    silent.map(|(name, _)| Problem::new(name, format!("{name}: {}", report::SILENT))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_ping_needs_a_new_backup_of_every_server() {
        for (times, expected) in [
            ([Some(11), Some(12)], Some(12)),
            ([Some(10), Some(12)], None),
            ([None, Some(12)], None),
        ] {
            let reports = times.map(|good_backup_s| Report { good_backup_s, ..Report::default() });
            assert_eq!(due_ping(&Kind::BackupPing, &reports, 10, 99), expected, "{times:?}");
        }
    }

    #[test]
    fn any_problem_ends_the_health_pings() {
        let ill = Report { problems: vec![Problem::new("disk", "full")], ..Report::default() };
        assert_eq!(due_ping(&Kind::HealthPing, &[Report::default()], 0, 60), Some(60));
        assert_eq!(due_ping(&Kind::HealthPing, &[Report::default()], 30, 60), None);
        assert_eq!(due_ping(&Kind::HealthPing, &[Report::default(), ill], 0, 60), None);
    }
}
