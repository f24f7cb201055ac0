//! Carries out the planner's decisions.

use http::Method;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Key, Patch, Recorder, Resource};
use isopod_kube_planner::{Action, Decision, VolumeWrite};
use isopod_kube_types::core::{Binding, Node, ObjectReference};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{
    Condition, ConditionStatus, ConditionType, DecodeError, Json, Kind, Meta, Time,
};
use serde_json::{Value, json};

#[derive(Clone)]
pub(crate) struct Executor {
    pub(crate) client: Client,
    pub(crate) recorder: Recorder,
}

/// A decision that could not be carried out.
pub(crate) struct Failed {
    pub(crate) decision: Decision,
    /// Those of its volume writes that were not made.
    pub(crate) unwritten: Vec<VolumeWrite>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Request(#[from] isopod_kube_client::Error),
    #[error("cannot read the pod: {0}")]
    Decode(#[from] DecodeError),
}

impl Executor {
    /// Makes the requests of a decision. `expected_node` is the node that was chosen for a pod
    /// which still waits for its volumes.
    pub(crate) async fn carry_out(
        self,
        decision: Decision,
        expected_node: Option<String>,
    ) -> Result<(), Failed> {
        let pod = identity(&decision.pod, &decision.uid);
        let mut unwritten = Vec::new();
        let result = match &decision.action {
            Action::Bind { node } => self.bind(&pod, node).await,
            Action::PrepareVolumes(writes) => {
                if let Some(node) = &expected_node {
                    self.nominate(&pod, node).await;
                }
                unwritten.clone_from(writes);
                self.write_volumes(&mut unwritten).await
            }
            Action::Unschedulable { message, nominated_node, victims } => {
                self.mark_and_preempt(&pod, message, nominated_node.as_deref(), victims).await
            }
        };

        match result {
            Ok(()) => return Ok(()),
            // The planner was behind, and the watch will deliver the change.
            Err(Error::Request(error)) if error.is_conflict() || error.is_not_found() => {}
            Err(error) => {
                tracing::warn!("cannot schedule: {error}");
                self.recorder.warning(&pod.to_json(), "FailedScheduling", &error.to_string());
            }
        }
        Err(Failed { decision, unwritten })
    }

    async fn bind(&self, pod: &Pod, node: &str) -> Result<(), Error> {
        let target =
            ObjectReference { kind: Node::KIND.into(), name: node.into(), ..Default::default() };
        let binding = Binding { metadata: pod.metadata.clone(), target, ..Binding::default() };
        let path = format!("{}/binding", Resource::PODS.path(&pod.key()));
        self.client.send(Method::POST, &path, &binding.to_json()).await?;

        let message = format!("Successfully assigned {} to {node}", pod.key());
        self.recorder.normal(&pod.to_json(), "Scheduled", &message);
        Ok(())
    }

    /// Sets `nominatedNodeName`, which tells a node autoscaler and the next leader that room on the
    /// node is taken. It is only a hint, so a failure does not stop the scheduling.
    async fn nominate(&self, pod: &Pod, node: &str) {
        let patch = json!({"metadata": {"uid": pod.uid()}, "status": {"nominatedNodeName": node}});
        if let Err(error) = self.patch_status(pod, &patch).await {
            tracing::debug!(node, "cannot nominate the node: {error}");
        }
    }

    /// Removes each write once it is made, so that a failure leaves the others in `writes`.
    async fn write_volumes(&self, writes: &mut Vec<VolumeWrite>) -> Result<(), Error> {
        while let Some(write) = writes.last() {
            let (path, patch) = match write {
                VolumeWrite::Claim(key, patch) => {
                    (Resource::PERSISTENT_VOLUME_CLAIMS.path(key), patch)
                }
                VolumeWrite::Volume(name, patch) => {
                    (Resource::PERSISTENT_VOLUMES.path(&Key::new("", name)), patch)
                }
            };
            self.client.patch(&path, Patch::Merge, patch).await?;
            writes.pop();
        }
        Ok(())
    }

    /// Marks a pod as unschedulable, and then preempts the victims on its nominated `node`.
    async fn mark_and_preempt(
        &self,
        pod: &Pod,
        message: &str,
        node: Option<&str>,
        victims: &[(Key, String)],
    ) -> Result<(), Error> {
        // The planner keeps no conditions, and the pod may have been bound since.
        let current = Pod::from_json(&self.client.get(&Resource::PODS, &pod.key()).await?)?;
        if current.uid() != pod.uid() || current.node_name().is_some() {
            return Ok(());
        }
        self.recorder.warning(&pod.to_json(), "FailedScheduling", message);

        let before = current.status.conditions.get(ConditionType::PodScheduled);
        let before = before.filter(|it| it.status == ConditionStatus::False);
        let has_new_message = before.is_none_or(|it| it.message != message);
        let has_new_nomination = current.status.nominated_node_name != node.unwrap_or_default();
        if has_new_message || has_new_nomination {
            let condition = Condition {
                last_transition_time: before.and_then(|it| it.last_transition_time).or(Some(now())),
                observed_generation: current.metadata.generation,
                ..Condition::new(ConditionType::PodScheduled, false, "Unschedulable", message)
            };
            let patch = json!({
                "metadata": {"resourceVersion": current.metadata.resource_version},
                "status": {"conditions": [condition], "nominatedNodeName": node},
            });
            self.patch_status(pod, &patch).await?;
        }

        for (key, uid) in victims {
            match self.preempt(&identity(key, uid), pod, node.unwrap_or_default()).await {
                Err(Error::Request(error)) if error.is_not_found() => {}
                result => result?,
            }
        }
        Ok(())
    }

    async fn preempt(&self, victim: &Pod, pod: &Pod, node: &str) -> Result<(), Error> {
        let message = format!("{}: preempting to accommodate a higher priority pod", crate::NAME);
        let condition = Condition {
            last_transition_time: Some(now()),
            ..Condition::new(
                ConditionType::DisruptionTarget,
                true,
                "PreemptionByScheduler",
                &message,
            )
        };
        let uid = victim.uid();
        let patch = json!({"metadata": {"uid": uid}, "status": {"conditions": [condition]}});
        self.patch_status(victim, &patch).await?;

        let options = json!({"preconditions": {"uid": uid}});
        self.client.delete(&Resource::PODS, &victim.key(), &options).await?;
        let message = format!("Preempted by pod {} on node {node}", pod.uid());
        self.recorder.normal(&victim.to_json(), "Preempted", &message);
        Ok(())
    }

    /// A strategic patch merges conditions by their type, so the kubelet's conditions are kept.
    async fn patch_status(&self, pod: &Pod, patch: &Value) -> Result<(), Error> {
        let path = format!("{}/status", Resource::PODS.path(&pod.key()));
        self.client.patch(&path, Patch::Strategic, patch).await?;
        Ok(())
    }
}

/// Returns a pod that has only its namespace, name and UID.
fn identity(key: &Key, uid: &str) -> Pod {
    let metadata = ObjectMeta { uid: uid.into(), ..ObjectMeta::named(&key.namespace, &key.name) };
    Pod { metadata, ..Pod::default() }
}

fn now() -> Time {
    Time::from_seconds(Timestamp::now().seconds())
}
