//! The controllers' copy of the cluster, with indexes by owner and by node.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use isopod_kube_kinds::Resource;
use serde_json::Value;

use crate::entry::Entry;
use crate::object::{Fields, Object, kind_name};

/// A kind with no more objects than this always stays parsed.
const UNPACKED_MAX: usize = 1000;
/// The number of newly parsed objects after which packing does not wait for its timer.
const PARSED_MAX: usize = 5000;

/// The identity of an object, without its UID.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The kind, followed by a dot and its group if it is not built in.
    pub kind: String,
    /// The namespace; empty for a cluster-scoped object.
    pub namespace: String,
    /// The name.
    pub name: String,
}

impl Key {
    /// Returns a key from its parts.
    pub fn new(kind: &str, namespace: &str, name: &str) -> Self {
        Self { kind: kind.into(), namespace: namespace.into(), name: name.into() }
    }

    /// Returns the key of an object.
    pub fn of(object: &Value) -> Self {
        let kind = kind_name(object["apiVersion"].text(), object["kind"].text());
        Self { kind, namespace: object.namespace().into(), name: object.name().into() }
    }
}

/// A resource that the API server stores.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Collection {
    /// The group and version.
    pub api_version: String,
    /// The kind, without its group.
    pub kind: String,
    /// The name in URLs.
    pub plural: String,
    /// Whether its objects live in namespaces.
    pub namespaced: bool,
}

impl Collection {
    /// Returns the name that keys use for its kind.
    pub fn kind_name(&self) -> String {
        kind_name(&self.api_version, &self.kind)
    }

    /// Returns the URL path of an object, or of the collection if the name is empty.
    pub fn path(&self, namespace: &str, name: &str) -> String {
        let root = if self.api_version.contains('/') { "/apis" } else { "/api" };
        let scope = if self.namespaced && !namespace.is_empty() {
            format!("/namespaces/{namespace}")
        } else {
            String::new()
        };
        let slash = if name.is_empty() { "" } else { "/" };
        format!("{root}/{}{scope}/{}{slash}{}", self.api_version, self.plural, escape(name))
    }

    /// Returns the plural with its group: `deployments.apps`.
    pub(crate) fn qualified_plural(&self) -> String {
        match self.api_version.split_once('/') {
            Some((group, _)) => format!("{}.{group}", self.plural),
            None => self.plural.clone(),
        }
    }

    /// Reads an established CustomResourceDefinition.
    fn defined_by(definition: &Value) -> Option<Self> {
        let spec = &definition["spec"];
        let served = spec["versions"].items().iter().filter(|version| version["served"] == true);
        let version = served.max_by_key(|version| version["storage"] == true)?;
        definition.is_condition_true("Established").then(|| Self {
            api_version: format!("{}/{}", spec["group"].text(), version["name"].text()),
            kind: spec["names"]["kind"].text().into(),
            plural: spec["names"]["plural"].text().into(),
            namespaced: spec["scope"] == "Namespaced",
        })
    }
}

