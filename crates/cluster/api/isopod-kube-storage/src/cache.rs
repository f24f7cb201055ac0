//! The watch cache: every current object, and for each collection a window of recent events.
//!
//! Watchers pull from the window with a cursor, so a slow one delays nobody. One that falls out
//! of the window gets `Compacted`. All windows share one [`Budget`].

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use tokio::sync::watch;

use crate::budget::{Budget, Superseded};
use crate::{Key, Object, Result, Revision, StorageError};

/// The bytes that one eviction frees, so that not every write has to search for the largest window.
const EVICTION_BYTES: usize = 128 << 10;
/// The most events that a watcher takes at once.
const BATCH_EVENTS: usize = 256;

/// A change of one object.
#[derive(Debug, Clone)]
pub struct Event {
    /// The object after the change. For a deletion: its last state, at the deletion's revision.
    pub object: Arc<Object>,
    /// The object before the change, unless it was created.
    pub previous: Option<Arc<Object>>,
    /// Whether it was deleted.
    pub deleted: bool,
}

/// A part of a collection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Range<'a> {
    /// The collection.
    pub collection: &'a str,
    /// The namespace; empty for all.
    pub namespace: &'a str,
    /// The [`Key::path`] after which to begin; empty for the first.
    pub after: &'a str,
    /// The revision to read; `None` for the cache's newest.
    pub revision: Option<Revision>,
}

/// The objects of a [`Range`], ordered by path.
#[derive(Debug)]
pub struct Page {
    /// The objects.
    pub objects: Vec<Arc<Object>>,
    /// The revision that they are a snapshot of.
    pub revision: Revision,
}

/// The [`Key::path`]s of a [`Range`]: those between two bounds, which are both excluded.
struct Paths {
    start: String,
    end: Option<String>,
}

impl Paths {
    /// Returns `None` if the range begins after its namespace.
    fn of(range: Range<'_>) -> Option<Self> {
        let Range { namespace, after, .. } = range;
        if namespace.is_empty() {
            return Some(Self { start: after.to_owned(), end: None });
        }

        let start = format!("{namespace}/").max(after.to_owned());
        // `0` is the character after the slash.
        let end = format!("{namespace}0");
        (start < end).then_some(Self { start, end: Some(end) })
    }

    fn bounds(&self) -> (Bound<&str>, Bound<&str>) {
        let end = self.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        (Bound::Excluded(&self.start), end)
    }

    fn contains(&self, path: &str) -> bool {
        path > self.start.as_str() && self.end.as_deref().is_none_or(|end| path < end)
    }
}

#[derive(Default)]
struct Collection {
    objects: BTreeMap<String, Arc<Object>>,
    events: VecDeque<Event>,
    event_bytes: usize,
    /// The revision of the newest event that left the window.
    dropped: Revision,
    changed: watch::Sender<()>,
}

impl Collection {
    fn events_after(&self, revision: Revision) -> impl DoubleEndedIterator<Item = &Event> {
        // Most watchers lack only the newest event, and a search would touch many cold objects.
        let is_seen = |event: &Event| event.object.revision <= revision;
        let start = match self.events.len().checked_sub(2) {
            Some(index) if is_seen(&self.events[index]) => {
                index + 1 + usize::from(is_seen(&self.events[index + 1]))
            }
            _ => self.events.partition_point(is_seen),
        };
        self.events.range(start..)
    }

    /// Drops the oldest event, and returns its size.
    fn drop_oldest(&mut self) -> usize {
        let Some(oldest) = self.events.pop_front() else { return 0 };
        let bytes = memory_of(&oldest.object);
        self.dropped = oldest.object.revision;
        self.event_bytes -= bytes;
        bytes
    }
}

/// Estimates the bytes that an event keeps alive. The structs count too: for an object as small as
/// a Lease, they are as large as its JSON.
fn memory_of(object: &Object) -> usize {
    size_of::<Event>() + size_of::<Object>() + object.path().len() + object.json_len()
}

#[derive(Default)]
struct State {
    collections: HashMap<String, Collection>,
    revision: Revision,
    /// The oldest revision that can be read or watched: that of the last load.
    floor: Revision,
    /// The revision of the last compaction. Older lists expire even if their collection has not
    /// changed since, as Kubernetes' conformance tests require of a `continue` token.
    compacted: Revision,
    /// The size of all current objects.
    object_bytes: usize,
    /// The size of all collections' events.
    event_bytes: usize,
    superseded: Superseded,
}

impl State {
    /// Drops the events up to a revision.
    fn trim(&mut self, through: Revision) {
        for collection in self.collections.values_mut() {
            while collection.events.front().is_some_and(|event| event.object.revision <= through) {
                self.event_bytes -= collection.drop_oldest();
            }
        }
    }

    /// Drops events until they fit the budget. The largest window loses them, so that a busy
    /// resource does not end the watches of a quiet one. Each window keeps its newest event, which
    /// its watchers may not have had the time to take.
    fn evict(&mut self, budget: Budget) {
        while self.event_bytes > budget.event_bytes {
            let windows = self.collections.values_mut().filter(|it| it.events.len() > 1);
            let Some(largest) = windows.max_by_key(|it| it.event_bytes) else { return };

            let mut freed = 0;
            while freed < EVICTION_BYTES && largest.events.len() > 1 {
                freed += largest.drop_oldest();
            }
            self.event_bytes -= freed;
        }
    }
}

