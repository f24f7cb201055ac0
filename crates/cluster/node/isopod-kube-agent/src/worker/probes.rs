//! The schedule and thresholds of a container's probes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_pods::{Container, ContainerSpec, ProbeKind};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{EventType, Probe};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;

use super::{Worker, conceal, reachability};
use crate::handlers::{self, Outcome};
use crate::node::PROJECT_LABEL;

/// The first pause between early tries, which then doubles.
const EARLY_PAUSE: Duration = Duration::from_millis(25);
/// The pause after an early try is at least this multiple of its duration, up to a limit.
const REST_FACTOR: u32 = 3;
const REST_MAX: Duration = Duration::from_secs(5);
/// The longest pause between the early tries of a compose project's pod. It is short because a
/// release and the site's visitors wait for that pod.
const PROJECT_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The age up to which a compose project's container gets early tries.
const PROJECT_EARLY_TIME: Duration = Duration::from_secs(600);
/// The time that a database gets to initialize its data: Docker's default until the first check.
const INITIALIZATION_TIME: Duration = Duration::from_secs(30);
/// The reason that isopod's engine gives in the status of a paused container.
const PAUSED_REASON: &str = "Paused";
const PAUSED_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of a pod's probes by container, kind and result.
#[derive(Default)]
pub(crate) struct ProbeCounts(Mutex<BTreeMap<[String; 3], u64>>);

impl ProbeCounts {
    pub(crate) fn read(&self) -> BTreeMap<[String; 3], u64> {
        lock(&self.0).clone()
    }

    fn add(&self, container: &str, kind: ProbeKind, outcome: &Outcome) {
        let result = match outcome {
            Outcome::Success | Outcome::Warning(_) => "successful",
            Outcome::Failure(_) => "failed",
            Outcome::Error(_) => "unknown",
        };
        let series = [container, &format!("{kind:?}"), result].map(String::from);
        *lock(&self.0).entry(series).or_default() += 1;
    }
}

/// The task that probes one running container. Dropping it ends the task.
pub(super) struct Prober(Option<AbortHandle>);

impl Drop for Prober {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

struct Probes {
    worker: Arc<Worker>,
    id: String,
    spec: ContainerSpec,
    started_at: Timestamp,
    is_first_run: bool,
}

/// The times of one probe's tries.
///
/// The first try that counts is a period after the start. Before it, a container that is not yet
/// passing gets early tries whose failures are ignored, so that it is ready sooner. A compose
/// project's container gets them between the later tries too, until it first passes.
struct Schedule {
    period: Duration,
    /// The time of the next try that counts.
    due: Instant,
    /// The time of the next early try. There is none unless this is before `due`.
    early: Instant,
    early_pause: Duration,
    /// A compose project waits for the container's first pass.
    is_awaited: bool,
    awaited_until: Instant,
}

/// The last result that counted, and the number of equal ones in a row.
#[derive(Default)]
struct Streak {
    passed: bool,
    length: i64,
}

impl Schedule {
    fn new(probe: &Probe, age: Duration, is_awaited: bool) -> Self {
        let period = Duration::from_secs(probe.period_seconds.unsigned_abs().max(1));
        let delay = Duration::from_secs(probe.initial_delay_seconds.unsigned_abs());
        let early = Instant::now() + delay.saturating_sub(age);
        Self {
            period,
            due: early.max(Instant::now() + period.saturating_sub(age)),
            early,
            early_pause: EARLY_PAUSE,
            is_awaited,
            awaited_until: Instant::now() + PROJECT_EARLY_TIME.saturating_sub(age),
        }
    }

    /// Sleeps until the next try, and returns whether that is an early one.
    async fn wait(&mut self, is_passing: bool, streak: &Streak) -> bool {
        self.is_awaited &= Instant::now() < self.awaited_until;
        let gets_early_tries = !is_passing && (streak.length == 0 || self.is_awaited);
        let is_early = gets_early_tries && self.early < self.due;
        sleep_until(if is_early { self.early } else { self.due }).await;
        is_early
    }

    /// Plans another early try, after one whose result is ignored.
    fn retry_early(&mut self, try_duration: Duration) {
        // A costly probe on a busy machine must leave the starting program most of the time.
        let rest = (try_duration * REST_FACTOR).min(REST_MAX);
        self.early = Instant::now() + self.early_pause.max(rest);
        self.early_pause *= 2;
        if self.is_awaited {
            self.early_pause = self.early_pause.min(PROJECT_PAUSE_MAX);
        }
    }

