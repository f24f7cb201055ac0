//! The Service `kube-system/traefik`, by which pods and tunnels reach the Ingresses, as in k3s.
//!
//! Its endpoints are the serving nodes. It also carries the settings of the HelmChartConfig to
//! them, since that object may hold secrets and only servers read it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use isopod_base::Backoff;
use isopod_kube_auth::INGRESS_SETTINGS_ANNOTATION;
use isopod_kube_client::{Client, Key, Patch, Query, Resource, TypedInformer, WorkQueue};
use isopod_kube_network::NodeView;
use isopod_kube_types::core::{
    ConfigMap, LoadBalancerIngress, NodeAddressType, Protocol, Service, ServiceType,
};
use isopod_kube_types::discovery::{Endpoint, EndpointHints, EndpointSlice, ForNode};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Kind, Meta, merge_patch};

use super::chart_config::{HelmChartConfig, Settings};
use super::nginx_config::{self, NginxGuard};
use super::placement::{on_proxy_node_change, proxy_nodes};
use super::{HTTP_PORT, HTTPS_PORT};
use crate::builtin::{self, MANAGED_BY, MANAGER, service_port, slice_port};
use crate::context::{Context, Task, settle, started_queue};
use crate::error::Result;
use crate::informers::decode;

const CHART_CONFIGS: Resource =
    Resource::fixed("helm.cattle.io/v1", "HelmChartConfig", "helmchartconfigs", true);
/// Keeps load balancers away from the Service. The proxy has the nodes' ports itself.
const BALANCER_CLASS: &str = "isopod.io/ingress";
pub(super) const PORTS: [(&str, u16); 2] = [("web", HTTP_PORT), ("websecure", HTTPS_PORT)];
/// The most endpoints that the API server takes in a slice.
const NODES_MAX: usize = 1000;
const DEFINITION_POLL: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

pub(super) fn key() -> Key {
    Key::new("kube-system", "traefik")
}

/// Returns the settings that a server has published.
pub(super) fn settings(context: &Context) -> Settings {
    let service = context.informers.services().get(&key());
    let text = service.as_ref().and_then(|service| service.annotation(INGRESS_SETTINGS_ANNOTATION));
    serde_json::from_str(text.unwrap_or("{}")).unwrap_or_else(|error| {
        tracing::warn!(
            "cannot read the annotation {INGRESS_SETTINGS_ANNOTATION} of {}: {error}",
            key()
        );
        Settings::closed("the settings")
    })
}

/// Keeps the Service current. Only servers run this.
pub(crate) async fn publish_service(context: Arc<Context>) -> Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    let client = &server.client;
    builtin::wait_for_node(&context).await;
    if context.is_disabled("traefik") {
        for slice in slices(&[]) {
            builtin::uninstall(client, &Resource::ENDPOINT_SLICES, &slice.key()).await;
        }
        builtin::uninstall(client, &Resource::SERVICES, &key()).await;
        return Ok(());
    }

    let queue = started_queue();
    let on_node = queue.clone();
    on_proxy_node_change(&context, move || on_node.add(()));
    on_service_change(&context, &queue);
    context.services_synced().await;

    // The ConfigMap may be in any namespace, and only this client may read them all.
    let query = Query { labels: nginx_config::SELECTOR.into(), ..Query::default() };
    let nginx_maps =
        TypedInformer::start(&server.manifests_client, &Resource::CONFIG_MAPS, query, decode);
    let _settings = Task::spawn(publish_settings(Arc::clone(&context), client.clone(), nginx_maps));
    loop {
        queue.next().await;
        settle(&queue, &(), "write the Service traefik", reconcile(&context, client).await);
    }
}

fn on_service_change(context: &Context, queue: &WorkQueue<()>) {
    let queue = queue.clone();
    context.informers.services().on_change(move |change| {
        if change.object().key() == key() {
            queue.add(());
        }
    });
}

async fn reconcile(context: &Context, client: &Client) -> Result<()> {
    let service = match context.informers.services().get(&key()) {
        Some(service) => Arc::unwrap_or_clone(service),
        None => decode(client.apply(&Resource::SERVICES, &service().to_json(), MANAGER).await?),
    };
    if service.label(MANAGED_BY) != Some(MANAGER) {
        tracing::debug!("the Service traefik is somebody else's, and stays as it is");
        return Ok(());
    }

    let mut nodes = proxy_nodes(context);
    nodes.truncate(NODES_MAX);
    for slice in slices(&nodes) {
        if slice.endpoints.is_empty() {
            builtin::uninstall(client, &Resource::ENDPOINT_SLICES, &slice.key()).await;
        } else {
            client.apply(&Resource::ENDPOINT_SLICES, &slice.to_json(), MANAGER).await?;
        }
    }

    // The administrator may have changed the type or the class, to get a cloud's load balancer.
    let mut updated = service.clone();
    if service.spec.load_balancer_class.as_deref() == Some(BALANCER_CLASS) {
        updated.status.load_balancer.ingress =
            nodes.iter().flat_map(|node| entries(node)).collect();
    }
    if let Some(patch) = merge_patch(&service, &updated) {
        let path = Resource::SERVICES.path(&key()) + "/status";
        client.patch(&path, Patch::Merge, &patch).await?;
    }
    Ok(())
}

