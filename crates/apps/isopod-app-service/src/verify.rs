//! Watches services until each of them works, or one has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use isopod_app::verdict::{Check, Instance, Judgement, Observation};
use isopod_app::{Baseline, Patience, Release, Scrutiny, ServiceSummary};
use isopod_transaction::baseline;

use crate::site::{Event, Probe, Runtime};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval grows to this during a long wait, which leaves the processors to the services.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// The time after which the reason for a wait is printed. The first health checks of a program often fail.
const EXPLAIN_AFTER: Duration = Duration::from_secs(20);
/// The time for the proxy to open its port, and to get a certificate from the private CA.
const PROXY_PATIENCE: Duration = Duration::from_secs(5);

/// The services to watch, and the terms.
pub(crate) struct Watch<'a> {
    pub(crate) release: &'a Release,
    pub(crate) baseline: &'a Baseline,
    pub(crate) patience: BTreeMap<String, Patience>,
    /// The services that must work.
    pub(crate) services: BTreeSet<String>,
    /// Whether this is a new release, which can be canceled and may be left running.
    pub(crate) is_new: bool,
}

/// The result of a watch.
pub(crate) enum Outcome {
    /// Every service works, as this observation shows.
    Works(Observation),
    /// A service has failed.
    Failed(String),
    /// Only services that a return would not repair have failed, and all others work.
    FailedBeyondReturn(String),
    Canceled,
}

/// The progress of a watch.
#[derive(Default)]
struct Progress {
    /// The causes of the failures that no return would repair, by service.
    beyond_return: BTreeMap<String, String>,
    /// The services whose routes need no further request.
    probed: BTreeSet<String>,
    /// The time of the first request.
    probing_since: Option<Duration>,
    /// The instances that were reported as waited for, as ready, and as slow.
    awaited: BTreeSet<String>,
    ready: BTreeSet<String>,
    explained: BTreeSet<String>,
}

/// A service that has failed.
struct Failure<'a> {
    service: &'a String,
    instance: Option<&'a Instance>,
    problem: String,
}

/// The result of one look at the services.
#[derive(Default)]
struct Round<'a> {
    failures: Vec<Failure<'a>>,
    is_waiting: bool,
}

