//! Watches: a thread that tells them what changed, and the streams from which they are read.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use bytes::Bytes;
use isopod_base::lock;
use isopod_mvcc::{Delivery, EventBatch, Revision, State, WatchHub, WatchId, WatchRequest, Window};
use tokio::sync::Notify;

use crate::shared::Shared;

/// Records of the history that are read in one step of catching up.
const STEP: usize = 1000;

/// Something for a reader of watches.
#[derive(Debug, Clone)]
pub enum WatchItem {
    /// Changes of one revision.
    Events {
        /// The changes, filtered and with previous keys as the watches want them.
        batch: Arc<EventBatch>,
        /// A cache of the encoded changes, which the first reader may fill for all others that get
        /// them.
        encoded: Arc<OnceLock<Bytes>>,
        /// The store's revision that goes along: that of the changes, but the newest one for
        /// watches that catch up.
        store_revision: Revision,
        /// For which of the reader's watches.
        watches: Vec<WatchId>,
    },
    /// The watch wants what is forgotten. It has ended.
    Compacted {
        /// The watch's id.
        watch: WatchId,
        /// The oldest revision that there is.
        compact_revision: Revision,
    },
    /// All changes up to a revision were given.
    Progress {
        /// To this watch; to all of the reader's without one.
        watch: Option<WatchId>,
        /// The revision.
        revision: Revision,
    },
}

/// A watch that began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Created {
    /// Its id, never used again.
    pub id: WatchId,
    /// The store's revision when it began.
    pub revision: Revision,
}

/// News for the thread of watches.
#[derive(Debug)]
pub(crate) enum News {
    /// Changes, one revision each.
    Changes(Vec<Arc<EventBatch>>),
    /// Another state took the place of this member's: all go on from its history.
    Replaced,
    /// A reader that was behind has room again.
    Room,
    /// The store stops.
    Stop,
}

/// All watches of a member.
#[derive(Debug)]
pub(crate) struct Watches {
    hub: Mutex<Routed>,
    news: SyncSender<News>,
    /// The number of watches.
    count: AtomicUsize,
}

#[derive(Debug)]
struct Routed {
    hub: WatchHub,
    streams: HashMap<WatchId, Arc<Stream>>,
    /// Readers who asked for progress, while the hub is still to hear of changes before that.
    awaited: Vec<Awaited>,
}

/// A request for a progress notification.
#[derive(Debug)]
struct Awaited {
    stream: Arc<Stream>,
    /// The watch that was asked for; all of the reader's without one.
    watch: Option<WatchId>,
    /// The watches that this means.
    watches: Vec<WatchId>,
    /// The store's revision when it was asked: nothing older is an answer.
    revision: Revision,
}

/// The items that wait for a reader. The window bounds the events in it.
#[derive(Debug)]
struct Stream {
    window: Arc<Window>,
    items: Mutex<VecDeque<WatchItem>>,
    arrived: Notify,
}

impl Stream {
    fn lock(&self) -> MutexGuard<'_, VecDeque<WatchItem>> {
        lock(&self.items)
    }

    /// Queues events for a watch. Returns true if the queue was empty, so that its reader must be
    /// woken.
    fn push_events(
        &self,
        id: WatchId,
        batch: &Arc<EventBatch>,
        encoded: &Arc<OnceLock<Bytes>>,
        store_revision: Revision,
    ) -> bool {
        let mut items = self.lock();
        // Watches that get the same events share one item.
        if let Some(WatchItem::Events { encoded: last, watches, .. }) = items.back_mut()
            && Arc::ptr_eq(last, encoded)
        {
            watches.push(id);
            return false;
        }

        items.push_back(WatchItem::Events {
            batch: Arc::clone(batch),
            encoded: Arc::clone(encoded),
            store_revision,
            watches: vec![id],
        });
        items.len() == 1
    }
}

