//! Writes a pod's status to the API, and completes its deletion.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Error, Object, Resource};
use isopod_kube_pods::{Pod, merge_status};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{Worker, retry_pause};
use crate::agent::Agent;

/// A new pod's first status waits this long, because a quick start makes it needless.
const FIRST_WRITE_DELAY: Duration = Duration::from_millis(250);

/// Returns the API object that carries a pod's status: the pod itself, or its mirror pod.
pub(super) fn counterpart(agent: &Agent, pod: &Pod) -> Option<Arc<Value>> {
    if agent.is_revoked.load(std::sync::atomic::Ordering::Relaxed) {
        return None;
    }
    agent.pods.get(&pod.0.key()).filter(|object| represents(object, pod))
}

fn represents(object: &Value, pod: &Pod) -> bool {
    object.annotation(Pod::MIRROR_ANNOTATION).unwrap_or(object.uid()) == pod.uid()
}

impl Worker {
    /// Writes the newest status whenever it differs from the API's. It never returns.
    pub(super) async fn write_statuses(&self) {
        let quiet_until = Instant::now() + FIRST_WRITE_DELAY;
        while self.state().status["phase"].as_str().is_none_or(|phase| phase == "Pending")
            && tokio::time::timeout_at(quiet_until, self.wake_writer.notified()).await.is_ok()
        {
        }
        loop {
            let mut failures = 0;
            while let Err(error) = self.write_status().await {
                if failures == 3 {
                    tracing::warn!("cannot write the status: {}", isopod_base::chain(&error));
                }
                sleep(retry_pause(failures.min(4))).await;
                failures += 1;
            }
            self.wake_writer.notified().await;
        }
    }

    pub(super) async fn write_status(&self) -> Result<(), Error> {
        let _exclusive = self.writing.lock().await;
        let (agent, pod) = (&self.agent, self.pod());
        let Some(current) = counterpart(agent, &pod) else { return Ok(()) };
        if self.state().observed.is_none() {
            return Ok(());
        }
        let mut object = Value::clone(&current);
        loop {
            let status = merge_status(&object["status"], &self.status());
            if is_same(&status, &object["status"]) || !represents(&object, &pod) {
                return Ok(());
            }
            object["status"] = status;
            match Box::pin(agent.client.update_status(&Resource::PODS, &object)).await {
                Ok(written) => {
                    agent.pods.observe(written);
                    return Ok(());
                }
                Err(error) if error.is_not_found() => return Ok(()),
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(error),
            }
            match Box::pin(agent.client.find(&Resource::PODS, &object.key())).await? {
                Some(newer) => object = newer,
                None => return Ok(()),
            }
        }
    }

    /// Deletes the pod from the API, now that nothing of it is left on the node.
    pub(super) async fn confirm_deletion(&self) -> Result<(), Error> {
        let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "gracePeriodSeconds": 0,
            "preconditions": {"uid": self.uid}});
        match self.agent.client.delete(&Resource::PODS, &self.pod().0.key(), &options).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
            _ => Ok(()),
        }
    }
}

/// Compares a status with the stored one, which may have gained null fields and, on older
/// servers, lost the fields that they do not know.
fn is_same(ours: &Value, stored: &Value) -> bool {
    match (ours, stored) {
        (Value::Object(ours), Value::Object(stored)) => {
            let is_optional = |key: &str| {
                matches!(key, "observedGeneration" | "volumeMounts" | "allocatedResources")
            };
            stored.iter().all(|(key, value)| value.is_null() || ours.contains_key(key))
                && ours.iter().all(|(key, ours)| {
                    stored.get(key).map_or(is_optional(key), |it| is_same(ours, it))
                })
        }
        (Value::Array(ours), Value::Array(stored)) => {
            ours.len() == stored.len()
                && ours.iter().zip(stored).all(|(ours, stored)| is_same(ours, stored))
        }
        _ => ours == stored,
    }
}
