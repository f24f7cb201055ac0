//! Decides which reconciler runs when: the queue, timers, back-off and write barriers.
//!
//! After a run has written, its task waits until the cache holds those writes. So no reconciler
//! acts twice on the same observation, however far the cache lags.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use isopod_base::Backoff;
use isopod_kube_schema::Object as _;
use isopod_kube_types::Json;
use isopod_kube_types::meta::DeleteOptions;
use serde_json::Value;

use crate::action::{Answer, Event, Failure, Query, Verb, Write};
use crate::change::Change;
use crate::object::{Data, Observed};
use crate::plan::Plan;
use crate::queue_log::QueueLog;
use crate::{CONTROLLERS, Cache, HelmOptions, Key, Limits, Millis, SECOND, Settings};

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// The time that a write with an unknown outcome gets to appear in the cache.
const UNKNOWN_OUTCOME_DELAY: Millis = 2 * SECOND;
/// A barrier ends after this time, in case the store went back to an older revision.
const BARRIER_MAX: Millis = 300 * SECOND;
/// A change of the wall clock from this size on makes the waiting tasks run again.
const CLOCK_STEP_MIN: Millis = SECOND;

/// One controller's work on one object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Task {
    controller: usize,
    /// The object.
    pub key: Key,
}

impl Task {
    /// Returns the controller's name, which is the component in its Events.
    pub fn component(&self) -> &'static str {
        CONTROLLERS[self.controller].name()
    }

    /// Returns the span for everything that is logged on this task's behalf.
    pub fn span(&self) -> tracing::Span {
        let Key { kind, namespace, name } = &self.key;
        tracing::warn_span!("reconcile", controller = self.component(), kind, namespace, name)
    }
}

/// The requests of one run. The task does not run again until the driver reports on them.
#[derive(Debug)]
pub enum Work {
    /// Questions for [`Manager::answer`].
    Queries(Vec<Query>),
    /// Writes for [`Manager::finish`], in order, and Events to record.
    Writes(Vec<Write>, Vec<Event>),
}

/// A write that the cache must show before its task runs again.
#[derive(Debug)]
enum Barrier {
    /// A write that gave an object of this kind this revision.
    Revision(String, u64),
    /// A deletion, whose answer need not have a revision, of the object with this UID.
    Deletion(Key, String),
}

/// The scheduling state of a task.
#[derive(Debug, Default)]
struct State {
    is_queued: bool,
    queued_at: Millis,
    /// Whether the driver has yet to report on the task's requests.
    is_running: bool,
    /// Whether something changed that the last run has not seen.
    is_dirty: bool,
    timer: Option<Millis>,
    /// The earliest time of the next run, even if something changes.
    not_before: Millis,
    barriers: Vec<Barrier>,
    /// The time at which the barriers expire.
    barriers_end: Millis,
    /// The number of consecutive runs in which a write failed.
    failures: u32,
    last_failure: Option<(Verb, Failure)>,
    answers: Vec<(Query, Answer)>,
    memory: Option<Memory>,
}

/// The state of a stateful controller about one object.
#[derive(Debug)]
struct Memory {
    /// The object's UID. A successor of the same name starts afresh.
    uid: String,
    state: Box<dyn Data>,
}

/// One controller's share of the work, which keeps a stalled one from delaying the others.
#[derive(Debug, Default)]
struct Workers {
    /// The tasks whose requests are under way.
    busy: usize,
    /// The queued tasks whose turn came while all workers were busy.
    waiting: VecDeque<Task>,
}

/// All controllers as one state machine. A driver feeds it changes and executes its work.
#[derive(Debug)]
pub struct Manager {
    settings: Settings,
    limits: Limits,
    helm: Option<HelmOptions>,
    cache: Cache,
    /// The revision that the cache has reached, by kind.
    revisions: HashMap<String, u64>,
    tasks: HashMap<Task, State>,
    queue: VecDeque<Task>,
    /// The workers of each controller.
    workers: Vec<Workers>,
    workers_max: usize,
    timers: BTreeSet<(Millis, Task)>,
    /// The tasks that wait for a barrier.
    blocked: BTreeSet<Task>,
    queue_log: QueueLog,
    clock_offset: Millis,
}

