//! Keeps a group's pods on its primary.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use isopod_kube_client::{Key, Patch, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_replication::Handover;
use serde_json::{Map, Value, json};

use super::Controller;
use crate::failover::users;
use crate::group::{self, PRIMARY_LABEL_PREFIX};
use crate::{Group, Result};

/// The annotation of a pod that must never run twice: see `isopod_kube_workload::extension`.
const SINGLETON: &str = "isopod.io/singleton";
/// The time in which a node that is cut off stops its singletons: see the agent's `fence.rs`.
const FENCE_TIME: Duration = Duration::from_secs(45);

impl Controller<'_> {
    /// Puts each group's label on its primary, and removes it from all other nodes. The node
    /// affinity of the group's volumes selects that label.
    pub(super) async fn label_nodes(&self) -> Result<()> {
        let groups = self.readable_groups();
        for node in self.nodes.list() {
            let mut labels = Map::new();
            for label in node.metadata.labels.keys() {
                let Some(id) = label.strip_prefix(PRIMARY_LABEL_PREFIX) else { continue };
                let is_outdated = match self.groups.get(&group::key(id)).as_deref() {
                    Some(Ok(group)) => group.primary() != node.name(),
                    // An unreadable record may still name this node.
                    Some(Err(_)) => false,
                    None => true,
                };
                if is_outdated {
                    labels.insert(label.to_owned(), Value::Null);
                }
            }
            for group in groups.iter().filter(|it| it.primary() == node.name()) {
                let label = group.primary_label();
                if node.label(&label) != Some(group.primary_label_value()) {
                    labels.insert(label, group.primary_label_value().into());
                }
            }

            if !labels.is_empty() {
                let patch = json!({"metadata": {"labels": labels}});
                let path = Resource::NODES.path(&node.key());
                self.nodes.observe(self.client.patch(&path, Patch::Merge, &patch).await?);
            }
        }
        Ok(())
    }

    /// Deletes the pods on a former primary without their grace period, since they cannot write.
    /// During a planned handover, also deletes the pods on the primary, with their grace period.
    pub(super) async fn move_pods(&mut self, group: &Group) -> Result<()> {
        let is_handing_over = group.record.roles.handover == Some(Handover::Planned);
        let pods = self.pods_of(group);
        let mut deletions = Vec::new();
        for pod in pods.iter().filter(|pod| !pod.spec.node_name.is_empty()) {
            if pod.spec.node_name == group.primary() {
                if is_handing_over && !pod.is_terminating() {
                    deletions.push((pod, None));
                }
                continue;
            }

            if !pod.is_terminating() {
                // Timelines read the pod's name from this wording, which the node controller has too.
                let (key, from) = (pod.key(), &pod.spec.node_name);
                let message = format!(
                    "Moving Pod {key} off {from}, since its volumes have failed over to {}",
                    group.primary()
                );
                let object = json!({"apiVersion": "v1", "kind": "Pod", "metadata":
                    {"namespace": pod.namespace(), "name": pod.name(), "uid": pod.uid()}});
                self.recorder.normal(&object, "Failover", &message);
            }
            if pod.annotation(SINGLETON) == Some("true") {
                self.stop_singleton(pod).await?;
            } else {
                deletions.push((pod, Some(0)));
            }
        }

        // Each successor waits for its deletion, and the store commits concurrent writes together.
        let deletions = deletions.into_iter().map(|(pod, grace)| self.delete_pod(pod, grace));
        join_all(deletions).await.into_iter().collect()
    }

    /// Deletes a singleton only once it has stopped, since its successor starts when it is gone.
    ///
    /// A node that reaches the API stops the pod and completes the deletion itself. One that does not
    /// has stopped the pod after [`FENCE_TIME`].
    async fn stop_singleton(&mut self, pod: &Pod) -> Result<()> {
        let is_held_by_finalizer = pod.metadata.deletion_grace_period_seconds == Some(0);
        match self.stopping_since.get(pod.uid()) {
            Some(since) if since.elapsed() < FENCE_TIME => {}
            Some(_) if is_held_by_finalizer => self.fail_pod(pod).await?,
            Some(_) => self.delete_pod(pod, Some(0)).await?,
            None => {
                self.delete_pod(pod, Some(1)).await?;
                self.stopping_since.insert(pod.uid().to_owned(), Instant::now());
            }
        }
        Ok(())
    }

    /// Reports the end of a pod in place of its node. Until then, its Job would block the next run.
    async fn fail_pod(&self, pod: &Pod) -> Result<()> {
        let path = format!("{}/status", Resource::PODS.path(&pod.key()));
        let patch = json!({"metadata": {"uid": pod.uid()}, "status": {"phase": "Failed"}});
        self.pods.observe(self.client.patch(&path, Patch::Merge, &patch).await?);
        Ok(())
    }

    pub(super) fn forget_stopped_singletons(&mut self) {
        self.stopping_since.retain(|uid, _| self.pods.list().iter().any(|pod| pod.uid() == uid));
    }

    /// Deletes a pod, by default with its own grace period.
    async fn delete_pod(&self, pod: &Pod, grace_period_s: Option<u32>) -> Result<()> {
        let mut options = json!({"preconditions": {"uid": pod.uid()}});
        if let Some(seconds) = grace_period_s {
            options["gracePeriodSeconds"] = seconds.into();
        }
        self.client.delete(&Resource::PODS, &pod.key(), &options).await?;
        tracing::info!(pod = %pod.key(), "the pod follows its volumes off {}", pod.spec.node_name);
        Ok(())
    }

    /// Reports whether the group has pods, and all of them are on the primary and not terminating.
    pub(super) fn are_pods_settled(&self, group: &Group) -> bool {
        let pods = self.pods_of(group);
        let stays = |pod: &Arc<Pod>| pod.spec.node_name == group.primary() && !pod.is_terminating();
        !pods.is_empty() && pods.iter().all(stays)
    }

    /// Returns the pods that have not ended, and use a volume of the group.
    pub(super) fn pods_of(&self, group: &Group) -> Vec<Arc<Pod>> {
        let namespace = &group.record.namespace;
        let is_in_group = |name: &str| {
            let claim = self.claims.get(&Key::new(namespace, name));
            claim.is_some_and(|claim| group.has_volume(&claim.spec.volume_name))
        };
        users(self.pods.list_in(namespace), is_in_group)
    }
}
