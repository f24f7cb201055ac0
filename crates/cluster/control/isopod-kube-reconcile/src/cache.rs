//! The controllers' copy of the cluster, with indexes by owner, node and claim.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use isopod_kube_kinds::Resource;
use isopod_kube_types::lean::{CustomResourceDefinition, Pod};
use isopod_kube_types::meta::OwnerReference;
use isopod_kube_types::storage::VolumeAttachment;
use isopod_kube_types::{Kind, Meta};

use crate::object::{Object, Observed, Typed, kind_name};
use crate::{Collection, Key};

/// The built-in kinds that a server of Kubernetes 1.34 lacks. The controllers may meet one during
/// an upgrade.
const OPTIONAL_KINDS: [&str; 6] = [
    "ClusterTrustBundle",
    "DeviceTaintRule",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "PodCertificateRequest",
    "StorageVersionMigration",
];

/// The latest observed version of every object.
#[derive(Debug)]
pub struct Cache {
    /// By kind, namespace and name.
    objects: HashMap<String, BTreeMap<String, BTreeMap<String, Observed>>>,
    collections: BTreeMap<String, Collection>,
    by_owner: Index,
    pods_by_node: Index,
    /// By `NAMESPACE/CLAIM`.
    pods_by_claim: Index,
    /// Pods without a controller, by namespace.
    orphan_pods: Index,
    attachments_by_node: Index,
    /// Pods that have ended and are not being deleted.
    ended_pods: BTreeSet<Arc<Key>>,
    /// The UIDs of deleted objects that still have dependents.
    deleted_owners: HashSet<String>,
}

#[derive(Debug, Default)]
struct Index(HashMap<String, BTreeSet<Arc<Key>>>);

impl Index {
    fn mark(&mut self, value: &str, key: &Arc<Key>, is_present: bool) {
        if is_present {
            self.0.entry(value.to_owned()).or_default().insert(key.clone());
        } else if let Some(keys) = self.0.get_mut(value) {
            keys.remove(key);
            if keys.is_empty() {
                self.0.remove(value);
            }
        }
    }

    fn keys<'a>(&'a self, value: &str) -> impl Iterator<Item = &'a Key> + use<'a> {
        self.0.get(value).into_iter().flatten().map(|key| &**key)
    }

    fn has(&self, value: &str) -> bool {
        self.0.contains_key(value)
    }
}

