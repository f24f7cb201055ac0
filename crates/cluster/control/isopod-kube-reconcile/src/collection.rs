//! The identities of objects and of the resources that hold them.

use isopod_kube_schema::Object as _;
use isopod_kube_types::ConditionType;
use isopod_kube_types::apiextensions::ResourceScope;
use isopod_kube_types::lean::CustomResourceDefinition;
use serde_json::Value;

use crate::object::{kind_name, member};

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
        let kind = kind_name(member(object, "apiVersion").text(), member(object, "kind").text());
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
    pub(crate) fn defined_by(definition: &CustomResourceDefinition) -> Option<Self> {
        let spec = &definition.spec;
        let served = spec.versions.iter().filter(|version| version.served);
        let version = served.max_by_key(|version| version.storage)?;
        definition.status.conditions.is_true(ConditionType::Established).then(|| Self {
            api_version: format!("{}/{}", spec.group, version.name),
            kind: spec.names.kind.clone(),
            plural: spec.names.plural.clone(),
            namespaced: spec.scope == Some(ResourceScope::Namespaced),
        })
    }
}

/// Percent-encodes a path segment or a query value.
pub(crate) fn escape(text: &str) -> String {
    isopod_base::percent::encode(text, &[])
}
