//! An informer's objects and indexes. It does no IO.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde_json::Value;

use crate::{Key, Object};

/// A change of one object of a [`TypedInformer`](crate::TypedInformer). At least one side is present.
/// If the object was deleted and created again while the watch was down, the sides have different UIDs.
#[derive(Debug)]
pub struct TypedChange<T> {
    /// The object before, unless it is new.
    pub old: Option<Arc<T>>,
    /// The object after, unless it was deleted.
    pub new: Option<Arc<T>>,
}

impl<T> TypedChange<T> {
    /// Returns the last known state of the object.
    pub fn object(&self) -> &Arc<T> {
        self.new.as_ref().or(self.old.as_ref()).expect("a change has a side")
    }

    /// Returns the sides that are present.
    pub fn sides(&self) -> impl Iterator<Item = &Arc<T>> {
        self.old.iter().chain(&self.new)
    }

    /// Returns whether the two sides differ in one aspect. A missing side differs from any other.
    pub fn differs<'a, A: PartialEq>(&'a self, aspect: impl Fn(&'a T) -> A) -> bool {
        self.old.as_deref().map(&aspect) != self.new.as_deref().map(&aspect)
    }
}

/// One version of an object. Its identity is kept here, since the decoded form may lack it.
pub(crate) struct Entry<T> {
    uid: Box<str>,
    revision: u64,
    pub(crate) object: Arc<T>,
}

impl<T> Entry<T> {
    pub(crate) fn decode(json: Value, decode: fn(Value) -> T) -> (Key, Self) {
        let key = json.key();
        let uid = json.uid().into();
        let revision = json.revision();
        (key, Self { uid, revision, object: Arc::new(decode(json)) })
    }
}

struct Index<T> {
    function: fn(&T) -> Vec<String>,
    keys: HashMap<String, BTreeSet<Key>>,
}

impl<T> Index<T> {
    fn update(&mut self, key: &Key, change: &TypedChange<T>) {
        let values = |side: &Option<Arc<T>>| side.as_deref().map(self.function).unwrap_or_default();
        let old = values(&change.old);
        let new = values(&change.new);
        if old == new {
            return;
        }

        for value in old {
            if self.keys.get_mut(&value).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                self.keys.remove(&value);
            }
        }
        for value in new {
            self.keys.entry(value).or_default().insert(key.clone());
        }
    }
}

pub(crate) struct Cache<T> {
    pub(crate) entries: BTreeMap<Key, Entry<T>>,
    /// The revision that the watch has reached. Only objects from `observe` are newer.
    pub(crate) revision: u64,
    indexes: HashMap<&'static str, Index<T>>,
}

impl<T> Cache<T> {
    pub(crate) fn new() -> Self {
        Self { entries: BTreeMap::new(), revision: 0, indexes: HashMap::new() }
    }

    pub(crate) fn get(&self, key: &Key) -> Option<Arc<T>> {
        self.entries.get(key).map(|entry| Arc::clone(&entry.object))
    }

    pub(crate) fn add_index(&mut self, name: &'static str, function: fn(&T) -> Vec<String>) {
        self.indexes.entry(name).or_insert_with(|| {
            let mut index = Index { function, keys: HashMap::new() };
            for (key, entry) in &self.entries {
                index.update(key, &TypedChange { old: None, new: Some(Arc::clone(&entry.object)) });
            }
            index
        });
    }

    pub(crate) fn indexed(&self, name: &str, value: &str) -> Vec<Arc<T>> {
        let keys = self.indexes.get(name).and_then(|index| index.keys.get(value));
        keys.into_iter().flatten().filter_map(|key| self.get(key)).collect()
    }

    /// Takes an event of the watch, unless a newer state was observed.
    pub(crate) fn apply(
        &mut self,
        (key, entry): (Key, Entry<T>),
        is_deleted: bool,
    ) -> Option<TypedChange<T>> {
        let revision = entry.revision;
        self.revision = revision;
        let cached = self.revision_of(&key).unwrap_or(0);

        if is_deleted && cached <= revision {
            // Handlers see the final state, such as the phase of a pod.
            let is_same = self.entries.get(&key)?.uid == entry.uid;
            let removed = self.set(key, None)?;
            let last = TypedChange { old: Some(entry.object), new: None };
            return Some(if is_same { last } else { removed });
        }
        if cached < revision || revision == 0 { self.set(key, Some(entry)) } else { None }
    }

