//! The signals that wake and stop a worker's loops.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

/// Wakes one loop, and remembers whether its input has changed.
pub(super) struct Trigger {
    is_pending: AtomicBool,
    notify: Notify,
}

impl Trigger {
    /// Returns a trigger whose input counts as changed, since it has never been read.
    pub(super) fn pending() -> Self {
        Self { is_pending: AtomicBool::new(true), notify: Notify::new() }
    }

    /// Notes a change, and wakes the loop.
    pub(super) fn raise(&self) {
        self.keep_pending();
        self.wake();
    }

    /// Notes a change that the loop took but could not act on.
    pub(super) fn keep_pending(&self) {
        self.is_pending.store(true, Ordering::Release);
    }

    /// Returns whether there was a change since the last call.
    pub(super) fn take(&self) -> bool {
        self.is_pending.swap(false, Ordering::AcqRel)
    }

    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits for a wake-up. One that came earlier counts.
    pub(super) async fn woken(&self) {
        self.notify.notified().await;
    }
}

/// The grace period in seconds, once the pod must stop. It can only get shorter.
pub(super) struct Termination(watch::Sender<Option<i64>>);

impl Termination {
    pub(super) fn new(grace_s: Option<i64>) -> Self {
        Self(watch::Sender::new(grace_s))
    }

    pub(super) fn request(&self, grace_s: i64) {
        self.0.send_if_modified(|current| {
            let is_shorter = current.is_none_or(|current| grace_s < current);
            if is_shorter {
                *current = Some(grace_s);
            }
            is_shorter
        });
    }

    pub(super) fn grace_s(&self) -> Option<i64> {
        *self.0.borrow()
    }

    pub(super) fn is_requested(&self) -> bool {
        self.grace_s().is_some()
    }

    /// Runs `work`, unless the pod must stop first.
    pub(super) async fn interrupts<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut requests = self.0.subscribe();
        tokio::select! {
            result = Box::pin(work) => Some(result),
            _ = requests.wait_for(Option::is_some) => None,
        }
    }

    /// Waits for the end of a grace period, or of a shorter one that the pod gets meanwhile.
    pub(super) async fn expiry(&self, began: Instant, grace_s: i64) {
        let end = |from: Instant, seconds: i64| {
            from + Duration::from_secs(seconds.unsigned_abs().min(u32::MAX.into()))
        };

        let mut deadline = end(began, grace_s);
        let mut requests = self.0.subscribe();
        loop {
            if let Some(seconds) = *requests.borrow_and_update() {
                deadline = deadline.min(end(Instant::now(), seconds));
            }
            tokio::select! {
                () = sleep_until(deadline) => return,
                _ = requests.changed() => {}
            }
        }
    }
}
