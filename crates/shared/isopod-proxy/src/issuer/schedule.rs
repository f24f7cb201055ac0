//! Starts each name's turn when it is due, beside the turns of the others, so that a slow name
//! delays no other.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{AbortHandle, Abortable, join_all};
use futures_util::stream::FuturesUnordered;
use isopod_base::chain;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::shared::Shared;
use super::source::{Authority, Source};
use super::turn::{self, Outcome, PAUSE_MAX_S};
use super::{AcmeOptions, Clock, Hosts, Report, Store};
use crate::{Cause, Certificate, lock};

/// The pause after the store could not be used.
const STORE_RETRY_S: i64 = 10;

/// The work of the issuer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// The hosts that need certificates.
    pub hosts: Hosts,
    /// The user's own certificates of wildcard hosts, which spare the names below them an order.
    /// The key is the wildcard, or one of those names if only that may use the certificate.
    pub supplied_wildcards: BTreeMap<String, Certificate>,
    /// The hosts that the user wants ordered at once.
    pub retries: BTreeMap<String, Retry>,
}

/// The user's request to order a host at once, as far as the CA's limits allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retry {
    /// Whether a certificate that is not due is replaced too.
    pub replaces: bool,
    /// A text that differs from those of the host's earlier requests. Each is acted on once.
    pub mark: String,
}

/// The times of the turns. It does no IO.
#[derive(Default)]
struct Schedule {
    demand: Demand,
    is_paused: bool,
    names: BTreeMap<String, Name>,
    running: BTreeMap<String, Running>,
}

struct Name {
    source: Source,
    /// The time of its next turn. During a turn, it is set only if another turn must follow.
    due: Option<Instant>,
    /// The user's last retry that a turn has acted on.
    handled_retry: Option<Retry>,
}

struct Running {
    source: Source,
    abort: AbortHandle,
}

impl Retry {
    /// Describes a request.
    pub fn new(mark: String, replaces: bool) -> Self {
        Self { replaces, mark }
    }
}

/// Keeps the certificates of the latest demand, until its sender is dropped, and reports each turn.
///
/// Each value that is sent gives every name a turn, so send one after a change in the store too.
/// `None` lets no turn begin.
pub async fn run<S: Store>(
    store: &mut S,
    mut demands: watch::Receiver<Option<Demand>>,
    clock: &Clock<'_>,
    report: &(dyn Fn(&str, &Outcome) + Sync),
) {
    let shared = Shared::new(store, clock);
    let mut schedule = Schedule::default();
    let mut turns = FuturesUnordered::new();
    demands.mark_changed();

    loop {
        let next = schedule.next_time();
        tokio::select! {
            biased;
            changed = demands.changed() => {
                let Ok(()) = changed else { return };
                let demand = demands.borrow_and_update().clone();
                schedule.adopt(demand);
            }
            Some((host, outcome)) = turns.next() => {
                let host: String = host;
                if let Some(outcome) = schedule.finish(&host, outcome, clock()) {
                    report(&host, &outcome);
                }
            }
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                // The stored state may have been restored or deleted. While a turn runs, the state
                // in memory is newer, and the turn may hold the store's lock, so nothing is loaded.
                let mut load_error = None;
                if turns.is_empty() {
                    let loaded = shared.load(&schedule.demand.hosts).await;
                    load_error = loaded.err().map(|error| chain(&*error).to_string());
                }
                shared.forget_providers();

                for host in by_priority(&shared, schedule.due_hosts()) {
                    turns.push(schedule.start(&shared, host, load_error.clone()));
                }
            }
        }
    }
}

/// Gives each host one turn. An error is the store's.
pub(super) async fn run_once<S: Store>(
    store: &mut S,
    hosts: &Hosts,
    clock: &Clock<'_>,
) -> Result<Report, Cause> {
    let shared = Shared::new(store, clock);
    shared.load(hosts).await?;

    let demand = Demand { hosts: hosts.clone(), ..Demand::default() };
    let names = by_priority(&shared, hosts.keys().cloned().collect());
    let sources = Vec::from_iter(names.iter().map(|host| Source::of(host, &demand)));
    let mut turns = Vec::new();
    for (host, source) in names.iter().zip(&sources) {
        turns.push(turn::take(&shared, host, source, None));
    }
    let outcomes = join_all(turns).await;

    let mut report = Report::default();
    let mut next_s = clock() + PAUSE_MAX_S;
    for (host, outcome) in names.into_iter().zip(outcomes) {
        let outcome = outcome?;
        next_s = next_s.min(outcome.next_s);
        if outcome.is_issued {
            report.issued.push(host.clone());
        }
        if let Some(reason) = outcome.failure {
            report.failures.insert(host, reason);
        }
    }
    report.pause = pause_until(next_s, clock());
    Ok(report)
}