    /// Puts the next try a whole period from now.
    fn postpone(&mut self) {
        self.due = Instant::now() + self.period;
        self.early = self.due;
    }

    /// Plans the next tries, after one whose result counts.
    fn advance(&mut self, was_early: bool, passed: bool) {
        let now = Instant::now();
        self.due = if was_early { now + self.period } else { now.max(self.due + self.period) };
        self.is_awaited &= !passed;
        self.early = if self.is_awaited { now + PROJECT_PAUSE_MAX } else { self.due };
    }
}

impl Streak {
    /// Adds a result, and returns whether the probe's threshold for it is reached.
    fn add(&mut self, passed: bool, probe: &Probe) -> bool {
        self.length = if passed == self.passed { self.length + 1 } else { 1 };
        self.passed = passed;
        let threshold = if passed { probe.success_threshold } else { probe.failure_threshold };
        self.length >= threshold
    }
}

impl Prober {
    pub(super) fn start(worker: &Arc<Worker>, container: &Container, spec: &ContainerSpec) -> Self {
        let kinds = [ProbeKind::Startup, ProbeKind::Liveness, ProbeKind::Readiness];
        if kinds.iter().all(|kind| kind.of(spec).is_none()) {
            return Self(None);
        }

        let health = container.health;
        let probes = Probes {
            worker: worker.clone(),
            id: container.id.clone(),
            spec: spec.clone(),
            started_at: container.started_at,
            is_first_run: container.attempt == 0,
        };
        let task = async move {
            if health.started || probes.run(ProbeKind::Startup, false).await {
                tokio::join!(
                    probes.run(ProbeKind::Liveness, true),
                    probes.run(ProbeKind::Readiness, health.ready)
                );
            }
        };

        let span = tracing::info_span!(parent: &worker.span, "probes", container = spec.name);
        Self(Some(tokio::spawn(task.instrument(span)).abort_handle()))
    }
}

impl Probes {
    /// Probes until there is a final result, which a readiness probe never has.
    async fn run(&self, kind: ProbeKind, mut is_passing: bool) -> bool {
        let Some(probe) = kind.of(&self.spec) else { return true };
        let age = self.started_at.elapsed_at(Timestamp::now());
        let is_of_project = self.worker.pod().label(PROJECT_LABEL).is_some();
        let mut schedule = Schedule::new(probe, age, is_of_project && !is_passing);
        let mut streak = Streak::default();
        let mut checks_from_outside = kind == self.readiness_gate() && !is_passing;
        loop {
            let is_early = schedule.wait(is_passing, &streak).await;
            // A container that is being stopped anyway must get its whole grace period.
            if kind != ProbeKind::Readiness && self.worker.termination.is_requested() {
                return is_passing;
            }

            let began = Instant::now();
            let outcome = self.try_once(probe, checks_from_outside).await;
            let passed = has_passed(&outcome);
            // An early failure never counts, and neither does an early pass that may be premature.
            let is_ignored = match (is_early, passed) {
                (false, _) => false,
                (true, false) => true,
                (true, true) => schedule.is_awaited && self.may_initialize_data().await,
            };
            if is_ignored {
                schedule.retry_early(began.elapsed());
                continue;
            }
            // A backup pauses containers, and a paused one can answer no probe.
            if !passed && self.wait_while_paused().await {
                schedule.postpone();
                continue;
            }

            schedule.advance(is_early, passed);
            self.report(kind, &outcome);
            if matches!(outcome, Outcome::Error(_)) || !streak.add(passed, probe) {
                continue;
            }

            if passed != is_passing || kind == ProbeKind::Startup {
                tracing::debug!(
                    ?kind,
                    passed,
                    streak = streak.length,
                    "a probe has reached its threshold"
                );
                self.set_result(kind, passed);
                if kind != ProbeKind::Readiness {
                    return passed;
                }
            }
            is_passing = passed;
            checks_from_outside &= !passed;
        }
    }

    /// Returns the probe that makes the container ready. Until it first passes, it also checks the
    /// container from outside.
    fn readiness_gate(&self) -> ProbeKind {
        if self.spec.readiness_probe.is_some() { ProbeKind::Readiness } else { ProbeKind::Startup }
    }

