//! A queue of keys to reconcile, with delays and back-off.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::Hash;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::Backoff;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::{Key, lock};

const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Longer delays are cut to this, so that adding one to the clock cannot overflow.
const DELAY_MAX: Duration = Duration::from_secs(365 * 86_400);

struct State<K> {
    ready: VecDeque<K>,
    /// Keys that are ready, or become so when their worker is done.
    dirty: HashSet<K>,
    active: HashSet<K>,
    timers: BTreeSet<(Instant, K)>,
    deadlines: HashMap<K, Instant>,
    failures: HashMap<K, u32>,
}

impl<K: Clone + Ord + Hash> State<K> {
    fn add(&mut self, key: K) {
        if self.dirty.insert(key.clone()) && !self.active.contains(&key) {
            self.ready.push_back(key);
        }
    }

    /// Returns a key to work on, or else the time of the next timer.
    fn take(&mut self, now: Instant) -> Result<K, Option<Instant>> {
        while self.timers.first().is_some_and(|(deadline, _)| *deadline <= now)
            && let Some((_, key)) = self.timers.pop_first()
        {
            self.deadlines.remove(&key);
            self.add(key);
        }
        let key = self.ready.pop_front().ok_or_else(|| self.timers.first().map(|timer| timer.0))?;
        self.dirty.remove(&key);
        self.active.insert(key.clone());
        Ok(key)
    }
}

/// A queue that holds each key once, and gives it to one worker at a time. Clones share it.
#[derive(Clone)]
pub struct WorkQueue<K = Key>(Arc<(Mutex<State<K>>, Notify)>);

impl<K: Clone + Ord + Hash> Default for WorkQueue<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone + Ord + Hash> WorkQueue<K> {
    /// Creates an empty queue.
    pub fn new() -> Self {
        let state = State {
            ready: VecDeque::new(),
            dirty: HashSet::new(),
            active: HashSet::new(),
            timers: BTreeSet::new(),
            deadlines: HashMap::new(),
            failures: HashMap::new(),
        };
        Self(Arc::new((Mutex::new(state), Notify::new())))
    }

    /// Adds a key. If a worker has it, it is given out again after [`Self::done`].
    pub fn add(&self, key: K) {
        lock(&self.0.0).add(key);
        self.0.1.notify_waiters();
    }

    /// Adds a key after a delay. Of several delays for one key, the earliest counts.
    pub fn add_after(&self, key: K, delay: Duration) {
        let (mut state, deadline) = (lock(&self.0.0), Instant::now() + delay.min(DELAY_MAX));
        match state.deadlines.get(&key).copied() {
            Some(earlier) if earlier <= deadline => return,
            Some(later) => _ = state.timers.remove(&(later, key.clone())),
            None => {}
        }
        state.deadlines.insert(key.clone(), deadline);
        state.timers.insert((deadline, key));
        self.0.1.notify_waiters();
    }

    /// Waits for a key. The worker must then call [`Self::done`] or [`Self::failed`]. It is cancel safe.
    pub async fn next(&self) -> K {
        loop {
            let changed = self.0.1.notified();
            let taken = lock(&self.0.0).take(Instant::now());
            match taken {
                Ok(key) => return key,
                // A change and the deadline are both reasons to look again.
                Err(Some(deadline)) => _ = tokio::time::timeout_at(deadline, changed).await,
                Err(None) => changed.await,
            }
        }
    }

    /// Ends the work on a key, and resets its back-off.
    pub fn done(&self, key: &K) {
        lock(&self.0.0).failures.remove(key);
        self.release(key);
    }

    /// Ends the work on a key, and adds it again after 10 ms, doubling to a minute.
    pub fn failed(&self, key: &K) {
        let failures = {
            let mut state = lock(&self.0.0);
            let failures = state.failures.entry(key.clone()).or_default();
            std::mem::replace(failures, failures.saturating_add(1))
        };
        self.add_after(key.clone(), Backoff::doubled(BACKOFF_MIN, BACKOFF_MAX, failures));
        self.release(key);
    }

    fn release(&self, key: &K) {
        let mut state = lock(&self.0.0);
        if state.active.remove(key) && state.dirty.contains(key) {
            state.ready.push_back(key.clone());
            self.0.1.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_key_is_given_to_one_worker_at_a_time() {
        let queue = WorkQueue::new();
        [1, 1, 2].into_iter().for_each(|key| queue.add(key));
        assert_eq!(queue.next().await, 1);
        queue.add(1);
        queue.add_after(3, Duration::from_secs(3600));
        queue.add_after(3, Duration::from_millis(1));
        assert_eq!((queue.next().await, queue.next().await), (2, 3));
        queue.done(&1);
        queue.failed(&2);
        assert_eq!((queue.next().await, queue.next().await), (1, 2));
    }
}
