//! Why a pod is pending, crashing or not ready.

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::{Finding, Snapshot, finding};

const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Advice for the phrases in the scheduler's message.
const SCHEDULING: [(&str, &str); 10] = [
    ("Insufficient", "Lower the pod's resources.requests, remove other pods, or add a node."),
    ("Too many pods", "Remove pods or add a node."),
    ("untolerated taint", "Add a toleration, or remove the node's taint."),
    ("were unschedulable", "Allow pods on a node again with `kubectl uncordon`."),
    ("node affinity", "Compare the selector with `kubectl get nodes --show-labels`."),
    ("free ports", "Use a Service in place of the hostPort, or add a node."),
    ("affinity rules", "Make the pod affinity rule a preference, or add a node that satisfies it."),
    ("topology spread", "Raise maxSkew, or use whenUnsatisfiable: ScheduleAnyway."),
    ("ersistent", "Create the claim, or a volume or storage class for it."),
    ("pod group", "Create the group's other pods, or make room for all of them."),
];

pub(crate) fn claim_names(pod: &Value) -> impl Iterator<Item = &str> {
    pod["spec"]["volumes"]
        .items()
        .iter()
        .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
}

impl Snapshot {
    pub(crate) fn pod(&self, pod: &Value) -> Vec<Finding> {
        let status = &pod["status"];
        if status["phase"] == "Succeeded" {
            return Vec::new();
        }
        let claims = claim_names(pod).filter_map(|name| self.find("PersistentVolumeClaim", name));
        let mut findings: Vec<Finding> =
            self.scheduling(pod).or_else(|| self.node_trouble(pod)).into_iter().collect();
        findings.extend(claims.flat_map(|claim| self.claim(claim)));
        if let Some(reason) = status["reason"].as_str() {
            let problem = format!("{reason}: {}", status["message"].text());
            findings.push(finding(
                pod,
                problem,
                "The pod will not run again. Remove the cause, and delete the pod.",
            ));
        }
        let containers = status["initContainerStatuses"]
            .items()
            .iter()
            .chain(status["containerStatuses"].items());
        findings.extend(containers.filter_map(|container| self.container(pod, container)));
        if findings.is_empty() && !pod.is_condition_true("Ready") {
            let condition = pod.condition("Ready").and_then(|own| own["message"].as_str());
            let unplaced =
                pod["spec"]["nodeName"].is_null().then_some("no scheduler has placed it");
            let cause = self
                .last_event(pod, |own| own["type"] == "Warning")
                .or(condition)
                .or(unplaced)
                .unwrap_or("its node has not started it yet");
            findings.push(finding(
                pod,
                format!("the pod is not ready: {cause}"),
                format!("See its Events in `kubectl describe pod {}`.", pod.name()),
            ));
        }
        findings
    }

    fn scheduling(&self, pod: &Value) -> Option<Finding> {
        if let Some(gate) = pod["spec"]["schedulingGates"].items().first() {
            return Some(finding(
                pod,
                format!("it waits for the scheduling gate {}", gate["name"].text()),
                "Remove the gate from spec.schedulingGates.",
            ));
        }
        // Once a node is chosen and the pod waits for its volume, the condition is out of date.
        let mut claims =
            claim_names(pod).filter_map(|name| self.find("PersistentVolumeClaim", name));
        if claims.any(|claim| {
            claim["status"]["phase"] != "Bound" && claim.annotation(SELECTED_NODE).is_some()
        }) {
            return None;
        }
        let message =
            pod.condition("PodScheduled").filter(|own| own["status"] == "False")?["message"].text();
        let message = message.split(" preemption: ").next().unwrap_or(message);
        let advice: Vec<_> = SCHEDULING
            .iter()
            .filter(|(phrase, _)| message.contains(phrase))
            .map(|(_, advice)| *advice)
            .collect();
        let advice =
            if advice.is_empty() { "Check `kubectl get nodes`.".into() } else { advice.join(" ") };
        Some(finding(pod, format!("the pod cannot be scheduled: {message}"), advice))
    }

    pub(crate) fn node_trouble(&self, pod: &Value) -> Option<Finding> {
        let node = self
            .find("Node", pod["spec"]["nodeName"].as_str()?)
            .filter(|node| !node.is_condition_true("Ready"))?;
        Some(finding(
            node,
            "the pod's node is not ready",
            "Start its agent. If the machine is gone for good, delete the node.",
        ))
    }

    fn container(&self, pod: &Value, status: &Value) -> Option<Finding> {
        let (name, state) = (status["name"].text(), &status["state"]);
        let (reason, message) =
            (state["waiting"]["reason"].text(), state["waiting"]["message"].text());
        let is_restarting = reason == "CrashLoopBackOff";
        let exit =
            if is_restarting { &status["lastState"]["terminated"] } else { &state["terminated"] };
        let probe = |kinds: &[&str]| {
            self.last_event(pod, |own| {
                own["reason"] == "Unhealthy"
                    && kinds.iter().any(|kind| own["message"].text().starts_with(kind))
            })
        };
        let logs = format!(
            "Read `kubectl logs {} -c {name}{}`.",
            pod.name(),
            if is_restarting { " --previous" } else { "" }
        );
        let (problem, advice) = match reason {
            "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => (
                format!("has an image that cannot be pulled: {message}"),
                "Check its name and tag, and imagePullSecrets. An image built on the node needs imagePullPolicy: IfNotPresent.".into(),
            ),
            "CreateContainerConfigError" => (format!("cannot be configured: {message}"), "Create what is missing, or correct the pod's spec.".into()),
            _ if exit["reason"] == "OOMKilled" => ("ran out of memory".into(), "Raise its resources.limits.memory.".into()),
            _ if exit["reason"] == "StartError" || reason.ends_with("Error") => {
                (format!("cannot start: {}", exit["message"].as_str().unwrap_or(message)), "Check its command and its mounts.".into())
            }
            _ if is_restarting || exit["exitCode"].int() != 0 => match (probe(&["Liveness", "Startup"]), exit["exitCode"].int()) {
                (Some(failure), _) => (format!("is killed by its probe: {failure}"), "Correct the probe, or give it more time.".into()),
                (None, 0) => ("exits at once and is restarted".into(), "Keep its command in the foreground, or use a Job.".into()),
                (None, code) => (format!("exited with code {code}"), logs),
            },
            _ if state["running"].is_object() && status["ready"] != true => {
                let cause = probe(&["Readiness", "Startup"]).map_or(String::new(), |failure| format!(": {failure}"));
                (format!("runs but is not ready{cause}"), format!("Check the probe's port and path. {logs}"))
            }
            _ => return None,
        };
        Some(finding(pod, format!("container {name} {problem}"), advice))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_that_waits_for_its_volume_is_not_called_unschedulable() {
        let pod = json!({"kind": "Pod", "metadata": {"name": "p"},
            "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "c"}}]},
            "status": {"conditions": [{"type": "PodScheduled", "status": "False", "message": "old"}]}});
        for (annotations, expected) in [(json!({}), 2), (json!({SELECTED_NODE: "n"}), 1)] {
            let claim = json!({"kind": "PersistentVolumeClaim", "status": {"phase": "Pending"},
                "metadata": {"name": "c", "annotations": annotations}});
            let findings = Snapshot(vec![claim]).pod(&pod);
            assert_eq!(findings.len(), expected);
            assert_eq!(
                findings[expected - 1].problem,
                "the claim is Pending: no volume has been found"
            );
        }
    }
}
