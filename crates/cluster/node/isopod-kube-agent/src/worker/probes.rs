//! The schedule and thresholds of a container's probes.

use std::sync::Arc;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_client::Object;
use isopod_kube_pods::{Container, Fields, Health, ProbeKind};
use serde_json::Value;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::Worker;
use crate::handlers::{self, Outcome};

/// The first pause between early tries, which then doubles.
const EARLY_PAUSE: Duration = Duration::from_millis(25);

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
    spec: Value,
    started_at: Timestamp,
}

impl Prober {
    pub(super) fn start(
        worker: &Arc<Worker>,
        container: &Container,
        spec: &Value,
        health: Health,
    ) -> Self {
        let kinds = [ProbeKind::Startup, ProbeKind::Liveness, ProbeKind::Readiness];
        if kinds.iter().all(|kind| spec[kind.field()].is_null()) {
            return Self(None);
        }
        let probes = Probes {
            worker: worker.clone(),
            id: container.id.clone(),
            spec: spec.clone(),
            started_at: container.started_at,
        };
        let task = tokio::spawn(async move {
            if health.started || probes.run(ProbeKind::Startup, false).await {
                tokio::join!(
                    probes.run(ProbeKind::Liveness, true),
                    probes.run(ProbeKind::Readiness, health.ready)
                );
            }
        });
        Self(Some(task.abort_handle()))
    }
}

impl Probes {
    /// Probes until there is a final result, which a readiness probe never has.
    ///
    /// The first try that counts is a period after the start. Before it, a container that is not
    /// yet passing gets early tries whose failures are ignored, so that it is ready sooner.
    async fn run(&self, kind: ProbeKind, mut is_passing: bool) -> bool {
        let probe = &self.spec[kind.field()];
        if probe.is_null() {
            return true;
        }
        let seconds = |field| Duration::from_secs(probe[field].int().unsigned_abs());
        let period = seconds("periodSeconds").max(Duration::from_secs(1));
        let age = self.started_at.elapsed_at(Timestamp::now());
        let earliest = Instant::now() + seconds("initialDelaySeconds").saturating_sub(age);
        let mut due = earliest.max(Instant::now() + period.saturating_sub(age));
        let (mut early, mut pause) = (earliest, EARLY_PAUSE);
        let (mut last, mut streak) = (is_passing, 0);
        loop {
            let counts = is_passing || early >= due || streak > 0;
            sleep_until(if counts { due } else { early }).await;
            if kind != ProbeKind::Readiness && self.worker.termination.borrow().is_some() {
                return is_passing;
            }
            let outcome =
                Box::pin(handlers::run_probe(&self.worker, &self.id, &self.spec, probe)).await;
            let passed = matches!(outcome, Outcome::Success | Outcome::Warning(_));
            if !counts && !passed {
                (early, pause) = (Instant::now() + pause, pause * 2);
                continue;
            }
            due = Instant::now().max(if counts { due + period } else { Instant::now() + period });
            early = due;
            self.report(kind, &outcome);
            if matches!(outcome, Outcome::Error(_)) {
                continue;
            }
            (last, streak) = (passed, if passed == last { streak + 1 } else { 1 });
            if streak
                < probe
                    .number(if passed { "successThreshold" } else { "failureThreshold" })
                    .unwrap_or(1)
            {
                continue;
            }
            match (kind, passed) {
                (ProbeKind::Readiness | ProbeKind::Liveness, _) if passed == is_passing => {}
                (ProbeKind::Readiness, _) => {
                    self.worker.set_health(&self.id, |health| health.ready = passed)
                }
                (_, true) => {
                    self.worker.set_health(&self.id, |health| health.started = true);
                    return true;
                }
                (_, false) => {
                    self.worker.set_health(&self.id, |health| health.failed = Some(kind));
                    return false;
                }
            }
            is_passing = passed;
        }
    }

    fn report(&self, kind: ProbeKind, outcome: &Outcome) {
        let result = match outcome {
            Outcome::Success | Outcome::Warning(_) => "successful",
            Outcome::Failure(_) => "failed",
            Outcome::Error(_) => "unknown",
        };
        let series = [self.spec["name"].text(), &format!("{kind:?}"), result].map(String::from);
        *crate::lock(&self.worker.probe_counts).entry(series).or_default() += 1;

        let (reason, what, text) = match outcome {
            Outcome::Success => return,
            Outcome::Warning(text) => ("ProbeWarning", "warning", text),
            Outcome::Failure(text) => ("Unhealthy", "failed", text),
            Outcome::Error(text) => ("Unhealthy", "errored", text),
        };
        self.worker.event(
            self.spec["name"].text(),
            "Warning",
            reason,
            &format!("{kind:?} probe {what}: {text:.900}"),
        );
    }
}
