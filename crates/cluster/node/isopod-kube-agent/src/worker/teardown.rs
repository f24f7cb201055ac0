//! The end of a pod: its stop, and the removal of what it has on the node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use isopod_kube_pods::Container;
use isopod_kube_types::Meta;
use tokio::time::sleep;

use super::error::StepError;
use super::state::PodState;
use super::stop::GracefulStop;
use super::{Worker, retry_pause};
use crate::runtime::CallError;
use crate::{api, blocking, config, describe, log_archive, logs, volumes};

/// Marks a swarm task whose container, with its log and its anonymous volumes, must stay for now.
const TASK_HISTORY_FINALIZER: &str = "swarm.isopod.io/history";

/// Takes a pod through its last phases. Each is repeated until it succeeds.
pub(super) struct Teardown<'a> {
    worker: &'a Arc<Worker>,
}

impl<'a> Teardown<'a> {
    pub(super) fn new(worker: &'a Arc<Worker>) -> Self {
        Self { worker }
    }

    /// Stops the pod and frees its resources. Once it is deleted, removes its containers and logs.
    pub(super) async fn run(self) {
        let worker = self.worker;
        tracing::debug!(grace_s = worker.termination.grace_s(), "stopping the pod");
        worker.state().progress.stopping = true;
        worker.subscriptions.clear();
        self.persist(Some("FailedKillPod"), || Box::pin(self.stop_pod())).await;

        worker.agent.devices.release(worker.uid());
        config::user_namespace::release(&worker.directory);
        worker.state().progress.stopped = true;
        worker.publish();
        worker.agent.pods_changed.notify_one();
        let unmount = || async { Ok(volumes::tear_down(worker).await?) };
        self.persist(Some("FailedUnmount"), || Box::pin(unmount())).await;

        self.wait_until(|state| {
            let pod = state.desired();
            state.is_removed || (pod.is_terminating() && !pod.has_finalizer(TASK_HISTORY_FINALIZER))
        })
        .await;

        // Controllers must see the final status before the object goes. An observation during the
        // removal would change it.
        self.persist(None, || Box::pin(self.write_status())).await;
        let _frozen = worker.observer.freeze().await;
        self.persist(Some("FailedKillPod"), || Box::pin(self.remove_from_node())).await;
        if !worker.state().is_removed {
            self.persist(None, || Box::pin(self.confirm_deletion())).await;
        }

        // A finalizer may keep the object, which must not get a second worker.
        self.wait_until(|state| state.is_removed).await;
    }

    async fn wait_until(&self, holds: fn(&PodState) -> bool) {
        while !holds(&self.worker.state()) {
            self.worker.life_cycle.woken().await;
        }
    }

    /// Repeats `attempt` until it succeeds. Lasting failures become Events with `reason`, if any.
    async fn persist<'b>(
        &self,
        reason: Option<&str>,
        attempt: impl Fn() -> BoxFuture<'b, Result<(), StepError>>,
    ) {
        let mut failures = 0;
        while let Err(error) = attempt().await {
            let message = describe(&error);
            tracing::debug!(failures, "cannot clean up yet: {message}");
            if let Some(reason) = reason.filter(|_| failures % 30 == 3) {
                self.worker.warning("", reason, &message);
            }
            sleep(retry_pause(failures)).await;
            failures += 1;
        }
    }

    async fn stop_pod(&self) -> Result<(), StepError> {
        let worker = self.worker;
        worker.invalidate();
        worker.observer.observe(worker).await?;

        GracefulStop::of_pod(worker, &worker.pod()).stop_all(&worker.observation()).await?;

        worker.invalidate();
        worker.observer.observe(worker).await?;
        worker.state().cancel_replacements();
        Ok(())
    }

    async fn write_status(&self) -> Result<(), StepError> {
        Ok(self.worker.writer.write(self.worker).await.map_err(api::Error::from)?)
    }

    async fn remove_from_node(&self) -> Result<(), StepError> {
        let worker = self.worker;
        let observed = worker.observation();
        for container in observed.containers.iter().filter(|run| !run.sandbox_id.is_empty()) {
            remove_container(worker, container).await?;
        }
        for sandbox in &observed.sandboxes {
            worker.agent.runtime.remove_sandbox(&sandbox.id).await?;
        }
        worker.agent.cgroups.remove_pod(worker.uid()).await;

        let directory = worker.directory.clone();
        let logs = worker.log_directory.clone();
        let removal = blocking(move || {
            crate::log_leftover(&logs, std::fs::remove_dir_all(&logs));
            directory.remove()
        });
        Ok(removal.await?)
    }

    /// Deletes the pod from the API, now that nothing of it is left on the node.
    async fn confirm_deletion(&self) -> Result<(), StepError> {
        let key = self.worker.pod().key();
        let deleted = api::delete_pod(&self.worker.agent.client, &key, self.worker.uid()).await;
        Ok(deleted.map_err(api::Error::from)?)
    }
}

/// Removes a container that has no processes, with its log and its termination message.
pub(super) async fn remove_container(
    worker: &Worker,
    container: &Container,
) -> Result<(), CallError> {
    worker.agent.runtime.remove_container(&container.id).await?;

    let log = worker.log_directory.join(config::log_path(&container.name, container.attempt));
    log_archive::store(worker, log).await;
    logs::remove(worker, container);
    let message = config::termination_log(&worker.directory, &container.name, container.attempt);
    crate::remove_file(&message);
    Ok(())
}
