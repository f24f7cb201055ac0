//! The diagnosis of a pod that is pending or not ready.

use std::collections::BTreeSet;

use isopod_diagnosis::Problem;

use crate::Cluster;
use crate::container::START_S;
use crate::model::{Object, Pod, Taint, Typed};

/// The annotation with which the scheduler chooses the node for a claim's volume.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Phrases of the scheduler's message that need more than their row in [`SCHEDULING`].
const TAINT: &str = "untolerated taint";
const NODE_AFFINITY: &str = "node affinity";

/// Advice by phrase. The scheduler reports its reasons only as text, in the `PodScheduled`
/// condition.
const SCHEDULING: [(&str, &str); 13] = [
    ("Insufficient", "Lower the pod's resources.requests, remove other pods, or add a node."),
    ("Too many pods", "Remove pods or add a node."),
    (TAINT, "Add a toleration, or remove the node's taint."),
    ("were unschedulable", "Uncordon a node."),
    (NODE_AFFINITY, "Compare the pod's selector with the nodes' labels."),
    ("free ports", "Use a Service in place of the hostPort, or add a node."),
    ("affinity rules", "Make the pod affinity rule a preference, or add a node that satisfies it."),
    ("topology spread", "Raise maxSkew, or use whenUnsatisfiable: ScheduleAnyway."),
    // The message may spell it `persistentvolumeclaim` or `PersistentVolumeClaims`.
    ("ersistent", "Create the claim, or a volume or storage class for it."),
    ("pod group", "Create the group's other pods, or make room for all of them."),
    ("required features", "Upgrade a node, or remove the pod's RestartAllContainers rule."),
    ("CSI driver is not installed", "Run that driver's node plugin on a node."),
    ("does not allocate", "Remove the pod's request for the device."),
];

impl Cluster {
    /// Returns a pod's problems, from its placement down to its containers.
    pub(crate) fn pod(&self, pod: Typed<'_, Pod>) -> Vec<Problem> {
        self.checks(&["scheduling", "nodes", "claims", "images", "exit codes", "probes"]);
        let object = pod.object;
        let status = &pod.status;
        if status.phase == "Succeeded" {
            return Vec::new();
        }

        let mut problems = Vec::from_iter(self.scheduling(pod).or_else(|| self.node_trouble(pod)));
        problems.extend(self.claims_of(pod).filter_map(|claim| self.unbound(claim.claim()?)));
        if !status.reason.is_empty() {
            let advice = "The pod will not run again. Remove the cause, and delete the pod.";
            problems.push(object.problem(format!("{}: {}", status.reason, status.message), advice));
        }
        for container in status.init_container_statuses.iter().chain(&status.container_statuses) {
            problems.extend(self.container(pod, container));
        }

        if problems.is_empty() && !object.is("Ready") {
            problems.push(self.unexplained(pod));
        }
        problems
    }

    /// Reports a pod that is not ready although no check has found a cause.
    fn unexplained(&self, pod: Typed<'_, Pod>) -> Problem {
        let object = pod.object;
        let warning = self.last_event(object, |event| event.kind == "Warning");
        let condition = object.condition("Ready").map(|ready| ready.message.as_str());
        let unplaced = pod.spec.node_name.is_empty().then_some("no scheduler has placed it");

        // Quote the most specific evidence that there is.
        let cause = (warning.map(|event| event.message.as_str()))
            .or(condition.filter(|message| !message.is_empty()))
            .or(unplaced)
            .unwrap_or("its node has not started it yet");

        // Its node needs a moment for the image, the volumes and the network.
        let is_new = self.now_s - object.metadata.creation_timestamp.0 < START_S;
        let is_starting = is_new && warning.is_none() && unplaced.is_none();
        let state = if is_starting { "is still starting" } else { "is not ready" };

        let describe = self.kubectl(object, &format!("describe {}", object.label()));
        let advice = format!("Read its Events with {describe}.");
        object.problem(format!("the pod {state}: {cause}"), advice)
    }

    fn claims_of<'a>(&'a self, pod: Typed<'a, Pod>) -> impl Iterator<Item = &'a Object> {
        let names = (*pod).claim_names();
        names.filter_map(move |name| {
            self.find("PersistentVolumeClaim", pod.object.namespace(), name)
        })
    }