#[derive(Default)]
pub(crate) struct Cache {
    state: RwLock<State>,
    pub(crate) revision: watch::Sender<Revision>,
}

impl Cache {
    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the content with a snapshot. Watchers from before it get `Compacted`.
    pub(crate) fn load(&self, revision: Revision, objects: Vec<(Key, Object)>) {
        let mut state = self.write();
        state.trim(Revision::MAX);
        state.object_bytes = objects.iter().map(|(_, object)| memory_of(object)).sum();
        for collection in state.collections.values_mut() {
            collection.objects.clear();
            collection.dropped = revision;
            collection.changed.send_replace(());
        }
        for (key, object) in objects {
            state
                .collections
                .entry(key.collection)
                .or_default()
                .objects
                .insert(key.path, Arc::new(object));
        }
        state.revision = revision;
        state.floor = revision;
        state.compacted = revision;
        self.revision.send_replace(revision);
    }

    /// Applies one revision. An absent object is a deletion.
    pub(crate) fn apply(&self, revision: Revision, changes: Vec<(Key, Option<Object>)>) {
        // Only one task writes, so a deletion's last state can be built outside the lock.
        let mut events = Vec::with_capacity(changes.len());
        for (key, object) in changes {
            let previous = self.get(&key);
            if let Some(previous) = &previous {
                previous.supersede();
            }
            let deleted = object.is_none();
            let object = match (object, &previous) {
                (Some(object), _) => object,
                (None, Some(previous)) => previous.at_revision(revision),
                // The deleted object was not in the cache, so no watcher knows it.
                (None, None) => continue,
            };
            events.push((key, Event { object: Arc::new(object), previous, deleted }));
        }

        let mut state = self.write();
        let mut superseded_bytes = 0;
        for (key, event) in events {
            let bytes = memory_of(&event.object);
            superseded_bytes += event.previous.as_deref().map_or(0, memory_of);
            state.event_bytes += bytes;
            if !event.deleted {
                state.object_bytes += bytes;
            }

            let collection = state.collections.entry(key.collection).or_default();
            match event.deleted {
                true => collection.objects.remove(&key.path),
                false => collection.objects.insert(key.path, Arc::clone(&event.object)),
            };
            collection.event_bytes += bytes;
            collection.events.push_back(event);
            collection.changed.send_replace(());
        }
        state.object_bytes -= superseded_bytes;
        state.revision = revision;

        let budget = Budget::of(state.object_bytes);
        state.evict(budget);
        state.superseded.add(revision, superseded_bytes, budget);
        drop(state);

        self.revision.send_replace(revision);
    }

    pub(crate) fn budget(&self) -> Budget {
        Budget::of(self.read().object_bytes)
    }

    pub(crate) fn compaction_target(&self) -> Revision {
        self.read().superseded.compaction_target
    }

    pub(crate) fn compact(&self, revision: Revision) {
        let mut state = self.write();
        state.compacted = revision.min(state.revision);
        state.trim(revision);
    }

    pub(crate) fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.read().collections.get(&key.collection)?.objects.get(&key.path).cloned()
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, usize> {
        self.read().collections.iter().map(|(name, c)| (name.clone(), c.objects.len())).collect()
    }

    /// Returns the first `limit` objects of a range, and the number of those that follow.
    pub(crate) fn list(&self, range: Range<'_>, limit: usize) -> Result<(Page, usize)> {
        let state = self.read();
        let revision = range.revision.unwrap_or(state.revision);
        let collection = state.collections.get(range.collection);
        let dropped = collection.map_or(0, |collection| collection.dropped);
        if revision < state.floor.max(state.compacted).max(dropped) {
            return Err(StorageError::Compacted);
        }
        let (Some(collection), Some(paths)) = (collection, Paths::of(range)) else {
            return Ok((Page { objects: Vec::new(), revision }, 0));
        };

        // Only the objects of the page are touched. The others are counted in the map's own nodes.
        let current = collection.objects.range::<str, _>(paths.bounds()).map(|(_, object)| object);
        let mut total = current.clone().count();
        let mut objects = Vec::with_capacity(total.min(limit));
        objects.extend(current.filter(|object| object.revision <= revision).take(limit).cloned());

        // For an older snapshot, undo the later events: an object that was created since does not
        // count, a deleted one does, and the version that was current then joins the page.
        let unchanged = objects.len();
        let later = collection.events_after(revision).rev();
        for event in later.filter(|event| paths.contains(event.object.path())) {
            match &event.previous {
                None => total -= 1,
                Some(previous) => {
                    total += usize::from(event.deleted);
                    if previous.revision <= revision {
                        objects.push(Arc::clone(previous));
                    }
                }
            }
        }
        drop(state);

        if objects.len() > unchanged {
            objects.sort_by(|a, b| a.path().cmp(b.path()));
            objects.truncate(limit);
        }
        let remaining = total - objects.len();
        Ok((Page { objects, revision }, remaining))
    }

