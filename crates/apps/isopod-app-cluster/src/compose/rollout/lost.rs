//! Finds the run of a Job on a node that is lost.
//!
//! Its pod keeps its last status, and is not started elsewhere, since a migration must not run
//! twice. So nobody learns its outcome, and a release must not wait for it.

use anyhow::Result;
use isopod_kube_client::{Client, Key, Object};
use isopod_kube_operations::objects;
use isopod_kube_types::core::{Node, Pod, PodPhase};
use isopod_kube_types::{ConditionStatus, ConditionType};
use serde_json::Value;

use crate::lifecycle::view;

/// Describes the loss, if `controller` is a Job and one of its `pods` is on a lost node.
pub(in crate::compose) async fn lost_run(
    client: &Client,
    controller: &Value,
    pods: &[Value],
) -> Result<Option<String>> {
    for name in nodes_with_runs(controller, pods) {
        let node = match objects::find::<Node>(client, &Key::new("", &name)).await {
            // A user who is confined to a namespace waits until the time is up.
            Err(error) if error.code() == 403 => return Ok(None),
            node => node?,
        };
        if node.is_some_and(|node| is_lost(&node)) {
            return Ok(Some(format!(
                "its node {name} is lost, so the outcome of its run is unknown; start {name}, or \
                 run `isopod cluster replace {name}`"
            )));
        }
    }
    Ok(None)
}

fn nodes_with_runs(controller: &Value, pods: &[Value]) -> Vec<String> {
    if controller["kind"] != "Job" {
        return Vec::new();
    }
    let is_own = |pod: &&Value| pod.controller().is_some_and(|it| it["uid"] == controller.uid());
    let is_open = |pod: &Pod| {
        let has_ended = matches!(pod.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed));
        !has_ended && !pod.spec.node_name.is_empty()
    };
    pods.iter().filter(is_own).map(view).filter(is_open).map(|it| it.spec.node_name).collect()
}

/// A node that says that it is not ready still reports its pods.
fn is_lost(node: &Node) -> bool {
    let ready = node.status.conditions.get(ConditionType::Ready);
    node.is_silent() || ready.is_some_and(|it| it.status == ConditionStatus::Unknown)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_jobs_own_open_runs_count() {
        let pod = |(owner, node, phase): (&str, &str, &str)| {
            json!({"metadata": {"ownerReferences": [{"uid": owner, "controller": true}]},
                "spec": {"nodeName": node}, "status": {"phase": phase}})
        };
        let pods = [
            ("own", "a", "Running"),
            ("own", "b", "Pending"),
            ("own", "", "Pending"),
            ("own", "c", "Succeeded"),
            ("other", "d", "Running"),
        ]
        .map(pod);
        let controller = |kind: &str| json!({"kind": kind, "metadata": {"uid": "own"}});

        assert_eq!(nodes_with_runs(&controller("Job"), &pods), ["a", "b"]);
        assert!(nodes_with_runs(&controller("DaemonSet"), &pods).is_empty());
    }

    #[test]
    fn a_node_is_lost_once_it_is_silent() {
        for (taint, ready, expected) in [
            ("other", "True", false),
            ("other", "False", false),
            ("other", "Unknown", true),
            (Node::SILENT_TAINT, "True", true),
        ] {
            let node = view(&json!({"spec": {"taints": [{"key": taint}]},
                "status": {"conditions": [{"type": "Ready", "status": ready}]}}));
            assert_eq!(is_lost(&node), expected, "{taint} {ready}");
        }
    }
}
