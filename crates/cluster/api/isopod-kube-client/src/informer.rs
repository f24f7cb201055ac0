//! Caches of JSON objects that follow the API by list and watch.

use std::ops::Deref;

use serde_json::Value;

use crate::{Client, Query, Resource, TypedChange, TypedInformer};

/// A change of one object of an [`Informer`].
pub type Change = TypedChange<Value>;

/// A [`TypedInformer`] whose objects stay JSON. They have `apiVersion` and `kind`, and no
/// `managedFields`.
#[derive(Clone)]
pub struct Informer(TypedInformer<Value>);

impl Informer {
    /// Starts following the objects that a query covers. It needs a tokio runtime.
    pub fn start(client: &Client, resource: &Resource, query: Query) -> Self {
        Self(TypedInformer::start_unpacked(client, resource, query, without_managed_fields))
    }
}

impl Deref for Informer {
    type Target = TypedInformer<Value>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// Drops `managedFields`, which is half of an object. An update without it leaves it unchanged.
fn without_managed_fields(mut object: Value) -> Value {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    object
}
