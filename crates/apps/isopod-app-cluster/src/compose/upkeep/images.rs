//! Keeps every image of a kept release on two nodes that take pods.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_kube_client::{Client, Key};
use isopod_kube_operations::relocation::probe::{self, Outcome, Probe};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PodSpec, PullPolicy, Secret};
use isopod_transaction::history;

use super::{Round, project_of};
use crate::compose::History;
use crate::compose::placement::{IMAGE_COPY_TIMEOUT, admits, is_usable, lists};
use crate::lifecycle::{Controller, view};

const COPIES: usize = 2;
/// A Node lists only its largest images, so a fetch counts as a copy for this long.
const FETCH_LIFETIME: Duration = Duration::from_secs(6 * 3600);
const RETRY_DELAY: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Copier {
    /// The images of each record, by its `resourceVersion`.
    wanted: BTreeMap<String, Vec<Image>>,
    attempts: Attempts,
    ended_probes: Vec<Key>,
}

struct Image {
    probe: Probe,
    /// A pod that runs it.
    pod: PodSpec,
}

/// The recent fetches, by the node's UID and the image.
#[derive(Default)]
struct Attempts(BTreeMap<(String, String), (Outcome, Instant)>);

impl Copier {
    pub(super) async fn run(&mut self, client: &Client, round: &Round) -> Result<()> {
        probe::sweep(client, &mut self.ended_probes).await?;
        self.attempts.0.retain(|_, (outcome, time)| {
            time.elapsed() < if *outcome == Outcome::Fetched { FETCH_LIFETIME } else { RETRY_DELAY }
        });

        let mut earlier = std::mem::take(&mut self.wanted);
        for record in &round.records {
            let version = &record.metadata.resource_version;
            // A new record is only read in this round. That gives the nodes time to list the images
            // that its release has just pulled.
            let images = match earlier.remove(version) {
                Some(images) => self.copy(client, &images, &round.nodes).await.map(|()| images),
                None => images_of(client, record).await,
            };
            match images {
                Ok(images) => drop(self.wanted.insert(version.clone(), images)),
                Err(error) => {
                    tracing::warn!(record = %record.key(), "cannot copy images: {error:#}")
                }
            }
        }
        Ok(())
    }

    async fn copy(&mut self, client: &Client, images: &[Image], nodes: &[Node]) -> Result<()> {
        for Image { probe, pod } in images {
            let image = probe.image();
            // After a failure, the next node has its turn in the next round.
            let Some(node) = self.attempts.next_node(image, pod, nodes) else { continue };
            let outcome = probe.run(client, node.name(), IMAGE_COPY_TIMEOUT).await?;
            match &outcome {
                Outcome::Fetched => {
                    tracing::info!(image, node = node.name(), "a node keeps a copy of an image")
                }
                Outcome::Failed(cause) | Outcome::NotAdmitted(cause) => {
                    tracing::warn!(
                        image,
                        node = node.name(),
                        "an image lacks a second copy: {cause}"
                    );
                }
            }
            self.attempts.0.insert((node.uid().into(), image.into()), (outcome, Instant::now()));
        }
        Ok(())
    }
}

impl Attempts {
    /// Returns the node that is to fetch an image, if too few have it. A node on which `pod` may
    /// run is preferred.
    fn next_node<'a>(&self, image: &str, pod: &PodSpec, nodes: &'a [Node]) -> Option<&'a Node> {
        let outcome = |node: &Node| self.0.get(&(node.uid().into(), image.into())).map(|it| &it.0);
        let has_it = |node: &&Node| lists(node, image) || outcome(node) == Some(&Outcome::Fetched);
        let (holders, others): (Vec<_>, Vec<_>) =
            nodes.iter().filter(|it| is_usable(it)).partition(has_it);
        if holders.len() >= COPIES {
            return None;
        }
        others
            .into_iter()
            .filter(|node| outcome(node).is_none())
            .min_by_key(|node| !admits(pod, node))
    }
}

/// Returns the images of the releases that run or can be returned to, the newest first.
async fn images_of(client: &Client, record: &Secret) -> Result<Vec<Image>> {
    let stored = History::read(client, &project_of(record)).await?;
    let mut seen = BTreeSet::new();
    let mut images = Vec::new();
    for release in stored.application.releases.iter().rev().filter(|it| history::is_usable(it)) {
        for service in stored.model(release.number)?.values() {
            let controller: Controller = view(service.controller());
            let pod = controller.pod();
            for container in pod.init_containers.iter().chain(&pod.containers) {
                let may_fetch = container.image_pull_policy != Some(PullPolicy::Never);
                if may_fetch && seen.insert(container.image.clone()) {
                    // The server acts with all rights, so a record chooses nothing but the image.
                    let probe = Probe::of_image(record.namespace(), &container.image);
                    images.push(Image { probe, pod: pod.clone() });
                }
            }
        }
    }
    Ok(images)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_copies_on_nodes_that_take_pods_count() {
        let digest = format!("sha256:{}", "0".repeat(64));
        let names =
            ["docker.io/library/web:id-1".to_owned(), format!("docker.io/library/db@{digest}")];
        let pinned = format!("db:17@{digest}");

        for (image, states, expected) in [
            ("web:id-1", ["has", "has", ""], None),
            (&pinned, ["has", "", "has"], None),
            ("web:id-2", ["has", "has", ""], Some("0")),
            ("web:id-1", ["has", "", ""], Some("1")),
            ("web:id-1", ["has cordoned", "has", ""], Some("2")),
            ("web:id-1", ["has lost", "has", ""], Some("2")),
            ("web:id-1", ["has", "failed", ""], Some("2")),
            ("web:id-1", ["has", "fetched", ""], None),
        ] {
            let mut attempts = Attempts::default();
            let mut nodes = Vec::<Node>::new();
            for (index, state) in states.into_iter().enumerate() {
                let ready = if state.contains("lost") { "Unknown" } else { "True" };
                let images = Vec::from_iter(state.contains("has").then(|| json!({"names": names})));
                nodes.push(view(&json!({"metadata": {"uid": index.to_string()},
                    "spec": {"unschedulable": state.contains("cordoned")},
                    "status": {"images": images, "conditions": [{"type": "Ready", "status": ready}]}})));

                let outcome = match state {
                    "fetched" => Outcome::Fetched,
                    "failed" => Outcome::Failed(String::new()),
                    _ => continue,
                };
                attempts.0.insert((index.to_string(), image.into()), (outcome, Instant::now()));
            }
            let next = attempts.next_node(image, &PodSpec::default(), &nodes);
            assert_eq!(next.map(Meta::uid), expected, "{image} {states:?}");
        }
    }
}
