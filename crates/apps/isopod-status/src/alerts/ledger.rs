//! Decides which alerts are due, from the reports and from what has been sent. No IO.

use std::collections::{BTreeMap, BTreeSet};

use isopod_base::Digest;
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};

use crate::status::{Fault, Report, State, Subject};

/// The version of the stored ledger, and of the webhook's body.
pub(super) const FORMAT: u32 = 1;
/// The key of a fault of a part as a whole.
const WHOLE: &str = "";
/// The parts whose disappearance is an outage.
const DAEMONS: [&str; 3] = ["engine", "cluster", "store"];
/// The faults of one incident that begin this close to each other share an alert. A later one has
/// its own, so that an old fault hides no new outage.
const INCIDENT_S: u64 = 5 * 60;

/// The faults that are known, and whether each was announced.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Ledger {
    pub(super) version: u32,
    /// The daemons that have been seen running.
    expected: BTreeSet<String>,
    /// By part, then by key.
    faults: BTreeMap<String, BTreeMap<String, Entry>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Entry {
    message: String,
    is_announced: bool,
    /// The time at which it began.
    first_seen_s: i64,
    /// The time since which it has been absent.
    gone_since_s: Option<i64>,
    /// The name that it shares with the faults that may have the same cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    incident: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Subject>,
}

impl Entry {
    fn shares_alert_with(&self, other: &Self) -> bool {
        self.incident.is_some()
            && self.incident == other.incident
            && self.first_seen_s.abs_diff(other.first_seen_s) <= INCIDENT_S
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Change {
    Firing,
    Resolved,
    /// Nothing has changed: the user asked for a message.
    Test,
}

/// One change to announce.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Alert {
    pub(super) status: Change,
    pub(super) part: String,
    pub(super) key: String,
    pub(super) message: String,
    /// The time at which the problem was first seen, in RFC 3339.
    pub(super) since: String,
    #[serde(flatten)]
    pub(super) subject: Option<Subject>,
    /// The dashboard's page for the application in that minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) link: Option<String>,
}

impl Alert {
    /// Links an application's alert to the dashboard at an origin.
    pub(super) fn link_to(&mut self, origin: &str) {
        self.link = self.subject.as_ref().map(|Subject { application, namespace }| {
            let place = namespace.as_ref().map_or("engine".into(), |it| format!("cluster/{it}"));
            format!("{origin}/#/applications/{place}/{application}/timeline/{:.16}Z", self.since)
        });
    }

    /// Returns the message that shows that a channel works.
    pub fn test() -> Self {
        let message = "alerts of isopod status arrive here".to_owned();
        let [part, key] = Default::default();
        let since = Timestamp::now().rfc3339();
        Self { status: Change::Test, part, key, message, since, subject: None, link: None }
    }

    /// Returns its identity, by which a receiver knows a repetition after a lost confirmation.
    pub fn id(&self, host: &str) -> String {
        // Not the message, whose counts change.
        let Self { status, part, key, since, .. } = self;
        Digest::sha256(format!("{host} {status:?} {part} {key} {since}").as_bytes()).hex().into()
    }

