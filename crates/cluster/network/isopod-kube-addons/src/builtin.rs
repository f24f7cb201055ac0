//! The objects that the add-ons need once for the whole cluster. Only servers write them.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_network::{SERVICE_NAME_LABEL, decode};
use isopod_kube_types::core::{Protocol, ServicePort};
use isopod_kube_types::discovery::{AddressType, Endpoint, EndpointPort, EndpointSlice};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{IntOrString, Json, Kind, Meta, PartialObject};
use serde_json::Value;

use crate::context::{Context, delete_options, settle, started_queue};
use crate::error::{Error, Result};
use crate::{dns, ingress, storage};

pub(crate) const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
pub(crate) const MANAGER: &str = "isopod-addons";
const SLICE_MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// The annotation of a Node whose machine has joined with `isopod server` or `isopod agent`.
pub(crate) const ROLE_ANNOTATION: &str = "isopod.io/role";
const UNINSTALL_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The treatment of a built-in object that exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    /// The administrator's changes stay.
    Keep,
    /// Our fields are applied again.
    Update,
}

/// A built-in object, ready to be written.
pub(crate) struct BuiltIn {
    resource: Resource,
    key: Key,
    json: Value,
    existing: Existing,
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    wait_for_node(&context).await;

    let dns = dns::service(&context.options.cluster_dns);
    let storage_class = |class| BuiltIn::new(Resource::STORAGE_CLASSES, class, Existing::Keep);
    let mut objects = vec![
        ("coredns", BuiltIn::new(Resource::SERVICES, dns, Existing::Update)),
        ("traefik", BuiltIn::new(Resource::INGRESS_CLASSES, ingress::class(), Existing::Keep)),
        ("local-storage", storage_class(storage::default_class())),
        ("local-storage", storage_class(storage::sized_class())),
        ("local-storage", storage_class(isopod_kube_replicas::storage_class())),
    ];
    for slice in dns::published_slices(&context) {
        objects.push(("coredns", BuiltIn::new(Resource::ENDPOINT_SLICES, slice, Existing::Update)));
    }

    let mut tasks = tokio::task::JoinSet::new();
    for (addon, object) in objects {
        let client = server.client.clone();
        let is_disabled = context.is_disabled(addon);
        tasks.spawn(async move {
            match is_disabled {
                true => uninstall(&client, &object.resource, &object.key).await,
                false => object.install(&client).await,
            }
        });
    }
    tasks.join_all().await;
    Ok(())
}

/// Waits until some node runs the add-ons. A bare control plane must not announce them.
pub(crate) async fn wait_for_node(context: &Context) {
    if context.options.node_name.is_some() {
        return;
    }
    let joined = Arc::new(tokio::sync::Notify::new());
    let notify = Arc::clone(&joined);
    context.informers.nodes().on_change(move |change| {
        if change.object().annotation(ROLE_ANNOTATION).is_some() {
            notify.notify_one();
        }
    });
    joined.notified().await;
}

impl BuiltIn {
    pub(crate) fn new(resource: Resource, mut object: impl Kind, existing: Existing) -> Self {
        object.meta_mut().labels.insert(MANAGED_BY, MANAGER);
        Self { resource, key: object.key(), json: object.to_json(), existing }
    }

    /// Creates the object, and retries until the server has it.
    pub(crate) async fn install(&self, client: &Client) {
        let Self { resource, key, json, existing } = self;
        // The queue only provides the back-off between attempts.
        let queue = started_queue();
        loop {
            queue.next().await;
            let result = match existing {
                Existing::Keep => client.create(resource, json).await,
                Existing::Update => client.apply(resource, json, MANAGER).await,
            };
            match result {
                Err(source) if source.reason() != "AlreadyExists" => {
                    let kind = resource.kind.to_string();
                    let error = Error::BuiltIn { kind, key: key.clone(), source };
                    settle(&queue, &(), "create a built-in object", Err(error));
                }
                _ => return,
            }
        }
    }
}

/// Deletes the object of an add-on that is turned off, unless somebody else made it.
pub(crate) async fn uninstall(client: &Client, resource: &Resource, key: &Key) {
    let attempt = async || -> Result<()> {
        if let Some(object) =
            client.find(resource, key).await?.as_ref().map(decode::<PartialObject>)
            && object.label(MANAGED_BY) == Some(MANAGER)
        {
            let options = delete_options(&object).to_json();
            client.delete(resource, key, &options).await?;
        }
        Ok(())
    };
    while let Err(error) = attempt().await {
        tracing::warn!("cannot delete the built-in object {key}: {}", isopod_base::chain(&error));
        tokio::time::sleep(UNINSTALL_RETRY_DELAY).await;
    }
}

/// Returns a port of a built-in Service. `targetPort` has its default value, and the Service's
/// EndpointSlices name the port that is really used.
pub(crate) fn service_port(name: &str, protocol: Protocol, number: u16) -> ServicePort {
    ServicePort {
        name: name.into(),
        protocol: Some(protocol),
        port: number.into(),
        target_port: IntOrString::Int(number.into()),
        ..ServicePort::default()
    }
}

/// Returns the empty slice of a built-in Service for one address family.
pub(crate) fn slice(service: &Key, is_v6: bool, ports: Vec<EndpointPort>) -> EndpointSlice {
    let (suffix, family) =
        if is_v6 { ("ipv6", AddressType::Ipv6) } else { ("ipv4", AddressType::Ipv4) };
    let mut metadata = ObjectMeta::named(&service.namespace, &format!("{}-{suffix}", service.name));
    metadata.labels.extend([
        (SERVICE_NAME_LABEL, service.name.as_str()),
        (SLICE_MANAGED_BY, MANAGER),
        (MANAGED_BY, MANAGER),
    ]);
    EndpointSlice { metadata, address_type: Some(family), ports, ..EndpointSlice::default() }
}

/// Returns a ready endpoint.
pub(crate) fn endpoint(address: IpAddr) -> Endpoint {
    let mut endpoint = Endpoint { addresses: vec![address.to_string()], ..Endpoint::default() };
    endpoint.conditions.ready = Some(true);
    endpoint
}

/// Returns the port of a slice that belongs to a [`service_port`].
pub(crate) fn slice_port(name: &str, protocol: Protocol, number: u16) -> EndpointPort {
    EndpointPort {
        name: Some(name.into()),
        protocol: Some(protocol),
        port: Some(number.into()),
        ..EndpointPort::default()
    }
}
