//! Caches of JSON objects that follow the API by list and watch.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use serde_json::Value;

use crate::{Client, Key, Query, Resource, TypedInformer};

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

/// A cache of one resource. It retries for ever, and stops when its last clone is dropped.
/// Objects have `apiVersion` and `kind`, and no `managedFields`.
#[derive(Clone)]
pub struct Informer(TypedInformer<Value>);

impl Informer {
    /// Starts following the objects that a query covers. It needs a tokio runtime.
    pub fn start(client: &Client, resource: &Resource, query: Query) -> Self {
        Self(TypedInformer::start_unpacked(client, resource, query, without_managed_fields))
    }

    /// Waits until the first list has arrived.
    pub async fn synced(&self) {
        self.0.synced().await;
    }

    /// Returns whether the first list has arrived.
    pub fn is_synced(&self) -> bool {
        self.0.is_synced()
    }

    /// Returns the revision up to which the cache is complete.
    pub fn revision(&self) -> u64 {
        self.0.revision()
    }

    /// Returns one object.
    pub fn get(&self, key: &Key) -> Option<Arc<Value>> {
        self.0.get(key)
    }

    /// Returns all objects, in the order of their keys.
    pub fn list(&self) -> Vec<Arc<Value>> {
        self.0.list()
    }

    /// Returns the objects of one namespace.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<Value>> {
        self.0.list_in(namespace)
    }

    /// Adds an index, unless one has that name.
    pub fn add_index(&self, name: &'static str, function: IndexFunction) {
        self.0.add_index(name, function);
    }

    /// Returns the objects that an index files under a value.
    pub fn indexed(&self, name: &str, value: &str) -> Vec<Arc<Value>> {
        self.0.indexed(name, value)
    }

    /// Calls `handler` for each existing object, and then after each change. It may read any
    /// informer, but must not block or call `on_change` or `observe`.
    pub fn on_change(&self, handler: impl Fn(&Change) + Send + 'static) {
        self.0.on_change(move |change| {
            handler(&Change { old: change.old.clone(), new: change.new.clone() });
        });
    }

    /// Puts the result of a write into the cache before the watch brings it, so that the writer
    /// does not act on an older state. The object must still exist and match the query.
    pub fn observe(&self, object: Value) {
        self.0.observe(object);
    }
}

/// The informers of a process: one for each resource, started at first use.
#[derive(Clone)]
pub struct Informers {
    client: Client,
    started: Arc<Mutex<HashMap<Resource, Informer>>>,
}

impl Informers {
    /// Creates an empty set.
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone(), started: Arc::default() }
    }

    /// Returns the informer of all objects of a resource.
    pub fn get(&self, resource: &Resource) -> Informer {
        let start = || Informer::start(&self.client, resource, Query::default());
        lock(&self.started).entry(resource.clone()).or_insert_with(start).clone()
    }

    /// Forgets the informer of a resource that is no longer served.
    pub fn remove(&self, resource: &Resource) {
        lock(&self.started).remove(resource);
    }

    /// Waits for the first list of every informer started so far.
    pub async fn synced(&self) {
        let started: Vec<Informer> = lock(&self.started).values().cloned().collect();
        for informer in started {
            informer.synced().await;
        }
    }
}

/// Drops `managedFields`, which is half of an object. An update without it leaves it unchanged.
fn without_managed_fields(mut object: Value) -> Value {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    object
}