impl Watch<'_> {
    pub(crate) async fn run<R: Runtime>(&self, site: &R) -> Result<Outcome, R::Error> {
        let began = site.now();
        let mut progress = Progress::default();
        loop {
            if self.is_new && site.is_canceled(&self.release.request_id).await {
                return Ok(Outcome::Canceled);
            }

            let observation = site.observe().await?;
            let mut round =
                self.judge_states(site, &observation, site.now() - began, &mut progress);
            // A crash is the better explanation, also for a frontend that answers 502 because of it.
            if round.failures.is_empty() && !round.is_waiting {
                round = self.judge_routes(site, &observation, &mut progress).await?;
            }

            let has_failures = !round.failures.is_empty();
            for failure in round.failures {
                let service = failure.service;
                let cause = describe(site, &failure).await;
                if !self.would_stay(service, &observation) {
                    return Ok(Outcome::Failed(cause));
                }
                // The watch goes on: another service may still fail, and a return would repair that one.
                progress.beyond_return.insert(service.clone(), cause);
            }

            if !round.is_waiting && !has_failures {
                return Ok(match progress.beyond_return.pop_first() {
                    Some((_, cause)) => Outcome::FailedBeyondReturn(cause),
                    None => Outcome::Works(observation),
                });
            }
            let waited = site.now() - began;
            site.sleep(poll_interval(waited)).await;
        }
    }

    /// Reports whether a return would leave a failed service as it is: either the service was
    /// broken before the release, or it is spared because of its data.
    fn would_stay(&self, service: &str, observation: &Observation) -> bool {
        let services = &self.baseline.services;
        let was_broken = services.get(service).is_some_and(|it| it.scrutiny == Scrutiny::Attempted);
        let has_changes = services.values().any(|it| it.is_changed);

        self.is_new
            && has_changes
            && (was_broken
                || baseline::spared(self.release, self.baseline, observation).contains(service))
    }

    /// Returns the services that are still watched, each with the instances that count.
    fn watched<'a>(
        &'a self,
        observation: &'a Observation,
        progress: &Progress,
    ) -> Vec<(&'a String, &'a ServiceSummary, &'a [Instance])> {
        let is_watched = |name: &String| {
            self.services.contains(name) && !progress.beyond_return.contains_key(name)
        };
        let services = self.release.services.iter().filter(|(name, _)| is_watched(name));
        let instances = |name| observation.get(name).map_or(&[][..], Vec::as_slice);
        services.map(|(name, summary)| (name, summary, instances(name))).collect()
    }

    /// Judges the state and the health check of each watched instance.
    fn judge_states<'a, R: Runtime>(
        &'a self,
        site: &R,
        observation: &'a Observation,
        waited: Duration,
        progress: &mut Progress,
    ) -> Round<'a> {
        let mut round = Round::default();
        for (service, summary, instances) in self.watched(observation, progress) {
            let patience = self.patience.get(service).copied().unwrap_or_default();
            if instances.is_empty() && summary.replicas > 0 {
                let problem = format!("service {service} has no {}", R::INSTANCE);
                round.failures.push(Failure { service, instance: None, problem });
            }

            for instance in instances.iter().filter(|instance| !instance.is_outdated) {
                match instance.judge(summary.policy.kind, &patience, waited) {
                    Judgement::Completed | Judgement::Works => progress.note_ready(site, instance),
                    Judgement::Settling => {
                        progress.note_waiting(site, instance, None);
                        round.is_waiting = true;
                    }
                    Judgement::NotReady(problem) => {
                        let is_slow = waited > EXPLAIN_AFTER;
                        progress.note_waiting(site, instance, is_slow.then_some(problem));
                        round.is_waiting = true;
                    }
                    // Its dependents have been warned, and have started without it.
                    Judgement::Failed(_) if summary.policy.is_optional => {}
                    Judgement::Failed(problem) => {
                        round.failures.push(Failure { service, instance: Some(instance), problem });
                        break;
                    }
                }
            }
        }
        round
    }

    /// Probes the routes of each watched service that has not answered yet.
    async fn judge_routes<'a, R: Runtime>(
        &'a self,
        site: &R,
        observation: &'a Observation,
        progress: &mut Progress,
    ) -> Result<Round<'a>, R::Error> {
        let mut open = self.watched(observation, progress);
        open.retain(|(service, ..)| !progress.probed.contains(*service));
        let since = *progress.probing_since.get_or_insert(site.now());
        let probes = join_all(open.iter().map(|(service, _, all)| site.probe(service, all))).await;
        let waited = site.now() - since;

        let mut round = Round::default();
        for ((service, _, instances), probe) in open.into_iter().zip(probes) {
            let patience = self.patience.get(service).copied().unwrap_or_default();
            let is_healthy = instances.iter().any(|instance| instance.check == Check::Passing);
            let limit = patience.for_routes(is_healthy);

            match probe? {
                Probe::Answers => drop(progress.probed.insert(service.clone())),
                Probe::Unknown(reason) if waited > PROXY_PATIENCE => {
                    site.report(Event::Warning(&reason));
                    progress.probed.insert(service.clone());
                }
                Probe::Fault(index, problem) if waited >= limit => {
                    round.failures.push(Failure {
                        service,
                        instance: instances.get(index),
                        problem,
                    });
                }
                Probe::Fault(index, problem) => {
                    if waited > EXPLAIN_AFTER
                        && let Some(instance) = instances.get(index)
                    {
                        progress.note_waiting(site, instance, Some(problem));
                    }
                    round.is_waiting = true;
                }
                Probe::Unknown(_) => round.is_waiting = true,
            }
        }
        Ok(round)
    }
}

impl Progress {
    fn note_ready<R: Runtime>(&mut self, site: &R, instance: &Instance) {
        if self.ready.insert(instance.id.clone()) {
            site.report(Event::Ready(instance));
        }
    }

    fn note_waiting<R: Runtime>(&mut self, site: &R, instance: &Instance, problem: Option<String>) {
        if !self.ready.contains(&instance.id) && self.awaited.insert(instance.id.clone()) {
            site.report(Event::Waiting(instance));
        }
        if let Some(problem) = problem
            && self.explained.insert(instance.id.clone())
        {
            let text =
                format!("still waiting for {} {}, which {problem}", R::INSTANCE, instance.name);
            site.report(Event::Warning(&text));
        }
    }
}

/// Returns the pause before the next round, which grows with the time already waited.
fn poll_interval(waited: Duration) -> Duration {
    (waited / 5).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)
}

/// Returns the cause of a failure for the user. It may hold a container's output.
async fn describe<R: Runtime>(site: &R, failure: &Failure<'_>) -> String {
    let Failure { service, instance, problem } = failure;
    let Some(instance) = instance else { return problem.clone() };

    let details = site.explain(service, instance).await;
    format!("{} {} {problem}{details}", R::INSTANCE, instance.name)
}
