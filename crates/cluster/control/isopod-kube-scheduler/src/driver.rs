//! The loop that connects watches, the planner and requests.

use std::borrow::Cow;
use std::time::Duration;

use isopod_kube_client::{
    Client, Decoded, Event, Key, Object, Resource, SharedReflector, SharedUpdate, Update,
    reflect_unmanaged,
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
/// The most changes that the planner takes before it is polled again.
const BATCH_MAX: usize = 1024;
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

/// A decoded update from the watch of one resource.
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

    fn names_pod_group(&self) -> bool {
        match self {
            Self::Listed(objects) => objects.iter().any(Observed::names_pod_group),
            Self::Applied(object) => object.names_pod_group(),
            Self::Deleted(_) => false,
        }
    }
}

/// The watches of everything but pods. They end when this is dropped.
struct Watches {
    client: Client,
    /// Receives each change with its kind.
    sender: mpsc::UnboundedSender<(Cow<'static, str>, Change)>,
    tasks: JoinSet<()>,
    has_pod_groups: bool,
}

impl Watches {
    /// Starts the watches that every cluster needs.
    fn new(client: Client, sender: mpsc::UnboundedSender<(Cow<'static, str>, Change)>) -> Self {
        let mut watches = Self { client, sender, tasks: JoinSet::new(), has_pod_groups: false };
        for resource in WATCHED {
            watches.start(resource);
        }
        // These only improve a message, so nothing waits for their list.
        watches.start(DEVICE_CLASSES);
        watches
    }

    /// Starts the watch of PodGroups once a pod names one. Most clusters do not define them.
    fn start_on_demand(&mut self, change: &Change) {
        if !self.has_pod_groups && change.names_pod_group() {
            self.start(POD_GROUPS);
            self.has_pod_groups = true;
        }
    }

    fn start(&mut self, resource: Resource) {
        let sender = self.sender.clone();
        let kind = resource.kind.clone();
        let sink = move |update: Update<List>| {
            if let Some(change) = Change::of_json(update) {
                // The receiver is gone only when the scheduler stops.
                drop(sender.send((kind.clone(), change)));
            }
        };
        self.tasks.spawn(reflect_unmanaged(self.client.clone(), resource, sink));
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
    let mut watches = Watches::new(executor.client.clone(), sender);
    // The kinds whose first list has not arrived. No decision is made until all have.
    let mut unlisted: Vec<_> = WATCHED.into_iter().map(|resource| resource.kind).collect();
    unlisted.push(Resource::PODS.kind);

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

        let deadline = if can_run(&running) { planner.next_deadline() } else { None };
        let wake_at = start + Duration::from_millis(deadline.unwrap_or_default() as u64);
        let mut arrived = Vec::new();
        tokio::select! {
            _ = updates.recv_many(&mut arrived, BATCH_MAX) => {}
            Some(finished) = running.join_next() => {
                let (attempt, outcome) = finished.expect("a request does not panic");
                metrics.end(&attempt, outcome.is_ok());
                if let Err(Failed { decision, unwritten }) = outcome {
                    planner.fail(&decision.pod, &decision.uid, &unwritten, now());
                }
            }
            () = sleep_until(wake_at), if deadline.is_some() => {}
        }

        for (kind, change) in arrived {
            watches.start_on_demand(&change);
            if matches!(change, Change::Listed(_)) {
                unlisted.retain(|other| *other != kind);
            }
            apply(&mut planner, metrics, &kind, change);
        }
    }
}

/// Passes a change to the planner, and has the metrics forget the pods that may be gone.
fn apply(planner: &mut Planner, metrics: &Metrics, kind: &str, change: Change) {
    let is_pod = Resource::PODS.kind == kind;
    match change {
        Change::Listed(mut objects) => {
            if is_pod {
                metrics.forget(None);
            }
            // The planner queues pending pods in this order, so the oldest goes first.
            objects.sort_by_cached_key(Observed::pod_created);
            planner.replace(kind, objects);
        }
        Change::Applied(object) => planner.apply(object),
        Change::Deleted(key) => {
            if is_pod {
                metrics.forget(Some(&key));
            }
            planner.forget(kind, key);
        }
    }
}
