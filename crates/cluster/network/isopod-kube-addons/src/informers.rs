//! The caches that the add-ons share. Each starts at its first use, and keeps a lean form where
//! the add-ons never write the object back.

use std::sync::{Arc, OnceLock};

use isopod_kube_client::{Client, Key, Object, Query, Resource, TypedInformer};
use isopod_kube_network::{NodeView, owning_service};
use isopod_kube_types::core::{PersistentVolume, PersistentVolumeClaim, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::networking::{Ingress, IngressClass};
use isopod_kube_types::{Kind, Map, decode_lossy};
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::ingress::GatewayCaches;

const SERVICE_INDEX: &str = "service";

pub(crate) struct Informers {
    client: Client,
    services: OnceLock<TypedInformer<Service>>,
    slices: OnceLock<TypedInformer<EndpointSlice>>,
    nodes: OnceLock<TypedInformer<NodeView>>,
    ingresses: OnceLock<TypedInformer<Ingress>>,
    ingress_classes: OnceLock<TypedInformer<IngressClass>>,
    claims: OnceLock<TypedInformer<PersistentVolumeClaim>>,
    volumes: OnceLock<TypedInformer<PersistentVolume>>,
    /// They exist once their kinds are defined and listed.
    pub(crate) gateway_api: OnceCell<GatewayCaches>,
}

impl Informers {
    pub(crate) fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            services: OnceLock::new(),
            slices: OnceLock::new(),
            nodes: OnceLock::new(),
            ingresses: OnceLock::new(),
            ingress_classes: OnceLock::new(),
            claims: OnceLock::new(),
            volumes: OnceLock::new(),
            gateway_api: OnceCell::new(),
        }
    }

    pub(crate) fn services(&self) -> &TypedInformer<Service> {
        self.services.get_or_init(|| self.start(&Resource::SERVICES, decode))
    }

    /// Returns the EndpointSlices, indexed for [`slices_of`].
    pub(crate) fn slices(&self) -> &TypedInformer<EndpointSlice> {
        self.slices.get_or_init(|| {
            let slices = self.start(&Resource::ENDPOINT_SLICES, lean_slice);
            index_slices(&slices);
            slices
        })
    }

    pub(crate) fn nodes(&self) -> &TypedInformer<NodeView> {
        self.nodes.get_or_init(|| self.start(&Resource::NODES, |json| NodeView::decode(&json)))
    }

    pub(crate) fn ingresses(&self) -> &TypedInformer<Ingress> {
        self.ingresses.get_or_init(|| self.start(&Resource::INGRESSES, decode))
    }

    pub(crate) fn ingress_classes(&self) -> &TypedInformer<IngressClass> {
        self.ingress_classes.get_or_init(|| self.start(&Resource::INGRESS_CLASSES, decode))
    }

    pub(crate) fn claims(&self) -> &TypedInformer<PersistentVolumeClaim> {
        self.claims.get_or_init(|| self.start(&Resource::PERSISTENT_VOLUME_CLAIMS, decode))
    }

    pub(crate) fn volumes(&self) -> &TypedInformer<PersistentVolume> {
        self.volumes.get_or_init(|| self.start(&Resource::PERSISTENT_VOLUMES, decode))
    }

    /// Starts a cache of all objects of a resource, which only the caller holds.
    pub(crate) fn start<T: Send + Sync + 'static>(
        &self,
        resource: &Resource,
        decode: fn(Value) -> T,
    ) -> TypedInformer<T> {
        TypedInformer::start(&self.client, resource, Query::default(), decode)
    }
}

/// Reads an object. A value that does not fit its type is logged and left out.
pub(crate) fn decode<K: Kind>(json: Value) -> K {
    let (object, misfits) = decode_lossy(&json);
    if let Some(misfit) = misfits.first() {
        tracing::warn!(kind = K::KIND, object = %json.key(), "a value is ignored: {misfit}");
    }
    object
}

/// Prepares a cache of EndpointSlices for [`slices_of`].
pub(crate) fn index_slices(slices: &TypedInformer<EndpointSlice>) {
    slices.add_index(SERVICE_INDEX, |slice| {
        Vec::from_iter(owning_service(slice).map(|key| key.to_string()))
    });
}

/// Returns the slices of a Service.
pub(crate) fn slices_of(
    slices: &TypedInformer<EndpointSlice>,
    service: &Key,
) -> Vec<Arc<EndpointSlice>> {
    slices.indexed(SERVICE_INDEX, &service.to_string())
}

/// Reads a slice without the reference to each pod, which is most of its size.
fn lean_slice(json: Value) -> EndpointSlice {
    let mut slice: EndpointSlice = decode(json);
    let ObjectMeta { namespace, name, labels, .. } = slice.metadata;
    slice.metadata = ObjectMeta { namespace, name, labels, ..ObjectMeta::default() };
    for endpoint in &mut slice.endpoints {
        endpoint.target_ref = None;
        endpoint.zone = None;
        endpoint.deprecated_topology = Map::new();
    }
    slice
}
