//! Stops containers gracefully, and removes what a pod has on the node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use isopod_cri::{Code, Response, Status, v1};
use isopod_kube_client::Object;
use isopod_kube_pods::{Container, Fields, Observation, Pod, ProbeKind, Role, StopCause};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Worker, retry_pause};
use crate::runtime::{CALL_TIMEOUT, call_within};
use crate::{blocking, config, describe, handlers, logs, volumes};

/// The least time between SIGTERM and SIGKILL, unless the grace period itself is shorter.
const SIGNAL_GRACE_S: i64 = 2;
const TASK_HISTORY_FINALIZER: &str = "swarm.isopod.io/history";

/// A grace period that has begun. A later deletion of the pod can shorten it.
#[derive(Clone, Copy)]
struct Grace {
    began: Instant,
    seconds: i64,
}

impl Worker {
    /// Stops the pod and frees its resources. Once it is deleted, removes its containers and logs.
    pub(super) async fn shut_down(self: &Arc<Self>) {
        self.state().progress.stopping = true;
        self.subscriptions.clear();
        self.persist("FailedKillPod", || Box::pin(self.stop_pod())).await;
        self.state().progress.stopped = true;
        self.publish();
        self.agent.pods_changed.notify_one();
        self.persist("FailedUnmount", || Box::pin(volumes::tear_down(self))).await;
        while !self.is_deleted() || self.is_in_task_history() {
            self.wake_life_cycle.notified().await;
        }
        // Controllers must see the final status before the object goes.
        self.persist("", || Box::pin(async { self.write_status().await.map_err(describe) })).await;
        let _frozen = self.observing.lock().await;
        self.persist("FailedKillPod", || Box::pin(self.remove_from_node())).await;
        if !self.state().is_removed {
            self.persist("", || {
                Box::pin(async { self.confirm_deletion().await.map_err(describe) })
            })
            .await;
        }
        // A finalizer may keep the object, which must not get a second worker.
        while !self.state().is_removed {
            self.wake_life_cycle.notified().await;
        }
    }

    fn is_deleted(&self) -> bool {
        let state = self.state();
        state.is_removed || state.desired.is_deleting()
    }

    /// Returns whether the pod is a swarm task whose container, with its log and its anonymous
    /// volumes, must stay for now.
    fn is_in_task_history(&self) -> bool {
        let state = self.state();
        !state.is_removed && state.desired.0.has_finalizer(TASK_HISTORY_FINALIZER)
    }

