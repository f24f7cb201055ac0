//! The resources that the server serves: the built-in ones, then the custom ones.

use std::sync::{Arc, PoisonError, RwLock};

use isopod_kube_kinds::{Resource, Subresource};
use isopod_kube_storage::{Key, Object};
use serde_json::Value;

use crate::status::qualified;
use crate::strategy::{Builtin, Strategy};

/// A resource in one API version. The fields mean what those of [`Resource`] mean.
pub(crate) struct Served {
    pub(crate) api_version: String,
    pub(crate) group: String,
    pub(crate) version: String,
    pub(crate) kind: String,
    pub(crate) list_kind: String,
    pub(crate) plural: String,
    pub(crate) singular: String,
    pub(crate) namespaced: bool,
    pub(crate) short_names: Vec<String>,
    pub(crate) categories: Vec<String>,
    pub(crate) verbs: Vec<&'static str>,
    /// An empty `api_version` and `kind` in one of them stand for the resource's own.
    pub(crate) subresources: Vec<Subresource>,
    /// The storage collection, which all versions share: `deployments.apps`.
    pub(crate) collection: String,
    /// `None` for a custom resource.
    pub(crate) builtin: Option<&'static Resource>,
    /// The webhook that converts a custom resource between versions.
    pub(crate) conversion: Option<crate::custom::Conversion>,
    pub(crate) strategy: Box<dyn Strategy>,
}

impl Served {
    fn from_builtin(resource: &'static Resource) -> Self {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Self {
            api_version: resource.api_version.into(),
            group: resource.group.into(),
            version: resource.version.into(),
            kind: resource.kind.into(),
            list_kind: format!("{}List", resource.kind),
            plural: resource.plural.into(),
            singular: resource.kind.to_lowercase(),
            namespaced: resource.namespaced,
            short_names: owned(&resource.short_names),
            categories: owned(&resource.categories),
            verbs: resource.verbs.clone(),
            subresources: resource.subresources.clone(),
            collection: qualified(resource.plural, resource.storage().group),
            builtin: Some(resource),
            conversion: None,
            strategy: Box::new(Builtin(resource)),
        }
    }

    /// Whether this is the built-in kind. A custom resource may have the same kind's name.
    pub(crate) fn is(&self, kind: &str) -> bool {
        self.builtin.is_some() && self.kind == kind
    }

    pub(crate) fn key(&self, namespace: &str, name: &str) -> Key {
        Key::new(&self.collection, if self.namespaced { namespace } else { "" }, name)
    }

    pub(crate) fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|subresource| subresource.name == name)
    }

    /// Returns the `apiVersion` and `kind` of a subresource's bodies, or of the object itself.
    pub(crate) fn body_kind(&self, subresource: &str) -> (&str, &str) {
        match self.subresource(subresource).filter(|subresource| !subresource.kind.is_empty()) {
            Some(subresource) => (subresource.api_version, subresource.kind),
            None => (&self.api_version, &self.kind),
        }
    }

    /// Returns a stored object in this version.
    pub(crate) fn view(&self, object: &Object) -> Value {
        let mut value = object.parse();
        self.strategy.read_stored(&mut value);
        value
    }

    /// Returns the path below which the resource's version is served: `api/v1`, `apis/apps/v1`.
    pub(crate) fn version_path(&self) -> String {
        format!("{}/{}", if self.group.is_empty() { "api" } else { "apis" }, self.api_version)
    }
}

/// The current set of resources, in the order of discovery.
pub(crate) struct Registry(RwLock<Arc<[Arc<Served>]>>);

impl Registry {
    pub(crate) fn new() -> Self {
        let registry = Self(RwLock::new(Arc::new([])));
        registry.set_custom(Vec::new());
        registry
    }

    pub(crate) fn all(&self) -> Arc<[Arc<Served>]> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn find(&self, group: &str, version: &str, plural: &str) -> Option<Arc<Served>> {
        self.all()
            .iter()
            .find(|r| r.plural == plural && r.group == group && r.version == version)
            .cloned()
    }

    /// Returns the served versions that share a storage collection.
    pub(crate) fn sharing(&self, collection: &str) -> Vec<Arc<Served>> {
        self.all().iter().filter(|served| served.collection == collection).cloned().collect()
    }

    /// Returns the preferred version of a built-in kind.
    pub(crate) fn builtin(&self, kind: &str) -> Arc<Served> {
        self.all().iter().find(|served| served.is(kind)).cloned().expect("the kind is built in")
    }

    /// Replaces the custom resources. Within a group, the preferred version comes first. Watches
    /// of a resource end when its `Arc` leaves the registry, so pass unchanged ones again.
    pub(crate) fn set_custom(&self, custom: Vec<Arc<Served>>) {
        let mut all: Vec<_> =
            self.all().iter().filter(|served| served.builtin.is_some()).cloned().collect();
        if all.is_empty() {
            all.extend(
                Resource::all().iter().map(|resource| Arc::new(Served::from_builtin(resource))),
            );
        }
        all.extend(custom);
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = all.into();
    }

    pub(crate) fn contains(&self, served: &Arc<Served>) -> bool {
        served.builtin.is_some() || self.all().iter().any(|other| Arc::ptr_eq(other, served))
    }
}
