//! The loop that connects watches, the manager and requests.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_base::times::Timestamp;
use isopod_kube_client::{
    Client, Decoded, Event, Recorder, Resource, SharedReflector, SharedUpdate, Update,
    reflect_unmanaged,
};
use isopod_kube_planner::WatchedPod;
use isopod_kube_reconcile::{
    Answer, Collection, Manager, Millis, Observed, Query, Task, Work, Write,
};
use isopod_kube_types::Kind;
use isopod_kube_types::lean::Pod;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tracing::Instrument;

use crate::Metrics;
use crate::requests::Executor;

/// The most tasks of one controller whose requests are under way.
const WORKERS: NonZeroUsize = NonZeroUsize::new(16).expect("it is not zero");
/// The longest sleep before a deadline, since the clock may be set or the host suspended.
const SLEEP_MAX_MS: Millis = 60_000;

/// A monotonic clock that begins at the wall clock's time.
struct Clock {
    started: Instant,
    start_ms: Millis,
}

impl Clock {
    fn start() -> Self {
        Self { started: Instant::now(), start_ms: wall_time() }
    }

    fn now(&self) -> Millis {
        self.start_ms + self.started.elapsed().as_millis() as Millis
    }

    /// Returns how far the wall clock has been set ahead since the start.
    fn offset(&self) -> Millis {
        wall_time() - self.now()
    }
}

enum Outcome {
    Answers(Vec<(Query, Answer)>),
    Results(Vec<(Write, Answer)>),
}

/// A list whose objects are decoded page by page, since parsed JSON takes ten times the memory.
#[derive(Default)]
struct List(Vec<Observed>);

impl Extend<Value> for List {
    fn extend<I: IntoIterator<Item = Value>>(&mut self, objects: I) {
        self.0.extend(objects.into_iter().map(|object| Observed::decode(&object)));
    }
}

/// A decoded list or watch event of one resource.
enum Change {
    Listed(Vec<Observed>, u64),
    Applied(Observed),
    Deleted(Observed),
}

impl Change {
    fn of_json(update: Update<List>) -> Option<Self> {
        Some(match update {
            Update::Listed(List(objects), revision) => Self::Listed(objects, revision),
            Update::Watched(Event::Applied(object)) => Self::Applied(Observed::decode(&object)),
            Update::Watched(Event::Deleted(object)) => Self::Deleted(Observed::decode(&object)),
            Update::Watched(Event::Bookmark(_)) => return None,
        })
    }

    fn of_pods(update: SharedUpdate<WatchedPod>) -> Self {
        let observe = |pod: Decoded<WatchedPod>| match pod {
            Ok(watched) => Observed::of_pod(watched.pod()),
            Err(json) => Observed::decode(&json),
        };
        match update {
            SharedUpdate::Listed(pods, revision) => {
                Self::Listed(pods.into_iter().map(observe).collect(), revision)
            }
            SharedUpdate::Applied(pod) => Self::Applied(observe(pod)),
            SharedUpdate::Deleted(pod) => Self::Deleted(observe(pod)),
        }
    }
}

/// One watch for each resource. The garbage collector needs them all.
struct Watches<'a> {
    client: Client,
    pods: &'a SharedReflector<WatchedPod>,
    sender: mpsc::UnboundedSender<(Arc<Collection>, Change)>,
    tasks: JoinSet<()>,
    running: BTreeMap<Collection, AbortHandle>,
    /// The built-in resources whose first list is outstanding.
    unlisted: BTreeSet<Collection>,
}

impl<'a> Watches<'a> {
    /// Starts the watches of the resources that a new manager knows.
    fn start(
        client: Client,
        pods: &'a SharedReflector<WatchedPod>,
        sender: mpsc::UnboundedSender<(Arc<Collection>, Change)>,
        manager: &mut Manager,
    ) -> Self {
        let mut watches = Self {
            client,
            pods,
            sender,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            unlisted: BTreeSet::new(),
        };
        watches.follow(manager);
        watches.unlisted = watches.running.keys().cloned().collect();
        // The controllers must not wait for a kind that the server lacks, since its list would
        // never come. The watch of such a kind keeps trying.
        watches.unlisted.retain(|collection| manager.cache().is_served(&collection.kind_name()));
        watches
    }

    /// Starts and stops watches to match the resources that the manager knows.
    fn follow(&mut self, manager: &mut Manager) {
        // Events are left out, as in Kubernetes' garbage collector.
        let wanted: BTreeSet<Collection> = manager
            .cache()
            .collections()
            .filter(|collection| collection.kind_name() != "Event")
            .cloned()
            .collect();
        for (collection, task) in
            self.running.extract_if(.., |collection, _| !wanted.contains(collection))
        {
            task.abort();
            // If only the kind's version has changed, its objects stay until the new watch lists
            // them.
            if manager.cache().collection(&collection.kind_name()).is_none() {
                manager.replace(&collection.kind_name(), Vec::new(), 0);
            }
        }

        // Frees the tasks that have been aborted.
        while self.tasks.try_join_next().is_some() {}
        for collection in wanted {
            if self.running.contains_key(&collection) {
                continue;
            }
            let task = self.spawn(&collection);
            self.running.insert(collection, task);
        }
    }