/// Percent-encodes a path segment or a query value.
pub(crate) fn escape(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' => char::from(byte).into(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

type Namespace = BTreeMap<String, Entry>;
type Index = HashMap<String, BTreeSet<Key>>;

/// The latest observed version of every object.
#[derive(Debug)]
pub struct Cache {
    objects: HashMap<String, BTreeMap<String, Namespace>>,
    collections: BTreeMap<String, Collection>,
    by_owner: Index,
    pods_by_node: Index,
    /// Pods without a controller, by namespace.
    orphan_pods: Index,
    /// Pods that have ended and are not being deleted.
    ended_pods: BTreeSet<Key>,
    /// The UIDs of deleted objects that still have dependents.
    deleted_owners: HashSet<String>,
    /// The number of objects that were stored or unpacked since the last packing.
    newly_parsed: AtomicUsize,
}

impl Default for Cache {
    fn default() -> Self {
        // The preferred version comes first, and so is inserted last.
        let stored = Resource::all().iter().rev().filter(|own| own.verbs.contains(&"watch"));
        let collection = |own: &Resource| Collection {
            api_version: own.api_version.into(),
            kind: own.kind.into(),
            plural: own.plural.into(),
            namespaced: own.namespaced,
        };
        let mut collections = BTreeMap::new();
        for own in stored.filter(|own| own.group != "events.k8s.io") {
            collections.insert(own.kind.to_owned(), collection(own));
        }
        Self {
            objects: HashMap::new(),
            collections,
            by_owner: Index::new(),
            pods_by_node: Index::new(),
            orphan_pods: Index::new(),
            ended_pods: BTreeSet::new(),
            deleted_owners: HashSet::new(),
            newly_parsed: AtomicUsize::new(0),
        }
    }
}

impl Cache {
    /// Returns the built-in resources, and those that the cached definitions add.
    pub fn collections(&self) -> impl Iterator<Item = &Collection> {
        self.collections.values()
    }

    /// Returns the resource of a kind, which is named as in a [`Key`].
    pub fn collection(&self, kind: &str) -> Option<&Collection> {
        self.collections.get(kind)
    }

    /// Returns an object.
    pub fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<&Value> {
        Some(self.read(self.objects.get(kind)?.get(namespace)?.get(name)?))
    }

    fn read<'a>(&self, entry: &'a Entry) -> &'a Value {
        if entry.is_packed() {
            self.newly_parsed.fetch_add(1, Ordering::Relaxed);
        }
        entry.object()
    }

    /// Returns the keys of a kind, without unpacking its objects.
    pub(crate) fn keys(&self, kind: &str) -> BTreeSet<Key> {
        let namespaces = self.objects.get(kind).into_iter().flatten();
        namespaces
            .flat_map(|(namespace, objects)| {
                objects.keys().map(move |name| Key::new(kind, namespace, name))
            })
            .collect()
    }

    pub(crate) fn find(&self, key: &Key) -> Option<&Value> {
        self.get(&key.kind, &key.namespace, &key.name)
    }

    /// Returns the objects of a kind in one namespace, ordered by name.
    pub fn list<'a>(
        &'a self,
        kind: &str,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Value> + use<'a> {
        let objects = self.objects.get(kind).and_then(|namespaces| namespaces.get(namespace));
        objects.into_iter().flat_map(BTreeMap::values).map(move |entry| self.read(entry))
    }

    /// Returns the objects of a kind in all namespaces.
    pub fn all<'a>(&'a self, kind: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        let namespaces = self.objects.get(kind).into_iter().flat_map(BTreeMap::values);
        namespaces.flat_map(BTreeMap::values).map(move |entry| self.read(entry))
    }

    /// Returns the objects that name this UID as an owner.
    pub(crate) fn dependents(&self, uid: &str) -> Vec<&Value> {
        self.resolve(self.by_owner.get(uid))
    }

    /// Returns the objects of a kind whose controller is `owner`.
    pub(crate) fn controlled(&self, owner: &Value, kind: &str) -> Vec<&Value> {
        let keys = self.by_owner.get(owner.uid()).into_iter().flatten();
        keys.filter(|key| key.kind == kind && key.namespace == owner.namespace())
            .filter_map(|key| self.find(key))
            .filter(|object| object.controller().is_some_and(|own| own["uid"] == owner.uid()))
            .collect()
    }

    /// Returns the objects of a kind that have no controller.
    pub(crate) fn orphans(&self, kind: &str, namespace: &str) -> Vec<&Value> {
        match kind {
            "Pod" => self.resolve(self.orphan_pods.get(namespace)),
            _ => self.list(kind, namespace).filter(|own| own.controller().is_none()).collect(),
        }
    }

    pub(crate) fn pods_on(&self, node: &str) -> Vec<&Value> {
        self.resolve(self.pods_by_node.get(node))
    }

    pub(crate) fn ended_pods(&self) -> &BTreeSet<Key> {
        &self.ended_pods
    }

    /// Returns the object that an owner reference of an object in `namespace` names.
    pub(crate) fn owner(&self, namespace: &str, reference: &Value) -> Option<&Value> {
        let kind = kind_name(reference["apiVersion"].text(), reference["kind"].text());
        let namespace = if self.collection(&kind)?.namespaced { namespace } else { "" };
        let owner = self.get(&kind, namespace, reference["name"].text())?;
        (reference["uid"] == owner.uid()).then_some(owner)
    }

    /// Whether the deletion of this owner was observed.
    pub(crate) fn saw_deletion(&self, uid: &str) -> bool {
        self.deleted_owners.contains(uid)
    }

    fn resolve(&self, keys: Option<&BTreeSet<Key>>) -> Vec<&Value> {
        keys.into_iter().flatten().filter_map(|key| self.find(key)).collect()
    }

    /// Packs early during a burst, such as the first list and the first run of every controller.
    pub(crate) fn limit_parsed_objects(&mut self) {
        if *self.newly_parsed.get_mut() >= PARSED_MAX {
            self.pack_cold_objects();
        }
    }

    /// Packs the objects that nobody has read since the last call, if there are many.
    pub(crate) fn pack_cold_objects(&mut self) {
        *self.newly_parsed.get_mut() = 0;
        for namespaces in self.objects.values_mut() {
            if namespaces.values().map(BTreeMap::len).sum::<usize>() > UNPACKED_MAX {
                namespaces
                    .values_mut()
                    .flat_map(BTreeMap::values_mut)
                    .for_each(Entry::pack_if_cold);
            }
        }
    }

    /// Stores or removes an object, and returns its previous version.
    pub(crate) fn replace(&mut self, key: &Key, new: Option<Arc<Value>>) -> Option<Arc<Value>> {
        *self.newly_parsed.get_mut() += usize::from(new.is_some());
        let namespaces = self.objects.entry(key.kind.clone()).or_default();
        let objects = namespaces.entry(key.namespace.clone()).or_default();
        let old = match &new {
            Some(new) => objects.insert(key.name.clone(), Entry::new(new.clone())),
            None => objects.remove(&key.name),
        };
        let old = old.map(|entry| entry.object().clone());
        if objects.is_empty() {
            namespaces.remove(&key.namespace);
        }
        if let Some(old) = &old {
            self.index(key, old, false);
        }
        if let Some(new) = &new {
            self.index(key, new, true);
        }
        if let Some(old) = &old {
            let is_gone = new.as_ref().is_none_or(|new| new.uid() != old.uid());
            if is_gone && self.by_owner.contains_key(old.uid()) {
                self.deleted_owners.insert(old.uid().into());
            }
            for uid in old.owners().iter().map(|owner| owner["uid"].text()) {
                if !self.by_owner.contains_key(uid) {
                    self.deleted_owners.remove(uid);
                }
            }
        }
        old
    }

    fn index(&mut self, key: &Key, object: &Value, is_present: bool) {
        let edit = |index: &mut Index, entry: &str| {
            if is_present {
                index.entry(entry.into()).or_default().insert(key.clone());
            } else if index.get_mut(entry).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                index.remove(entry);
            }
        };
        for owner in object.owners() {
            edit(&mut self.by_owner, owner["uid"].text());
        }
        if key.kind == "Pod" {
            if let Some(node) = object["spec"]["nodeName"].as_str() {
                edit(&mut self.pods_by_node, node);
            }
            if object.controller().is_none() {
                edit(&mut self.orphan_pods, &key.namespace);
            }
            if is_present && crate::pods::is_terminal(object) && !object.is_terminating() {
                self.ended_pods.insert(key.clone());
            } else {
                self.ended_pods.remove(key);
            }
        }
        if key.kind == "CustomResourceDefinition"
            && let Some(collection) = Collection::defined_by(object)
            && collection.kind_name().contains('.')
        {
            if is_present {
                self.collections.insert(collection.kind_name(), collection);
            } else {
                self.collections.remove(&collection.kind_name());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Manager, Settings, Work};

    const COUNT: usize = 3 * PARSED_MAX + 1;

    /// Returns a manager that has listed the pods from `first` on, of which `ended` have succeeded.
    fn list(mut manager: Manager, first: usize, ended: usize) -> Manager {
        let object = |kind, metadata, phase| {
            let status = json!({"phase": phase});
            Arc::new(
                json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "status": status}),
            )
        };
        let pod = |index: usize| {
            let phase = if index < first + ended { "Succeeded" } else { "Pending" };
            object("Pod", json!({"namespace": "a", "name": index.to_string()}), phase)
        };
        let anchor = object("Namespace", json!({"name": "kube-system"}), "Active");
        manager.observe_list("Namespace", [anchor], 1);
        manager.observe_list("Pod", (first..COUNT).map(pod), 1);
        manager
    }

    #[test]
    fn a_long_list_is_never_parsed_whole() {
        let mut manager = Manager::new(Settings::default());
        for first in [0, 1] {
            manager = list(manager, first, 1);
            while manager.poll(0).is_some() {}
            let entries = &manager.cache().objects["Pod"]["a"];
            assert_eq!(entries.len(), COUNT - first);
            let parsed = entries.values().filter(|entry| !entry.is_packed()).count();
            assert!(parsed <= 2 * PARSED_MAX, "{parsed} are parsed");
        }
    }

    #[test]
    fn ended_pods_past_the_limit_are_deleted() {
        let mut manager = list(Manager::new(Settings::default()), 0, 12_503);
        let deletions = std::iter::from_fn(|| manager.poll(0)).map(|(_, work)| match work {
            Work::Writes(writes, _) => writes.iter().filter(|it| it.key.kind == "Pod").count(),
            Work::Queries(_) => 0,
        });
        assert_eq!(deletions.sum::<usize>(), 3);
    }
}
