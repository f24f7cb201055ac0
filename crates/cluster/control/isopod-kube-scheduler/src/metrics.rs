//! The scheduler's metrics, under kube-scheduler's names.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use isopod_base::lock;
use isopod_daemon::metrics::{Family, Registry, Text};
use isopod_kube_client::Key;
use isopod_kube_planner::{Action, Decision};
use tokio::time::Instant;

static ATTEMPTS: Family =
    Family::new("scheduler_schedule_attempts_total", "profile result", "Attempts by result.");
static ATTEMPT_DURATION: Family = Family::new(
    "scheduler_scheduling_attempt_duration_seconds",
    "profile result",
    "Time of an attempt, with its requests.",
);
static ALGORITHM_DURATION: Family = Family::new(
    "scheduler_scheduling_algorithm_duration_seconds",
    "",
    "Time of the search for a node.",
);
static POD_DURATION: Family = Family::new(
    "scheduler_pod_scheduling_sli_duration_seconds",
    "attempts",
    "Time from a pod's first attempt to its binding.",
);

/// Kubernetes gives this many attempts and more one label.
const ATTEMPTS_SHOWN_MAX: u32 = 15;

/// The metrics of the scheduler. They change only while this process leads.
#[derive(Debug, Default)]
pub struct Metrics {
    series: Registry,
    is_leading: AtomicBool,
    /// The start of the first attempt of each unbound pod, and the number of its attempts.
    unbound: Mutex<HashMap<Key, (Instant, u32)>>,
}

/// A decision that is being carried out.
pub(crate) struct Attempt {
    pod: Key,
    started: Instant,
    /// The result if the requests succeed. Preparing volumes is no attempt of its own.
    result: Option<&'static str>,
}

impl Metrics {
    /// Adds the metrics to a page.
    pub fn write(&self, text: &mut Text) {
        self.series.write(text);

        let family = "leader_election_master_status";
        let is_leading = self.is_leading.load(Ordering::Relaxed);
        text.family(family, "gauge", "1 while this process holds the Lease.");
        text.labelled(family, &[("name", "kube-scheduler")], u8::from(is_leading));
    }

    pub(crate) fn set_leading(&self, is_leading: bool) {
        self.is_leading.store(is_leading, Ordering::Relaxed);
    }

    /// Records a decision for which the search began at `started`.
    pub(crate) fn begin(&self, decision: &Decision, started: Instant) -> Attempt {
        self.series.observe(&ALGORITHM_DURATION, &[], started.elapsed());
        lock(&self.unbound).entry(decision.pod.clone()).or_insert((started, 0)).1 += 1;
        let result = match decision.action {
            Action::Bind { .. } => Some("scheduled"),
            Action::Unschedulable { .. } => Some("unschedulable"),
            Action::PrepareVolumes(_) => None,
        };
        Attempt { pod: decision.pod.clone(), started, result }
    }

    pub(crate) fn end(&self, attempt: &Attempt, has_succeeded: bool) {
        let Some(result) = (if has_succeeded { attempt.result } else { Some("error") }) else {
            return;
        };
        let labels = [crate::NAME, result];
        self.series.count(&ATTEMPTS, &labels);
        self.series.observe(&ATTEMPT_DURATION, &labels, attempt.started.elapsed());

        if result == "scheduled"
            && let Some((first, attempts)) = lock(&self.unbound).remove(&attempt.pod)
        {
            let label = match attempts {
                ATTEMPTS_SHOWN_MAX.. => format!("{ATTEMPTS_SHOWN_MAX}+"),
                _ => attempts.to_string(),
            };
            self.series.observe(&POD_DURATION, &[&label], first.elapsed());
        }
    }

    /// Drops the record of a deleted pod, or of all pods after a list, which hides deletions.
    pub(crate) fn forget(&self, pod: Option<&Key>) {
        let mut unbound = lock(&self.unbound);
        match pod {
            Some(pod) => drop(unbound.remove(pod)),
            None => unbound.clear(),
        }
    }
}
