//! The Services that give private Gateways their addresses. Servers write them, and nodes read them.
//!
//! Each is `kube-system/isopod-gateway-N`, where a Gateway's owner cannot change it. The number decides
//! the ports of the nodes' proxies, so the API server's unique names keep the ports unique too.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_auth::GATEWAY_UID_LABEL;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_ingress::gateway::{Gateway, private_gateways};
use isopod_kube_network::overlay::gateway as pod_gateway;
use isopod_kube_network::{Node, NodeView, cluster_ips};
use isopod_kube_types::core::{Protocol, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::meta::{ObjectMeta, OwnerReference};
use isopod_kube_types::{Json, Kind, Meta};

use super::caches::{GATEWAYS, GatewayCaches};
use crate::builtin::{self, MANAGED_BY, MANAGER, service_port, slice_port};
use crate::context::{Context, delete_options, settle, started_queue};
use crate::error::Result;
use crate::informers::decode;
use crate::ingress::placement::{on_proxy_node_change, proxy_nodes};
use crate::ingress::service::{PORTS, node_endpoint};

const NAMESPACE: &str = "kube-system";
const NAME_PREFIX: &str = "isopod-gateway-";
/// The annotation that names a Service's Gateway, as `NAMESPACE/NAME`.
const GATEWAY_ANNOTATION: &str = "isopod.io/gateway";
/// The most private Gateways. Each costs every serving node a process.
const SLOTS_MAX: u16 = 32;
/// The ports are below 1024, so that no user of a node can take one before the proxy does.
const FIRST_PORT: u16 = 300;

/// The Service of a private Gateway.
pub(super) struct Slot {
    number: u16,
    service: Arc<Service>,
}

impl Slot {
    /// Returns all of them, by number.
    pub(super) fn all(context: &Context) -> Vec<Self> {
        let services = context.informers.services();
        let slot = |number| Some(Self { number, service: services.get(&key(number))? });
        (0..SLOTS_MAX).filter_map(slot).filter(|slot| slot.gateway_uid().is_some()).collect()
    }

    pub(super) fn of<'a>(slots: &'a [Self], gateway: &Gateway) -> Option<&'a Self> {
        slots.iter().find(|slot| slot.gateway_uid() == Some(gateway.uid()))
    }

    /// Returns the Gateway's address.
    pub(super) fn cluster_ip(&self) -> Option<IpAddr> {
        cluster_ips(&self.service.spec).first().copied()
    }

    /// Returns the ports for HTTP and for HTTPS.
    pub(super) fn ports(&self) -> [u16; 2] {
        let first = FIRST_PORT + 2 * self.number;
        [first, first + 1]
    }

    /// Returns the sockets of a node's proxy. They are in the pod network, which outsiders cannot reach.
    pub(super) fn sockets(&self, node: &Node) -> Option<[SocketAddr; 2]> {
        let is_v6 = self.cluster_ip()?.is_ipv6();
        let range = node.pod_cidrs.iter().find(|range| range.is_v6() == is_v6)?;
        Some(self.ports().map(|port| SocketAddr::new(pod_gateway(range), port)))
    }

    fn gateway_uid(&self) -> Option<&str> {
        self.service.label(GATEWAY_UID_LABEL)
    }

    fn slice(&self, nodes: &[Arc<NodeView>]) -> EndpointSlice {
        let ports = PORTS.into_iter().zip(self.ports());
        let ports = ports.map(|((name, _), port)| slice_port(name, Protocol::Tcp, port)).collect();
        let is_v6 = self.cluster_ip().is_some_and(|address| address.is_ipv6());
        let mut slice = builtin::slice(&self.service.key(), is_v6, ports);

        let endpoint = |node: &Arc<NodeView>| {
            let [http, _] = self.sockets(&Node::of(node))?;
            Some(node_endpoint(node, http.ip()))
        };
        slice.endpoints = nodes.iter().filter_map(endpoint).collect();
        slice.metadata.owner_references.push(OwnerReference {
            api_version: Service::API_VERSION.into(),
            kind: Service::KIND.into(),
            name: self.service.name().into(),
            uid: self.service.uid().into(),
            ..OwnerReference::default()
        });
        slice
    }

    /// Returns whether the Gateway has been deleted. Only the API server can say so, since the cache
    /// may have another server's new Service before it has the Gateway.
    async fn is_abandoned(&self, context: &Context, caches: &GatewayCaches) -> Result<bool> {
        let name = self.service.annotation(GATEWAY_ANNOTATION).and_then(|it| it.split_once('/'));
        let Some(key) = name.map(|(namespace, name)| Key::new(namespace, name)) else {
            return Ok(false);
        };
        if caches.gateways.get(&key).is_some_and(|it| Some(it.uid()) == self.gateway_uid()) {
            return Ok(false);
        }
        let current: Option<Gateway> = context.client.find(&GATEWAYS, &key).await?.map(decode);
        Ok(current.is_none_or(|it| Some(it.uid()) != self.gateway_uid()))
    }
}

