//! Writes a pod's status to the API.

use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_kube_client::{Error, Resource};
use isopod_kube_pods::{Pod, is_stored, merge_status};
use isopod_kube_types::core::{self, PodPhase};
use isopod_kube_types::{Json, Meta};
use serde_json::Value;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Worker, retry_pause};
use crate::agent::Agent;
use crate::describe;

/// A new pod's first status waits this long, because a quick start makes it needless.
const FIRST_WRITE_DELAY: Duration = Duration::from_millis(250);
/// The status waits this long after a change of an image, as it does for the kubelet's next relist.
/// A quick replacement then leaves the pod Ready, on which a conformance test relies.
const NEW_IMAGE_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct StatusWriter {
    changes: Notify,
    /// Held during a write.
    writing: Mutex<()>,
}

impl StatusWriter {
    pub(super) fn wake(&self) {
        self.changes.notify_one();
    }

    /// Writes the newest status whenever it differs from the API's. It never returns.
    pub(super) async fn follow(&self, worker: &Worker) {
        let quiet_until = Instant::now() + FIRST_WRITE_DELAY;
        let is_pending = || matches!(worker.state().status().phase, None | Some(PodPhase::Pending));
        while is_pending() && timeout_at(quiet_until, self.changes.notified()).await.is_ok() {}

        let mut previous = worker.pod();
        loop {
            let pod = worker.pod();
            if !images(&pod).eq(images(&previous)) {
                sleep(NEW_IMAGE_DELAY).await;
            }
            previous = pod;

            let mut failures = 0;
            while let Err(error) = self.write(worker).await {
                if failures == 3 {
                    tracing::warn!("cannot write the status: {}", describe(&error));
                }
                sleep(retry_pause(failures.min(4))).await;
                failures += 1;
            }
            self.changes.notified().await;
        }
    }

    /// Writes the status on top of the cached pod, and after a conflict on top of a newer one.
    pub(super) async fn write(&self, worker: &Worker) -> Result<(), Error> {
        let _exclusive = self.writing.lock().await;
        let agent = &worker.agent;
        let Some(mut stored) = counterpart(agent, &worker.pod()) else { return Ok(()) };
        if worker.state().observed().is_none() {
            return Ok(());
        }

        while let Some(update) = updated(&stored, worker) {
            match Box::pin(agent.client.update_status(&Resource::PODS, &update)).await {
                Ok(written) => {
                    agent.pods.observe(written);
                    break;
                }
                Err(error) if error.is_not_found() => break,
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(error),
            }

            match Box::pin(agent.client.find(&Resource::PODS, &stored.key())).await? {
                Some(newer) => stored = Pod::decode(&newer),
                None => break,
            }
        }
        Ok(())
    }
}

fn images(pod: &Pod) -> impl Iterator<Item = &String> {
    pod.object().spec.containers.iter().map(|container| &container.image)
}

/// Returns the body of an update, unless the API has the status already, or another pod.
fn updated(stored: &Pod, worker: &Worker) -> Option<Value> {
    let status = merge_status(stored.status(), worker.state().status());
    let is_needed = !is_stored(&status, stored.status()) && represents(stored, worker.uid());
    is_needed.then(|| core::Pod { status, ..stored.object().clone() }.to_json())
}

/// Returns the API object that carries a pod's status: the pod itself, or its mirror pod.
pub(super) fn counterpart(agent: &Agent, pod: &Pod) -> Option<Pod> {
    if agent.is_revoked.load(Ordering::Relaxed) {
        return None;
    }
    agent.pods.get(&pod.key()).as_deref().filter(|object| represents(object, pod.uid())).cloned()
}

fn represents(object: &Pod, uid: &str) -> bool {
    object.annotation(Pod::MIRROR_ANNOTATION).unwrap_or(object.uid()) == uid
}
