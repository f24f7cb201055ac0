//! The functions that take and return whole objects as JSON. The controllers use none of them.

use std::sync::Arc;

use serde_json::Value;

use crate::cluster::accounts::{ROOT_CA_NAME, TOKEN_TYPE};
use crate::object::{DIGEST_MEMBER, content_digest, has_digest};
use crate::{Cache, Key, Manager, Observed};

impl Manager {
    /// Takes a watch event. The events of one kind must arrive in order.
    pub fn observe(&mut self, object: Arc<Value>, is_deleted: bool) {
        self.apply(with_source(object), is_deleted);
    }

    /// Takes the result of a list, which replaces all objects of the kind.
    pub fn observe_list(
        &mut self,
        kind: &str,
        objects: impl IntoIterator<Item = Arc<Value>, IntoIter: Clone>,
        list_revision: u64,
    ) {
        self.replace(kind, objects.into_iter().map(with_source).collect(), list_revision);
    }
}

fn with_source(object: Arc<Value>) -> Observed {
    let decoded = Observed::decode(&object);
    Observed { source: Some(object), ..decoded }
}

impl Cache {
    /// Returns an object, as it was passed to [`Manager::observe`].
    pub fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<&Value> {
        self.entry(kind, namespace, name)?.source.as_deref()
    }

    /// Returns the objects of a kind in one namespace, ordered by name.
    pub fn list<'a>(
        &'a self,
        kind: &str,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.entries_in(kind, namespace).filter_map(|entry| entry.source.as_deref())
    }

    /// Returns the objects of a kind in all namespaces.
    pub fn all<'a>(&'a self, kind: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.entries(kind).filter_map(|entry| entry.source.as_deref())
    }
}

/// Removes `managedFields`, and the data of a ConfigMap or Secret that no controller reads, from an
/// object that has its `kind` and `apiVersion`.
pub fn trim(object: &mut Value) {
    let key = Key::of(object);
    let digest = has_digest(&key.kind).then(|| content_digest(object));
    let is_read = key.name == ROOT_CA_NAME || object["type"] == TOKEN_TYPE;
    let Some(members) = object.as_object_mut() else {
        return;
    };

    if let Some(metadata) = members.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    if let Some(digest) = digest {
        members.retain(|name, _| is_read || !matches!(name.as_str(), "data" | "binaryData"));
        members.insert(DIGEST_MEMBER.to_owned(), digest.into());
    }
}
