//! Stops containers gracefully: the preStop hook, the stop signal, and at last SIGKILL.

use std::cmp::Reverse;
use std::time::Duration;

use futures_util::future::join_all;
use isopod_kube_pods::{Container, Health, Observation, Pod, ProbeKind, Role, StopCause};
use isopod_kube_types::core::RestartPolicy;
use tokio::time::{Instant, sleep};

use super::Worker;
use super::error::StepError;
use crate::handlers;
use crate::runtime::CallError;

/// The least time between SIGTERM and SIGKILL, unless the grace period itself is shorter.
const SIGNAL_GRACE_S: i64 = 2;

/// A grace period that has begun. A later deletion of the pod can shorten it.
pub(super) struct GracefulStop<'a> {
    worker: &'a Worker,
    pod: &'a Pod,
    began: Instant,
    grace_s: i64,
}

impl<'a> GracefulStop<'a> {
    pub(super) fn begin(worker: &'a Worker, pod: &'a Pod, grace_s: i64) -> Self {
        Self { worker, pod, began: Instant::now(), grace_s }
    }

    /// Begins the grace period of the whole pod.
    pub(super) fn of_pod(worker: &'a Worker, pod: &'a Pod) -> Self {
        Self::begin(worker, pod, worker.termination.grace_s().unwrap_or(pod.grace_period_s()))
    }

    /// Stops the containers and then the sandboxes.
    ///
    /// All preStop hooks run at once. Sidecars get their signal last, in reverse order, because
    /// the containers that started after them may need them to the end.
    pub(super) async fn stop_all(&self, observed: &Observation) -> Result<(), CallError> {
        let sidecar_index = |container: &Container| {
            let mut specs = self.pod.containers();
            specs.position(|(role, spec)| role == Role::Sidecar && spec.name == container.name)
        };
        let active = observed.containers.iter().filter(|container| container.is_active());
        let (mut sidecars, others): (Vec<_>, Vec<_>) =
            active.partition(|container| sidecar_index(container).is_some());
        sidecars.sort_by_key(|container| Reverse(sidecar_index(container)));

        let prepare = |container| async move {
            let container: &Container = container;
            self.pre_stop(container, &format!("Stopping container {}", container.name)).await;
        };
        let stop = |container| async move {
            prepare(container).await;
            self.signal(container).await
        };
        let (stopped, _) = tokio::join!(
            join_all(others.into_iter().map(stop)),
            join_all(sidecars.iter().copied().map(prepare))
        );
        stopped.into_iter().collect::<Result<(), _>>()?;

        for sidecar in sidecars {
            self.signal(sidecar).await?;
        }
        for sandbox in &observed.sandboxes {
            self.worker.agent.runtime.stop_sandbox(&sandbox.id).await?;
        }
        Ok(())
    }

    /// Stops a container, with `message` in the Event.
    pub(super) async fn stop_one(
        &self,
        container: &Container,
        message: &str,
    ) -> Result<(), CallError> {
        self.pre_stop(container, message).await;
        self.signal(container).await
    }

    /// Records the `Killing` Event, and runs the preStop hook until the grace period ends at most.
    async fn pre_stop(&self, container: &Container, message: &str) {
        let name = &container.name;
        self.worker.normal(name, "Killing", message);

        let Some((_, spec)) = self.pod.container(name) else { return };
        let hook = spec.lifecycle.as_ref().and_then(|hooks| hooks.pre_stop.as_deref());
        let Some(hook) = hook else { return };
        if self.grace_s == 0 {
            return;
        }

        let result = tokio::select! {
            () = self.expiry() => Ok(()),
            result = Box::pin(handlers::run_hook(self.worker, &container.id, spec, hook)) => result,
        };
        if let Err(error) = result {
            tracing::info!(container = name, "the preStop hook failed: {}", error.for_log());
            self.worker.warning(name, "FailedPreStopHook", "PreStopHook failed");
        }
    }

    /// Has the runtime send the stop signal, and SIGKILL when the grace period is over.
    async fn signal(&self, container: &Container) -> Result<(), CallError> {
        let stop = |timeout_s| self.worker.agent.runtime.stop_container(&container.id, timeout_s);
        let left_s = self.grace_s.saturating_sub_unsigned(self.began.elapsed().as_secs());
        let least_s = self.grace_s.clamp(1, SIGNAL_GRACE_S);

        // The runtime sends SIGKILL itself after `left_s`, but does not learn if a later deletion
        // shortens the grace period. This timer covers that case, and still allows `least_s`.
        let overdue = async {
            tokio::join!(self.expiry(), sleep(Duration::from_secs(least_s.unsigned_abs())));
        };
        tokio::select! {
            result = stop(left_s.clamp(least_s, i32::MAX.into())) => result,
            () = overdue => {
                tracing::debug!(container = container.name, "the grace period is over: killing it");
                stop(0).await
            }
        }
    }

    async fn expiry(&self) {
        self.worker.termination.expiry(self.began, self.grace_s).await;
    }
}

/// Kills a container because a rule restarts all of them. As with the kubelet, it gets neither its
/// preStop hook nor the pod's grace period.
pub(super) async fn kill_superseded(
    worker: &Worker,
    pod: &Pod,
    container: &Container,
) -> Result<(), StepError> {
    let message = format!("Container {} is restarted with all others", container.name);
    GracefulStop::begin(worker, pod, 0).stop_one(container, &message).await?;
    worker.set_health(&container.id, |health| health.replace = true);
    Ok(())
}

/// Stops one container of a pod that goes on.
pub(super) async fn stop_for(
    worker: &Worker,
    pod: &Pod,
    container: &Container,
    cause: StopCause,
) -> Result<(), StepError> {
    let name = &container.name;
    let (_, spec) = pod.container(name).ok_or(StepError::NoContainer)?;
    let what = match cause {
        StopCause::SpecChanged => "definition changed",
        StopCause::Resized => "resize requires restart",
        StopCause::Unknown => "is in unknown state",
        StopCause::Probe(ProbeKind::Startup) => "failed startup probe",
        StopCause::Probe(_) => "failed liveness probe",
    };

    // Only a failed probe is the container's own fault, and so subject to the restart policy.
    let mut restarts = true;
    let mut grace_s = pod.grace_period_s();
    if let StopCause::Probe(kind) = cause {
        restarts = pod.restart_policy_of(name) != RestartPolicy::Never;
        grace_s = kind
            .of(spec)
            .and_then(|probe| probe.termination_grace_period_seconds)
            .unwrap_or(grace_s);
    }
    let message =
        format!("Container {name} {what}{}", if restarts { ", will be restarted" } else { "" });

    // `replace` is set before the stop, so that the exit does not look like the container's own.
    // A container in an unknown state is the exception: `replace` makes it count as exited, which
    // is true only after the stop.
    let replace = |health: &mut Health| health.replace = restarts;
    if cause != StopCause::Unknown {
        worker.set_health(&container.id, replace);
    }
    GracefulStop::begin(worker, pod, grace_s).stop_one(container, &message).await?;
    worker.set_health(&container.id, replace);
    Ok(())
}