impl Routed {
    /// Queues deliveries, and only then wakes their readers, so that each can answer with several
    /// revisions at once.
    fn route(&mut self, deliveries: Vec<Delivery>) {
        // A reader with waiting items was woken already, and reads until its queue is empty.
        let mut idle: Vec<Arc<Stream>> = Vec::new();
        for delivery in deliveries {
            match delivery {
                Delivery::Events { batch, store_revision, watches } => {
                    let encoded = Arc::new(OnceLock::new());
                    for id in watches {
                        if let Some(stream) = self.streams.get(&id)
                            && stream.push_events(id, &batch, &encoded, store_revision)
                        {
                            idle.push(Arc::clone(stream));
                        }
                    }
                }
                Delivery::Compacted { watch, compact_revision } => {
                    if let Some(stream) = self.streams.remove(&watch) {
                        stream.lock().push_back(WatchItem::Compacted { watch, compact_revision });
                        idle.push(stream);
                    }
                }
            }
        }

        idle.iter().for_each(|stream| stream.arrived.notify_one());
    }

    /// Puts a [`WatchItem::Progress`] behind all that was given so far, unless a watch is behind.
    /// False if it is too early to tell.
    fn tell_progress(&self, awaited: &Awaited) -> bool {
        // A watch that has ended by itself says nothing about the others.
        let living = awaited.watches.iter().filter(|id| self.streams.contains_key(id));
        let reached: Option<Vec<Revision>> = living.map(|id| self.hub.progress(*id)).collect();
        let Some(revision) = reached.and_then(|all| all.into_iter().min()) else { return true };
        if revision < awaited.revision {
            return false;
        }

        let mut items = awaited.stream.lock();
        let same = |item: &WatchItem| {
            matches!(item, WatchItem::Progress { watch, revision: at }
                if *watch == awaited.watch && *at == revision)
        };
        if !items.back().is_some_and(same) {
            items.push_back(WatchItem::Progress { watch: awaited.watch, revision });
            drop(items);
            awaited.stream.arrived.notify_one();
        }
        true
    }

    /// Answers those who asked too early, as far as it is time now.
    fn tell_awaited(&mut self) {
        let awaited = std::mem::take(&mut self.awaited);
        self.awaited = awaited.into_iter().filter(|each| !self.tell_progress(each)).collect();
    }
}

impl Watches {
    pub(crate) fn new(state: &State, news: SyncSender<News>) -> Self {
        let hub = WatchHub::new(state);
        let streams = HashMap::new();
        let awaited = Vec::new();
        let routed = Routed { hub, streams, awaited };
        Self { hub: Mutex::new(routed), news, count: AtomicUsize::new(0) }
    }

    /// Where a lock of the state is wanted too, it is taken first.
    fn lock(&self) -> MutexGuard<'_, Routed> {
        lock(&self.hub)
    }

    /// Notes that the number of watches changed.
    fn count(&self, routed: &Routed) {
        self.count.store(routed.streams.len(), Ordering::SeqCst);
    }

    /// The thread of watches: works until the store stops.
    pub(crate) fn run(shared: &Shared, news: &Receiver<News>) {
        let mut more = false;
        loop {
            let next = match news.try_recv() {
                Err(TryRecvError::Empty) if more => None,
                Err(TryRecvError::Empty) => match news.recv() {
                    Ok(next) => Some(next),
                    Err(_) => return,
                },
                Err(TryRecvError::Disconnected) => return,
                Ok(next) => Some(next),
            };
            match next {
                Some(News::Stop) => return,
                Some(next) => more |= Self::take(shared, &next),
                None => more = Self::catch_up(shared),
            }
        }
    }

    /// Handles news. Returns true if a watch is then behind.
    pub(crate) fn take(shared: &Shared, news: &News) -> bool {
        match news {
            News::Changes(batches) => {
                let mut routed = shared.watches.lock();
                let deliveries = batches.iter().flat_map(|batch| routed.hub.publish(batch));
                let deliveries = deliveries.collect();
                routed.route(deliveries);
                routed.tell_awaited();
                // A watch whose window was full has fallen behind.
                !routed.hub.is_idle()
            }
            News::Replaced => {
                let state = shared.read();
                shared.watches.lock().hub.replace_state(&state);
                true
            }
            News::Room => true,
            News::Stop => false,
        }
    }

    /// Lets those who are behind go on a little. True if there is more to do.
    pub(crate) fn catch_up(shared: &Shared) -> bool {
        let state = shared.read();
        let mut routed = shared.watches.lock();
        let (deliveries, unfinished) = routed.hub.step(&state, STEP);
        drop(state);
        routed.route(deliveries);
        unfinished
    }

    /// Tells the thread of watches what changed, and waits for it if it lags. It is gone only when
    /// the store stops.
    pub(crate) fn tell(&self, news: News) {
        let _ = self.news.send(news);
    }

    /// Reports that a reader has room. If the queue is full, the news in it cause the same look.
    fn room(&self) {
        let _ = self.news.try_send(News::Room);
    }

    /// Whether nobody watches. A watch begins under a lock of the state: what is applied after a
    /// watch began finds it counted.
    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }
}

