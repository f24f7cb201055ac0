//! Read access to the cached objects, which nearly every component needs.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_auth::{Cluster, Stored};
use isopod_kube_storage::{Object, Storage};
use serde_json::Value;

use crate::call::Call;
use crate::decode::metadata_text;
use crate::registry::Registry;

/// The longest wait for other servers' writes before a request is refused.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The stored objects, and the resources that they belong to. Clones share them.
#[derive(Clone)]
pub(crate) struct Objects {
    pub(crate) storage: Arc<Storage>,
    pub(crate) registry: Arc<Registry>,
}

impl Objects {
    pub(crate) fn new(storage: Storage) -> Self {
        Self { storage: Arc::new(storage), registry: Arc::new(Registry::new()) }
    }

    /// Returns an object of a built-in kind.
    pub(crate) fn find(&self, kind: &str, namespace: &str, name: &str) -> Option<Arc<Object>> {
        let key = self.registry.builtin(kind).key(namespace, name);
        self.storage.get(&key)
    }

    /// Returns the objects of a built-in kind. An empty `namespace` selects all.
    pub(crate) fn all(&self, kind: &str, namespace: &str) -> Vec<Arc<Object>> {
        let served = self.registry.builtin(kind);
        self.storage.all(&served.collection, namespace)
    }

    /// Returns the server's own call for a built-in object.
    pub(crate) fn call_for(&self, object: &Value) -> Call {
        let served = self.registry.builtin(object["kind"].as_str().unwrap_or_default());
        Call::internal(served, metadata_text(object, "namespace"), metadata_text(object, "name"))
    }

    /// Waits briefly for the writes of other servers, so that a credential, a permission or a
    /// resource that one of them has just acknowledged is not refused here. Returns whether it did.
    pub(crate) async fn catch_up(&self) -> bool {
        matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, self.storage.sync()).await, Ok(Ok(())))
    }
}

/// An object whose parsed form stays in the cache.
struct Cached(Arc<Object>);

impl Deref for Cached {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.0.value()
    }
}

/// Keeps the parsed form only of kinds with few objects, which many requests consult.
fn share(kind: &str, object: Arc<Object>) -> Stored<'static> {
    match kind {
        "Pod" | "Secret" | "Node" => Box::new(Box::new(object.parse())),
        _ => Box::new(Cached(object)),
    }
}

impl Cluster for Objects {
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>> {
        self.find(kind, namespace, name).map(|object| share(kind, object))
    }

    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>> {
        self.all(kind, namespace).into_iter().map(|object| share(kind, object)).collect()
    }

    fn list_custom(&self, resource: &str, namespace: &str) -> Vec<Stored<'_>> {
        let objects = self.storage.all(resource, namespace).into_iter();
        objects.map(|object| share(resource, object)).collect()
    }

    fn pods_on(&self, node: &str, namespace: &str) -> Vec<Stored<'_>> {
        let served = self.registry.builtin("Pod");
        let is_on_node = |pod: &Arc<Object>| {
            let fields = pod.selectable_fields(|| served.strategy.selectable_fields(&pod.parse()));
            fields.get("spec.nodeName") == Some(node)
        };
        let pods = self.storage.all(&served.collection, namespace).into_iter();
        pods.filter(is_on_node).map(|pod| share("Pod", pod)).collect()
    }
}
