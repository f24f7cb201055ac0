//! The objects that the resolver needs: followed by the add-ons, and mirrored into the worker.

use isopod_kube_client::{Key, Query, Resource, TypedInformer};
use isopod_kube_network::NodeView;
use isopod_kube_types::core::{ConfigMap, Node, NodeAddress, NodeAddressType, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Kind, Meta};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::custom;
use super::scoped::{self, NamedPod};
use crate::context::Context;
use crate::informers::decode;

/// The name of a cache, in messages to the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Cache {
    Services,
    Slices,
    Nodes,
    NamedPods,
    Custom,
}

pub(super) struct Caches {
    pub(super) services: TypedInformer<Service>,
    pub(super) slices: TypedInformer<EndpointSlice>,
    pub(super) nodes: TypedInformer<NodeView>,
    pub(super) named_pods: TypedInformer<NamedPod>,
    /// The ConfigMap `coredns-custom`.
    pub(super) custom: TypedInformer<ConfigMap>,
}

/// A cache of any type, as the mirroring sees it.
pub(super) trait Mirror {
    fn keys(&self) -> Vec<Key>;

    /// Calls `changed` for each object, and then for each that differs from its last version.
    fn on_change(&self, changed: Box<dyn Fn(Key) + Send>);

    /// Returns the part of an object that the worker may see.
    fn export(&self, key: &Key) -> Option<Value>;

    fn import(&self, json: Value, is_deleted: bool);
}

/// An object that the worker gets.
trait Visible: Meta + PartialEq + Send + Sync + 'static {
    fn visible_part(&self) -> Value;
}

impl Cache {
    pub(super) const ALL: [Self; 5] =
        [Self::Services, Self::Slices, Self::Nodes, Self::NamedPods, Self::Custom];
}

impl Caches {
    /// Returns the caches that follow the API.
    pub(super) fn follow(context: &Context) -> Self {
        let query = Query { labels: scoped::LABEL.to_owned(), ..Query::default() };
        let client = &context.client;
        Self {
            services: context.informers.services().clone(),
            slices: context.informers.slices().clone(),
            nodes: context.informers.nodes().clone(),
            named_pods: TypedInformer::start(client, &Resource::PODS, query, NamedPod::decode),
            custom: custom::watch(client, &context.events),
        }
    }

    /// Returns the worker's empty caches.
    pub(super) fn replicas() -> Self {
        Self {
            services: TypedInformer::replica(decode),
            slices: TypedInformer::replica(decode),
            nodes: TypedInformer::replica(|json| NodeView::decode(&json)),
            named_pods: TypedInformer::replica(decode),
            custom: TypedInformer::replica(decode),
        }
    }

    pub(super) fn get(&self, cache: Cache) -> &dyn Mirror {
        match cache {
            Cache::Services => &self.services,
            Cache::Slices => &self.slices,
            Cache::Nodes => &self.nodes,
            Cache::NamedPods => &self.named_pods,
            Cache::Custom => &self.custom,
        }
    }

    /// Waits for the first list of each.
    pub(super) async fn synced(&self) {
        self.services.synced().await;
        self.slices.synced().await;
        self.nodes.synced().await;
        self.named_pods.synced().await;
        custom::synced(&self.custom).await;
    }
}

impl<T: Visible> Mirror for TypedInformer<T> {
    fn keys(&self) -> Vec<Key> {
        self.list().iter().map(|object| object.key()).collect()
    }

    fn on_change(&self, changed: Box<dyn Fn(Key) + Send>) {
        TypedInformer::on_change(self, move |change| {
            if change.old != change.new {
                changed(change.object().key());
            }
        });
    }

    fn export(&self, key: &Key) -> Option<Value> {
        self.get(key).map(|object| object.visible_part())
    }

    fn import(&self, json: Value, is_deleted: bool) {
        self.replicate(json, is_deleted);
    }
}

impl Visible for Service {
    fn visible_part(&self) -> Value {
        without_version(self)
    }
}

impl Visible for EndpointSlice {
    fn visible_part(&self) -> Value {
        without_version(self)
    }
}

impl Visible for ConfigMap {
    fn visible_part(&self) -> Value {
        without_version(self)
    }
}

impl Visible for NamedPod {
    fn visible_part(&self) -> Value {
        without_version(self)
    }
}

impl Visible for NodeView {
    fn visible_part(&self) -> Value {
        let mut node = Node { metadata: ObjectMeta::named("", self.name()), ..Node::default() };
        for address in self.addresses(NodeAddressType::InternalIp) {
            node.status.addresses.push(NodeAddress {
                r#type: Some(NodeAddressType::InternalIp),
                address: address.to_string(),
                ..NodeAddress::default()
            });
        }
        node.to_json()
    }
}

/// A replica takes every object that it is sent, even an older one after a restore of the store.
fn without_version(object: &impl Kind) -> Value {
    let mut object = object.clone();
    object.meta_mut().resource_version.clear();
    object.to_json()
}