/// Returns the private ones among the Gateways of our classes.
pub(super) fn private(gateways: &[Arc<Gateway>], slots: &[Slot]) -> Vec<Arc<Gateway>> {
    private_gateways(gateways, |gateway| Slot::of(slots, gateway).is_some())
}

/// Returns the ports for HTTP and for HTTPS of each private Gateway.
pub(crate) fn private_ports(context: &Context) -> Vec<[u16; 2]> {
    Slot::all(context).iter().map(Slot::ports).collect()
}

/// Calls `changed` when one of the Services or of their slices changes.
pub(super) fn on_change(context: &Context, changed: impl Fn() + Clone + Send + 'static) {
    context.on_service_change(move |key| {
        if key.namespace == NAMESPACE && key.name.starts_with(NAME_PREFIX) {
            changed();
        }
    });
}

/// Keeps a Service for each private Gateway. Only servers run this.
pub(crate) async fn publish(context: Arc<Context>) -> Result<()> {
    let server = context.options.server.as_ref().filter(|_| !context.is_disabled("traefik"));
    let Some(server) = server else { return Ok(()) };
    builtin::wait_for_node(&context).await;

    let queue = started_queue();
    let on_input = queue.clone();
    let changed = move || on_input.add(());
    on_proxy_node_change(&context, changed.clone());
    super::on_gateway_change(&context, changed).await;
    context.services_synced().await;
    loop {
        queue.next().await;
        let result = match context.informers.gateway_api.get() {
            Some(caches) => reconcile(&context, &server.client, caches).await,
            None => Ok(()),
        };
        settle(&queue, &(), "write the Services of private Gateways", result);
    }
}

async fn reconcile(context: &Context, client: &Client, caches: &GatewayCaches) -> Result<()> {
    let slots = Slot::all(context);
    let nodes = proxy_nodes(context);
    for (position, slot) in slots.iter().enumerate() {
        // Two servers may each have made one for the same Gateway.
        let is_duplicate =
            slots[..position].iter().any(|it| it.gateway_uid() == slot.gateway_uid());
        if is_duplicate || slot.is_abandoned(context, caches).await? {
            let options = delete_options(&*slot.service).to_json();
            match client.delete(&Resource::SERVICES, &slot.service.key(), &options).await {
                Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error)?,
                _ => continue,
            }
        }
        client.apply(&Resource::ENDPOINT_SLICES, &slot.slice(&nodes).to_json(), MANAGER).await?;
    }

    for gateway in private(&caches.own_gateways(), &slots) {
        if Slot::of(&slots, &gateway).is_none() {
            create_service(context, client, &gateway).await?;
        }
    }
    Ok(())
}

async fn create_service(context: &Context, client: &Client, gateway: &Gateway) -> Result<()> {
    let services = context.informers.services();
    let Some(key) = (0..SLOTS_MAX).map(key).find(|key| services.get(key).is_none()) else {
        let message = format!(
            "A listener has the port and hostname of an older Gateway's, and {SLOTS_MAX} such \
             Gateways have an address already. Give each listener a hostname of its own"
        );
        context.events.warning(&gateway.reference(), "AddressNotAssigned", &message);
        return Ok(());
    };

    let mut service =
        Service { metadata: ObjectMeta::named(&key.namespace, &key.name), ..Service::default() };
    service.metadata.labels.extend([(GATEWAY_UID_LABEL, gateway.uid()), (MANAGED_BY, MANAGER)]);
    service.metadata.annotations.insert(GATEWAY_ANNOTATION, gateway.key().to_string());
    service.spec.ports = PORTS.map(|(name, port)| service_port(name, Protocol::Tcp, port)).into();

    match client.create(&Resource::SERVICES, &service.to_json()).await {
        Ok(created) => services.observe(created),
        // Another server was first, and its Service brings another pass.
        Err(error) if error.reason() == "AlreadyExists" => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    let message = format!(
        "A listener has the port and hostname of an older Gateway's, so this Gateway is served only \
         inside the cluster, by the Service {key}. For the nodes' addresses, give each listener a \
         hostname of its own, and then delete that Service"
    );
    context.events.warning(&gateway.reference(), "PrivateAddress", &message);
    Ok(())
}

fn key(number: u16) -> Key {
    Key::new(NAMESPACE, &format!("{NAME_PREFIX}{number}"))
}
