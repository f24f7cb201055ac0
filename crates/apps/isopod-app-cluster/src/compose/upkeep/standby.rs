//! Has the standby of replicated volumes fetch the images that it would run after a failover, and
//! records it if the standby lacks one of those, or the room for the pods. It then names a replacement.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::admits;
use isopod_kube_operations::relocation::probe::{Outcome, Probe};
use isopod_kube_operations::relocation::room::Room;
use isopod_kube_replicas::{Error, Group};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{self, Node, PersistentVolumeClaim, PodPhase, PullPolicy};
use isopod_kube_types::lean::Pod;

use super::Round;
use crate::compose::placement::{IMAGE_COPY_TIMEOUT, is_usable, lists};

/// A Node lists only its largest images, so a fetch is not repeated for this long.
const REPEAT_AFTER: Duration = Duration::from_secs(1800);
const RETRY_DELAY: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Prefetcher {
    /// The recent fetches, by the node's UID and the image.
    attempts: BTreeMap<(String, String), (Outcome, Instant)>,
}

impl Prefetcher {
    pub(super) async fn run(&mut self, client: &Client, round: &Round) -> Result<()> {
        self.attempts.retain(|_, (outcome, time)| {
            let has_failed = matches!(outcome, Outcome::Failed(_));
            time.elapsed() < if has_failed { RETRY_DELAY } else { REPEAT_AFTER }
        });
        for group in Group::list(client).await? {
            let standby = round.nodes.iter().find(|node| node.name() == group.standby());
            let Some(standby) = standby.filter(|node| is_usable(node)) else { continue };

            let pods = pods_of(client, &group).await?;
            let obstacle = self.obstacle(client, standby, &pods).await?;
            let mut replacement = None;
            if obstacle.is_some() {
                let spares = round.nodes.iter().filter(|node| group.is_spare(node));
                replacement = self.first_fit(client, spares.collect(), &pods).await?;
            }

            match group.set_standby_obstacle(client, obstacle, replacement).await {
                // The next round sees the changed record.
                Err(Error::Api(error)) if error.is_conflict() => {}
                recorded => recorded?,
            }
        }
        Ok(())
    }

    /// Describes why a node could not start the pods that it admits.
    async fn obstacle(
        &mut self,
        client: &Client,
        node: &Node,
        pods: &[Pod],
    ) -> Result<Option<String>> {
        let on_node = Query::with_fields(format!("spec.nodeName={}", node.name()));
        let present: Vec<Pod> = objects::list(client, &on_node).await?;
        let missing_image = self.fetch_images(client, node, pods).await?;
        Ok(lack_of_room(node, &present, pods).or(missing_image))
    }

    /// Returns the name of the first node that could start all of the pods.
    async fn first_fit(
        &mut self,
        client: &Client,
        nodes: Vec<&Node>,
        pods: &[Pod],
    ) -> Result<Option<String>> {
        for node in nodes {
            let admits_all = pods.iter().all(|pod| admits(node, pod));
            if admits_all && self.obstacle(client, node, pods).await?.is_none() {
                return Ok(Some(node.name().to_owned()));
            }
        }
        Ok(None)
    }

    /// Makes the standby fetch the pods' images, and describes the first that it cannot get.
    async fn fetch_images(
        &mut self,
        client: &Client,
        standby: &Node,
        pods: &[Pod],
    ) -> Result<Option<String>> {
        let Some(namespace) = pods.first().map(Meta::namespace) else { return Ok(None) };
        let node = standby.name();

        let mut obstacle = None;
        for image in images_of(client, pods).await?.into_iter().filter(|it| !lists(standby, it)) {
            let attempt = (standby.uid().to_owned(), image.clone());
            if !self.attempts.contains_key(&attempt) {
                let probe = Probe::of_image(namespace, &image);
                let outcome = probe.run(client, node, IMAGE_COPY_TIMEOUT).await?;
                if let Outcome::Failed(cause) | Outcome::NotAdmitted(cause) = &outcome {
                    tracing::warn!(image, node, "a standby lacks an image: {cause}");
                }
                self.attempts.insert(attempt.clone(), (outcome, Instant::now()));
            }
            if let (Outcome::Failed(cause), _) = &self.attempts[&attempt] {
                obstacle.get_or_insert(format!("{node} cannot get the image {image}: {cause}"));
            }
        }
        Ok(obstacle)
    }
}

/// Describes the first of `pods` that would not fit on the standby beside those that are `present`.
/// A pod whose constraints exclude the node is reported as such by the group.
fn lack_of_room(standby: &Node, present: &[Pod], pods: &[Pod]) -> Option<String> {
    let mut room = Room::new(std::slice::from_ref(standby), present);
    for pod in pods.iter().filter(|pod| admits(standby, pod)) {
        if room.candidates(pod).is_empty() {
            return Some(format!(
                "{} lacks the processors or memory for the pod {}, is at its limit of pods, or has a pod that excludes it",
                standby.name(),
                pod.name()
            ));
        }
        room.reserve(standby.name(), pod);
    }
    None
}

/// Returns the pods that run on a group's primary, and use its volumes.
async fn pods_of(client: &Client, group: &Group) -> Result<Vec<Pod>> {
    let in_namespace = Query::in_namespace(group.namespace());
    let mut claims: Vec<PersistentVolumeClaim> = objects::list(client, &in_namespace).await?;
    claims.retain(|claim| group.has_volume(&claim.spec.volume_name));

    let query = Query { fields: format!("spec.nodeName={}", group.primary()), ..in_namespace };
    let mut pods: Vec<Pod> = objects::list(client, &query).await?;
    pods.retain(|pod| {
        let is_user = pod.claims().any(|used| claims.iter().any(|it| *it.name() == *used.name));
        is_user && pod.is_active() && pod.is_in(PodPhase::Running)
    });
    Ok(pods)
}

async fn images_of(client: &Client, pods: &[Pod]) -> Result<BTreeSet<String>> {
    let mut images = BTreeSet::new();
    for pod in pods {
        // The lean pod lacks the pull policy.
        let Some(pod) = objects::find::<core::Pod>(client, &pod.key()).await? else { continue };
        let containers = pod.spec.init_containers.into_iter().chain(pod.spec.containers);
        let fetchable = containers.filter(|it| it.image_pull_policy != Some(PullPolicy::Never));
        images.extend(fetchable.map(|container| container.image));
    }
    Ok(images)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::lifecycle::view;

    #[test]
    fn the_standby_needs_room_for_all_pods_together() {
        let standby: Node = view(&json!({"metadata": {"name": "b"}, "status": {
            "allocatable": {"memory": "3Gi"}, "conditions": [{"type": "Ready", "status": "True"}]}}));
        let pod = |name: &str, node: &str| -> Pod {
            let container = json!({"resources": {"requests": {"memory": "1Gi"}}});
            view(&json!({"metadata": {"name": name},
                "spec": {"nodeName": node, "containers": [container]}}))
        };
        let pods = [pod("db", "a"), pod("cache", "a")];
        let present = [pod("web", "b"), pod("worker", "b")];

        assert_eq!(lack_of_room(&standby, &present[..1], &pods), None);
        assert!(lack_of_room(&standby, &present, &pods).unwrap().contains("the pod cache"));
    }
}
