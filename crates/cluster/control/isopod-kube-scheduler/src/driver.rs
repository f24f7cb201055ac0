//! The loop that connects watches, the planner and requests.

use std::time::Duration;

use isopod_kube_client::{
    Decoded, Event, Key, Object, Resource, SharedReflector, SharedUpdate, Update, reflect_unmanaged,
};
use isopod_kube_planner::{Observed, Planner, WatchedPod};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;

use crate::Metrics;
use crate::requests::{Executor, Failed};

/// The most decisions whose requests are under way.
const RUNNING_MAX: usize = 32;
const POD_GROUPS: Resource =
    Resource::fixed("scheduling.x-k8s.io/v1alpha1", "PodGroup", "podgroups", true);
const STORAGE_CAPACITIES: Resource =
    Resource::fixed("storage.k8s.io/v1", "CSIStorageCapacity", "csistoragecapacities", true);
const DEVICE_CLASSES: Resource =
    Resource::fixed("resource.k8s.io/v1", "DeviceClass", "deviceclasses", false);
/// The resources besides pods that must be listed before the first decision.
const WATCHED: [Resource; 9] = [
    Resource::NODES,
    Resource::NAMESPACES,
    Resource::PERSISTENT_VOLUME_CLAIMS,
    Resource::PERSISTENT_VOLUMES,
    Resource::STORAGE_CLASSES,
    Resource::CSI_NODES,
    Resource::CSI_DRIVERS,
    STORAGE_CAPACITIES,
    Resource::POD_DISRUPTION_BUDGETS,
];

/// A list whose objects are decoded page by page, since parsed JSON takes ten times the memory.
#[derive(Default)]
struct List(Vec<Observed>);

impl Extend<Value> for List {
    fn extend<I: IntoIterator<Item = Value>>(&mut self, objects: I) {
        self.0.extend(objects.into_iter().map(|object| Observed::decode(&object)));
    }
}

/// The decoded news of one resource.
enum Change {
    Listed(Vec<Observed>),
    Applied(Observed),
    Deleted(Key),
}

impl Change {
    fn of_json(update: Update<List>) -> Option<Self> {
        Some(match update {
            Update::Listed(List(objects), _) => Self::Listed(objects),
            Update::Watched(Event::Applied(object)) => Self::Applied(Observed::decode(&object)),
            Update::Watched(Event::Deleted(object)) => Self::Deleted(object.key()),
            Update::Watched(Event::Bookmark(_)) => return None,
        })
    }

    fn of_pods(update: SharedUpdate<WatchedPod>) -> Self {
        let observe = |pod: Decoded<WatchedPod>| {
            pod.map_or_else(|json| Observed::decode(&json), Observed::of_pod)
        };
        match update {
            SharedUpdate::Listed(pods, _) => Self::Listed(pods.into_iter().map(observe).collect()),
            SharedUpdate::Applied(pod) => Self::Applied(observe(pod)),
            SharedUpdate::Deleted(pod) => Self::Deleted(observe(pod).key().clone()),
        }
    }
}

/// Schedules until the future is dropped, which also ends its requests.
pub(crate) async fn drive(
    executor: &Executor,
    pods: &SharedReflector<WatchedPod>,
    metrics: &Metrics,
) {
    let mut planner = Planner::new(crate::NAME);
    let (sender, mut updates) = mpsc::unbounded_channel();
    let _subscription = pods.subscribe({
        let sender = sender.clone();
        move |update| drop(sender.send((Resource::PODS.kind, Change::of_pods(update))))
    });
    let mut watches = JoinSet::new();
    let mut watch = |resource: Resource| {
        let sender = sender.clone();
        let kind = resource.kind.clone();
        let send = move |change| drop(sender.send((kind.clone(), change)));
        let sink = move |update| Change::of_json(update).into_iter().for_each(&send);
        watches.spawn(reflect_unmanaged(executor.client.clone(), resource, sink));
    };
    WATCHED.into_iter().for_each(&mut watch);
    // These only improve a message, so nothing waits for their list.
    watch(DEVICE_CLASSES);
    let mut unlisted: Vec<_> = WATCHED.into_iter().map(|resource| resource.kind).collect();
    unlisted.push(Resource::PODS.kind);
    // Most clusters do not define PodGroups, so their watch starts when a pod names one.
    let mut pod_groups = Some(POD_GROUPS);

    let mut running = JoinSet::new();
    let start = Instant::now();
    let now = || start.elapsed().as_millis() as i64;
    loop {
        let can_run = |running: &JoinSet<_>| unlisted.is_empty() && running.len() < RUNNING_MAX;
        while can_run(&running) {
            let started = Instant::now();
            let Some(decision) = planner.poll(now()) else { break };
            let attempt = metrics.begin(&decision, started);
            let span = tracing::warn_span!("schedule", pod = %decision.pod);
            let expected_node = planner.expected_node(&decision.pod).map(str::to_owned);
            let requests = executor.clone().carry_out(decision, expected_node).instrument(span);
            running.spawn(async move { (attempt, requests.await) });
        }

        let deadline = planner.next_deadline().filter(|_| can_run(&running));
        let mut arrived = Vec::new();
        tokio::select! {
            _ = updates.recv_many(&mut arrived, 1024) => {}
            Some(finished) = running.join_next() => {
                let (attempt, outcome) = finished.expect("a request does not panic");
                metrics.end(&attempt, outcome.is_ok());
                if let Err(Failed { decision, unwritten }) = outcome {
                    planner.fail(&decision.pod, &decision.uid, &unwritten, now());
                }
            }
            () = sleep_until(start + Duration::from_millis(deadline.unwrap_or_default() as u64)), if deadline.is_some() => {}
        }

        for (kind, change) in arrived {
            let mut watch_groups_of = |object: &Observed| {
                pod_groups.take_if(|_| object.names_pod_group()).map(&mut watch);
            };
            match change {
                Change::Listed(mut objects) => {
                    if kind == Resource::PODS.kind {
                        metrics.forget(None);
                    }
                    objects.sort_by_cached_key(Observed::pod_created);
                    planner.replace(&kind, objects.into_iter().inspect(watch_groups_of));
                    unlisted.retain(|other| *other != kind);
                }
                Change::Applied(object) => {
                    watch_groups_of(&object);
                    planner.apply(object);
                }
                Change::Deleted(key) => {
                    if kind == Resource::PODS.kind {
                        metrics.forget(Some(&key));
                    }
                    planner.forget(&kind, key);
                }
            }
        }
    }
}
