//! The state and the small routines that all add-ons share.

use std::hash::Hash;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use isopod_kube_client::{Client, Informer, Informers, Key, Object, Recorder, Resource, WorkQueue};
use isopod_kube_network::{Node, Shared, addresses_of, service_of};
use serde_json::{Value, json};
use tokio::io::unix::AsyncFd;

use crate::{Options, Result};

const SERVICE_INDEX: &str = "service";

/// The connection to the cluster, and the settings.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) informers: Informers,
    pub(crate) recorder: Recorder,
    pub(crate) options: Options,
}

impl Context {
    /// Returns whether this machine runs an add-on's part for a node.
    pub(crate) fn is_enabled(&self, addon: &str) -> bool {
        self.options.node_name.is_some() && !self.is_disabled(addon)
    }

    pub(crate) fn is_disabled(&self, addon: &str) -> bool {
        self.options.disabled.iter().any(|name| name == addon)
    }

    pub(crate) fn node_name(&self) -> &str {
        self.options.node_name.as_deref().unwrap_or_default()
    }

    pub(crate) fn node_object(&self) -> Shared {
        let nodes = self.informers.get(&Resource::NODES);
        nodes.get(&Key::new("", self.node_name())).unwrap_or_default()
    }

    pub(crate) fn node(&self) -> Node {
        let mut node = Node::read(self.node_name(), &self.node_object());
        node.addresses.extend(&self.options.node_ips);
        node
    }

    /// Calls `changed` when a node comes, goes, is lost, or gets other addresses or pod ranges.
    pub(crate) fn on_node_change(&self, changed: impl Fn() + Send + 'static) {
        self.informers.get(&Resource::NODES).on_change(move |change| {
            let read = |side: &Option<Shared>| side.as_ref().map(|node| Node::read("", node));
            if read(&change.old) != read(&change.new) {
                changed();
            }
        });
    }

    /// Returns the informer of EndpointSlices, indexed for [`slices_of`].
    pub(crate) fn slices(&self) -> Informer {
        let slices = self.informers.get(&Resource::ENDPOINT_SLICES);
        index_slices(&slices);
        slices
    }

    /// Calls `changed` with the key of each Service that changes, or whose slices do.
    pub(crate) fn on_service_change(&self, changed: impl Fn(Key) + Clone + Send + 'static) {
        let also = changed.clone();
        self.informers
            .get(&Resource::SERVICES)
            .on_change(move |change| also(change.object().key()));
        self.slices().on_change(move |change| {
            change.sides().filter_map(|slice| service_of(slice)).for_each(&changed);
        });
    }

    /// Waits for the first lists of Services, EndpointSlices and Nodes.
    pub(crate) async fn services_synced(&self) {
        for resource in [Resource::SERVICES, Resource::ENDPOINT_SLICES, Resource::NODES] {
            self.informers.get(&resource).synced().await;
        }
    }

    /// Returns the addresses at which clients outside the cluster reach this node.
    pub(crate) fn public_addresses(&self) -> Vec<IpAddr> {
        let node = self.node_object();
        let choices = [addresses_of(&node, "ExternalIP"), addresses_of(&node, "InternalIP")];
        let chosen = choices.into_iter().find(|addresses| !addresses.is_empty());
        chosen.unwrap_or_else(|| self.options.node_ips.clone())
    }

    /// Lists `own` in an object's `status.loadBalancer`, beside the addresses of other nodes.
    /// A lost node cannot withdraw its own, so the others do.
    pub(crate) async fn publish(
        &self,
        resource: &Resource,
        object: &Value,
        own: &[IpAddr],
    ) -> Result<()> {
        let entries = object["status"]["loadBalancer"]["ingress"].items();
        let listed: Vec<IpAddr> =
            entries.iter().filter_map(|e| e["ip"].text().parse().ok()).collect();
        let mut addresses = if self.node().is_lost { Vec::new() } else { own.to_vec() };
        for node in self.informers.get(&Resource::NODES).list() {
            let node = Node::read(node.name(), &node);
            if node.name != self.node_name() && !node.is_lost {
                addresses.extend(node.addresses.iter().filter(|address| listed.contains(address)));
            }
        }
        addresses.sort_unstable();
        addresses.dedup();
        if addresses == listed && listed.len() == entries.len() {
            return Ok(());
        }
        let mut object = object.clone();
        let entries: Vec<_> = addresses.iter().map(|address| json!({"ip": address})).collect();
        object["status"]["loadBalancer"] = json!({"ingress": entries});
        match self.client.update_status(resource, &object).await {
            Ok(written) => self.informers.get(resource).observe(written),
            // The change that won brings another pass.
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

/// Prepares a cache of EndpointSlices for [`slices_of`].
pub(crate) fn index_slices(slices: &Informer) {
    slices.add_index(SERVICE_INDEX, |slice| {
        Vec::from_iter(service_of(slice).map(|key| key.to_string()))
    });
}

/// Returns the slices of a Service from the informer of [`Context::slices`].
pub(crate) fn slices_of(slices: &Informer, service: &Key) -> Vec<Shared> {
    slices.indexed(SERVICE_INDEX, &service.to_string())
}

/// Returns a queue for a reconciler of the whole state, with its first pass due.
pub(crate) fn started_queue() -> WorkQueue<()> {
    let queue = WorkQueue::new();
    queue.add(());
    queue
}

/// Ends the work on a key. A failure is logged and retried with back-off.
pub(crate) fn settle<K>(queue: &WorkQueue<K>, key: &K, action: &str, result: Result<()>)
where
    K: Clone + Ord + Hash,
{
    match result {
        Ok(()) => queue.done(key),
        Err(error) => {
            tracing::warn!("cannot {action}: {}", isopod_base::chain(&*error));
            queue.failed(key);
        }
    }
}

/// A task that ends when this is dropped.
pub(crate) struct Task(tokio::task::JoinHandle<()>);

impl Task {
    pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(future))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Registers a descriptor with the runtime.
#[expect(deprecated, reason = "the replacement is unsafe, and an `OwnedFd` cannot be closed early")]
pub(crate) fn register(fd: OwnedFd) -> std::io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::new(fd)
}

pub(crate) fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