impl Manager {
    /// Returns a manager with an empty cache. Fill that before the first [`Self::poll`].
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            limits: Limits::default(),
            helm: None,
            cache: Cache::default(),
            revisions: HashMap::new(),
            tasks: HashMap::new(),
            queue: VecDeque::new(),
            workers: CONTROLLERS.iter().map(|_| Workers::default()).collect(),
            workers_max: usize::MAX,
            timers: BTreeSet::new(),
            blocked: BTreeSet::new(),
            queue_log: QueueLog::default(),
            clock_offset: 0,
        }
    }

    /// Limits the tasks of each controller that have unfinished [`Work`]. By default there is no
    /// limit.
    #[must_use]
    pub fn with_workers(self, count: std::num::NonZeroUsize) -> Self {
        Self { workers_max: count.get(), ..self }
    }

    /// Replaces the default limits.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Turns the Helm controller on or off. By default it is off.
    #[must_use]
    pub fn with_helm(self, helm: Option<HelmOptions>) -> Self {
        Self { helm, ..self }
    }

    /// Returns the log of the queue, for metrics.
    pub fn queue_log(&mut self) -> &mut QueueLog {
        &mut self.queue_log
    }

    /// Reports the wall clock's lead over the times that the driver passes, which are then those of
    /// a monotonic clock. A step of the wall clock moves schedules, but no timeout or back-off.
    pub fn set_clock_offset(&mut self, offset: Millis) {
        let step = offset - std::mem::replace(&mut self.clock_offset, offset);
        if step.abs() < CLOCK_STEP_MIN {
            return;
        }

        // A timer does not say whether it stands for a date, so each task plans its own again.
        tracing::info!(step_s = step / SECOND, "the wall clock has changed");
        for task in Vec::from_iter(self.timers.iter().map(|(_, task)| task.clone())) {
            self.enqueue(task);
        }
    }

    /// Returns the cache.
    pub fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Takes a watch event. The events of one kind must arrive in order.
    pub fn apply(&mut self, observed: Observed, is_deleted: bool) {
        let key = observed.object.cache_key();
        self.revisions.insert(key.kind.clone(), observed.object.revision());
        self.change(&key, (!is_deleted).then_some(observed));
    }

    /// Takes the result of a list, which replaces all objects of the kind.
    pub fn replace(&mut self, kind: &str, listed: Vec<Observed>, list_revision: u64) {
        self.cache.mark_served(kind);
        let mut unlisted: BTreeSet<Key> =
            self.cache.entries(kind).map(|entry| entry.object.cache_key()).collect();
        for observed in &listed {
            unlisted.remove(&observed.object.cache_key());
        }
        for key in unlisted {
            self.change(&key, None);
        }

        for observed in listed {
            let key = observed.object.cache_key();
            let cached = self.cache.entry(&key.kind, &key.namespace, &key.name);
            if !cached.is_some_and(|cached| cached.equals(&observed)) {
                self.change(&key, Some(observed));
            }
        }
        self.revisions.insert(kind.into(), list_revision);
    }

    /// Runs reconcilers until one has work for the driver, or none is due.
    pub fn poll(&mut self, now: Millis) -> Option<(Task, Work)> {
        self.queue_log.now = now;
        while let Some((_, task)) = self.timers.first().filter(|(time, _)| *time <= now).cloned() {
            self.set_timer(&task, None);
            self.enqueue(task);
        }

        while let Some(task) = self.next_task(now) {
            let state = self.tasks.get_mut(&task).expect("a queued task has a state");
            state.is_queued = false;
            self.queue_log.record(&task, Some(state.queued_at));
            if state.not_before > now {
                let time = state.not_before;
                self.set_timer(&task, Some(time));
            } else if self.is_blocked(&task, now) {
                self.set_timer(&task, Some(self.tasks[&task].barriers_end));
                self.blocked.insert(task);
            } else if let Some(work) = self.run(&task, now) {
                self.workers[task.controller].busy += 1;
                return Some((task, work));
            }
        }
        None
    }

    /// Takes the oldest queued task whose controller has a free worker.
    fn next_task(&mut self, now: Millis) -> Option<Task> {
        let mut free = self.workers.iter_mut().filter(|workers| workers.busy < self.workers_max);
        if let Some(task) = free.find_map(|workers| workers.waiting.pop_front()) {
            return Some(task);
        }

        loop {
            if self.queue.is_empty() {
                self.unblock(now);
            }
            let task = self.queue.pop_front()?;
            let workers = &mut self.workers[task.controller];
            if workers.busy < self.workers_max {
                return Some(task);
            }
            workers.waiting.push_back(task);
        }
    }

    fn release_worker(&mut self, task: &Task) {
        let workers = &mut self.workers[task.controller];
        workers.busy = workers.busy.saturating_sub(1);
    }

    /// Returns the time at which [`Self::poll`] has work even if nothing changes.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.timers.first().map(|(time, _)| *time)
    }

    /// Takes the answers to [`Work::Queries`].
    pub fn answer(&mut self, task: Task, answers: Vec<(Query, Answer)>) {
        self.release_worker(&task);
        let state = self.tasks.entry(task.clone()).or_default();
        state.is_running = false;
        state.answers.extend(answers);

        // `enqueue` marks the task as dirty, but an answer is no change of the cluster.
        let was_dirty = state.is_dirty;
        self.enqueue(task.clone());
        self.tasks.entry(task).or_default().is_dirty = was_dirty;
    }

    /// Takes the results of those [`Work::Writes`] that were attempted. Returns their Events.
    pub fn finish(&mut self, task: Task, results: Vec<(Write, Answer)>, now: Millis) -> Vec<Event> {
        self.release_worker(&task);
        let state = self.tasks.entry(task.clone()).or_default();
        state.is_running = false;
        state.last_failure = None;
        state.barriers_end = now + BARRIER_MAX;

        let mut events = Vec::new();
        let mut delay = None;
        for (write, answer) in results {
            match answer {
                Ok(object) => {
                    state.barriers.extend(barrier(&write, &object));
                    events.extend(fill_message(write.on_success, object.name()));
                }
                Err(failure) => {
                    delay = delay.max(Some(retry_delay(&failure, state.failures)));
                    if !is_lost_race(write.verb, &failure) {
                        events.extend(fill_message(write.on_failure, &failure.message));
                        state.last_failure = Some((write.verb, failure));
                    }
                }
            }
        }

        state.failures = if delay.is_some() { state.failures.saturating_add(1) } else { 0 };
        if let Some(delay) = delay {
            self.back_off(task, delay, now);
        } else if state.is_dirty || !state.barriers.is_empty() {
            self.enqueue(task);
        } else {
            self.forget_if_idle(&task);
        }
        events
    }

    /// Schedules the retry of a task whose write has failed.
    fn back_off(&mut self, task: Task, delay: Millis, now: Millis) {
        let state = self.tasks.entry(task.clone()).or_default();
        // A change may cut a long back-off short, but not the wait for an unknown outcome.
        state.not_before = now + delay.min(UNKNOWN_OUTCOME_DELAY);
        let time = state.timer.map_or(now + delay, |timer| timer.min(now + delay));
        let is_dirty = state.is_dirty;

        self.set_timer(&task, Some(time));
        if is_dirty {
            self.enqueue(task);
        }
    }

    /// Stores an object's new version, or its deletion, and queues the tasks that this affects.
    fn change(&mut self, key: &Key, observed: Option<Observed>) {
        let new = observed.as_ref().map(|observed| observed.object.clone());
        let old = self.cache.replace(key, observed);
        let change = Change { key, old: old.as_deref(), new: new.as_deref() };

        for (index, controller) in CONTROLLERS.iter().enumerate() {
            for key in controller.affected(&self.cache, &change) {
                let object = self.cache.find(&key);
                let applies = object.is_some_and(|own| controller.applies(&self.cache, own));
                let task = Task { controller: index, key };
                // A task with state also runs when its object goes, to drop that state.
                if applies || self.tasks.contains_key(&task) {
                    self.enqueue(task);
                }
            }
        }
    }

    fn enqueue(&mut self, task: Task) {
        let state = self.tasks.entry(task.clone()).or_default();
        state.is_dirty = true;
        if !state.is_queued && !state.is_running {
            state.is_queued = true;
            state.queued_at = self.queue_log.now;
            self.queue_log.record(&task, None);
            self.queue.push_back(task);
        }
    }

    fn set_timer(&mut self, task: &Task, time: Option<Millis>) {
        let Some(state) = self.tasks.get_mut(task) else {
            return;
        };
        if let Some(old) = std::mem::replace(&mut state.timer, time) {
            self.timers.remove(&(old, task.clone()));
        }
        self.timers.extend(time.map(|time| (time, task.clone())));
    }

    fn is_blocked(&self, task: &Task, now: Millis) -> bool {
        let is_pending = |barrier: &Barrier| match barrier {
            Barrier::Revision(kind, revision) => self.revisions.get(kind).unwrap_or(&0) < revision,
            Barrier::Deletion(key, uid) => {
                self.cache.find(key).is_some_and(|own| own.uid() == uid && !own.is_terminating())
            }
        };
        let state = self.tasks.get(task);
        state.is_some_and(|state| {
            now < state.barriers_end && state.barriers.iter().rev().any(is_pending)
        })
    }

    fn unblock(&mut self, now: Millis) {
        let free = self.blocked.iter().filter(|task| !self.is_blocked(task, now));
        for task in free.cloned().collect::<Vec<_>>() {
            self.blocked.remove(&task);
            self.enqueue(task);
        }
    }

    /// Runs a task's reconciler once. Returns the requests that it has planned, if any.
    fn run(&mut self, task: &Task, now: Millis) -> Option<Work> {
        self.blocked.remove(task);
        let controller = CONTROLLERS[task.controller];
        let subject =
            self.cache.find(&task.key).filter(|own| controller.applies(&self.cache, *own));
        let Some(subject) = subject else {
            self.set_timer(task, None);
            self.tasks.remove(task);
            return None;
        };
        let _span = task.span().entered();

        let state = self.tasks.get_mut(task).expect("a running task has a state");
        let mut plan = Plan {
            cache: &self.cache,
            settings: &self.settings,
            limits: &self.limits,
            helm: self.helm.as_ref(),
            now,
            clock_offset: self.clock_offset,
            subject,
            last_failure: state.last_failure.as_ref(),
            answers: &state.answers,
            queries: Vec::new(),
            writes: Vec::new(),
            events: Vec::new(),
            wake_at: None,
        };
        let memory = state.memory.as_ref().filter(|memory| memory.uid == subject.uid());
        let remembered = controller.reconcile(&mut plan, memory.map(|memory| &*memory.state));
        let Plan { queries, writes, events, wake_at, .. } = plan;

        state.barriers.clear();
        // Answers may predate a change that arrived meanwhile, so that change gets its own run.
        state.is_dirty &= !state.answers.is_empty();
        state.is_running = !(queries.is_empty() && writes.is_empty() && events.is_empty());
        if !queries.is_empty() {
            return Some(Work::Queries(queries));
        }

        state.memory = remembered.map(|state| Memory { uid: subject.uid().to_owned(), state });
        state.answers.clear();
        self.conclude_run(task, writes, events, wake_at)
    }

    /// Ends a run that has no open query: returns its writes, or else lets the task rest.
    fn conclude_run(
        &mut self,
        task: &Task,
        writes: Vec<Write>,
        events: Vec<Event>,
        wake_at: Option<Millis>,
    ) -> Option<Work> {
        let state = self.tasks.get_mut(task).expect("a running task has a state");
        let State { is_running, is_dirty, .. } = *state;
        if !is_running {
            state.failures = 0;
            state.last_failure = None;
        }

        self.set_timer(task, wake_at);
        if is_running {
            return Some(Work::Writes(writes, events));
        } else if is_dirty {
            self.enqueue(task.clone());
        } else {
            self.forget_if_idle(task);
        }
        None
    }

    fn forget_if_idle(&mut self, task: &Task) {
        let is_idle = |own: &State| own.timer.is_none() && own.memory.is_none() && !own.is_queued;
        if self.tasks.get(task).is_some_and(is_idle) {
            self.tasks.remove(task);
        }
    }
}

