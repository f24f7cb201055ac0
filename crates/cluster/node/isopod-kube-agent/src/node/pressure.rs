//! Periodic housekeeping: log rotation, image collection, storage limits and eviction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use isopod_base::lock;
use isopod_cri::v1;
use isopod_kube_client::{Key, Resource};
use isopod_kube_pods::{ContainerSpec, Pod, Reason, Signal, can_run_on, eviction_victim};
use isopod_kube_types::core::{EventType, PersistentVolume, PersistentVolumeClaim, Volume};
use isopod_kube_types::{Meta, Quantity};
use tokio::time::{Instant, sleep, timeout};

use super::{FileSystem, PROJECT_LABEL, machine, meminfo};
use crate::agent::Agent;
use crate::stats::{self, PodUsage};
use crate::worker::Worker;
use crate::{api, describe, images, logs};

const INTERVAL: Duration = Duration::from_secs(10);
const IMAGE_GC_INTERVAL: Duration = Duration::from_secs(300);
/// A pressure condition stays true this long after its threshold was last crossed.
const TRANSITION_PERIOD: Duration = Duration::from_secs(60);
const EVICTION_GRACE_S: i64 = 1;

/// A threshold that is crossed.
struct Shortage {
    signal: Signal,
    minimum: u64,
    available: u64,
}

impl Shortage {
    fn is_of_disk(&self) -> bool {
        self.signal.condition() == "DiskPressure"
    }
}

/// Runs the housekeeping every [`INTERVAL`], and keeps the node's pressure conditions current.
pub(crate) async fn relieve_pressure(agent: Arc<Agent>) {
    let mut last_crossed = BTreeMap::new();
    let mut collected_at = Instant::now();
    let mut image_directory = None;
    loop {
        if image_directory.is_none() {
            image_directory = stats::image_directory(&agent).await;
        }

        // Unused images go before any pod does.
        let image_fs = || image_directory.as_deref().and_then(FileSystem::at);
        let mut shortages = find_shortages(&agent, image_fs());
        if shortages.iter().any(Shortage::is_of_disk) && remove_unused_images(&agent).await {
            shortages = find_shortages(&agent, image_fs());
        }

        last_crossed
            .extend(shortages.iter().map(|shortage| (shortage.signal.condition(), Instant::now())));
        last_crossed.retain(|_, time| time.elapsed() < TRANSITION_PERIOD);
        let conditions: Vec<_> = last_crossed.keys().copied().collect();
        let earlier = std::mem::replace(&mut *lock(&agent.pressure), conditions.clone());
        if earlier != conditions {
            if conditions.is_empty() {
                tracing::info!("the node's pressure has ended");
            } else {
                tracing::warn!(?conditions, "the node is under pressure");
            }
            agent.node_changed.notify_one();
        }

        if let Some(shortage) = most_urgent(&shortages) {
            evict_one(&agent, shortage).await;
        }
        if collected_at.elapsed() >= IMAGE_GC_INTERVAL {
            collected_at = Instant::now();
            if let Some(disk) = image_fs() {
                collect_images(&agent, disk).await;
            }
        }
        enforce_storage_limits(&agent).await;
        logs::rotate_all(&agent).await;
        sleep(INTERVAL).await;
    }
}

/// Returns the thresholds that are crossed. A signal that cannot be measured causes no eviction.
fn find_shortages(agent: &Agent, images: Option<FileSystem>) -> Vec<Shortage> {
    let node = FileSystem::at(&agent.options.root_directory);
    let crossed = agent.options.eviction_thresholds.iter().filter_map(|threshold| {
        let (available, capacity) = match threshold.signal {
            Signal::Memory => meminfo(["MemAvailable", "MemTotal"]).into(),
            Signal::NodeFs => (node?.available_bytes, node?.capacity_bytes),
            Signal::NodeFsInodes => (node?.inodes_free, node?.inodes),
            Signal::ImageFs => (images?.available_bytes, images?.capacity_bytes),
            Signal::ImageFsInodes => (images?.inodes_free, images?.inodes),
            Signal::Pids => machine::pids()?,
        };
        let minimum = threshold.minimum(capacity);
        (capacity > 0 && available < minimum).then_some(Shortage {
            signal: threshold.signal,
            minimum,
            available,
        })
    });
    crossed.collect()
}

/// Returns the shortage to evict for in this round. Memory comes first, as with the kubelet. The
/// disk comes last, because its shortage lasts while [`is_worth_evicting`] spares every pod.
fn most_urgent(shortages: &[Shortage]) -> Option<&Shortage> {
    shortages.iter().min_by_key(|it| (it.signal != Signal::Memory, it.is_of_disk()))
}