/// Watches that are read together: those of one connection, for example. Dropping it ends them.
pub struct Watcher {
    shared: Arc<Shared>,
    stream: Arc<Stream>,
    watches: Mutex<Vec<WatchId>>,
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("watches", &self.watches).finish_non_exhaustive()
    }
}

impl Watcher {
    /// At most about `window` events wait for the reader; what comes then is read again from the
    /// history when it has caught up.
    pub(crate) fn new(shared: Arc<Shared>, window: usize) -> Self {
        let stream = Stream {
            window: Arc::new(Window::new(window.max(1))),
            items: Mutex::default(),
            arrived: Notify::new(),
        };
        Self { shared, stream: Arc::new(stream), watches: Mutex::default() }
    }

    fn own(&self) -> MutexGuard<'_, Vec<WatchId>> {
        lock(&self.watches)
    }

    /// Begins a watch.
    pub fn create(&self, request: &WatchRequest) -> Created {
        let state = self.shared.read();
        let mut routed = self.shared.watches.lock();
        let id = routed.hub.watch(&state, request, Arc::clone(&self.stream.window));
        routed.streams.insert(id, Arc::clone(&self.stream));
        self.shared.watches.count(&routed);

        let behind = !routed.hub.is_idle();
        let revision = state.revision();
        drop(routed);
        drop(state);

        self.own().push(id);
        if behind {
            self.shared.watches.room();
        }
        Created { id, revision }
    }

    /// Ends a watch. What was given to it before may still come.
    pub fn cancel(&self, id: WatchId) {
        self.own().retain(|own| *own != id);
        let mut routed = self.shared.watches.lock();
        routed.hub.cancel(id);
        routed.streams.remove(&id);
        self.shared.watches.count(&routed);
    }

    /// Puts a [`WatchItem::Progress`] behind all that was given so far, if the watch, or without
    /// one all of this reader's, are not behind. It tells of everything that was written before.
    pub fn request_progress(&self, watch: Option<WatchId>) {
        let watches = watch.map_or_else(|| self.own().clone(), |id| vec![id]);
        let revision = self.shared.read().revision();
        let stream = Arc::clone(&self.stream);
        let awaited = Awaited { stream, watch, watches, revision };

        let mut routed = self.shared.watches.lock();
        if !routed.tell_progress(&awaited) {
            let again = |other: &Awaited| {
                other.watch == watch && Arc::ptr_eq(&other.stream, &awaited.stream)
            };
            routed.awaited.retain(|earlier| !again(earlier));
            routed.awaited.push(awaited);
        }
    }

    /// Waits for the next item. Cancel safe.
    pub async fn next(&mut self) -> WatchItem {
        loop {
            if let Some(item) = self.try_next() {
                return item;
            }
            self.stream.arrived.notified().await;
        }
    }

    /// Returns the next item, if there is one.
    pub fn try_next(&mut self) -> Option<WatchItem> {
        let item = self.stream.lock().pop_front()?;
        if let WatchItem::Events { batch, watches, .. } = &item
            && self.stream.window.release(batch.events.len() * watches.len())
        {
            self.shared.watches.room();
        }
        Some(item)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let own = std::mem::take(&mut *self.own());
        let mut routed = self.shared.watches.lock();
        for id in own {
            routed.hub.cancel(id);
            routed.streams.remove(&id);
        }
        self.shared.watches.count(&routed);
    }
}