    /// Returns it as one line about a machine.
    pub fn line(&self, host: &str) -> String {
        let Self { part, message, since, subject, link, .. } = self;
        let page = link.as_ref().map(|link| format!("{link} or ")).unwrap_or_default();
        let link =
            subject.as_ref().map_or_else(String::new, |Subject { application, namespace }| {
                let flag = namespace.as_ref().map(|it| format!(" -n {it}")).unwrap_or_default();
                format!(
                    "; what changed: {page}isopod explain{flag} {application} --at {since:.16}Z"
                )
            });
        // The part `cluster` of "the cluster" is named once.
        let is_whole = host.strip_prefix("the ") == Some(part.as_str());
        let place = if is_whole { host.to_owned() } else { format!("{host}: {part}") };

        isopod_command::output::sanitize(&match self.status {
            Change::Firing => format!("Problem on {place}: {message}{link}"),
            Change::Resolved => format!("Resolved on {place}: {message}{link}"),
            Change::Test => format!("Test from {host}: {message}"),
        })
    }
}

impl Ledger {
    /// Notes the reports of one round, and returns the changes that have lasted for `hold_s`.
    /// They stay due until they are [confirmed](Self::confirm).
    pub(crate) fn observe(&mut self, reports: &[Report], now_s: i64, hold_s: i64) -> Vec<Alert> {
        let present = self.present(reports);
        for ((part, key), fault) in &present {
            let new = Entry { first_seen_s: now_s, ..Entry::default() };
            let entry =
                self.faults.entry(part.clone()).or_default().entry(key.clone()).or_insert(new);
            // The end of a problem must be recognizable by the words of its beginning.
            if !entry.is_announced {
                entry.message.clone_from(&fault.line);
            }
            entry.gone_since_s = None;
            entry.incident.clone_from(&fault.incident);
            entry.subject.clone_from(&fault.subject);
        }

        let has_had_engine = self.expected.contains("engine");
        let mut due = Vec::new();
        for (part, entries) in &mut self.faults {
            entries.retain(|key, entry| {
                let is_present = present.contains_key(&(part.clone(), key.clone()));
                if !is_present && (key == WHOLE || !is_blind(reports, part, has_had_engine)) {
                    entry.gone_since_s.get_or_insert(now_s);
                }
                // A crash loop comes and goes, so a fault is forgotten only after a quiet time.
                let is_over = entry.gone_since_s.is_some_and(|since_s| now_s - since_s >= hold_s);
                let status = match entry.is_announced {
                    false if is_present && now_s - entry.first_seen_s >= hold_s => Change::Firing,
                    true if is_over => Change::Resolved,
                    _ => return !is_over,
                };
                due.push(Alert {
                    status,
                    part: part.clone(),
                    key: key.clone(),
                    message: entry.message.clone(),
                    since: Timestamp::from_nanos(i128::from(entry.first_seen_s) * 1_000_000_000)
                        .rfc3339(),
                    subject: entry.subject.clone(),
                    link: None,
                });
                true
            });
        }
        self.faults.retain(|_, entries| !entries.is_empty());
        self.drop_repetitions(due)
    }

    /// Keeps one alert of each incident. A fault that is held back fires if it outlasts the one that
    /// was announced.
    fn drop_repetitions(&self, mut due: Vec<Alert>) -> Vec<Alert> {
        // A container's fault says more than its project's, and both may only follow from another part's.
        // On a cluster, a machine's says more than a workload's, and that more than its Service's.
        due.sort_by_key(|Alert { part, key, .. }| {
            let depth = ["/", "/service/", "/ingress/"].iter().rposition(|it| key.contains(it));
            (
                ["containers", "projects"].iter().position(|it| it == part),
                depth.filter(|_| part == "cluster"),
            )
        });

        let mut leaders = Vec::from_iter(self.entries().filter(|entry| entry.is_announced));
        due.retain(|alert| {
            let entry = &self.faults[&alert.part][&alert.key];
            if alert.status != Change::Firing {
                return true;
            }
            let is_first = !leaders.iter().any(|leader| leader.shares_alert_with(entry));
            leaders.extend(is_first.then_some(entry));
            is_first
        });
        due
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.faults.values().flat_map(BTreeMap::values)
    }

    /// Records that an alert was delivered.
    pub fn confirm(&mut self, alert: &Alert) {
        let Some(entries) = self.faults.get_mut(&alert.part) else { return };
        match alert.status {
            Change::Firing => entries.entry(alert.key.clone()).or_default().is_announced = true,
            Change::Resolved => _ = entries.remove(&alert.key),
            Change::Test => {}
        }
    }

    /// Returns the number of faults that have not lasted long enough yet.
    pub(super) fn pending(&self) -> usize {
        let is_covered =
            |entry: &Entry| self.entries().any(|it| it.is_announced && it.shares_alert_with(entry));
        let waiting = self.entries().filter(|it| !it.is_announced && it.gone_since_s.is_none());
        waiting.filter(|entry| !is_covered(entry)).count()
    }