fn service() -> Service {
    let key = key();
    let mut service =
        Service { metadata: ObjectMeta::named(&key.namespace, &key.name), ..Service::default() };
    service.metadata.labels.extend([("app.kubernetes.io/name", "traefik"), (MANAGED_BY, MANAGER)]);

    let spec = &mut service.spec;
    spec.r#type = Some(ServiceType::LoadBalancer);
    spec.load_balancer_class = Some(BALANCER_CLASS.into());
    spec.allocate_load_balancer_node_ports = Some(false);
    spec.ports = PORTS.map(|(name, port)| service_port(name, Protocol::Tcp, port)).into();
    service
}

/// Returns a slice for each address family.
fn slices(nodes: &[Arc<NodeView>]) -> [EndpointSlice; 2] {
    [false, true].map(|is_v6| {
        let ports = PORTS.map(|(name, port)| slice_port(name, Protocol::Tcp, port));
        let endpoints = nodes.iter().filter_map(|node| endpoint(node, is_v6)).collect();
        EndpointSlice { endpoints, ..builtin::slice(&key(), is_v6, ports.into()) }
    })
}

fn endpoint(node: &NodeView, is_v6: bool) -> Option<Endpoint> {
    let mut addresses = node.addresses(NodeAddressType::InternalIp).into_iter();
    let address = addresses.find(|it| it.is_ipv6() == is_v6 && !it.is_loopback())?;
    Some(node_endpoint(node, address))
}

/// Returns a node's endpoint. Its hint keeps the node's pods local, so the proxy sees their addresses.
pub(super) fn node_endpoint(node: &NodeView, address: IpAddr) -> Endpoint {
    let own = ForNode { name: node.name().into(), ..ForNode::default() };
    let hints = EndpointHints { for_nodes: vec![own], ..EndpointHints::default() };
    Endpoint {
        node_name: Some(node.name().into()),
        hints: Some(Box::new(hints)),
        ..builtin::endpoint(address)
    }
}

/// Returns a node's entries in the status. Their mode keeps Service proxies from translating them.
fn entries(node: &NodeView) -> Vec<LoadBalancerIngress> {
    let mut addresses = node.addresses(NodeAddressType::ExternalIp);
    if addresses.is_empty() {
        addresses = node.addresses(NodeAddressType::InternalIp);
    }

    let entry = |address: &IpAddr| LoadBalancerIngress {
        ip: address.to_string(),
        ip_mode: Some("Proxy".into()),
        ..LoadBalancerIngress::default()
    };
    addresses.iter().map(entry).collect()
}

/// Follows the HelmChartConfig, reports what has no effect, and puts the rest on the Service,
/// together with any guard in ingress-nginx's ConfigMaps.
async fn publish_settings(
    context: Arc<Context>,
    client: Client,
    nginx_maps: TypedInformer<ConfigMap>,
) {
    // A watch would log a warning for as long as the kind is not defined.
    let query = Query::named(&key());
    let mut backoff = Backoff::without_jitter(DEFINITION_POLL[0], DEFINITION_POLL[1]);
    while client.list(&CHART_CONFIGS, &query).await.is_err_and(|error| error.is_not_found()) {
        tokio::time::sleep(backoff.next_wait()).await;
    }

    let configs = TypedInformer::<HelmChartConfig>::start(&client, &CHART_CONFIGS, query, decode);
    let queue = started_queue();
    let on_config = queue.clone();
    configs.on_change(move |_| on_config.add(()));
    on_service_change(&context, &queue);
    let on_nginx_map = queue.clone();
    nginx_maps.on_change(move |_| on_nginx_map.add(()));
    configs.synced().await;
    nginx_maps.synced().await;

    let mut reported = None;
    loop {
        queue.next().await;
        let config = configs.get(&key());
        let reading = config.as_ref().map(|config| config.read()).transpose();
        if let Some(config) = config.as_ref().filter(|_| config != reported) {
            match &reading {
                Ok(reading) => {
                    let ignored = reading.iter().flat_map(|reading| reading.ignored.clone());
                    context.events.ignored_fields(&config.reference(), &Vec::from_iter(ignored));
                }
                Err(error) => {
                    context.events.warning(&config.reference(), "InvalidValues", &error.to_string())
                }
            }
        }
        reported = config;

        // Values that cannot be read leave the last good settings in force.
        let mut published = settings(&context);
        let guard = NginxGuard::find(&nginx_maps.list(), published.nginx_guard.take());
        let mut settings = reading.map_or(published, |it| it.unwrap_or_default().settings);
        settings.nginx_guard = guard.filter(|_| settings.serves_nginx);

        let result = annotate(&context, &client, &settings).await;
        settle(&queue, &(), "publish the settings of the HelmChartConfig traefik", result);
    }
}

async fn annotate(context: &Context, client: &Client, settings: &Settings) -> Result<()> {
    let Some(service) = context.informers.services().get(&key()) else { return Ok(()) };
    let mut updated = Service::clone(&service);
    let annotations = &mut updated.metadata.annotations;
    match serde_json::to_string(settings).ok().filter(|_| *settings != Settings::default()) {
        Some(text) => annotations.insert(INGRESS_SETTINGS_ANNOTATION, text),
        None => drop(annotations.remove(INGRESS_SETTINGS_ANNOTATION)),
    }

    if let Some(patch) = merge_patch(&*service, &updated) {
        client.patch(&Resource::SERVICES.path(&key()), Patch::Merge, &patch).await?;
    }
    Ok(())
}
