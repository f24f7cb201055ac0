//! Spreads the replicas of stateless services again when a node returns or joins.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_kube_client::{Client, Key, Query};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::ImageCheck;
use isopod_kube_operations::relocation::evict;
use isopod_kube_operations::relocation::room::Room;
use isopod_kube_operations::relocation::spread::Spreader;
use isopod_kube_operations::upgrade::Overview;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Meta, core};
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_kube_workload::extension::RUN_ONCE;

use super::{Round, project_of};
use crate::compose::History;
use crate::compose::placement::IMAGE_COPY_TIMEOUT;

#[derive(Default)]
pub(super) struct Balancer(BTreeMap<Key, Spreader>);

/// The end of an attempt to evict a replica.
enum Eviction {
    Done,
    /// The replica has data, and stays on its node.
    Refused,
    /// The service is not quiet, or the API has put the eviction off. A later round tries again.
    Postponed,
}

impl Balancer {
    /// Evicts at most one replica of each service.
    pub(super) async fn run(&mut self, client: &Client, round: &Round) -> Result<()> {
        let pods: Vec<Pod> = objects::list(client, &Query::default()).await?;
        let mut services = BTreeMap::<_, Vec<_>>::new();
        for pod in pods.iter().filter(|pod| is_replica(pod)) {
            let service = Key::new(pod.namespace(), pod.label(WORKLOAD_LABEL).unwrap_or_default());
            services.entry(service).or_default().push(pod);
        }
        self.0.retain(|service, _| services.contains_key(service));

        let room = Room::new(&round.nodes, &pods);
        for (service, replicas) in services {
            let spreader = self.0.entry(service).or_default();
            let Some(pod) = spreader.next(&replicas, &room) else { continue };
            match try_evict(client, pod, &replicas, &room).await {
                Ok(Eviction::Postponed) => continue,
                Ok(Eviction::Done | Eviction::Refused) => {}
                Err(error) => {
                    tracing::warn!(pod = %pod.key(), "a replica stays on its node: {error:#}")
                }
            }
            spreader.mark_tried();
        }
        Ok(())
    }
}

/// Evicts a replica, unless it has data. Fails if the other nodes may not get its images.
async fn try_evict(
    client: &Client,
    pod: &Pod,
    replicas: &[&Pod],
    room: &Room<'_>,
) -> Result<Eviction> {
    if holds_data(&objects::get(client, &pod.key()).await?) {
        return Ok(Eviction::Refused);
    }
    let mut images = ImageCheck::new(client, IMAGE_COPY_TIMEOUT);
    let obstacle = images.obstacle(pod, &room.candidates(pod)).await?;
    if let Some(obstacle) = obstacle.or(images.warnings.pop_first()) {
        anyhow::bail!(obstacle);
    }

    let is_evicted = is_quiet(client, pod, replicas).await? && evict(client, pod).await?;
    if !is_evicted {
        return Ok(Eviction::Postponed);
    }
    tracing::info!(pod = %pod.key(), "evicted a replica from a crowded node");
    Ok(Eviction::Done)
}

fn is_replica(pod: &Pod) -> bool {
    pod.label(PROJECT_LABEL).is_some()
        && pod.controller().is_some_and(|owner| owner.kind == "ReplicaSet")
        && pod.annotation(RUN_ONCE).is_none()
        && !pod.is_terminal()
}

/// Reports whether a pod has a volume that its successor would lack, or that ties it to its node.
fn holds_data(pod: &core::Pod) -> bool {
    pod.spec.volumes.iter().any(|volume| {
        let is_anonymous = volume.empty_dir.as_ref().is_some_and(|it| it.medium.is_empty());
        is_anonymous || volume.persistent_volume_claim.is_some() || volume.host_path.is_some()
    })
}

/// Reports whether all replicas are still ready, and no release or upgrade is judging them.
async fn is_quiet(client: &Client, pod: &Pod, replicas: &[&Pod]) -> Result<bool> {
    let project = project_of(pod);
    let is_releasing = History::read(client, &project).await?.application.transaction.is_some();
    let is_upgrading =
        Overview::fetch(client).await?.upgrade.is_some_and(|it| it.phase.is_active());

    let now: Vec<Pod> = objects::list(client, &project).await?;
    let serves =
        |old: &&Pod| now.iter().any(|it| it.uid() == old.uid() && it.is_active() && it.is_ready());
    Ok(!is_releasing && !is_upgrading && replicas.iter().all(serves))
}