/// Returns the pause after a failed write, which doubles with each earlier run that failed.
fn retry_delay(failure: &Failure, failed_runs: u32) -> Millis {
    let backoff = Backoff::doubled(BACKOFF_MIN, BACKOFF_MAX, failed_runs).as_millis() as Millis;
    // Without an answer, or after a server error, the write may still have taken effect.
    let is_outcome_unknown = failure.code == 0 || failure.code >= 500;
    if is_outcome_unknown { backoff.max(UNKNOWN_OUTCOME_DELAY) } else { backoff }
}

/// Replaces the `{}` in an Event's message with `text`.
fn fill_message(event: Option<Event>, text: &str) -> Option<Event> {
    event.map(|event| Event { message: event.message.replace("{}", text), ..event })
}

/// Returns the barrier for a write that succeeded, if there is something to wait for.
fn barrier(write: &Write, answer: &Value) -> Option<Barrier> {
    if write.verb == Verb::Delete {
        // The body was encoded from `DeleteOptions`, so it decodes. The deletion of a whole
        // collection names no UID, and gets no barrier.
        let uid = DeleteOptions::from_json(&write.body).ok()?.preconditions?.uid?;
        return Some(Barrier::Deletion(write.key.clone(), uid));
    }
    // The answer to a write that changed nothing has a revision that the cache holds already.
    let is_news = answer.revision() > write.body.revision();
    is_news.then(|| Barrier::Revision(write.key.kind.clone(), answer.revision()))
}

/// Whether a failure only means that the cache was behind.
fn is_lost_race(verb: Verb, failure: &Failure) -> bool {
    verb != Verb::Create && matches!(failure.code, 404 | 409)
}