    pub(crate) fn watch(self: &Arc<Self>, collection: &str, revision: Revision) -> Watch {
        let changed =
            self.write().collections.entry(collection.to_owned()).or_default().changed.subscribe();
        Watch {
            cache: Arc::clone(self),
            collection: collection.to_owned(),
            revision,
            changed,
            is_drained: false,
        }
    }
}

/// A cursor into one collection's events.
pub struct Watch {
    cache: Arc<Cache>,
    collection: String,
    revision: Revision,
    changed: watch::Receiver<()>,
    /// Whether the last poll took all events, so that `changed` tells of any further one.
    is_drained: bool,
}

impl Watch {
    /// Returns the revision up to which all events were delivered, for a bookmark.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the events that are ready, which may be none.
    pub fn poll(&mut self) -> Result<Vec<Event>> {
        let state = self.cache.read();
        self.changed.mark_unchanged();
        self.is_drained = false;
        let collection = &state.collections[&self.collection];
        if self.revision < collection.dropped.max(state.floor) {
            return Err(StorageError::Compacted);
        }
        let mut events: Vec<Event> = Vec::new();
        for event in collection.events_after(self.revision) {
            // The cursor is a revision, so a batch must not end between the events of one revision.
            let starts_revision = event.object.revision > self.revision;
            if events.len() >= BATCH_EVENTS && starts_revision {
                return Ok(events);
            }
            self.revision = event.object.revision;
            events.push(event.clone());
        }
        self.revision = self.revision.max(state.revision);
        self.is_drained = true;
        Ok(events)
    }

    /// Waits for at least one event. Cancel safe.
    pub async fn next(&mut self) -> Result<Vec<Event>> {
        loop {
            // A poll takes the lock that all watchers share, so wait until there is something to
            // take.
            if self.is_drained {
                self.changed.changed().await.map_err(StorageError::unavailable)?;
            }
            let events = self.poll()?;
            if !events.is_empty() {
                return Ok(events);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::object::Owner;

    /// With what the cache adds, an object of this size counts as a little over 1 MiB.
    const LARGE: usize = 1 << 20;

    fn put(cache: &Cache, collection: &str, name: &str, bytes: usize) {
        let revision = *cache.revision.borrow() + 1;
        let key = Key::new(collection, "", name);
        let payload = Bytes::from(format!(r#"{{"metadata":{{}},"data":"{}"}}"#, "x".repeat(bytes)));
        let object = Object::new(&key.path, revision, 0, payload, Owner::Object);
        cache.apply(revision, vec![(key, object)]);
    }

    fn window(cache: &Cache, collection: &str) -> usize {
        cache.read().collections[collection].events.len()
    }

    #[test]
    fn busy_resources_share_the_budget_and_spare_a_quiet_one() {
        let cache = Arc::new(Cache::default());
        (0..5).for_each(|_| put(&cache, "quiet", "x", 100));
        for collection in ["a", "b", "c"].repeat(20) {
            put(&cache, collection, "x", LARGE);
        }

        assert_eq!(["a", "b", "c"].map(|name| window(&cache, name)), [5, 5, 5]);
        assert_eq!(cache.watch("quiet", 0).poll().unwrap().len(), 5);
        assert_eq!(cache.watch("a", 0).poll().err(), Some(StorageError::Compacted));

        let uncompacted = *cache.revision.borrow() - cache.compaction_target();
        assert!((8..=10).contains(&uncompacted), "{uncompacted}");
    }

    #[test]
    fn the_budget_grows_with_the_objects() {
        let cache = Cache::default();
        (0..40).for_each(|name| put(&cache, "a", &name.to_string(), LARGE));
        assert_eq!(window(&cache, "a"), 40);
        assert_eq!(cache.compaction_target(), 0, "nothing is superseded");

        (0..40).for_each(|name| put(&cache, "a", &name.to_string(), 100));
        assert_eq!(window(&cache, "a"), 15 + 40);
    }

    #[test]
    fn the_counts_hold_through_any_history() {
        let cache = Cache::default();
        let mut seed = 7u32;
        let mut draw = |limit: usize| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 8) as usize % limit
        };
        for _ in 0..1000 {
            let revision = *cache.revision.borrow();
            let key = Key::new(["a", "b", "c"][draw(3)], "", ["x", "y"][draw(2)]);
            match draw(300) {
                0 => cache.load(revision, Vec::new()),
                1..4 => cache.compact(revision - 10),
                4..15 => cache.apply(revision + 1, vec![(key, None)]),
                _ => put(&cache, &key.collection, &key.path[1..], draw(LARGE)),
            }

            let state = cache.read();
            let objects = state.collections.values().flat_map(|it| it.objects.values());
            let events = state.collections.values().flat_map(|it| &it.events);
            assert_eq!(state.object_bytes, objects.map(|it| memory_of(it)).sum::<usize>());
            assert_eq!(state.event_bytes, events.map(|it| memory_of(&it.object)).sum::<usize>());
            assert!(state.event_bytes <= 16 << 20);
        }
    }
}