/// Removes all images that may be collected, and returns whether that has freed any space.
async fn remove_unused_images(agent: &Agent) -> bool {
    match images::collect(agent, u64::MAX).await {
        Ok(freed_bytes) => freed_bytes > 0,
        Err(error) => {
            tracing::warn!("cannot collect unused images: {}", describe(&error));
            false
        }
    }
}

/// Returns the containers' usage, or `None` if the runtime fails.
async fn container_stats(agent: &Agent) -> Option<Vec<v1::ContainerStats>> {
    let usage = agent.runtime.container_stats().await.inspect_err(|error| {
        tracing::warn!("cannot read the containers' usage for eviction: {error}");
    });
    usage.ok()
}

/// Removes unused images down to the low threshold, if the disk's usage is above the high one.
async fn collect_images(agent: &Agent, disk: FileSystem) {
    let (high, low) = agent.options.image_gc_percent;
    let used = disk.capacity_bytes.saturating_sub(disk.available_bytes);
    let share = |percent: u8| disk.capacity_bytes / 100 * u64::from(percent);
    if high < 100
        && used > share(high)
        && let Err(error) = images::collect(agent, used.saturating_sub(share(low))).await
    {
        tracing::warn!("cannot collect unused images: {}", describe(&error));
        agent.node_event(EventType::Warning, "ImageGCFailed", &describe(&error));
    }
}

async fn evict_one(agent: &Agent, shortage: &Shortage) {
    let Shortage { signal, minimum, available } = *shortage;
    let resource = signal.resource();
    tracing::warn!(?signal, available, minimum, "an eviction threshold is crossed");
    agent.node_event(
        EventType::Warning,
        "EvictionThresholdMet",
        &format!("Attempting to reclaim {resource}"),
    );

    let containers = match container_stats(agent).await {
        Some(containers) => containers,
        // Every pod would seem to use no memory, and the wrong one would go. The kubelet also waits
        // for the next round.
        None if signal == Signal::Memory => return,
        // Volumes are measured without the runtime, and PIDs are not counted by pod.
        None => Vec::new(),
    };
    let mut usage = Vec::new();
    for worker in agent.all_workers() {
        let Some(pod) = worker.allocation() else { continue };
        let used = match signal {
            Signal::Memory => stats::working_set_bytes(&containers, pod.uid()),
            Signal::Pids => 0,
            Signal::NodeFs | Signal::ImageFs => {
                PodUsage::measure(&worker, &containers).await.total().bytes
            }
            _ => PodUsage::measure(&worker, &containers).await.total().inodes,
        };
        if is_worth_evicting(agent, shortage, &pod, used).await {
            usage.push((pod, used));
        }
    }

    if let Some(worker) = eviction_victim(signal, &usage).and_then(|pod| agent.worker(pod.uid())) {
        let message = format!(
            "The node was low on resource: {resource}. Threshold quantity: {minimum}, available: {available}. "
        );
        stats::operations::count_eviction(signal);
        evict(&worker, message, true).await;
    } else {
        tracing::debug!(?signal, "no pod may be evicted");
    }
}

/// Returns whether a pod may be evicted for a shortage.
///
/// When the disk is short, a pod that could run nowhere else is spared. The node's taint would keep
/// its successor pending, so the eviction would be an outage that lasts until someone frees space.
///
/// The exception is a pod whose own files cause the shortage, since its successor can then start
/// here. A compose project's pod is spared even then, as its container would be without a cluster.
async fn is_worth_evicting(agent: &Agent, shortage: &Shortage, pod: &Pod, used: u64) -> bool {
    if !shortage.is_of_disk() {
        return true;
    }
    // An agent without peers has joined a cluster that is not isopod's, and evicts like a kubelet.
    let Some(peers) = &agent.peers else { return true };
    let causes_shortage = used >= shortage.minimum - shortage.available;
    if causes_shortage && pod.label(PROJECT_LABEL).is_none() {
        return true;
    }

    let volumes = match timeout(INTERVAL, persistent_volumes(agent, pod)).await {
        Ok(Ok(volumes)) => volumes,
        // Without the API, nothing would replace the pod either.
        Ok(Err(error)) => {
            tracing::debug!(pod = pod.describe(), "cannot read the pod's volumes: {error}");
            return false;
        }
        Err(_) => {
            tracing::debug!(pod = pod.describe(), "reading the pod's volumes has timed out");
            return false;
        }
    };
    let nodes = peers.nodes().await;
    let mut others = nodes.iter().filter(|node| node.name() != agent.options.node_name);
    others.any(|node| can_run_on(pod, &volumes, node))
}