    /// Takes the result of a write, unless the watch has passed it.
    pub(crate) fn observe(&mut self, (key, entry): (Key, Entry<T>)) -> Option<TypedChange<T>> {
        let known = self.revision_of(&key).unwrap_or(0).max(self.revision);
        if entry.revision > known { self.set(key, Some(entry)) } else { None }
    }

    /// Takes a whole list. One from before the watch's revision means that the store was restored.
    pub(crate) fn replace(
        &mut self,
        entries: Vec<(Key, Entry<T>)>,
        revision: u64,
    ) -> Vec<TypedChange<T>> {
        let is_restored = revision < self.revision || revision == 0;
        self.revision = revision;

        let mut listed = BTreeMap::from_iter(self.entries.keys().map(|key| (key.clone(), None)));
        listed.extend(entries.into_iter().map(|(key, entry)| (key, Some(entry))));

        let take = |(key, entry): (Key, Option<Entry<T>>)| {
            let cached = self.revision_of(&key);
            let is_current =
                cached == entry.as_ref().map(|entry| entry.revision) || cached > Some(revision);
            if is_current && !is_restored { None } else { self.set(key, entry) }
        };
        listed.into_iter().filter_map(take).collect()
    }

    fn revision_of(&self, key: &Key) -> Option<u64> {
        self.entries.get(key).map(|entry| entry.revision)
    }

    fn set(&mut self, key: Key, entry: Option<Entry<T>>) -> Option<TypedChange<T>> {
        let new = entry.as_ref().map(|entry| Arc::clone(&entry.object));
        let old = match entry {
            Some(entry) => self.entries.insert(key.clone(), entry),
            None => Some(self.entries.remove(&key)?),
        };

        let change = TypedChange { old: old.map(|entry| entry.object), new };
        self.indexes.values_mut().for_each(|index| index.update(&key, &change));
        Some(change)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, revision: u64, node: &str) -> (Key, Entry<Value>) {
        let metadata = json!({"name": name, "resourceVersion": revision.to_string()});
        Entry::decode(json!({"metadata": metadata, "node": node}), |json| json)
    }

    fn revisions(cache: &Cache<Value>) -> Vec<u64> {
        cache.entries.values().map(|entry| entry.object.revision()).collect()
    }

    #[test]
    fn an_observed_write_survives_older_events_and_lists() {
        let mut cache = Cache::new();
        assert!(cache.observe(pod("a", 5, "")).is_some());
        assert!(cache.apply(pod("a", 2, ""), false).is_none());
        assert!(cache.apply(pod("a", 3, ""), true).is_none());
        assert!(cache.replace(Vec::new(), 4).is_empty());
        assert_eq!(revisions(&cache), [5]);
    }

    #[test]
    fn a_late_write_result_does_not_revive_a_deleted_object() {
        let mut cache = Cache::new();
        cache.apply(pod("a", 5, ""), false);
        assert!(cache.apply(pod("a", 6, ""), true).is_some());
        assert!(cache.observe(pod("a", 5, "")).is_none());
        assert!(cache.entries.is_empty());
    }

    #[test]
    fn a_list_reports_only_differences_and_updates_indexes() {
        let mut cache = Cache::new();
        cache.replace(vec![pod("a", 1, "x"), pod("b", 2, "x"), pod("c", 3, "x")], 3);
        cache.add_index("node", |pod| vec![pod["node"].text().to_owned()]);
        assert_eq!(cache.replace(vec![pod("a", 1, "x"), pod("b", 4, "y")], 5).len(), 2);
        assert_eq!((cache.indexed("node", "x").len(), cache.indexed("node", "y").len()), (1, 1));
        cache.replace(vec![pod("b", 2, "x")], 2);
        assert_eq!(revisions(&cache), [2], "a restored store wins");
    }
}
