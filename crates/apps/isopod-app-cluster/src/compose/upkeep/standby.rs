//! Has the standby of replicated volumes fetch the images that it would run after a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::probe::{Outcome, Probe};
use isopod_kube_replicas::Group;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Pod, PodPhase, PullPolicy};

use super::{Round, images};
use crate::compose::placement::{IMAGE_COPY_TIMEOUT, is_usable};
use crate::lifecycle::claim_name;

/// A Node lists only its largest images, so a fetch is not repeated for this long.
const REPEAT_AFTER: Duration = Duration::from_secs(1800);

#[derive(Default)]
pub(super) struct Prefetcher {
    /// The recent fetches, by the node's UID and the image.
    attempts: BTreeMap<(String, String), Instant>,
}

impl Prefetcher {
    pub(super) async fn run(&mut self, client: &Client, round: &Round) -> Result<()> {
        self.attempts.retain(|_, time| time.elapsed() < REPEAT_AFTER);
        for group in Group::list(client).await? {
            let standby = round.nodes.iter().find(|node| node.name() == group.standby());
            let Some(standby) = standby.filter(|node| is_usable(node)) else { continue };

            for image in images_of(client, &group).await? {
                let attempt = (standby.uid().to_owned(), image.clone());
                if images::lists(standby, &image) || self.attempts.contains_key(&attempt) {
                    continue;
                }
                let probe = Probe::of_image(group.namespace(), &image);
                let outcome = probe.run(client, standby.name(), IMAGE_COPY_TIMEOUT).await?;
                if let Outcome::Failed(cause) | Outcome::NotAdmitted(cause) = outcome {
                    tracing::warn!(
                        image,
                        node = standby.name(),
                        "a standby lacks an image: {cause}"
                    );
                }
                self.attempts.insert(attempt, Instant::now());
            }
        }
        Ok(())
    }
}

/// Returns the images of the pods with claims that run on a group's primary.
async fn images_of(client: &Client, group: &Group) -> Result<BTreeSet<String>> {
    let fields = format!("spec.nodeName={}", group.primary());
    let query = Query { fields, ..Query::in_namespace(group.namespace()) };
    let mut pods: Vec<Pod> = objects::list(client, &query).await?;
    pods.retain(|pod| {
        let has_claim = pod.spec.volumes.iter().any(|volume| claim_name(volume).is_some());
        has_claim && pod.status.phase == Some(PodPhase::Running)
    });

    let containers =
        pods.iter().flat_map(|it| it.spec.init_containers.iter().chain(&it.spec.containers));
    let fetchable = containers.filter(|it| it.image_pull_policy != Some(PullPolicy::Never));
    Ok(fetchable.map(|container| container.image.clone()).collect())
}