    async fn try_once(&self, probe: &Probe, checks_from_outside: bool) -> Outcome {
        let mut outcome =
            Box::pin(handlers::run_probe(&self.worker, &self.id, &self.spec, probe)).await;
        if let Outcome::Warning(text) | Outcome::Failure(text) | Outcome::Error(text) = &mut outcome
            && self.worker.pod().label(PROJECT_LABEL).is_some()
        {
            *text = Box::pin(conceal::probe_output(&self.worker, &self.spec, text)).await;
        }
        if checks_from_outside
            && has_passed(&outcome)
            && let Some(fault) = Box::pin(reachability::fault(&self.worker, &self.id)).await
        {
            return Outcome::Failure(fault);
        }
        outcome
    }

    /// Puts a result that has reached its threshold into the container's health.
    fn set_result(&self, kind: ProbeKind, passed: bool) {
        self.worker.set_health(&self.id, |health| match kind {
            ProbeKind::Readiness => health.ready = passed,
            _ if passed => health.started = true,
            _ => health.failed = Some(kind),
        });
    }

    /// Returns whether a probe may have met the temporary server that initializes a database.
    ///
    /// Such a server runs only at the first start, writes to a volume, and listens only locally.
    /// A TCP probe connects to the pod's address, and so cannot have reached it.
    async fn may_initialize_data(&self) -> bool {
        let has_tcp_probe =
            self.spec.startup_probe.as_ref().is_some_and(|it| it.tcp_socket.is_some());
        let has_storage = self.spec.volume_mounts.iter().any(|mount| !mount.read_only);
        let is_new =
            self.is_first_run && self.started_at.elapsed_at(Timestamp::now()) < INITIALIZATION_TIME;
        is_new && has_storage && !has_tcp_probe && reachability::is_only_local(&self.id).await
    }

    /// Waits while the container is paused, and returns whether it was. If the runtime does not
    /// answer, the container counts as not paused, so that probing goes on.
    async fn wait_while_paused(&self) -> bool {
        let mut was_paused = false;
        loop {
            let status = Box::pin(self.worker.agent.runtime.container_status(&self.id)).await;
            if !status.is_ok_and(|status| status.reason == PAUSED_REASON) {
                return was_paused;
            }
            was_paused = true;
            tokio::time::sleep(PAUSED_POLL_INTERVAL).await;
        }
    }

    fn report(&self, kind: ProbeKind, outcome: &Outcome) {
        self.worker.probe_counts.add(&self.spec.name, kind, outcome);

        let (reason, what, text) = match outcome {
            Outcome::Success => return,
            Outcome::Warning(text) => ("ProbeWarning", "warning", text),
            Outcome::Failure(text) => ("Unhealthy", "failed", text),
            Outcome::Error(text) => ("Unhealthy", "errored", text),
        };
        let message = format!("{kind:?} probe {what}: {text:.900}");
        let Self { worker, spec, .. } = self;
        worker.agent.record_pod_event(
            &worker.pod(),
            &spec.name,
            EventType::Warning,
            reason,
            &message,
        );

        // A command's output may hold secrets, and so may the body of a response with a warning.
        let is_command = kind.of(spec).is_some_and(|probe| probe.exec.is_some());
        match outcome {
            Outcome::Warning(_) => tracing::debug!(?kind, "a probe has passed with a warning"),
            _ if is_command => {
                tracing::warn!(?kind, "a probe's command {what}; the pod's Events have its output")
            }
            _ => tracing::warn!(?kind, "a probe {what}: {:.900}", without_query(text)),
        }
    }
}

fn has_passed(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Success | Outcome::Warning(_))
}

/// Cuts the query out of the quoted URL in a probe's error, since it may hold a token.
fn without_query(error: &str) -> String {
    let Some((before, query)) = error.split_once('?') else { return error.to_owned() };
    let after = query.find("\": ").map_or("", |end| &query[end..]);
    format!("{before}{after}")
}

#[cfg(test)]
mod tests {
    use super::without_query;

    #[test]
    fn a_query_is_not_logged() {
        for (error, logged) in [
            (r#"Get "http://a/ready?token=x": refused"#, r#"Get "http://a/ready": refused"#),
            (r#"Get "http://a/ready": refused"#, r#"Get "http://a/ready": refused"#),
            ("redirected to /login?token=x", "redirected to /login"),
        ] {
            assert_eq!(without_query(error), logged);
        }
    }
}