    /// Repeats `attempt` until it succeeds. Lasting failures become Events with `reason`, if any.
    async fn persist<'a>(
        &self,
        reason: &str,
        attempt: impl Fn() -> BoxFuture<'a, Result<(), String>>,
    ) {
        let mut failures = 0;
        while let Err(error) = attempt().await {
            if failures % 30 == 3 && !reason.is_empty() {
                tracing::warn!("cannot clean up: {error}");
                self.event("", "Warning", reason, &error);
            }
            sleep(retry_pause(failures)).await;
            failures += 1;
        }
    }

    async fn stop_pod(self: &Arc<Self>) -> Result<(), String> {
        self.invalidate();
        self.observe().await?;
        self.stop_all(&self.pod(), &self.observation()).await?;
        self.invalidate();
        self.observe().await?;
        self.state().tracked.values_mut().for_each(|tracked| tracked.health.replace = false);
        Ok(())
    }

    /// Stops the containers and then the sandboxes. Sidecars stop last, in reverse order.
    pub(super) async fn stop_all(&self, pod: &Pod, observed: &Observation) -> Result<(), String> {
        let seconds = self.termination.borrow().unwrap_or(pod.grace_period_s());
        let grace = Grace { began: Instant::now(), seconds };
        let position = |container: &Container| {
            pod.containers()
                .position(|(role, spec)| role == Role::Sidecar && spec["name"] == container.name)
        };
        let active = observed.containers.iter().filter(|container| container.is_active());
        let (mut sidecars, others): (Vec<_>, Vec<_>) =
            active.partition(|it| position(it).is_some());
        sidecars.sort_by_key(|container| std::cmp::Reverse(position(container)));
        let prepare = |container| async move {
            let container: &Container = container;
            self.pre_stop(pod, container, &format!("Stopping container {}", container.name), grace)
                .await;
        };
        let stop = |container| async move {
            prepare(container).await;
            self.signal(container, grace).await
        };
        let (stopped, _) = tokio::join!(
            join_all(others.into_iter().map(stop)),
            join_all(sidecars.iter().copied().map(prepare))
        );
        stopped.into_iter().collect::<Result<(), _>>()?;
        for sidecar in sidecars {
            self.signal(sidecar, grace).await?;
        }
        for sandbox in &observed.sandboxes {
            let request = v1::StopPodSandboxRequest { pod_sandbox_id: sandbox.id.clone() };
            unless_gone(CALL_TIMEOUT, self.agent.runtime.pods().stop_pod_sandbox(request)).await?;
        }
        Ok(())
    }

    /// Stops one container of a pod that goes on.
    pub(super) async fn stop_for(
        &self,
        pod: &Pod,
        container: &Container,
        cause: StopCause,
    ) -> Result<(), String> {
        let name = &container.name;
        let (role, spec) = pod.container(name).ok_or("no such container")?;
        let restarts = role == Role::Sidecar || pod.restart_policy() != "Never";
        let mut grace_s = pod.grace_period_s();
        let (what, restarts) = match cause {
            StopCause::SpecChanged => ("definition changed", true),
            StopCause::Resized => ("resize requires restart", true),
            StopCause::Unknown => ("is in unknown state", true),
            StopCause::Probe(kind) => {
                grace_s =
                    spec[kind.field()].number("terminationGracePeriodSeconds").unwrap_or(grace_s);
                (
                    if kind == ProbeKind::Startup {
                        "failed startup probe"
                    } else {
                        "failed liveness probe"
                    },
                    restarts,
                )
            }
        };
        let message =
            format!("Container {name} {what}{}", if restarts { ", will be restarted" } else { "" });
        let replace = |health: &mut isopod_kube_pods::Health| health.replace = restarts;
        if cause != StopCause::Unknown {
            self.set_health(&container.id, replace);
        }
        self.stop_container(pod, container, &message, grace_s).await?;
        self.set_health(&container.id, replace);
        Ok(())
    }

    pub(super) async fn stop_container(
        &self,
        pod: &Pod,
        container: &Container,
        message: &str,
        grace_s: i64,
    ) -> Result<(), String> {
        let grace = Grace { began: Instant::now(), seconds: grace_s };
        self.pre_stop(pod, container, message, grace).await;
        self.signal(container, grace).await
    }

    async fn pre_stop(&self, pod: &Pod, container: &Container, message: &str, grace: Grace) {
        self.event(&container.name, "Normal", "Killing", message);
        let Some((_, spec)) = pod.container(&container.name) else { return };
        let hook = &spec["lifecycle"]["preStop"];
        if hook.is_null() || grace.seconds == 0 {
            return;
        }
        tokio::select! {
            () = self.expiry(grace) => {}
            result = Box::pin(handlers::run_hook(self, &container.id, spec, hook)) => if let Err(error) = result {
                tracing::info!(container = container.name, "the preStop hook failed: {error}");
                self.event(&container.name, "Warning", "FailedPreStopHook", "PreStopHook failed");
            },
        }
    }

    /// Has the runtime send the stop signal, and SIGKILL when the grace period is over.
    async fn signal(&self, container: &Container, grace: Grace) -> Result<(), String> {
        let stop = |timeout: i64| async move {
            let request = v1::StopContainerRequest { container_id: container.id.clone(), timeout };
            let limit = CALL_TIMEOUT + Duration::from_secs(timeout.unsigned_abs());
            unless_gone(limit, self.agent.runtime.pods().stop_container(request)).await
        };
        let left_s = grace.seconds.saturating_sub_unsigned(grace.began.elapsed().as_secs());
        let least_s = grace.seconds.clamp(1, SIGNAL_GRACE_S);
        let overdue = async {
            tokio::join!(self.expiry(grace), sleep(Duration::from_secs(least_s.unsigned_abs())));
        };
        tokio::select! {
            result = stop(left_s.clamp(least_s, i32::MAX.into())) => result,
            () = overdue => stop(0).await,
        }
    }

    /// Waits for the end of a grace period, or of a shorter one that the pod gets meanwhile.
    async fn expiry(&self, grace: Grace) {
        let end = |from: Instant, seconds: i64| {
            from + Duration::from_secs(seconds.unsigned_abs().min(u32::MAX.into()))
        };
        let (mut deadline, mut termination) =
            (end(grace.began, grace.seconds), self.termination.subscribe());
        loop {
            if let Some(seconds) = *termination.borrow_and_update() {
                deadline = deadline.min(end(Instant::now(), seconds));
            }
            tokio::select! {
                () = sleep_until(deadline) => return,
                _ = termination.changed() => {}
            }
        }
    }

    pub(super) async fn remove_container(&self, container: &Container) -> Result<(), String> {
        let request = v1::RemoveContainerRequest { container_id: container.id.clone() };
        unless_gone(CALL_TIMEOUT, self.agent.runtime.pods().remove_container(request)).await?;
        logs::remove(self, container);
        std::fs::remove_file(config::termination_log(
            &self.directory,
            &container.name,
            container.attempt,
        ))
        .ok();
        Ok(())
    }

    pub(super) async fn remove_sandbox(&self, id: &str) -> Result<(), String> {
        let request = v1::RemovePodSandboxRequest { pod_sandbox_id: id.to_owned() };
        unless_gone(CALL_TIMEOUT, self.agent.runtime.pods().remove_pod_sandbox(request)).await
    }

    async fn remove_from_node(&self) -> Result<(), String> {
        let observed = self.observation();
        for container in observed.containers.iter().filter(|it| !it.sandbox_id.is_empty()) {
            self.remove_container(container).await?;
        }
        for sandbox in &observed.sandboxes {
            self.remove_sandbox(&sandbox.id).await?;
        }
        self.agent.cgroups.remove_pod(&self.uid).await;
        let (directory, logs) = (self.directory.clone(), self.log_directory.clone());
        blocking(move || {
            std::fs::remove_dir_all(logs).ok();
            directory.remove()
        })
        .await
    }
}

/// Awaits a call for which a missing object means success.
async fn unless_gone<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<(), String> {
    match call_within(limit, call).await {
        Err(status) if status.code() != Code::NotFound => Err(status.message().to_owned()),
        _ => Ok(()),
    }
}