impl Default for Cache {
    fn default() -> Self {
        // A kind's preferred version is listed first. In reverse order it overwrites the others.
        let stored = Resource::all().iter().rev().filter(|own| own.verbs.contains(&"watch"));
        let mut collections = BTreeMap::new();
        // `events.k8s.io` serves the same stored Events as the core group.
        for own in stored.filter(|own| own.group != "events.k8s.io") {
            let collection = Collection {
                api_version: own.api_version.into(),
                kind: own.kind.into(),
                plural: own.plural.into(),
                namespaced: own.namespaced,
            };
            collections.insert(own.kind.to_owned(), collection);
        }

        Self {
            objects: HashMap::new(),
            collections,
            by_owner: Index::default(),
            pods_by_node: Index::default(),
            pods_by_claim: Index::default(),
            orphan_pods: Index::default(),
            attachments_by_node: Index::default(),
            ended_pods: BTreeSet::new(),
            deleted_owners: HashSet::new(),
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

    /// Returns whether the server is known to have a kind. A kind that older servers lack counts
    /// only once it has been listed.
    pub fn is_served(&self, kind: &str) -> bool {
        !OPTIONAL_KINDS.contains(&kind) || self.objects.contains_key(kind)
    }

    pub(crate) fn mark_served(&mut self, kind: &str) {
        if !self.is_served(kind) {
            self.objects.insert(kind.to_owned(), BTreeMap::new());
        }
    }

    pub(crate) fn entry(&self, kind: &str, namespace: &str, name: &str) -> Option<&Observed> {
        self.objects.get(kind)?.get(namespace)?.get(name)
    }

    pub(crate) fn entries_in<'a>(
        &'a self,
        kind: &str,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Observed> + use<'a> {
        let objects = self.objects.get(kind).and_then(|namespaces| namespaces.get(namespace));
        objects.into_iter().flat_map(BTreeMap::values)
    }

    pub(crate) fn entries<'a>(
        &'a self,
        kind: &str,
    ) -> impl Iterator<Item = &'a Observed> + use<'a> {
        self.objects.get(kind).into_iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values)
    }

    /// Returns an object, even one that has no type or does not fit it.
    pub(crate) fn find(&self, key: &Key) -> Option<&dyn Object> {
        Some(&*self.entry(&key.kind, &key.namespace, &key.name)?.object)
    }

    /// Returns whether an object exists, even one that does not fit its type.
    pub(crate) fn has<K: Typed>(&self, namespace: &str, name: &str) -> bool {
        self.entry(K::KIND, namespace, name).is_some()
    }

    pub(crate) fn object<K: Typed>(&self, namespace: &str, name: &str) -> Option<&K> {
        self.entry(K::KIND, namespace, name)?.object.downcast()
    }

    /// Returns the objects of a kind in one namespace, ordered by name.
    pub(crate) fn in_namespace<'a, K: Typed>(
        &'a self,
        namespace: &str,
    ) -> impl Iterator<Item = &'a K> + use<'a, K> {
        self.entries_in(K::KIND, namespace).filter_map(|entry| entry.object.downcast())
    }

    /// Returns the objects of a kind in all namespaces.
    pub(crate) fn every<K: Typed>(&self) -> impl Iterator<Item = &K> {
        self.entries(K::KIND).filter_map(|entry| entry.object.downcast())
    }

    /// Returns the objects that name this UID as an owner.
    pub(crate) fn dependents(&self, uid: &str) -> Vec<&dyn Object> {
        self.by_owner.keys(uid).filter_map(|key| self.find(key)).collect()
    }

    /// Returns the objects of a kind whose controller is `owner`.
    pub(crate) fn controlled<K: Typed>(&self, owner: &dyn Meta) -> Vec<&K> {
        let keys = self.by_owner.keys(owner.uid());
        let mut objects: Vec<&K> = self
            .resolve(keys.filter(|key| key.kind == K::KIND && key.namespace == owner.namespace()));
        objects.retain(|object| object.controller().is_some_and(|own| own.uid == owner.uid()));
        objects
    }

    /// Returns an object that [`Self::controlled`] leaves out because it does not fit its type.
    pub(crate) fn undecodable_dependent<K: Typed>(&self, owner: &dyn Meta) -> Option<&dyn Object> {
        let keys = self.by_owner.keys(owner.uid());
        let keys = keys.filter(|key| key.kind == K::KIND && key.namespace == owner.namespace());
        keys.filter_map(|key| self.find(key)).find(|object| {
            object.downcast::<K>().is_none()
                && object.controller().is_some_and(|own| own.uid == owner.uid())
        })
    }

    /// Returns the objects of a kind that have no controller.
    pub(crate) fn orphans<K: Typed>(&self, namespace: &str) -> Vec<&K> {
        if K::KIND == Pod::KIND {
            return self.resolve(self.orphan_pods.keys(namespace));
        }
        self.in_namespace::<K>(namespace).filter(|own| own.controller().is_none()).collect()
    }

    pub(crate) fn pods_on(&self, node: &str) -> Vec<&Pod> {
        self.resolve(self.pods_by_node.keys(node))
    }

    /// Returns the pods that mount a claim.
    pub(crate) fn pods_using(&self, namespace: &str, claim: &str) -> Vec<&Pod> {
        self.resolve(self.pods_by_claim.keys(&format!("{namespace}/{claim}")))
    }

    pub(crate) fn attachments_on(&self, node: &str) -> Vec<&VolumeAttachment> {
        self.resolve(self.attachments_by_node.keys(node))
    }

    pub(crate) fn ended_pod_count(&self) -> usize {
        self.ended_pods.len()
    }

    pub(crate) fn ended_pods(&self) -> Vec<&Pod> {
        self.resolve(self.ended_pods.iter().map(|key| &**key))
    }

    /// Returns the object that an owner reference of an object in `namespace` names.
    pub(crate) fn owner(&self, namespace: &str, reference: &OwnerReference) -> Option<&dyn Object> {
        let kind = kind_name(&reference.api_version, &reference.kind);
        let namespace = if self.collection(&kind)?.namespaced { namespace } else { "" };
        let owner = &*self.entry(&kind, namespace, &reference.name)?.object;
        (reference.uid == owner.uid()).then_some(owner)
    }

    /// Returns an object's controller, if it has this kind.
    pub(crate) fn controller_of<K: Typed>(&self, object: &dyn Meta) -> Option<&K> {
        self.owner(object.namespace(), object.controller()?)?.downcast()
    }

    /// Whether the deletion of this owner was observed.
    pub(crate) fn saw_deletion(&self, uid: &str) -> bool {
        self.deleted_owners.contains(uid)
    }

    fn resolve<'k, K: Typed>(&self, keys: impl Iterator<Item = &'k Key>) -> Vec<&K> {
        keys.filter_map(|key| self.find(key)?.downcast()).collect()
    }

    /// Stores or removes an object, and returns its previous version.
    pub(crate) fn replace(&mut self, key: &Key, new: Option<Observed>) -> Option<Arc<dyn Object>> {
        let object = new.as_ref().map(|new| new.object.clone());
        let namespaces = self.objects.entry(key.kind.clone()).or_default();
        let objects = namespaces.entry(key.namespace.clone()).or_default();
        let old = match new {
            Some(new) => objects.insert(key.name.clone(), new),
            None => objects.remove(&key.name),
        };
        let old = old.map(|entry| entry.object);
        if objects.is_empty() {
            namespaces.remove(&key.namespace);
        }

        let key = Arc::new(key.clone());
        if let Some(old) = &old {
            self.index(&key, &**old, false);
        }
        if let Some(new) = &object {
            self.index(&key, &**new, true);
        }

        // A deleted owner is remembered until its last dependent is gone.
        if let Some(old) = &old {
            let is_gone = object.is_none_or(|new| new.uid() != old.uid());
            if is_gone && self.by_owner.has(old.uid()) {
                self.deleted_owners.insert(old.uid().into());
            }
            for owner in &old.meta().owner_references {
                if !self.by_owner.has(&owner.uid) {
                    self.deleted_owners.remove(&owner.uid);
                }
            }
        }
        old
    }

    /// Adds an object to the indexes, or removes it from them.
    fn index(&mut self, key: &Arc<Key>, object: &dyn Object, is_present: bool) {
        for owner in &object.meta().owner_references {
            self.by_owner.mark(&owner.uid, key, is_present);
        }

        if let Some(pod) = object.downcast::<Pod>() {
            self.index_pod(key, pod, is_present);
        } else if let Some(attachment) = object.downcast::<VolumeAttachment>() {
            self.attachments_by_node.mark(&attachment.spec.node_name, key, is_present);
        } else if let Some(definition) = object.downcast::<CustomResourceDefinition>()
            && let Some(collection) = Collection::defined_by(definition)
            // A definition cannot replace a built-in resource. Only the names of custom kinds have
            // a dot, as in `Widget.example.com`.
            && collection.kind_name().contains('.')
        {
            if is_present {
                self.collections.insert(collection.kind_name(), collection);
            } else {
                self.collections.remove(&collection.kind_name());
            }
        }
    }

    fn index_pod(&mut self, key: &Arc<Key>, pod: &Pod, is_present: bool) {
        if let Some(node) = pod.node_name() {
            self.pods_by_node.mark(node, key, is_present);
        }
        for claim in pod.claims() {
            self.pods_by_claim.mark(&format!("{}/{}", key.namespace, claim.name), key, is_present);
        }
        if pod.controller().is_none() {
            self.orphan_pods.mark(&key.namespace, key, is_present);
        }
        if is_present && pod.is_terminal() && !pod.is_terminating() {
            self.ended_pods.insert(key.clone());
        } else {
            self.ended_pods.remove(key);
        }
    }
}