/// Returns the volumes that a pod's successor would need. An ephemeral one goes with the pod.
async fn persistent_volumes(agent: &Agent, pod: &Pod) -> Result<Vec<PersistentVolume>, api::Error> {
    let mut volumes = Vec::new();
    for source in pod.spec().volumes.iter().filter_map(|it| it.persistent_volume_claim.as_ref()) {
        let key = Key::new(pod.namespace(), &source.claim_name);
        let claim: PersistentVolumeClaim =
            api::get(&agent.client, &Resource::PERSISTENT_VOLUME_CLAIMS, &key).await?;

        let key = Key::new("", &claim.spec.volume_name);
        volumes.push(api::get(&agent.client, &Resource::PERSISTENT_VOLUMES, &key).await?);
    }
    Ok(volumes)
}

async fn evict(worker: &Worker, message: String, disrupted: bool) {
    worker.warning("", "Evicted", &message);
    let evicted = worker.evict(Reason::new("Evicted", message), EVICTION_GRACE_S, disrupted);
    if timeout(INTERVAL * 3, evicted).await.is_err() {
        tracing::warn!(parent: &worker.span, "the evicted pod has not stopped yet");
    }
}

/// Evicts pods that exceed an `ephemeral-storage` limit or an emptyDir's `sizeLimit`.
async fn enforce_storage_limits(agent: &Agent) {
    let has_limit = |pod: &Pod| {
        pod.containers().any(|(_, spec)| storage_limit(spec).is_some())
            || pod.spec().volumes.iter().any(|volume| size_limit(volume).is_some())
    };
    let mut workers = agent.all_workers();
    workers.retain(|worker| {
        worker.allocation().is_some_and(|pod| !pod.is_critical() && has_limit(&pod))
    });
    if workers.is_empty() {
        return;
    }

    // Usage that is unknown counts as none, which exceeds no limit.
    let containers = container_stats(agent).await.unwrap_or_default();
    for worker in workers {
        if let Some(message) = excess(&worker.pod(), &PodUsage::measure(&worker, &containers).await)
        {
            evict(&worker, message, false).await;
        }
    }
}

fn storage_limit(container: &ContainerSpec) -> Option<Quantity> {
    container.resources.limits.get("ephemeral-storage").copied().filter(|limit| limit.units() >= 0)
}

/// Returns the `sizeLimit` of an emptyDir on disk. A tmpfs enforces its size by itself.
fn size_limit(volume: &Volume) -> Option<Quantity> {
    let on_disk = volume.empty_dir.as_ref().filter(|source| source.medium.is_empty())?;
    on_disk.size_limit.filter(|limit| limit.units() > 0)
}

/// Returns the message for the first limit that a pod exceeds.
fn excess(pod: &Pod, usage: &PodUsage) -> Option<String> {
    for volume in &pod.spec().volumes {
        let name = &volume.name;
        let used = usage.volumes.get(name).map_or(0, |usage| usage.bytes);
        if let Some(limit) = size_limit(volume).filter(|limit| i128::from(used) > limit.units()) {
            return Some(format!(
                "Usage of EmptyDir volume {name:?} exceeds the limit \"{limit}\". "
            ));
        }
    }

    for (_, spec) in pod.containers() {
        let name = &spec.name;
        let used = usage.containers.get(name).map_or(0, |usage| usage.bytes);
        if let Some(limit) = storage_limit(spec).filter(|limit| i128::from(used) > limit.units()) {
            return Some(format!(
                "Container {name} exceeded its local ephemeral storage limit \"{limit}\". "
            ));
        }
    }

    let limit = pod.limits().remove("ephemeral-storage")?;
    (usage.total().bytes > limit.unsigned_abs()).then(|| {
        format!("Pod ephemeral local storage usage exceeds the total limit of containers {limit}. ")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_does_not_hide_another_shortage() {
        for (signals, expected) in [
            ([Signal::NodeFs, Signal::Memory], Signal::Memory),
            ([Signal::NodeFs, Signal::Pids], Signal::Pids),
            ([Signal::Pids, Signal::Memory], Signal::Memory),
        ] {
            let shortages = signals.map(|signal| Shortage { signal, minimum: 1, available: 0 });
            assert_eq!(most_urgent(&shortages).map(|it| it.signal), Some(expected));
        }
    }
}
