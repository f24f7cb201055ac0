//! The state and the small routines that all add-ons share.

use std::hash::Hash;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use isopod_kube_client::{Client, Key, WorkQueue};
use isopod_kube_network::{Node, NodeView, owning_service};
use isopod_kube_types::Meta;
use isopod_kube_types::core::NodeAddressType;
use isopod_kube_types::meta::{DeleteOptions, Preconditions};
use tokio::io::unix::AsyncFd;

use crate::Options;
use crate::events::Events;
use crate::informers::Informers;

/// The connection to the cluster, and the settings.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) informers: Informers,
    pub(crate) events: Events,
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

    /// Returns this machine's Node, which is empty until the agent has registered it.
    pub(crate) fn node_view(&self) -> Arc<NodeView> {
        self.informers.nodes().get(&Key::new("", self.node_name())).unwrap_or_default()
    }

    pub(crate) fn node(&self) -> Node {
        let mut node = Node { name: self.node_name().to_owned(), ..Node::of(&self.node_view()) };
        node.addresses.extend(&self.options.node_ips);
        node
    }

    /// Calls `changed` when a node comes, goes, is lost, or gets other addresses, pod ranges or
    /// another zone.
    pub(crate) fn on_node_change(&self, changed: impl Fn() + Send + 'static) {
        self.informers.nodes().on_change(move |change| {
            if change.differs(Node::of) || change.differs(NodeView::zone) {
                changed();
            }
        });
    }

    /// Calls `changed` with the key of each Service that changes, or whose slices do.
    pub(crate) fn on_service_change(&self, changed: impl Fn(Key) + Clone + Send + 'static) {
        let also = changed.clone();
        self.informers.services().on_change(move |change| also(change.object().key()));
        self.informers.slices().on_change(move |change| {
            change.sides().filter_map(|slice| owning_service(slice)).for_each(&changed);
        });
    }

    /// Waits for the first lists of Services, EndpointSlices and Nodes.
    pub(crate) async fn services_synced(&self) {
        self.informers.services().synced().await;
        self.informers.slices().synced().await;
        self.informers.nodes().synced().await;
    }

    /// Returns the addresses at which clients outside the cluster reach this node.
    pub(crate) fn public_addresses(&self) -> Vec<IpAddr> {
        let node = self.node_view();
        let kinds = [NodeAddressType::ExternalIp, NodeAddressType::InternalIp];
        let mut choices = kinds.into_iter().map(|kind| node.addresses(kind));
        let chosen = choices.find(|addresses| !addresses.is_empty());
        chosen.unwrap_or_else(|| self.options.node_ips.clone())
    }
}

/// Returns options that delete an object, but not a later one of the same name.
pub(crate) fn delete_options(object: &dyn Meta) -> DeleteOptions {
    let only = Preconditions { uid: Some(object.uid().to_owned()), ..Preconditions::default() };
    DeleteOptions { preconditions: Some(Box::new(only)), ..DeleteOptions::default() }
}

/// Returns a queue for a reconciler of the whole state, with its first pass due.
pub(crate) fn started_queue() -> WorkQueue<()> {
    let queue = WorkQueue::new();
    queue.add(());
    queue
}

/// Ends the work on a key. A failure is logged and retried with back-off.
pub(crate) fn settle<K, E>(queue: &WorkQueue<K>, key: &K, action: &str, result: Result<(), E>)
where
    K: Clone + Ord + Hash,
    E: std::error::Error + 'static,
{
    match result {
        Ok(()) => queue.done(key),
        Err(error) => {
            tracing::warn!("cannot {action}: {}", isopod_base::chain(&error));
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
