//! A container in memory: its record, its locks, and the state of its current run.

use super::Record;
use super::revisions::Stamp;
use crate::app_defaults::PROJECT_LABEL;
use crate::error::{Error, Result};
use crate::supervision::Link;
use crate::{Health, Status};
use isopod_base::lock;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tracing::Span;

/// A container.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) id: String,
    /// Its compose project. Labels never change, so a list can skip other projects without a lock.
    pub(crate) project: Option<String>,
    record: Mutex<Record>,
    /// The number of changes of the record. It rises while that is locked.
    edits: AtomicU64,
    /// Held by whoever changes its state; everything else only reads.
    pub(crate) operation: tokio::sync::Mutex<()>,
    /// Held from sending a signal until its `kill` event, which must precede the `die` event.
    pub(crate) signalling: tokio::sync::Mutex<()>,
    pub(crate) life: watch::Sender<Life>,
    /// The way to its supervisor, while it runs.
    pub(crate) link: Mutex<Option<Arc<Link>>>,
    /// Whether its supervisor has reported its exit. The record follows once its network is released.
    has_exited: AtomicBool,
    /// Each consumer of its output holds a receiver.
    pub(crate) audience: watch::Sender<()>,
    /// Clients that attached before the start.
    pub(crate) waiting: Mutex<Vec<crate::streams::Pending>>,
    pub(crate) health: Mutex<Option<HealthMonitor>>,
    /// Whether every OOM kill of this run that the engine has heard of had its event.
    pub(crate) is_oom_reported: AtomicBool,
    /// Ends a wait for a restart.
    pub(crate) restart: Mutex<Restarts>,
    /// The number of [`AutoRemoveHold`]s.
    auto_remove_holds: AtomicUsize,
}

/// Keeps a container's exit from auto-removing it, until it is dropped.
pub(crate) struct AutoRemoveHold<'a>(&'a AtomicUsize);

impl Drop for AutoRemoveHold<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The life-cycle state that other tasks wait on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Life {
    pub(crate) alive: bool,
    /// The number of times it has exited.
    pub(crate) exits: u64,
    pub(crate) exit_code: i32,
    pub(crate) removed: bool,
    pub(crate) remove_error: Option<String>,
}

/// The health of a running container, and the task that finds it out.
#[derive(Debug)]
pub(crate) struct HealthMonitor {
    pub(crate) health: Health,
    pub(crate) task: Option<AbortHandle>,
}

impl Drop for HealthMonitor {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// The restart state of a container.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// The number of short runs in a row.
    pub(crate) failures: u32,
    /// The restarts that are left to a container which has returned at boot without a policy.
    pub(crate) boot_retries: u32,
    pub(crate) timer: Option<AbortHandle>,
}

impl Container {
    pub(crate) fn new(record: Record) -> Arc<Self> {
        let life = Life {
            alive: record.state.status.is_alive(),
            exit_code: record.state.exit_code,
            ..Life::default()
        };
        Arc::new(Self {
            id: record.id.clone(),
            project: record.config.labels.get(PROJECT_LABEL).cloned(),
            record: Mutex::new(record),
            edits: AtomicU64::new(0),
            operation: tokio::sync::Mutex::new(()),
            signalling: tokio::sync::Mutex::new(()),
            life: watch::channel(life).0,
            link: Mutex::new(None),
            has_exited: AtomicBool::new(false),
            audience: watch::Sender::new(()),
            waiting: Mutex::new(Vec::new()),
            health: Mutex::new(None),
            is_oom_reported: AtomicBool::new(false),
            restart: Mutex::new(Restarts::default()),
            auto_remove_holds: AtomicUsize::new(0),
        })
    }

    /// Returns a copy of the current record.
    pub(crate) fn record(&self) -> Record {
        self.lock().clone()
    }

    /// Reads the current record without copying it.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Record) -> T) -> T {
        look(&self.lock())
    }

    pub(crate) fn is_plugin(&self) -> bool {
        self.lock().plugin.is_some()
    }

    pub(crate) fn status(&self) -> Status {
        self.lock().state.status
    }

    pub(crate) fn name(&self) -> String {
        self.lock().name.clone()
    }

    /// Changes the record in memory and returns a copy to be committed.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Record)) -> Record {
        let mut record = self.lock();
        change(&mut record);
        self.edits.fetch_add(1, Ordering::SeqCst);
        record.clone()
    }

    pub(super) fn stamp(&self) -> Stamp {
        let health = lock(&self.health).as_ref().map(|monitor| monitor.health.status);
        Stamp { edits: self.edits.load(Ordering::SeqCst), health }
    }

    /// Suspends `--rm` for an operation that ends the container and then goes on with it. The record
    /// keeps the flag, since it may be committed meanwhile.
    pub(crate) fn hold_auto_remove(&self) -> AutoRemoveHold<'_> {
        self.auto_remove_holds.fetch_add(1, Ordering::SeqCst);
        AutoRemoveHold(&self.auto_remove_holds)
    }

    pub(crate) fn is_auto_remove_held(&self) -> bool {
        self.auto_remove_holds.load(Ordering::SeqCst) > 0
    }

    /// Notifies the waiters of whether the container is alive.
    pub(crate) fn set_alive(&self, alive: bool) {
        self.life.send_modify(|life| life.alive = alive);
    }

    pub(crate) fn link(&self) -> Option<Arc<Link>> {
        lock(&self.link).clone()
    }

    pub(crate) fn set_link(&self, link: Arc<Link>) {
        *lock(&self.link) = Some(link);
        self.has_exited.store(false, Ordering::SeqCst);
    }

    /// Drops the link to a supervisor that has reported the container's exit.
    pub(crate) fn end_link(&self) {
        self.has_exited.store(true, Ordering::SeqCst);
        *lock(&self.link) = None;
    }

    /// Returns the link to the supervisor, or an error if the container does not run.
    pub(crate) fn running_link(&self) -> Result<Arc<Link>> {
        let link = self.link();
        if !self.status().is_alive() || self.has_exited.load(Ordering::SeqCst) {
            return Err(Error::not_running(&self.id));
        }
        link.ok_or_else(|| {
            Error::new(
                crate::ErrorKind::Unavailable,
                format_args!(
                    "the supervisor of container {} is being replaced: try again",
                    self.id
                ),
            )
        })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }

    pub(crate) fn health_now(&self) -> Option<Health> {
        let monitor = lock(&self.health);
        monitor.as_ref().map(|monitor| monitor.health.clone())
    }

    /// Returns a span for an operation on this container, within the current request.
    pub(crate) fn span(&self) -> Span {
        tracing::info_span!("container", container = %self.id)
    }

    /// Returns a span for a task that outlives its request. It has no parent, or the spans of a
    /// container that keeps restarting would nest without end.
    pub(crate) fn detached_span(&self) -> Span {
        tracing::info_span!(parent: None, "container", container = %self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_does_not_run_while_its_exit_is_recorded() {
        let mut record = Record::default();
        record.state.status = Status::Running;
        let container = Container::new(record);
        let refusal = || container.running_link().expect_err("it has no link").to_string();
        assert!(refusal().contains("try again"), "{}", refusal());

        container.end_link();
        assert!(refusal().contains("is not running"), "{}", refusal());
    }
}
