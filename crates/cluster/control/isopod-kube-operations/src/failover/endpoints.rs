//! Takes the replicas on a lost node out of their Services.

use isopod_kube_client::{Client, Error, Patch, Query, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use serde_json::json;

use crate::objects;

/// Marks the node's pods as not ready, if they have a ready sibling on a node that is not lost.
/// So a false alarm fails no request, and the node's agent corrects it.
pub(super) async fn withdraw_replicas(
    client: &Client,
    node: &str,
    lost_nodes: &[String],
) -> Result<(), Error> {
    let pods: Vec<Pod> = objects::list(client, &Query::default()).await?;
    for pod in dispensable(&pods, node, lost_nodes) {
        let unready = json!({"type": "Ready", "status": "False", "reason": "NodeUnreachable",
            "lastTransitionTime": isopod_kube_client::now()});
        let patch = json!({"metadata": {"uid": pod.uid()}, "status": {"conditions": [unready]}});
        let path = format!("{}/status", Resource::PODS.path(&pod.key()));
        match client.patch(&path, Patch::Strategic, &patch).await {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn dispensable<'a>(pods: &'a [Pod], node: &str, lost_nodes: &[String]) -> Vec<&'a Pod> {
    let serving = || pods.iter().filter(|pod| pod.is_active() && pod.is_ready());
    let has_sibling = |pod: &&Pod| {
        let Some(owner) = pod.controller().filter(|it| it.kind == "ReplicaSet") else {
            return false;
        };
        let mut survivors = serving().filter(|it| !lost_nodes.contains(&it.spec.node_name));
        survivors.any(|it| it.controller().is_some_and(|other| other.uid == owner.uid))
    };
    serving().filter(|pod| pod.spec.node_name == node).filter(has_sibling).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_ready_replica_is_never_withdrawn() {
        let pod = |(owner, node, ready): (&str, &str, &str)| {
            let owners = json!([{"kind": "ReplicaSet", "uid": owner, "controller": true}]);
            let object = json!({"metadata": {"name": owner, "ownerReferences": owners},
                "spec": {"nodeName": node},
                "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            objects::decode::<Pod>(&object).unwrap()
        };
        let pods = [
            ("spread", "a", "True"),
            ("spread", "c", "True"),
            ("alone", "a", "True"),
            ("starting", "a", "True"),
            ("starting", "c", "False"),
            ("both-lost", "a", "True"),
            ("both-lost", "b", "True"),
        ]
        .map(pod);

        let withdrawn = dispensable(&pods, "a", &["a".into(), "b".into()]);
        assert_eq!(Vec::from_iter(withdrawn.iter().map(|pod| pod.name())), ["spread"]);
    }
}