    /// Returns each present fault, by part and key.
    fn present(&mut self, reports: &[Report]) -> BTreeMap<(String, String), Fault> {
        let mut present = BTreeMap::new();
        for Report { part, state, summary, faults, .. } in reports {
            let whole = match state {
                State::Stopped if self.expected.contains(*part) => {
                    Some("it has stopped".to_owned())
                }
                State::Unknown => Some(format!("it cannot be examined: {summary}")),
                State::Degraded if faults.is_empty() => Some(summary.clone()),
                _ => None,
            };
            // The engine reports the containers and the projects, so they fail with it.
            let incident = if ["containers", "projects"].contains(part) { "engine" } else { part };
            let whole = whole.map(|line| Fault::new(WHOLE, line).of_incident(incident));

            let lasting = faults.iter().filter(|fault| !fault.is_starting).cloned();
            for fault in whole.into_iter().chain(lasting) {
                present.insert(((*part).to_owned(), fault.key.clone()), fault);
            }
            if *state != State::Stopped && DAEMONS.contains(part) {
                self.expected.insert((*part).to_owned());
            }
        }
        present
    }
}

/// Returns whether a part's faults cannot be seen now. Their absence then proves nothing.
fn is_blind(reports: &[Report], part: &str, has_had_engine: bool) -> bool {
    let is_out = |name: &str, states: &[State]| {
        reports.iter().any(|it| it.part == name && states.contains(&it.state))
    };
    let is_down = |name: &str| is_out(name, &[State::Unknown, State::Stopped]);
    let is_unknown = |name: &str| is_out(name, &[State::Unknown]);
    let is_partial = |name: &str| reports.iter().any(|it| it.part == name && it.is_partial);

    let is_unattended =
        reports.iter().any(|it| it.part == "cluster" && it.details.get("unattendedPods").is_some());
    let hides_objects = is_unattended || is_partial("cluster");
    // The proxy's certificates come through the engine.
    let hides_proxy = has_had_engine && is_down("engine");

    match part {
        "containers" | "projects" => is_down("engine") || is_partial(part),
        "swarm" => is_down("engine") || is_unknown(part),
        "cluster" => is_down(part) || hides_objects,
        "certificates" => is_down(part) || is_unknown("cluster") || hides_objects || hides_proxy,
        "store" => is_down(part) || is_partial(part),
        // Only the disks of running parts are reported.
        "disk" => is_down(part) || reports.iter().all(|report| report.part != part),
        _ => is_down(part),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_ledger_of_0_1_to_0_3_resolves_its_announced_fault() {
        let text = r#"{"version": 1, "expected": ["engine"], "faults": {"containers": {"web":
            {"message": "web is unhealthy", "isAnnounced": true, "firstSeenS": 1, "goneSinceS": 60}}}}"#;
        let mut ledger: Ledger = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::json!(ledger), serde_json::from_str::<Value>(text).unwrap());

        let due = ledger.observe(&[Report::new("engine", State::Running, "")], 180, 120);
        let lines = Vec::from_iter(due.iter().map(|alert| (alert.status, alert.message.as_str())));
        assert_eq!(lines, [(Change::Resolved, "web is unhealthy")]);
    }

    /// Plays one round a minute with a hold of two. `.` is health, `x` an unhealthy container, `X`
    /// the same while the webhook is down, and `-` a stopped engine.
    fn play(rounds: &str) -> String {
        let mut ledger = Ledger::default();
        let mut sent = Vec::new();
        for (minute, round) in (0..).zip(rounds.chars()) {
            let fault = "xX".contains(round).then(|| Fault::new("web", format!("try {minute}")));
            let reports = match round {
                '-' => vec![Report::stopped("engine")],
                _ => vec![
                    Report::new("engine", State::Running, ""),
                    Report::running(
                        "containers",
                        String::new(),
                        Vec::from_iter(fault),
                        Value::Null,
                    ),
                ],
            };
            for alert in ledger.observe(&reports, minute * 60, 120).iter().filter(|_| round != 'X')
            {
                sent.push(format!("{minute} {:?} {}", alert.status, alert.part));
                ledger.confirm(alert);
            }
            // Each round may be a new process.
            ledger = serde_json::from_value(serde_json::to_value(&ledger).expect("JSON"))
                .expect("a ledger");
        }
        sent.join(", ")
    }

    #[test]
    fn each_change_is_sent_once() {
        for (rounds, expected) in [
            ("......", ""),
            ("------", ""),
            (".xx....x...", ""),
            ("xxxxxx....", "2 Firing containers, 8 Resolved containers"),
            ("x.x.x.x.x", "2 Firing containers"),
            ("XXXXxx", "4 Firing containers"),
            ("xxx----xxx", "2 Firing containers, 5 Firing engine, 9 Resolved engine"),
        ] {
            assert_eq!(play(rounds), expected, "{rounds}");
        }
    }

    #[test]
    fn one_incident_raises_one_alert() {
        // Each word is a minute. `c` is a container of the shop, `p` its project, `b` another project.
        for (rounds, expected) in [
            ("cp cp - -", "0 Firing c, 2 Resolved c"),
            ("p cp cp -", "0 Firing p, 3 Resolved p"),
            ("cp p p -", "0 Firing c, 1 Resolved c, 2 Firing p, 3 Resolved p"),
            ("cpb cpb", "0 Firing c, 0 Firing b"),
            ("c c c c c c cp", "0 Firing c, 6 Firing p"),
        ] {
            let mut ledger = Ledger::default();
            let mut sent = Vec::new();
            for (minute, round) in (0..).zip(rounds.split(' ')) {
                let report = |part, keys: &[(&str, &str)]| {
                    let present = keys.iter().filter(|(key, _)| round.contains(key));
                    let faults = present
                        .map(|&(key, incident)| Fault::plain(key.into()).of_incident(incident));
                    Report::running(part, String::new(), faults.collect(), Value::Null)
                };
                let reports = [
                    report("projects", &[("p", "shop"), ("b", "blog")]),
                    report("containers", &[("c", "shop")]),
                ];
                for alert in ledger.observe(&reports, minute * 60, 0) {
                    sent.push(format!("{minute} {:?} {}", alert.status, alert.key));
                    ledger.confirm(&alert);
                }
            }
            assert_eq!(sent.join(", "), expected, "{rounds}");
            assert_eq!(ledger.pending(), 0, "{rounds}");
        }
    }

    #[test]
    fn a_problem_is_resolved_in_the_words_that_announced_it() {
        let mut ledger = Ledger::default();
        let mut lines = Vec::new();
        for text in [Some("first"), Some("second"), None] {
            let faults = Vec::from_iter(text.map(|text| Fault::new("web", text.to_owned())));
            let reports = [Report::running("containers", String::new(), faults, Value::Null)];
            for alert in ledger.observe(&reports, 0, 0) {
                lines.push(alert.line("a"));
                ledger.confirm(&alert);
            }
        }
        assert_eq!(lines, ["Problem on a: containers: first", "Resolved on a: containers: first"]);
    }

    #[test]
    fn an_applications_alert_names_the_minute_in_which_its_problem_began() {
        for (namespace, place, words) in
            [(None, "engine", "shop"), (Some("prod"), "cluster/prod", "-n prod shop")]
        {
            let subject =
                Subject { application: "shop".into(), namespace: namespace.map(String::from) };
            let fault = Fault { subject: Some(subject), ..Fault::plain("web is down".into()) };
            let reports = [Report::running("projects", String::new(), vec![fault], Value::Null)];
            let mut ledger = Ledger::default();
            ledger.observe(&reports, 11_410, 60);

            let alert = &mut ledger.observe(&reports, 11_500, 60)[0];
            alert.link_to("https://a.test");
            let link =
                format!("https://a.test/#/applications/{place}/shop/timeline/1970-01-01T03:10Z");
            let ways = format!("{link} or isopod explain {words} --at 1970-01-01T03:10Z");
            assert_eq!(
                alert.line("a"),
                format!("Problem on a: projects: web is down; what changed: {ways}")
            );
        }
    }

    #[test]
    fn a_start_fires_no_alert() {
        let start = Fault { is_starting: true, ..Fault::plain("web".into()) };
        let faults = vec![start, Fault::plain("server b is down".into())];
        let reports = [Report::running("cluster", String::new(), faults, Value::Null)];

        let due = Ledger::default().observe(&reports, 0, 0);
        let lines = Vec::from_iter(due.iter().map(|alert| alert.line("the cluster")));
        assert_eq!(lines, ["Problem on the cluster: server b is down"]);
    }

    #[test]
    fn a_stopped_engine_resolves_no_certificate() {
        let expiring = vec![Fault::plain("a.test".into())];
        let reports = [
            Report::new("engine", State::Running, ""),
            Report::running("certificates", String::new(), expiring, Value::Null),
        ];
        let mut ledger = Ledger::default();
        let firing = ledger.observe(&reports, 0, 0);
        ledger.confirm(&firing[0]);

        let due = ledger.observe(&[Report::stopped("engine")], 60, 0);
        assert!(due.iter().all(|alert| alert.status == Change::Firing), "{due:?}");
    }

    #[test]
    fn a_fault_that_cannot_be_seen_is_not_resolved() {
        let degraded = |part, key: &str| {
            Report::running(part, String::new(), vec![Fault::plain(key.into())], Value::Null)
        };
        for blind in [
            Report { is_partial: true, ..degraded("cluster", "node") },
            Report { is_partial: true, ..degraded("store", "other member") },
            Report::new("swarm", State::Unknown, ""),
        ] {
            let mut ledger = Ledger::default();
            let firing = ledger.observe(&[degraded(blind.part, "web")], 0, 0);
            ledger.confirm(&firing[0]);

            let due = ledger.observe(&[blind], 60, 0);
            assert!(due.iter().all(|alert| alert.status == Change::Firing), "{due:?}");
        }
    }
}
