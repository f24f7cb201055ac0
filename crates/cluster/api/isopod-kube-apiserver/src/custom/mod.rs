//! Custom resources: keeps the registry equal to the stored CustomResourceDefinitions.

mod conversion;
mod strategy;

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex};

use isopod_base::Digest;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_crd::{CLEANUP_FINALIZER, Version, has_condition, next_status, version_priority};
use isopod_kube_schema::format_time;
use isopod_kube_storage::{Key, Object};
use serde_json::Value;
use tokio::sync::{RwLock, RwLockReadGuard};

pub(crate) use self::conversion::Conversion;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::registry::Served;
use crate::{ApiError, Result};

/// The kind of a definition.
pub(crate) const DEFINITION: &str = "CustomResourceDefinition";
pub(crate) const COLLECTION: &str = "customresourcedefinitions.apiextensions.k8s.io";

/// The definitions that the registry reflects.
pub(crate) struct Definitions {
    objects: Objects,
    by_name: Mutex<BTreeMap<String, Entry>>,
    /// Held shared by each create of a custom object, so that cleanup can wait for those under way.
    creations: RwLock<()>,
}

/// One definition.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) stored: Arc<Object>,
    /// The definition without its schemas, and with the status that it should have.
    pub(crate) summary: Value,
    group: String,
    is_status_stale: bool,
    /// Whether this revision has all its names. Other definitions then cannot change its status.
    is_settled: bool,
    /// A digest of the `uid` and the spec.
    digest: Digest,
    /// The digest and the accepted names that `versions` was built from.
    source: Option<(Digest, Value)>,
    /// Every version, and whether it is served. The storage version is first.
    versions: Vec<(Arc<Served>, bool)>,
}

impl Entry {
    /// Returns the version in which objects are stored.
    pub(crate) fn storage_version(&self) -> Option<&Arc<Served>> {
        self.versions.first().map(|(served, _)| served)
    }

    /// Returns whether the definition is deleted, and waits for the removal of its objects.
    pub(crate) fn needs_cleanup(&self) -> bool {
        let finalizers = self.summary["metadata"]["finalizers"].as_array();
        !metadata_text(&self.summary, "deletionTimestamp").is_empty()
            && finalizers
                .is_some_and(|all| all.iter().any(|finalizer| finalizer == CLEANUP_FINALIZER))
    }

    fn new(stored: Arc<Object>, previous: Option<Self>) -> Self {
        let mut summary = stored.parse();
        let digest = Digest::sha256(
            format!("{}{}", metadata_text(&summary, "uid"), summary["spec"]).as_bytes(),
        );
        summary["spec"]["versions"].take();
        summary["metadata"]["managedFields"].take();
        let (source, versions) =
            previous.map(|entry| (entry.source, entry.versions)).unwrap_or_default();
        let group = summary["spec"]["group"].as_str().unwrap_or_default().to_owned();
        Self {
            stored,
            summary,
            group,
            is_status_stale: false,
            is_settled: false,
            digest,
            source,
            versions,
        }
    }

    /// `taken` holds the accepted names of the group's other definitions.
    fn update_status(&mut self, taken: &[&Value], now: &str) {
        let status = next_status(&self.summary, taken, now);
        self.is_status_stale |= self.summary["status"] != status;
        self.summary["status"] = status;
        self.is_settled = has_condition(&self.summary, "NamesAccepted");
    }

    /// Builds the versions again if their source changed, which ends their watches.
    fn update_versions(&mut self) -> bool {
        let source = Some((self.digest.clone(), self.summary["status"]["acceptedNames"].clone()));
        if self.source == source {
            return false;
        }
        let is_established = has_condition(&self.summary, "Established");
        let build = |version: Version| {
            let is_served = is_established && version.is_served();
            (Arc::new(strategy::served(&self.summary, version)), is_served)
        };
        let mut versions = Version::all(&self.stored.parse());
        versions.sort_by_key(|version| !version.is_storage());
        self.versions = versions.into_iter().map(build).collect();
        self.source = source;
        true
    }
}

