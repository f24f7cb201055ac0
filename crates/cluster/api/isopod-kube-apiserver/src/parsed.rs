//! The typed forms of stored objects that every write consults: policies, bindings and webhooks.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use isopod_base::lock;
use isopod_kube_storage::Object;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A part of an object that cannot be understood. Validation refuses such an object, so
/// another release stored it, or it was written directly to the store.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Malformed(pub(crate) String);

/// A type that is read from a stored object.
pub(crate) trait Parse {
    /// Reads an object. The result holds its own faults, since each caller must decide about them.
    fn parse(object: &Object) -> Self;
}

/// A cache that parses each version of an object once.
pub(crate) struct Parsed<T>(Mutex<HashMap<usize, Entry<T>>>);

struct Entry<T> {
    /// Keeps the object's address, which is the key, from being used again.
    object: Weak<Object>,
    parsed: Arc<T>,
}

impl<T> Default for Parsed<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Parse> Parsed<T> {
    pub(crate) fn get(&self, object: &Arc<Object>) -> Arc<T> {
        let address = Arc::as_ptr(object).addr();
        if let Some(entry) = lock(&self.0).get(&address) {
            return Arc::clone(&entry.parsed);
        }

        let parsed = Arc::new(T::parse(object));
        let mut entries = lock(&self.0);
        entries.retain(|_, entry| entry.object.strong_count() > 0);
        let entry = Entry { object: Arc::downgrade(object), parsed: Arc::clone(&parsed) };
        entries.insert(address, entry);
        parsed
    }
}

/// Decodes a value. `name` stands for it in an error.
pub(crate) fn decode<T: DeserializeOwned>(value: &Value, name: &str) -> Result<T, Malformed> {
    T::deserialize(value).map_err(|cause| Malformed(format!("{name}: {cause}")))
}

/// Decodes a member of an object. A missing one has its default.
pub(crate) fn member<T: DeserializeOwned + Default>(
    object: &Value,
    name: &str,
) -> Result<T, Malformed> {
    decode::<Option<T>>(&object[name], name).map(Option::unwrap_or_default)
}