    /// Starts the task that sends a resource's changes. Those of pods come from the shared watch.
    fn spawn(&mut self, collection: &Collection) -> AbortHandle {
        let sender = self.sender.clone();
        let source = Arc::new(collection.clone());
        // Sending fails only once `drive` has ended, and then nobody needs the change.
        let send = move |change: Change| drop(sender.send((Arc::clone(&source), change)));
        if collection.kind_name() == Pod::KIND {
            let subscription = self.pods.subscribe(move |pods| send(Change::of_pods(pods)));
            return self.tasks.spawn(async move {
                let _subscription = subscription;
                std::future::pending().await
            });
        }

        let Collection { api_version, kind, plural, namespaced } = collection.clone();
        let resource = Resource {
            api_version: api_version.into(),
            kind: kind.into(),
            plural: plural.into(),
            namespaced,
        };
        let sink = move |update| Change::of_json(update).into_iter().for_each(&send);
        self.tasks.spawn(reflect_unmanaged(self.client.clone(), resource, sink))
    }

    /// Passes a change to the manager. A change of a CRD may start or stop watches.
    fn deliver(&mut self, manager: &mut Manager, collection: &Collection, change: Change) {
        match change {
            // The change was queued before its watch was stopped.
            _ if !self.running.contains_key(collection) => {}
            Change::Listed(objects, revision) => {
                manager.replace(&collection.kind_name(), objects, revision);
                self.unlisted.remove(collection);
            }
            Change::Applied(object) => manager.apply(object, false),
            Change::Deleted(object) => manager.apply(object, true),
        }
        if collection.kind == "CustomResourceDefinition" {
            self.follow(manager);
        }
    }
}

/// Runs the controllers until the future is dropped, which also ends its requests.
pub(crate) async fn drive(
    manager: Manager,
    pods: &SharedReflector<WatchedPod>,
    executor: &Arc<Executor>,
    recorder: &Recorder,
    metrics: Option<&Metrics>,
) {
    let mut manager = manager.with_workers(WORKERS);
    let (sender, mut updates) = mpsc::unbounded_channel();
    let mut watches = Watches::start(executor.client.clone(), pods, sender, &mut manager);

    let mut running: JoinSet<(Task, Outcome)> = JoinSet::new();
    let clock = Clock::start();
    let now = || clock.now();
    loop {
        manager.set_clock_offset(clock.offset());
        // A controller that ran before all lists have arrived would take objects for missing.
        let can_run = watches.unlisted.is_empty();
        while can_run && let Some((task, work)) = manager.poll(now()) {
            start_requests(&mut running, executor, recorder, task, work);
        }

        if let Some(metrics) = metrics {
            metrics.record(manager.queue_log().take());
        }

        let deadline = if can_run { manager.next_deadline() } else { None };
        let pause_ms = deadline.map(|time| (time - now()).clamp(1, SLEEP_MAX_MS));
        let pause = Duration::from_millis(pause_ms.unwrap_or_default() as u64);
        tokio::select! {
            Some((collection, update)) = updates.recv() => {
                manager.queue_log().now = now();
                watches.deliver(&mut manager, &collection, update);
                // One run then covers all the changes that have arrived.
                while let Ok((collection, update)) = updates.try_recv() {
                    watches.deliver(&mut manager, &collection, update);
                }
            }
            Some(finished) = running.join_next() => {
                manager.queue_log().now = now();
                match finished.expect("a request does not panic") {
                    (task, Outcome::Answers(answers)) => manager.answer(task, answers),
                    (task, Outcome::Results(results)) => {
                        let events = manager.finish(task.clone(), results, now());
                        record(recorder, &task, events);
                    }
                }
            }
            () = tokio::time::sleep(pause), if deadline.is_some() => {}
        }
    }
}

/// Sends a task's requests in the background. Their outcome comes back through `running`.
fn start_requests(
    running: &mut JoinSet<(Task, Outcome)>,
    executor: &Arc<Executor>,
    recorder: &Recorder,
    task: Task,
    work: Work,
) {
    let lane = executor.lane(task.component());
    let span = task.span();
    match work {
        Work::Queries(queries) => {
            let run = async move { (task, Outcome::Answers(lane.ask(queries).await)) };
            running.spawn(run.instrument(span));
        }
        Work::Writes(writes, events) => {
            record(recorder, &task, events);
            let run = async move { (task, Outcome::Results(lane.write(writes).await)) };
            running.spawn(run.instrument(span));
        }
    }
}

fn record(recorder: &Recorder, task: &Task, events: Vec<isopod_kube_reconcile::Event>) {
    for event in events {
        let kind = if event.is_warning { "Warning" } else { "Normal" };
        recorder.for_component(task.component()).record(
            &event.regarding,
            "",
            kind,
            event.reason,
            &event.message,
        );
    }
}

fn wall_time() -> Millis {
    (Timestamp::now().nanos() / 1_000_000) as Millis
}
