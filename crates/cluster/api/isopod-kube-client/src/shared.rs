//! One list and watch for several consumers in a process, which then hold the same objects.
//!
//! It keeps no object itself, so a new subscriber makes it list again, for all of them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_kube_types::Json;
use serde_json::Value;
use tokio::task::AbortHandle;

use crate::{Client, Event, Resource, Update, reflect_unmanaged};

/// An object as a `T`, or its JSON if it does not fit that type.
pub type Decoded<T> = Result<Arc<T>, Arc<Value>>;

/// News about a shared resource.
#[derive(Debug)]
pub enum SharedUpdate<T> {
    /// All objects at a revision. They replace what was known.
    Listed(Vec<Decoded<T>>, u64),
    /// An object was added or modified.
    Applied(Decoded<T>),
    /// An object was deleted.
    Deleted(Decoded<T>),
}

impl<T> Clone for SharedUpdate<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Listed(objects, revision) => Self::Listed(objects.clone(), *revision),
            Self::Applied(object) => Self::Applied(object.clone()),
            Self::Deleted(object) => Self::Deleted(object.clone()),
        }
    }
}

/// Follows all objects of a resource while it has subscribers.
pub struct SharedReflector<T> {
    client: Client,
    resource: Resource,
    state: Arc<Mutex<State<T>>>,
}

impl<T> fmt::Debug for SharedReflector<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "SharedReflector({})", self.resource.plural)
    }
}

/// Ends a subscription when it is dropped.
pub struct Subscription<T> {
    state: Arc<Mutex<State<T>>>,
    number: u64,
}

type Sink<T> = Box<dyn FnMut(SharedUpdate<T>) + Send>;

struct State<T> {
    sinks: BTreeMap<u64, Sink<T>>,
    /// The number of the newest subscription. Only the task that it started may deliver.
    newest: u64,
    task: Option<AbortHandle>,
}

impl<T: Json + Send + Sync + 'static> SharedReflector<T> {
    /// Returns a reflector that makes no request yet.
    pub fn new(client: &Client, resource: Resource) -> Self {
        let state = State { sinks: BTreeMap::new(), newest: 0, task: None };
        Self { client: client.clone(), resource, state: Arc::new(Mutex::new(state)) }
    }

    /// Gives `sink` a list that begins after this call, and then the changes. It must not block.
    pub fn subscribe(&self, sink: impl FnMut(SharedUpdate<T>) + Send + 'static) -> Subscription<T> {
        let mut state = lock(&self.state);
        state.newest += 1;
        let number = state.newest;
        state.sinks.insert(number, Box::new(sink));

        let task = tokio::spawn(self.reflect(number));
        if let Some(earlier) = state.task.replace(task.abort_handle()) {
            earlier.abort();
        }
        Subscription { state: Arc::clone(&self.state), number }
    }

    fn reflect(&self, number: u64) -> impl Future<Output = ()> + use<T> {
        let state = Arc::clone(&self.state);
        reflect_unmanaged(self.client.clone(), self.resource.clone(), move |update| {
            let update = match update {
                Update::Listed(List(objects), revision) => SharedUpdate::Listed(objects, revision),
                Update::Watched(Event::Applied(object)) => SharedUpdate::Applied(decode(object)),
                Update::Watched(Event::Deleted(object)) => SharedUpdate::Deleted(decode(object)),
                Update::Watched(Event::Bookmark(_)) => return,
            };
            let mut state = lock(&state);
            if state.newest == number {
                state.sinks.values_mut().for_each(|sink| sink(update.clone()));
            }
        })
    }
}

impl<T> Drop for Subscription<T> {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        state.sinks.remove(&self.number);
        if state.sinks.is_empty()
            && let Some(task) = state.task.take()
        {
            task.abort();
        }
    }
}

/// A list whose objects are decoded page by page, since parsed JSON takes ten times the memory.
struct List<T>(Vec<Decoded<T>>);

impl<T> Default for List<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Json> Extend<Value> for List<T> {
    fn extend<I: IntoIterator<Item = Value>>(&mut self, objects: I) {
        self.0.extend(objects.into_iter().map(decode));
    }
}

fn decode<T: Json>(object: Value) -> Decoded<T> {
    T::from_json(&object).map(Arc::new).map_err(|_| Arc::new(object))
}
