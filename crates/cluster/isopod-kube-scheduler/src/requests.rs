//! Carries out the planner's decisions.

use http::Method;
use isopod_kube_client::{Client, Error, Key, Object, Patch, Recorder, Resource};
use isopod_kube_planner::{Action, Decision, VolumeWrite};
use serde_json::{Value, json};

#[derive(Clone)]
pub(crate) struct Executor {
    pub(crate) client: Client,
    pub(crate) recorder: Recorder,
}

impl Executor {
    /// On failure, returns the decision and those of its volume writes that were not made.
    pub(crate) async fn carry_out(
        self,
        decision: Decision,
    ) -> Result<(), (Decision, Vec<VolumeWrite>)> {
        let pod = identity(&decision.pod, &decision.uid);
        let mut unwritten = Vec::new();
        let result = match &decision.action {
            Action::Bind { node } => self.bind(&pod, node).await,
            Action::PrepareVolumes(writes) => {
                unwritten.clone_from(writes);
                self.write_volumes(&mut unwritten).await
            }
            Action::Unschedulable { message, nominated_node, victims } => {
                self.refuse(&pod, message, nominated_node.as_deref(), victims).await
            }
        };
        result.map_err(|error| {
            if !error.is_conflict() && !error.is_not_found() {
                tracing::warn!(pod = %decision.pod, "cannot schedule: {error}");
                self.recorder.warning(&pod, "FailedScheduling", &error.to_string());
            }
            (decision, unwritten)
        })
    }

    async fn bind(&self, pod: &Value, node: &str) -> Result<(), Error> {
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": pod["metadata"],
            "target": {"kind": "Node", "name": node}});
        self.client
            .send(Method::POST, &format!("{}/binding", Resource::PODS.path(&pod.key())), &binding)
            .await?;
        self.recorder.normal(
            pod,
            "Scheduled",
            &format!("Successfully assigned {} to {node}", pod.key()),
        );
        Ok(())
    }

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

    async fn refuse(
        &self,
        pod: &Value,
        message: &str,
        node: Option<&str>,
        victims: &[(Key, String)],
    ) -> Result<(), Error> {
        // The planner keeps no conditions, and the pod may have been bound since.
        let current = self.client.get(&Resource::PODS, &pod.key()).await?;
        if current.uid() != pod.uid() || !current["spec"]["nodeName"].is_null() {
            return Ok(());
        }
        self.recorder.warning(pod, "FailedScheduling", message);
        let before = current
            .condition("PodScheduled")
            .filter(|own| own["status"] == "False")
            .unwrap_or(&Value::Null);
        if before["message"] != message || current["status"]["nominatedNodeName"].as_str() != node {
            let since = before["lastTransitionTime"]
                .as_str()
                .map_or_else(isopod_kube_client::now, str::to_owned);
            let condition = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message,
                "lastTransitionTime": since, "observedGeneration": current["metadata"]["generation"]});
            let patch = json!({"metadata": {"resourceVersion": current["metadata"]["resourceVersion"]},
                "status": {"conditions": [condition], "nominatedNodeName": node}});
            self.patch_status(pod, &patch).await?;
        }
        for (key, uid) in victims {
            match self.preempt(&identity(key, uid), pod, node.unwrap_or_default()).await {
                Err(error) if error.is_not_found() => {}
                result => result?,
            }
        }
        Ok(())
    }

    async fn preempt(&self, victim: &Value, pod: &Value, node: &str) -> Result<(), Error> {
        let condition = json!({"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler",
            "message": format!("{}: preempting to accommodate a higher priority pod", crate::NAME),
            "lastTransitionTime": isopod_kube_client::now()});
        self.patch_status(
            victim,
            &json!({"metadata": {"uid": victim.uid()}, "status": {"conditions": [condition]}}),
        )
        .await?;
        self.client
            .delete(
                &Resource::PODS,
                &victim.key(),
                &json!({"preconditions": {"uid": victim.uid()}}),
            )
            .await?;
        self.recorder.normal(
            victim,
            "Preempted",
            &format!("Preempted by pod {} on node {node}", pod.uid()),
        );
        Ok(())
    }

    async fn patch_status(&self, pod: &Value, patch: &Value) -> Result<Value, Error> {
        self.client
            .patch(&format!("{}/status", Resource::PODS.path(&pod.key())), Patch::Strategic, patch)
            .await
    }
}

fn identity(key: &Key, uid: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": key.namespace, "name": key.name, "uid": uid}})
}
