//! A simulated member: its disk, its clock, and its end of the network.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use isopod_mvcc::{KeyRange, WatchRequest};
use isopod_store::log::LogOptions;
use isopod_store::{
    Clock, Durability, Membership, Network, Outgoing, Stepped, Store, StoreConfig, WatchItem,
    Watcher,
};

use super::client::{self, KEYS, Work, poll};
use crate::faulty_disk::FaultyDisk;

pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);

/// Something that a member gave to its network.
#[derive(Debug)]
pub(crate) enum Sent {
    Message(Bytes),
    State(Outgoing),
}

/// Everything that left a member and was not taken up yet: from which node, to which member.
pub(crate) type Outbox = Arc<Mutex<Vec<(usize, u64, Sent)>>>;

#[derive(Debug)]
struct SimulatedNetwork {
    node: usize,
    outbox: Outbox,
}

impl Network for SimulatedNetwork {
    fn members(&self, _membership: &Arc<Membership>) {}

    fn send(&self, to: u64, message: Bytes) {
        self.outbox.lock().unwrap().push((self.node, to, Sent::Message(message)));
    }

    fn send_snapshot(&self, to: u64, state: Outgoing) {
        self.outbox.lock().unwrap().push((self.node, to, Sent::State(state)));
    }
}

#[derive(Debug, Default)]
struct SimulatedClock(AtomicU64);

impl Clock for SimulatedClock {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }

    /// Clocks that run at different speeds differ by seconds after a while.
    fn wall(&self) -> Duration {
        Duration::from_secs(1_800_000_000) + self.now()
    }

    fn pause(&self, _duration: Duration) -> bool {
        false
    }
}

/// A member that runs.
pub(crate) struct Up {
    pub(crate) store: Store,
    pub(crate) stepped: Stepped,
    watcher: Watcher,
    /// The last revision that the watch was given.
    watched: Option<i64>,
    /// A witness has to say what it is; what founders with data are is known.
    introduction: Option<Work<()>>,
}

pub(crate) struct Node {
    pub(crate) config: StoreConfig,
    pub(crate) disk: FaultyDisk,
    clock: Arc<SimulatedClock>,
    /// The speed of its clock, in percent.
    rate: u64,
    pub(crate) up: Option<Up>,
    /// Whether the cluster had no other member when it last ran.
    pub(crate) was_alone: bool,
    pub(crate) next_tick: Duration,
    /// The time of its restart, if it is down.
    pub(crate) restart: Option<Duration>,
    /// The id under which it was removed from the cluster.
    pub(crate) removed: Option<u64>,
    /// Whether its disk may fail it: full, or about to lose power.
    pub(crate) is_troubled: bool,
}

pub(crate) fn url(number: usize) -> Vec<String> {
    vec![format!("http://node{number}:2380")]
}

impl Node {
    pub(crate) fn new(number: usize, founders: usize, outbox: &Outbox, rate: u64) -> Self {
        let disk = FaultyDisk::default();
        let clock = Arc::new(SimulatedClock::default());
        let name = |number| format!("node{number}");
        let config = StoreConfig {
            name: name(number),
            peer_urls: url(number),
            initial_cluster: (0..founders).map(|each| (name(each), url(each))).collect(),
            heartbeat: HEARTBEAT,
            max_request_bytes: 4 << 10,
            checkpoint_bytes: 48 << 10,
            log: LogOptions { segment_bytes: 64 << 10, first_segment_bytes: 16 << 10 },
            disk: Arc::new(disk.clone()),
            network: Arc::new(SimulatedNetwork { node: number, outbox: Arc::clone(outbox) }),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            ..StoreConfig::new(PathBuf::from("/simulated").join(name(number)))
        };
        Self {
            config,
            disk,
            clock,
            rate,
            up: None,
            was_alone: false,
            next_tick: Duration::ZERO,
            restart: None,
            removed: None,
            is_troubled: false,
        }
    }

    /// Has it compare its data with the others', also before it serves.
    pub(crate) fn compare(&mut self, on: bool) {
        self.config.compare_first = on;
        self.config.compare_interval = on.then_some(Duration::from_secs(5));
    }

    /// Has some keys not wait for the disk.
    pub(crate) fn relax(&mut self, on: bool) {
        let kinds = [Durability::Batched, Durability::Memory].into_iter();
        let relaxed = (0..KEYS).filter(|key| on && client::is_relaxed(*key));
        for (key, durability) in relaxed.zip(kinds.cycle()) {
            assert!(self.config.durability.add(client::key(key), durability));
        }
    }

    pub(crate) fn set_time(&self, now: Duration) {
        let local = now.as_nanos() as u64 / 100 * self.rate;
        self.clock.0.store(local, Ordering::Relaxed);
    }

    /// Between its heartbeats, by everyone else's clock.
    pub(crate) fn tick_interval(&self) -> Duration {
        HEARTBEAT * 100 / self.rate as u32
    }

    pub(crate) fn stop(&mut self) {
        if let Some(up) = self.up.take() {
            self.was_alone = up.store.membership().members.len() == 1;
        }
    }

    /// False if its disk does not let it.
    pub(crate) fn start(&mut self, run: u64) -> Result<bool, String> {
        match Store::open_stepped(self.config.clone(), run) {
            Ok((store, stepped)) => {
                let watcher = store.watcher(8);
                watcher.create(&WatchRequest::new(KeyRange::all()));
                let introduction = self.config.witness.then(|| introduce(store.clone()));
                self.up = Some(Up { store, stepped, watcher, watched: None, introduction });
                self.restart = None;
                Ok(true)
            }
            Err(_) if self.is_troubled => Ok(false),
            Err(error) => Err(format!("{} does not open: {error:?}", self.config.name)),
        }
    }
}

fn introduce(store: Store) -> Work<()> {
    Box::pin(async move { store.publish().await })
}

impl Up {
    /// Says what it is, until it is known.
    pub(crate) fn introduce(&mut self) {
        let outcome = self.introduction.as_mut().and_then(poll);
        if let Some(outcome) = outcome {
            self.introduction = outcome.is_err().then(|| introduce(self.store.clone()));
        }
    }

    /// Reads what its watch was given: every revision once, in order.
    pub(crate) fn check_watch(&mut self, loses_events: bool) -> Result<(), String> {
        while let Some(item) = self.watcher.try_next() {
            match item {
                WatchItem::Events { batch, .. } => {
                    let revision = batch.revision;
                    if loses_events && revision % 50 == 0 {
                        continue;
                    }
                    if self.watched.is_some_and(|last| last + 1 != revision) {
                        let last = self.watched;
                        return Err(format!("a watch was given {revision} after {last:?}"));
                    }
                    self.watched = Some(revision);
                }
                WatchItem::Compacted { .. } | WatchItem::Progress { .. } => {}
            }
        }
        Ok(())
    }
}
