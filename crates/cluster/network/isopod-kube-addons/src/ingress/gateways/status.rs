//! Writes the status of the Gateway API's objects.
//!
//! Each node lists its own address in a Gateway, as in an Ingress. One node writes all conditions,
//! since nodes whose caches or versions differ would overwrite each other without end.

use std::net::IpAddr;
use std::sync::Arc;

use isopod_base::times::Timestamp;
use isopod_kube_client::{Resource, TypedInformer, WorkQueue};
use isopod_kube_ingress::gateway::{Gateway, GatewayAddress, Plan};
use isopod_kube_network::Node;
use isopod_kube_types::{Kind, Meta, Time};
use tokio::sync::watch;

use super::caches::{CLASSES, GATEWAYS, GatewayCaches, ROUTES};
use super::slots::{self, Slot};
use crate::context::{Context, settle};
use crate::error::Result;
use crate::informers::Informers;
use crate::ingress::placement::proxy_nodes;
use crate::status::{self, Published};

/// The state of this node's proxy.
#[derive(Clone)]
pub(super) struct Served {
    pub(super) plan: Arc<Plan>,
    pub(super) is_listening: bool,
    /// The UIDs of the private Gateways that it takes requests for.
    pub(super) private: Vec<String>,
}

/// Writes the status at each turn of the queue, once a plan is served.
pub(super) async fn keep(
    context: Arc<Context>,
    served: watch::Receiver<Option<Served>>,
    queue: WorkQueue<()>,
) {
    loop {
        queue.next().await;
        let served = served.borrow().clone();
        let result = match served.zip(context.informers.gateway_api.get()) {
            Some((served, caches)) => write_all(&context, caches, &served).await,
            None => Ok(()),
        };
        settle(&queue, &(), "write the status of the Gateway API", result);
    }
}

async fn write_all(context: &Context, caches: &GatewayCaches, served: &Served) -> Result<()> {
    let Served { plan, is_listening, private: listening } = served;
    let gateways = caches.own_gateways();
    let slots = Slot::all(context);
    let private = slots::private(&gateways, &slots);
    let mut result = Ok(());
    for gateway in gateways {
        if private.contains(&gateway) {
            let is_served = listening.iter().any(|uid| uid == gateway.uid());
            let slot = Slot::of(&slots, &gateway);
            result = result.and(publish_private(context, &gateway, slot, is_served).await);
            continue;
        }
        let is_served = *is_listening && plan.served_gateways().any(|it| it.uid() == gateway.uid());
        let addresses = if is_served { context.public_addresses() } else { Vec::new() };
        result = result.and(status::publish(context, &*gateway, &addresses).await);
    }

    let nodes = Vec::from_iter(proxy_nodes(context).iter().map(|view| Node::of(view)));
    let gateways = caches.own_gateways();
    let entries = gateways.iter().flat_map(|gateway| &gateway.status.addresses);
    let listed: Vec<IpAddr> = entries.filter_map(|entry| entry.value.parse().ok()).collect();
    let is_writer = writer(&nodes, &listed).is_some_and(|it| it.name == context.node_name());
    if !is_writer {
        return result;
    }
    let now = Time::from_seconds(Timestamp::now().seconds());
    let class = |class: &_| plan.class_status(class, now);
    result = result.and(write(context, &CLASSES, &caches.classes, class).await);
    let gateway = |gateway: &_| plan.gateway_status(gateway, now);
    result = result.and(write(context, &GATEWAYS, &caches.gateways, gateway).await);
    if let Some(attachments) = caches.attachments.get() {
        let route = |route: &_| plan.route_status(route, now);
        result = result.and(write(context, &ROUTES, &attachments.routes, route).await);
    }
    result
}

/// Lists a private Gateway's address once a node serves it, and withdraws any other.
async fn publish_private(
    context: &Context,
    gateway: &Gateway,
    slot: Option<&Slot>,
    is_served: bool,
) -> Result<()> {
    let listed = gateway.listed();
    let address = slot.and_then(Slot::cluster_ip).map(|address| address.to_string());
    let addresses = Vec::from_iter(address.filter(|it| is_served || listed.contains(&it.as_str())));
    if addresses == listed {
        return Ok(());
    }

    let mut updated = gateway.clone();
    updated.set_listed(addresses);
    status::write(context, &GATEWAYS, Gateway::informer(&context.informers), &updated).await
}

/// Returns the node that writes the conditions. One whose address a Gateway lists is preferred, since
/// another may run a version without the Gateway API.
fn writer<'a>(nodes: &'a [Node], listed: &[IpAddr]) -> Option<&'a Node> {
    let is_listed = |node: &&Node| node.addresses.iter().any(|address| listed.contains(address));
    nodes.iter().find(is_listed).or(nodes.first())
}

/// Writes each object for which `update` returns a new status. One failure does not stop the others.
async fn write<K: Kind + Send + Sync>(
    context: &Context,
    resource: &Resource,
    informer: &TypedInformer<K>,
    update: impl Fn(&K) -> Option<K>,
) -> Result<()> {
    let mut result = Ok(());
    for object in informer.list() {
        if let Some(updated) = update(&object) {
            result = result.and(status::write(context, resource, informer, &updated).await);
        }
    }
    result
}

impl Published for Gateway {
    const RESOURCE: Resource = GATEWAYS;

    fn informer(informers: &Informers) -> &TypedInformer<Self> {
        &informers.gateway_api.get().expect("a Gateway comes from this cache").gateways
    }

    fn listed(&self) -> Vec<&str> {
        self.status.addresses.iter().map(|address| address.value.as_str()).collect()
    }

    fn set_listed(&mut self, addresses: Vec<String>) {
        let entry = |value| GatewayAddress { r#type: "IPAddress".into(), value };
        self.status.addresses = addresses.into_iter().map(entry).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_listed_node_writes_the_conditions() {
        let address = |number: u8| IpAddr::from([10, 0, 0, number]);
        let nodes = [1, 2, 3].map(|it| Node { addresses: vec![address(it)], ..Node::default() });
        assert_eq!(writer(&nodes, &[address(3), address(2)]), Some(&nodes[1]));
        assert_eq!(writer(&nodes, &[]), Some(&nodes[0]));
    }
}
