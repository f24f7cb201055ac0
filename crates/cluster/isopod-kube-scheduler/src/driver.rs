//! The loop that connects watches, the planner and requests.

use std::time::Duration;

use isopod_kube_client::{Event, Object, PackedList, Query, Resource, Update, reflect};
use isopod_kube_planner::{POD_GROUP_LABEL, Planner, trim};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::requests::Executor;

/// The most decisions whose requests are under way.
const RUNNING_MAX: usize = 32;
const POD_GROUPS: Resource =
    Resource::fixed("scheduling.x-k8s.io/v1alpha1", "PodGroup", "podgroups", true);
const WATCHED: [Resource; 7] = [
    Resource::NODES,
    Resource::PODS,
    Resource::NAMESPACES,
    Resource::PERSISTENT_VOLUME_CLAIMS,
    Resource::PERSISTENT_VOLUMES,
    Resource::STORAGE_CLASSES,
    Resource::POD_DISRUPTION_BUDGETS,
];

/// Schedules until the future is dropped, which also ends its requests.
pub(crate) async fn drive(executor: &Executor) {
    let mut planner = Planner::new(crate::NAME);
    let (sender, mut updates) = mpsc::unbounded_channel();
    let mut watches = JoinSet::new();
    let mut watch = |resource: Resource| {
        let (sender, kind) = (sender.clone(), resource.kind.clone());
        let sink = move |update: Update<PackedList>| drop(sender.send((kind.clone(), update)));
        watches.spawn(reflect(executor.client.clone(), resource, Query::default(), trim, sink));
    };
    WATCHED.into_iter().for_each(&mut watch);
    let mut unlisted: Vec<_> = WATCHED.into_iter().map(|resource| resource.kind).collect();
    // Most clusters do not define PodGroups, so their watch starts when a pod names one.
    let mut pod_groups = Some(POD_GROUPS);
    let (start, mut running) = (Instant::now(), JoinSet::new());
    let now = || start.elapsed().as_millis() as i64;
    loop {
        let can_run = |running: &JoinSet<_>| unlisted.is_empty() && running.len() < RUNNING_MAX;
        while can_run(&running)
            && let Some(decision) = planner.poll(now())
        {
            running.spawn(executor.clone().carry_out(decision));
        }
        let deadline = planner.next_deadline().filter(|_| can_run(&running));
        let mut arrived = Vec::new();
        tokio::select! {
            _ = updates.recv_many(&mut arrived, 1024) => {}
            Some(finished) = running.join_next() => {
                if let Err((decision, unwritten)) = finished.expect("a request does not panic") {
                    planner.fail(&decision.pod, &decision.uid, &unwritten, now());
                }
            }
            () = sleep_until(start + Duration::from_millis(deadline.unwrap_or_default() as u64)), if deadline.is_some() => {}
        }
        for (kind, update) in arrived {
            let mut watch_groups_of = |object: &Value| {
                let names_group = kind == "Pod" && object.label(POD_GROUP_LABEL).is_some();
                pod_groups.take_if(|_| names_group).map(&mut watch);
            };
            match update {
                Update::Listed(mut list, _) => {
                    list.sort_by_age();
                    planner.observe_list(&kind, list.objects().inspect(watch_groups_of));
                    unlisted.retain(|other| *other != kind);
                }
                Update::Watched(Event::Applied(object)) => {
                    watch_groups_of(&object);
                    planner.observe(object);
                }
                Update::Watched(Event::Deleted(object)) => planner.forget(&kind, object.key()),
                Update::Watched(Event::Bookmark(_)) => {}
            }
        }
    }
}
