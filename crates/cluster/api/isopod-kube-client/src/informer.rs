//! Caches that follow the API by list and watch.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use serde_json::Value;
use tokio::sync::watch;

use crate::cache::Cache;
use crate::{
    Change, Client, Event, IndexFunction, Key, Object, Query, Resource, Update, lock, reflect,
};

const OWNER_INDEX: &str = "owner";

type Handler = Box<dyn Fn(&Change) + Send>;

#[derive(Default)]
struct State {
    cache: Mutex<Cache>,
    /// Held while the cache changes, so that handlers see changes in order.
    handlers: Mutex<Vec<Handler>>,
    is_synced: watch::Sender<bool>,
}

impl State {
    fn change<C: IntoIterator<Item = Change>>(&self, edit: impl FnOnce(&mut Cache) -> C) {
        let handlers = lock(&self.handlers);
        let changes = edit(&mut lock(&self.cache));
        for change in changes {
            handlers.iter().for_each(|handler| handler(&change));
        }
    }
}

struct Task(tokio::task::JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A cache of one resource. It retries for ever, and stops when its last clone is dropped.
/// Objects have `apiVersion` and `kind`, and no `managedFields`.
#[derive(Clone)]
pub struct Informer {
    state: Arc<State>,
    _task: Option<Arc<Task>>,
}

impl Informer {
    /// Starts following the objects that a query covers. It needs a tokio runtime.
    pub fn start(client: &Client, resource: &Resource, query: Query) -> Self {
        let state = Arc::new(State::default());
        let task =
            tokio::spawn(follow(client.clone(), resource.clone(), query, Arc::clone(&state)));
        Self { state, _task: Some(Arc::new(Task(task))) }
    }

    /// Creates a cache that only [`Self::replicate`] changes, for a process without credentials.
    #[doc(hidden)]
    pub fn replica() -> Self {
        let state = State { is_synced: watch::Sender::new(true), ..State::default() };
        Self { state: Arc::new(state), _task: None }
    }

    /// Stores or removes an object of a replica. The object must have no `resourceVersion`.
    #[doc(hidden)]
    pub fn replicate(&self, object: Value, is_deleted: bool) {
        self.state.change(|cache| cache.apply(object, is_deleted));
    }

    /// Waits until the first list has arrived.
    pub async fn synced(&self) {
        self.state.is_synced.subscribe().wait_for(|is_synced| *is_synced).await.ok();
    }

    /// Returns whether the first list has arrived.
    pub fn is_synced(&self) -> bool {
        *self.state.is_synced.borrow()
    }

    /// Returns the revision up to which the cache is complete.
    pub fn revision(&self) -> u64 {
        lock(&self.state.cache).revision
    }

    /// Returns one object.
    pub fn get(&self, key: &Key) -> Option<Arc<Value>> {
        lock(&self.state.cache).objects.get(key).cloned()
    }

    /// Returns all objects, in the order of their keys.
    pub fn list(&self) -> Vec<Arc<Value>> {
        lock(&self.state.cache).objects.values().cloned().collect()
    }

    /// Returns the objects of one namespace.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<Value>> {
        let cache = lock(&self.state.cache);
        let from = cache.objects.range(Key::new(namespace, "")..);
        from.take_while(|(key, _)| key.namespace == namespace)
            .map(|(_, object)| Arc::clone(object))
            .collect()
    }

    /// Adds an index, unless one has that name.
    pub fn add_index(&self, name: &'static str, function: IndexFunction) {
        lock(&self.state.cache).add_index(name, function);
    }

    /// Returns the objects that an index files under a value.
    pub fn indexed(&self, name: &str, value: &str) -> Vec<Arc<Value>> {
        lock(&self.state.cache).indexed(name, value)
    }

    /// Returns the objects that have an owner reference to this UID.
    pub fn owned_by(&self, uid: &str) -> Vec<Arc<Value>> {
        self.add_index(OWNER_INDEX, |object| {
            let owners = object["metadata"]["ownerReferences"].items().iter();
            owners.map(|owner| owner["uid"].text().to_owned()).collect()
        });
        self.indexed(OWNER_INDEX, uid)
    }

    /// Calls `handler` for each existing object, and then after each change. It may read any
    /// informer, but must not block or call `on_change` or `observe`.
    pub fn on_change(&self, handler: impl Fn(&Change) + Send + 'static) {
        let mut handlers = lock(&self.state.handlers);
        self.list().into_iter().for_each(|new| handler(&Change { old: None, new: Some(new) }));
        handlers.push(Box::new(handler));
    }

    /// Puts the result of a write into the cache before the watch brings it, so that the writer
    /// does not act on an older state. The object must still exist and match the query.
    pub fn observe(&self, object: Value) {
        self.state.change(|cache| cache.observe(object));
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

async fn follow(client: Client, resource: Resource, query: Query, state: Arc<State>) {
    let take = |update| match update {
        Update::Listed(objects, revision) => {
            state.change(|cache| cache.replace(objects, revision));
            state.is_synced.send_replace(true);
        }
        Update::Watched(Event::Applied(object)) => state.change(|cache| cache.apply(object, false)),
        Update::Watched(Event::Deleted(object)) => state.change(|cache| cache.apply(object, true)),
        Update::Watched(Event::Bookmark(object)) => lock(&state.cache).revision = object.revision(),
    };
    reflect(client, resource, query, |_| {}, take).await;
}