impl Definitions {
    pub(crate) fn new(objects: Objects) -> Self {
        Self { objects, by_name: Mutex::default(), creations: RwLock::default() }
    }

    /// Returns every version of a definition, served or not.
    pub(crate) fn versions(&self, name: &str) -> Vec<Arc<Served>> {
        let by_name = lock(&self.by_name);
        let versions = by_name.get(name).into_iter().flat_map(|entry| &entry.versions);
        versions.map(|(version, _)| Arc::clone(version)).collect()
    }

    /// Returns the definitions that the controller has work for.
    pub(crate) fn pending(&self) -> Vec<Entry> {
        let by_name = lock(&self.by_name);
        by_name
            .values()
            .filter(|entry| entry.is_status_stale || entry.needs_cleanup())
            .cloned()
            .collect()
    }

    /// Waits for the creations that [`Self::permit_creation`] has permitted so far.
    pub(crate) async fn finish_creations(&self) {
        drop(self.creations.write().await);
    }

    /// Updates the registry from the cached definitions. It runs before the statuses are written,
    /// so a client that sees `Established` finds the resource.
    pub(crate) fn refresh(&self) {
        let mut by_name = lock(&self.by_name);
        let mut has_changed = self.update_entries(&mut by_name);

        let now = format_time(Timestamp::now().seconds()).unwrap_or_default();
        let unsettled = by_name.iter().filter(|(_, entry)| !entry.is_settled);
        for name in Vec::from_iter(unsettled.map(|(name, _)| name.clone())) {
            let Some(mut entry) = by_name.remove(&name) else { continue };
            let rivals = by_name.values().filter(|other| other.group == entry.group);
            let taken =
                Vec::from_iter(rivals.map(|other| &other.summary["status"]["acceptedNames"]));
            entry.update_status(&taken, &now);
            has_changed |= entry.update_versions();
            by_name.insert(name, entry);
        }

        if has_changed {
            let versions = by_name.values().flat_map(|entry| &entry.versions);
            let mut served: Vec<_> = versions
                .filter(|(_, is_served)| *is_served)
                .map(|(served, _)| Arc::clone(served))
                .collect();
            served.sort_by_cached_key(|served| {
                (served.group.clone(), version_priority(&served.version))
            });
            self.objects.registry.set_custom(served);
        }
    }

    /// Gives each stored definition an entry of its revision. Returns whether one was removed.
    fn update_entries(&self, by_name: &mut BTreeMap<String, Entry>) -> bool {
        let stored = self.objects.storage.all(COLLECTION, "");
        for object in &stored {
            let known = by_name.get(object.name());
            if known.is_none_or(|entry| entry.stored.revision != object.revision) {
                let previous = by_name.remove(object.name());
                by_name.insert(object.name().to_owned(), Entry::new(Arc::clone(object), previous));
            }
        }

        let has_removed = by_name.len() > stored.len();
        if has_removed {
            let names = HashSet::<&str>::from_iter(stored.iter().map(|object| object.name()));
            by_name.retain(|name, _| names.contains(name.as_str()));
        }
        has_removed
    }

    /// Refuses a new custom object whose definition is being deleted. The guard must be held until
    /// the object is stored; otherwise it could outlive its definition.
    pub(crate) async fn permit_creation(&self, call: &Call) -> Result<RwLockReadGuard<'_, ()>> {
        let served = &call.served;
        let guard = self.creations.read().await;
        let current = self
            .objects
            .storage
            .get(&Key::new(COLLECTION, "", &served.collection))
            .ok_or_else(ApiError::no_route)?;
        let is_terminating =
            |definition: &Value| !metadata_text(definition, "deletionTimestamp").is_empty();
        let by_name = lock(&self.by_name);
        let known = by_name
            .get(&served.collection)
            .filter(|entry| entry.stored.revision == current.revision);
        if known.map_or_else(
            || is_terminating(&current.parse()),
            |entry| is_terminating(&entry.summary),
        ) {
            let cause = "create not allowed while custom resource definition is terminating";
            return Err(ApiError::forbidden(&served.group, &served.plural, &call.name, cause));
        }
        Ok(guard)
    }
}
