//! The loop that connects watches, the planner and requests.

use std::time::Duration;

use isopod_kube_client::{Event, Object, Resource, Update, reflect_unmanaged};
use isopod_kube_planner::{Observed, Planner};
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
const WATCHED: [Resource; 10] = [
    Resource::NODES,
    Resource::PODS,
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

/// Schedules until the future is dropped, which also ends its requests.
pub(crate) async fn drive(executor: &Executor, metrics: &Metrics) {
    let mut planner = Planner::new(crate::NAME);
    let (sender, mut updates) = mpsc::unbounded_channel();
    let mut watches = JoinSet::new();
    let mut watch = |resource: Resource| {
        let sender = sender.clone();
        let kind = resource.kind.clone();
        let sink = move |update: Update<List>| drop(sender.send((kind.clone(), update)));
        watches.spawn(reflect_unmanaged(executor.client.clone(), resource, sink));
    };
    WATCHED.into_iter().for_each(&mut watch);
    let mut unlisted: Vec<_> = WATCHED.into_iter().map(|resource| resource.kind).collect();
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
            let requests = executor.clone().carry_out(decision).instrument(span);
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

        for (kind, update) in arrived {
            let mut watch_groups_of = |object: &Observed| {
                pod_groups.take_if(|_| object.names_pod_group()).map(&mut watch);
            };
            match update {
                Update::Listed(List(mut objects), _) => {
                    if kind == Resource::PODS.kind {
                        metrics.forget(None);
                    }
                    objects.sort_by_key(Observed::pod_created);
                    planner.replace(&kind, objects.into_iter().inspect(watch_groups_of));
                    unlisted.retain(|other| *other != kind);
                }
                Update::Watched(Event::Applied(object)) => {
                    let object = Observed::decode(&object);
                    watch_groups_of(&object);
                    planner.apply(object);
                }
                Update::Watched(Event::Deleted(object)) => {
                    if kind == Resource::PODS.kind {
                        metrics.forget(Some(&object.key()));
                    }
                    planner.forget(&kind, object.key());
                }
                Update::Watched(Event::Bookmark(_)) => {}
            }
        }
    }
}
