//! The traits of objects: their metadata, their kind and their status.

use crate::core::ObjectReference;
use crate::meta::{ObjectMeta, OwnerReference};
use crate::{Json, Key, Time, message};

/// Access to `metadata`.
pub trait Meta {
    /// Returns the metadata.
    fn meta(&self) -> &ObjectMeta;

    /// Returns the name.
    fn name(&self) -> &str {
        &self.meta().name
    }

    /// Returns the namespace, which is empty for a cluster-scoped object.
    fn namespace(&self) -> &str {
        &self.meta().namespace
    }

    /// Returns the namespace and name.
    fn key(&self) -> Key {
        Key::new(self.namespace(), self.name())
    }

    /// Returns the UID.
    fn uid(&self) -> &str {
        &self.meta().uid
    }

    /// Returns `resourceVersion` as a number.
    fn revision(&self) -> u64 {
        self.meta().resource_version.parse().unwrap_or_default()
    }

    /// Returns the time of creation, which is the Unix epoch for an object that was never stored.
    fn created(&self) -> Time {
        self.meta().creation_timestamp.unwrap_or(Time::from_seconds(0))
    }

    /// Returns the value of a label.
    fn label(&self, name: &str) -> Option<&str> {
        self.meta().labels.get_str(name)
    }

    /// Returns the value of an annotation.
    fn annotation(&self, name: &str) -> Option<&str> {
        self.meta().annotations.get_str(name)
    }

    /// Returns whether the object has a `deletionTimestamp`.
    fn is_terminating(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }

    /// Returns whether the object has a finalizer.
    fn has_finalizer(&self, name: &str) -> bool {
        self.meta().finalizers.iter().any(|own| own == name)
    }

    /// Returns the owner reference that has `controller: true`.
    fn controller(&self) -> Option<&OwnerReference> {
        self.meta().owner_references.iter().find(|owner| owner.controller == Some(true))
    }
}

/// The type of a whole object.
pub trait Kind: Meta + Json + Clone + Default + PartialEq + 'static {
    /// The `apiVersion`: `apps/v1`.
    const API_VERSION: &'static str;
    /// The `kind`: `Deployment`.
    const KIND: &'static str;

    /// Returns the metadata for editing.
    fn meta_mut(&mut self) -> &mut ObjectMeta;

    /// Returns an owner reference that makes this object a controller.
    fn as_controller(&self) -> OwnerReference {
        OwnerReference {
            api_version: Self::API_VERSION.to_owned(),
            kind: Self::KIND.to_owned(),
            name: self.name().to_owned(),
            uid: self.uid().to_owned(),
            controller: Some(true),
            block_owner_deletion: Some(true),
            ..OwnerReference::default()
        }
    }

    /// Returns a reference to this object, in any of its versions.
    fn reference(&self) -> ObjectReference {
        ObjectReference {
            api_version: Self::API_VERSION.to_owned(),
            kind: Self::KIND.to_owned(),
            namespace: self.namespace().to_owned(),
            name: self.name().to_owned(),
            uid: self.uid().to_owned(),
            ..ObjectReference::default()
        }
    }
}

/// A kind that has a `status`.
pub trait HasStatus: Kind {
    /// The type of the status.
    type Status: Json + Clone + PartialEq;

    /// Returns the status.
    fn status(&self) -> &Self::Status;
}

message! {
    /// An object of any kind, without its content.
    pub struct PartialObject {
        api_version: String = omit_empty("apiVersion"),
        kind: String = omit_empty("kind"),
        metadata: ObjectMeta = always("metadata"),
    }
}

impl Meta for PartialObject {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Meta for ObjectMeta {
    fn meta(&self) -> &ObjectMeta {
        self
    }
}

impl ObjectMeta {
    /// Returns metadata that has only a namespace and a name.
    pub fn named(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.to_owned(), name: name.to_owned(), ..Self::default() }
    }
}
