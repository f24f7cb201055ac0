//! An informer's objects and indexes. It does no IO.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde_json::Value;

use crate::{Key, Object};

/// Returns the values under which an index files an object.
pub type IndexFunction = fn(&Value) -> Vec<String>;

/// A change of one object. At least one side is present. If the object was deleted and created
/// again while the watch was down, the two sides have different UIDs.
#[derive(Debug, Clone)]
pub struct Change {
    /// The object before, unless it is new.
    pub old: Option<Arc<Value>>,
    /// The object after, unless it was deleted.
    pub new: Option<Arc<Value>>,
}

impl Change {
    /// Returns the last known state of the object.
    pub fn object(&self) -> &Arc<Value> {
        self.new.as_ref().or(self.old.as_ref()).expect("a change has a side")
    }

    /// Returns the sides that are present.
    pub fn sides(&self) -> impl Iterator<Item = &Arc<Value>> {
        self.old.iter().chain(&self.new)
    }
}

struct Index {
    function: IndexFunction,
    keys: HashMap<String, BTreeSet<Key>>,
}

impl Index {
    fn update(&mut self, key: &Key, change: &Change) {
        let values =
            |side: &Option<Arc<Value>>| side.as_deref().map(self.function).unwrap_or_default();
        let (old, new) = (values(&change.old), values(&change.new));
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

#[derive(Default)]
pub(crate) struct Cache {
    pub(crate) objects: BTreeMap<Key, Arc<Value>>,
    /// The revision that the watch has reached. Only objects from `observe` are newer.
    pub(crate) revision: u64,
    indexes: HashMap<&'static str, Index>,
}

impl Cache {
    pub(crate) fn add_index(&mut self, name: &'static str, function: IndexFunction) {
        self.indexes.entry(name).or_insert_with(|| {
            let mut index = Index { function, keys: HashMap::new() };
            for (key, object) in &self.objects {
                index.update(key, &Change { old: None, new: Some(Arc::clone(object)) });
            }
            index
        });
    }

    pub(crate) fn indexed(&self, name: &str, value: &str) -> Vec<Arc<Value>> {
        let keys = self.indexes.get(name).and_then(|index| index.keys.get(value));
        keys.into_iter().flatten().filter_map(|key| self.objects.get(key).cloned()).collect()
    }

    /// Takes an event of the watch, unless a newer state was observed.
    pub(crate) fn apply(&mut self, object: Value, is_deleted: bool) -> Option<Change> {
        let (key, revision) = (object.key(), object.revision());
        self.revision = revision;
        let cached = self.objects.get(&key).map_or(0, |cached| cached.revision());
        if is_deleted && cached <= revision {
            // Handlers see the final state, such as the phase of a pod.
            let removed = self.set(key, None)?;
            let is_same = removed.object().uid() == object.uid();
            return Some(if is_same {
                Change { old: Some(share(object)), new: None }
            } else {
                removed
            });
        }
        if cached < revision || revision == 0 { self.set(key, Some(object)) } else { None }
    }

    /// Takes the result of a write, unless the watch has passed it.
    pub(crate) fn observe(&mut self, object: Value) -> Option<Change> {
        let key = object.key();
        let known = self.objects.get(&key).map_or(0, |cached| cached.revision()).max(self.revision);
        if object.revision() > known { self.set(key, Some(object)) } else { None }
    }

    /// Takes a whole list. One from before the watch's revision means that the store was restored.
    pub(crate) fn replace(&mut self, objects: Vec<Value>, revision: u64) -> Vec<Change> {
        let is_restored = revision < self.revision || revision == 0;
        let mut listed: BTreeMap<Key, Option<Value>> =
            self.objects.keys().map(|key| (key.clone(), None)).collect();
        listed.extend(objects.into_iter().map(|object| (object.key(), Some(object))));
        self.revision = revision;
        let take = |(key, object): (Key, Option<Value>)| {
            let cached = self.objects.get(&key).map(|cached| cached.revision());
            let is_current =
                cached == object.as_ref().map(Object::revision) || cached > Some(revision);
            if is_current && !is_restored { None } else { self.set(key, object) }
        };
        listed.into_iter().filter_map(take).collect()
    }

    fn set(&mut self, key: Key, object: Option<Value>) -> Option<Change> {
        let new = object.map(share);
        let old = match &new {
            Some(new) => self.objects.insert(key.clone(), Arc::clone(new)),
            None => Some(self.objects.remove(&key)?),
        };
        let change = Change { old, new };
        self.indexes.values_mut().for_each(|index| index.update(&key, &change));
        Some(change)
    }
}

/// Drops `managedFields`, which is half of an object. An update without it leaves it unchanged.
fn share(mut object: Value) -> Arc<Value> {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    Arc::new(object)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, revision: u64, node: &str) -> Value {
        json!({"metadata": {"name": name, "resourceVersion": revision.to_string()}, "node": node})
    }

    fn revisions(cache: &Cache) -> Vec<u64> {
        cache.objects.values().map(|object| object.revision()).collect()
    }

    #[test]
    fn an_observed_write_survives_older_events_and_lists() {
        let mut cache = Cache::default();
        assert!(cache.observe(pod("a", 5, "")).is_some());
        assert!(cache.apply(pod("a", 2, ""), false).is_none());
        assert!(cache.apply(pod("a", 3, ""), true).is_none());
        assert!(cache.replace(Vec::new(), 4).is_empty());
        assert_eq!(revisions(&cache), [5]);
    }

    #[test]
    fn a_late_write_result_does_not_revive_a_deleted_object() {
        let mut cache = Cache::default();
        cache.apply(pod("a", 5, ""), false);
        assert!(cache.apply(pod("a", 6, ""), true).is_some());
        assert!(cache.observe(pod("a", 5, "")).is_none());
        assert!(cache.objects.is_empty());
    }

    #[test]
    fn a_list_reports_only_differences_and_updates_indexes() {
        let mut cache = Cache::default();
        cache.replace(vec![pod("a", 1, "x"), pod("b", 2, "x"), pod("c", 3, "x")], 3);
        cache.add_index("node", |pod| vec![pod["node"].text().to_owned()]);
        assert_eq!(cache.replace(vec![pod("a", 1, "x"), pod("b", 4, "y")], 5).len(), 2);
        assert_eq!((cache.indexed("node", "x").len(), cache.indexed("node", "y").len()), (1, 1));
        cache.replace(vec![pod("b", 2, "x")], 2);
        assert_eq!(revisions(&cache), [2], "a restored store wins");
    }
}