/// Sorts hosts by their claim to a slot: first the wildcards, for which others may wait, and then
/// those that have failed the least.
fn by_priority<S: Store>(shared: &Shared<'_, S>, mut hosts: Vec<String>) -> Vec<String> {
    let state = lock(&shared.state);
    hosts.sort_by_key(|host| {
        let failures = state.failures.get(host).map_or(0, |failure| failure.count);
        (!host.starts_with("*."), failures)
    });
    hosts
}

fn pause_until(time_s: i64, now_s: i64) -> Duration {
    Duration::from_secs((time_s - now_s).clamp(1, PAUSE_MAX_S).unsigned_abs())
}

impl Schedule {
    /// Takes a new demand, which makes every name due. `None` pauses the schedule.
    fn adopt(&mut self, demand: Option<Demand>) {
        self.is_paused = demand.is_none();
        let Some(demand) = demand else { return };

        let mut earlier = std::mem::take(&mut self.names);
        for host in demand.hosts.keys() {
            let handled_retry = earlier.remove(host).and_then(|name| name.handled_retry);
            let name = Name {
                source: Source::of(host, &demand),
                due: Some(Instant::now()),
                handled_retry,
            };
            self.names.insert(host.clone(), name);
        }

        self.abort_withdrawn(&demand);
        self.demand = demand;
    }

    /// Aborts the turns that use a CA which the user has withdrawn, so that it gets no further
    /// request. A host that is merely gone may be back in a moment, as while its container is
    /// replaced, so its order goes on while any host has that CA.
    fn abort_withdrawn(&self, demand: &Demand) {
        for (host, running) in &self.running {
            let Authority::Acme(options) = &running.source.authority else { continue };
            let remaining = match demand.hosts.get(host) {
                Some(own) => Vec::from_iter(own),
                None => demand.hosts.values().flatten().collect(),
            };
            let is_kept = |url: &str| {
                remaining.iter().copied().flat_map(AcmeOptions::directories).any(|it| it == url)
            };
            if !options.directories().all(is_kept) {
                running.abort.abort();
            }
        }
    }

    fn may_start(&self, host: &str) -> bool {
        !self.is_paused && !self.running.contains_key(host)
    }

    /// Returns the names that may begin a turn, each with its time.
    fn idle(&self) -> impl Iterator<Item = (&String, Instant)> {
        let idle = self.names.iter().filter(|(host, _)| self.may_start(host));
        idle.filter_map(|(host, name)| Some((host, name.due?)))
    }

    fn next_time(&self) -> Option<Instant> {
        self.idle().map(|(_, due)| due).min()
    }

    fn due_hosts(&self) -> Vec<String> {
        let now = Instant::now();
        self.idle().filter(|(_, due)| *due <= now).map(|(host, _)| host.clone()).collect()
    }

    /// Returns a name's turn, which has no outcome if it is aborted. With a `load_error`, the
    /// state could not be loaded, and the turn only reports that.
    fn start<'a, 's, S: Store>(
        &mut self,
        shared: &'a Shared<'s, S>,
        host: String,
        load_error: Option<String>,
    ) -> impl Future<Output = (String, Option<Outcome>)> + use<'a, 's, S> {
        let name = self.names.get_mut(&host).expect("only a known name is due");
        name.due = None;
        let source = name.source.clone();
        let retry =
            self.demand.retries.get(&host).filter(|it| name.handled_retry.as_ref() != Some(it));
        let retry = retry.cloned();

        let (abort, registration) = AbortHandle::new_pair();
        self.running.insert(host.clone(), Running { source: source.clone(), abort });

        async move {
            let turn = async {
                let reason = match load_error {
                    Some(reason) => reason,
                    None => match turn::take(shared, &host, &source, retry.clone()).await {
                        Ok(outcome) => return outcome,
                        Err(error) => chain(&*error).to_string(),
                    },
                };
                let next_s = shared.now_s() + STORE_RETRY_S;
                Outcome { is_issued: false, failure: Some(reason), retry, next_s }
            };
            let outcome = Abortable::new(turn, registration).await.ok();
            (host, outcome)
        }
    }

    /// Records the end of a turn, and returns its outcome. There is none if the turn was aborted,
    /// or if the host has gone or has changed its CA's settings meanwhile.
    fn finish(&mut self, host: &str, outcome: Option<Outcome>, now_s: i64) -> Option<Outcome> {
        let running = self.running.remove(host)?;
        let outcome = outcome?;

        if outcome.is_issued {
            for follower in self.names.values_mut().filter(|name| name.source.follows(host)) {
                follower.due = Some(Instant::now());
            }
        }

        let name = self.names.get_mut(host)?;
        name.due.get_or_insert(Instant::now() + pause_until(outcome.next_s, now_s));
        if name.source.authority != running.source.authority {
            return None;
        }
        if outcome.retry.is_some() {
            name.handled_retry.clone_from(&outcome.retry);
        }
        Some(outcome)
    }
}