    /// Reports why the scheduler has not placed the pod.
    fn scheduling(&self, pod: Typed<'_, Pod>) -> Option<Problem> {
        if let Some(gate) = pod.spec.scheduling_gates.first() {
            let problem = format!("it waits for the scheduling gate {}", gate.name);
            return Some(pod.object.problem(problem, "Remove the gate from spec.schedulingGates."));
        }

        // Once a node is chosen and the pod waits for its volume, the condition is out of date.
        let is_provisioning = |claim: &Object| {
            claim.claim().is_some_and(|claim| claim.status.phase != "Bound")
                && claim.metadata.annotations.contains_key(SELECTED_NODE)
        };
        if self.claims_of(pod).any(is_provisioning) {
            return None;
        }

        let condition = pod.object.condition("PodScheduled");
        let message = &condition.filter(|scheduled| scheduled.status == "False")?.message;
        // The end of the message only says why preemption would not help.
        let message = message.split(" preemption: ").next().unwrap_or(message);
        if message.contains(NODE_AFFINITY)
            && let Some(problem) = self.lost_volume(pod)
        {
            return Some(problem);
        }

        let advice = self.scheduling_advice(pod.object, message);
        Some(pod.object.problem(format!("the pod cannot be scheduled: {message}"), advice))
    }

    /// Returns the remedy for each reason that the scheduler's message gives.
    fn scheduling_advice(&self, pod: &Object, message: &str) -> String {
        let lost_node = self.all("Node").find(|node| !node.is("Ready"));

        let mut advice = String::new();
        for (phrase, remedy) in SCHEDULING {
            if !message.contains(phrase) {
                continue;
            }
            advice += &match lost_node {
                // A node that is down has a taint too. A toleration is no remedy for that taint,
                // because the pod would then be placed on that node.
                Some(node) if phrase == TAINT => format!("{} ", lost_node_advice(node.name())),
                None if phrase == TAINT => format!("{remedy} {}", self.taint_summary()),
                _ => format!("{remedy} "),
            };
        }
        format!("{advice}{} shows the nodes.", self.kubectl(pod, "describe nodes"))
    }

    /// Returns a sentence with the taints that keep pods out, which the scheduler does not name.
    fn taint_summary(&self) -> String {
        let mut taints = BTreeSet::new();
        for node in self.all("Node").filter_map(Object::node) {
            for Taint { key, value, effect } in &node.spec.taints {
                if effect != "PreferNoSchedule" {
                    let separator = if value.is_empty() { "" } else { "=" };
                    taints.insert(format!("{key}{separator}{value}:{effect}"));
                }
            }
        }

        if taints.is_empty() {
            return String::new();
        }
        format!("Nodes are tainted with {}. ", Vec::from_iter(taints).join(", "))
    }

    /// Reports a claim whose volume was made on a node that is down or has been deleted.
    fn lost_volume(&self, pod: Typed<'_, Pod>) -> Option<Problem> {
        let is_lost = |name: &str| match self.find("Node", "", name) {
            Some(node) => !node.is("Ready"),
            // A Node that is not found has been deleted only if all Nodes were listed.
            None => self.complete_kinds.contains("Node"),
        };
        let (claim, node) = self.claims_of(pod).find_map(|claim| {
            let node = claim.metadata.annotations.get(SELECTED_NODE)?;
            is_lost(node).then_some((claim, node))
        })?;

        let problem =
            format!("the data of the claim {} is on the node {node}, which is down", claim.name());
        let repair = match self.find("Node", "", node) {
            Some(_) => format!("isopod cluster replace {node}"),
            None => {
                format!("isopod restore --from-host {node} --namespace {}", pod.object.namespace())
            }
        };
        let advice = format!(
            "Bring {node} back. If it is gone for good, run `{repair}` on a server, which restores \
             the data from a backup. Do not delete the claim: a new one is empty."
        );
        Some(pod.object.problem(problem, advice))
    }

    /// Reports that the pod's node is not ready.
    pub(crate) fn node_trouble(&self, pod: Typed<'_, Pod>) -> Option<Problem> {
        let node = self.find("Node", "", &pod.spec.node_name).filter(|node| !node.is("Ready"))?;
        Some(node.problem("the pod's node is not ready", lost_node_advice(node.name())))
    }
}

pub(crate) fn lost_node_advice(node: &str) -> String {
    format!(
        "Start the agent of {node}. If the machine is gone for good, run `isopod cluster replace \
         {node}` on a server, which also restores its local volumes from a backup."
    )
}
