//! Takes the pods off a node that is about to reboot.

use isopod_kube_client::{Client, Error, Key, Query};
use isopod_kube_replicas::Group;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PersistentVolume, PersistentVolumeClaim, PodPhase};
use isopod_kube_types::lean::Pod;

use crate::objects;
use crate::relocation::room::Room;
use crate::relocation::{ImageCheck, ScheduledRuns, StopOrder, evict};

/// Returns why a pod cannot move: a node that could take its successor cannot get its image. A pod
/// that fits no other node is no obstacle, since it waits for this one.
pub(super) async fn obstacle(
    client: &Client,
    name: &str,
    images: &mut ImageCheck<'_>,
) -> Result<Option<String>, Error> {
    let nodes: Vec<Node> = objects::list(client, &Query::default()).await?;
    let all: Vec<Pod> = objects::list(client, &Query::default()).await?;
    let room = Room::new(&nodes, &all);
    let groups = match Group::list(client).await {
        Ok(groups) => groups,
        Err(isopod_kube_replicas::Error::Api(error)) => return Err(error),
        Err(error) => return Ok(Some(error.to_string())),
    };
    // A replicated volume is tied to its primary, until the drain hands it to the standby.
    let can_follow = |volume: &PersistentVolume, node: &Node| match groups
        .iter()
        .find(|group| group.has_volume(volume.name()))
    {
        Some(group) => group.standby() == node.name(),
        None => is_reachable(volume, node),
    };

    let leaving = leaving(client, name).await?;
    for pod in leaving.iter().filter(|pod| pod.is_ready()) {
        let volumes = volumes(client, pod).await?;
        let mut candidates = room.candidates(pod);
        candidates.retain(|node| volumes.iter().all(|volume| can_follow(volume, node)));
        if let Some(obstacle) = images.obstacle(pod, &candidates).await? {
            return Ok(Some(format!("pod {} cannot move: {obstacle}", pod.key())));
        }
    }
    Ok(None)
}

/// Returns the volumes of a pod's claims.
async fn volumes(client: &Client, pod: &Pod) -> Result<Vec<PersistentVolume>, Error> {
    let mut volumes = Vec::new();
    for used in pod.claims() {
        let key = Key::new(pod.namespace(), &used.name);
        let claim: Option<PersistentVolumeClaim> = objects::find(client, &key).await?;
        if let Some(name) = claim.map(|it| it.spec.volume_name).filter(|name| !name.is_empty()) {
            volumes.extend(objects::find(client, &Key::new("", &name)).await?);
        }
    }
    Ok(volumes)
}

fn is_reachable(volume: &PersistentVolume, node: &Node) -> bool {
    let required = volume.spec.node_affinity.as_ref().and_then(|it| it.required.as_ref());
    required.is_none_or(|selector| selector.matches(&node.metadata))
}

/// Returns the reason to wait, if a scheduled run is under way on the node.
pub(super) async fn scheduled_run(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let pods = leaving(client, name).await?;
    let runs = ScheduledRuns::read(client).await?;
    let run = pods.iter().find(|pod| runs.includes(pod) && pod.is_in(PodPhase::Running));
    Ok(run.map(|pod| format!("the scheduled run {} has not ended", pod.key())))
}

/// Evicts the node's pods that are deepest in the stop order. Returns the reason to wait and call
/// again, or `None` once no pod is left to evict.
pub(super) async fn evict_next(
    client: &Client,
    name: &str,
    order: &StopOrder,
) -> Result<Option<String>, Error> {
    let pods = leaving(client, name).await?;
    let deepest = pods.iter().map(|pod| order.depth(pod)).max();

    let mut remaining = None;
    for pod in pods.iter().filter(|pod| Some(order.depth(pod)) == deepest) {
        remaining.get_or_insert_with(|| format!("pod {} is still terminating", pod.key()));
        if pod.is_terminating() {
            continue;
        }
        match evict(client, pod).await {
            Ok(true) => {}
            Ok(false) => {
                remaining = Some(format!(
                    "a disruption budget does not allow the eviction of the pod {}",
                    pod.key()
                ))
            }
            Err(error) => remaining = Some(format!("pod {}: {error}", pod.key())),
        }
    }
    Ok(remaining)
}

/// Returns the node's pods that a controller replaces.
async fn leaving(client: &Client, name: &str) -> Result<Vec<Pod>, Error> {
    let on_node = Query::with_fields(format!("spec.nodeName={name}"));
    let mut pods: Vec<Pod> = objects::list(client, &on_node).await?;
    pods.retain(|pod| {
        let owner = pod.controller().map(|owner| owner.kind.as_str());
        // Nothing replaces a pod without an owner. Those of a DaemonSet, and static pods, whose
        // owner is the Node, belong to this node.
        let is_movable = !matches!(owner, None | Some("DaemonSet" | "Node"));
        !pod.is_terminal() && is_movable
    });
    Ok(pods)
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Json;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_volume_without_a_tie_to_its_node_reaches_another() {
        let rule = json!({"key": "host", "operator": "In", "values": ["a"]});
        let only_a = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}});
        let local = json!({"nodeAffinity": only_a});
        for (spec, host, expected) in
            [(&json!({}), "b", true), (&local, "a", true), (&local, "b", false)]
        {
            let volume = PersistentVolume::from_json(&json!({"spec": spec})).unwrap();
            let node = Node::from_json(&json!({"metadata": {"labels": {"host": host}}})).unwrap();
            assert_eq!(is_reachable(&volume, &node), expected, "{spec} on {host}");
        }
    }
}
