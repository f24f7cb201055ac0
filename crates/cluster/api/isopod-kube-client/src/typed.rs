//! An informer that keeps each object in a form of the caller's choice, such as a lean view.

use std::sync::{Arc, Mutex};

use isopod_base::lock;
use serde_json::Value;
use tokio::sync::watch;

use crate::cache::{Cache, Entry, TypedChange};
use crate::{Client, Event, Key, Object, PackedList, Query, Resource, Update, reflect};

type Handler<T> = Box<dyn Fn(&TypedChange<T>) + Send>;

/// A cache of one resource. It retries for ever, and stops when its last clone is dropped.
pub struct TypedInformer<T> {
    state: Arc<State<T>>,
    task: Option<Arc<Task>>,
}

struct State<T> {
    decode: fn(Value) -> T,
    cache: Mutex<Cache<T>>,
    /// Held while the cache changes, so that handlers see changes in order.
    handlers: Mutex<Vec<Handler<T>>>,
    is_synced: watch::Sender<bool>,
}

struct Task(tokio::task::JoinHandle<()>);

impl<T: Send + Sync + 'static> TypedInformer<T> {
    /// Starts following the objects that a query covers. `decode` sees each version once.
    pub fn start(
        client: &Client,
        resource: &Resource,
        query: Query,
        decode: fn(Value) -> T,
    ) -> Self {
        // A packed list keeps the peak small, where the decoded objects are.
        Self::start_with(client, resource, query, decode, |list: PackedList, state| {
            list.objects().map(|json| state.entry(json)).collect()
        })
    }

    /// Like [`Self::start`], for objects that stay JSON.
    pub(crate) fn start_unpacked(
        client: &Client,
        resource: &Resource,
        query: Query,
        decode: fn(Value) -> T,
    ) -> Self {
        Self::start_with(client, resource, query, decode, |list: Vec<Value>, state| {
            list.into_iter().map(|json| state.entry(json)).collect()
        })
    }

    fn start_with<L: Default + Extend<Value> + Send + 'static>(
        client: &Client,
        resource: &Resource,
        query: Query,
        decode: fn(Value) -> T,
        entries: impl Fn(L, &State<T>) -> Vec<(Key, Entry<T>)> + Send + 'static,
    ) -> Self {
        let state = Arc::new(State::new(decode, false));
        let followed = Arc::clone(&state);
        // The sink is boxed, so that the watch is compiled once and not for each type.
        let sink: Box<dyn FnMut(Update<L>) + Send> = Box::new(move |update| match update {
            Update::Listed(list, revision) => {
                let entries = entries(list, &followed);
                followed.change(|cache| cache.replace(entries, revision));
                followed.is_synced.send_replace(true);
            }
            Update::Watched(Event::Applied(json)) => followed.apply(json, false),
            Update::Watched(Event::Deleted(json)) => followed.apply(json, true),
            Update::Watched(Event::Bookmark(json)) => {
                lock(&followed.cache).revision = json.revision();
            }
        });
        Self { state, task: Some(Arc::new(Task::follow(client, resource, query, sink))) }
    }

    /// Creates a cache that only [`Self::replicate`] changes, for a process without credentials.
    pub fn replica(decode: fn(Value) -> T) -> Self {
        Self { state: Arc::new(State::new(decode, true)), task: None }
    }

    /// Stores or removes an object of a replica. The object must have no `resourceVersion`.
    pub fn replicate(&self, json: Value, is_deleted: bool) {
        self.state.apply(json, is_deleted);
    }

    /// Waits until the first list has arrived.
    pub async fn synced(&self) {
        // This fails only without a sender, and `self` holds it.
        self.state.is_synced.subscribe().wait_for(|is_synced| *is_synced).await.ok();
    }

    /// Returns whether the first list has arrived.
    pub fn is_synced(&self) -> bool {
        *self.state.is_synced.borrow()
    }

    /// Returns one object.
    pub fn get(&self, key: &Key) -> Option<Arc<T>> {
        lock(&self.state.cache).get(key)
    }

    /// Returns all objects, in the order of their keys.
    pub fn list(&self) -> Vec<Arc<T>> {
        lock(&self.state.cache).entries.values().map(|entry| Arc::clone(&entry.object)).collect()
    }

    /// Returns the objects of one namespace.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<T>> {
        let cache = lock(&self.state.cache);
        let from = cache.entries.range(Key::new(namespace, "")..);
        from.take_while(|(key, _)| key.namespace == namespace)
            .map(|(_, entry)| Arc::clone(&entry.object))
            .collect()
    }

    /// Adds an index, unless one has that name.
    pub fn add_index(&self, name: &'static str, function: fn(&T) -> Vec<String>) {
        lock(&self.state.cache).add_index(name, function);
    }

    /// Returns the objects that an index files under a value.
    pub fn indexed(&self, name: &str, value: &str) -> Vec<Arc<T>> {
        lock(&self.state.cache).indexed(name, value)
    }

    /// Calls `handler` for each existing object, and then after each change. It may read any
    /// informer, but must not block or call `on_change` or `observe`.
    pub fn on_change(&self, handler: impl Fn(&TypedChange<T>) + Send + 'static) {
        let mut handlers = lock(&self.state.handlers);
        for new in self.list() {
            handler(&TypedChange { old: None, new: Some(new) });
        }
        handlers.push(Box::new(handler));
    }

    /// Puts the result of a write into the cache before the watch brings it, so that the writer
    /// does not act on an older state. The object must still exist and match the query.
    pub fn observe(&self, json: Value) {
        let entry = self.state.entry(json);
        self.state.change(|cache| cache.observe(entry));
    }
}

impl<T> Clone for TypedInformer<T> {
    fn clone(&self) -> Self {
        Self { state: Arc::clone(&self.state), task: self.task.clone() }
    }
}

impl<T> State<T> {
    fn new(decode: fn(Value) -> T, is_synced: bool) -> Self {
        Self {
            decode,
            cache: Mutex::new(Cache::new()),
            handlers: Mutex::default(),
            is_synced: watch::Sender::new(is_synced),
        }
    }

    fn entry(&self, json: Value) -> (Key, Entry<T>) {
        Entry::decode(json, self.decode)
    }

    fn apply(&self, json: Value, is_deleted: bool) {
        let entry = self.entry(json);
        self.change(|cache| cache.apply(entry, is_deleted));
    }

    fn change<C>(&self, edit: impl FnOnce(&mut Cache<T>) -> C)
    where
        C: IntoIterator<Item = TypedChange<T>>,
    {
        let handlers = lock(&self.handlers);
        let changes = edit(&mut lock(&self.cache));
        for change in changes {
            handlers.iter().for_each(|handler| handler(&change));
        }
    }
}

impl Task {
    fn follow<L: Default + Extend<Value> + Send + 'static>(
        client: &Client,
        resource: &Resource,
        query: Query,
        sink: Box<dyn FnMut(Update<L>) + Send>,
    ) -> Self {
        Self(tokio::spawn(reflect(client.clone(), resource.clone(), query, |_| {}, sink)))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
