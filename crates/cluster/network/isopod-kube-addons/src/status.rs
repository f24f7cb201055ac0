//! The status of Services, Ingresses and Gateways, into which each node writes its own addresses.

use std::net::IpAddr;

use isopod_kube_client::{Resource, TypedInformer};
use isopod_kube_network::Node;
use isopod_kube_types::Kind;
use isopod_kube_types::core::{LoadBalancerIngress, Service};
use isopod_kube_types::networking::{Ingress, IngressLoadBalancerIngress};

use crate::context::Context;
use crate::error::Result;
use crate::informers::Informers;

/// A kind whose status lists the addresses at which it is served.
pub(crate) trait Published: Kind + Send + Sync {
    const RESOURCE: Resource;

    fn informer(informers: &Informers) -> &TypedInformer<Self>;

    /// Returns the `ip` of each entry, which is empty if the entry has a host name.
    fn listed(&self) -> Vec<&str>;

    fn set_listed(&mut self, addresses: Vec<String>);
}

/// Lists `own` in an object's status, beside the addresses of other nodes. A lost node cannot
/// withdraw its own, so the others do.
pub(crate) async fn publish<K: Published>(
    context: &Context,
    object: &K,
    own: &[IpAddr],
) -> Result<()> {
    let entries = object.listed();
    let listed: Vec<IpAddr> = entries.iter().filter_map(|text| text.parse().ok()).collect();

    let mut addresses = if context.node().is_lost { Vec::new() } else { own.to_vec() };
    for node in context.informers.nodes().list() {
        let node = Node::of(&node);
        if node.name != context.node_name() && !node.is_lost {
            addresses.extend(node.addresses.iter().filter(|address| listed.contains(address)));
        }
    }
    addresses.sort_unstable();
    addresses.dedup();
    if addresses == listed && listed.len() == entries.len() {
        return Ok(());
    }

    let mut object = object.clone();
    object.set_listed(addresses.iter().map(IpAddr::to_string).collect());
    write(context, &K::RESOURCE, K::informer(&context.informers), &object).await
}

/// Writes an object's status, unless the object has changed meanwhile.
pub(crate) async fn write<K: Kind + Send + Sync>(
    context: &Context,
    resource: &Resource,
    informer: &TypedInformer<K>,
    object: &K,
) -> Result<()> {
    match context.client.update_status(resource, &object.to_json()).await {
        Ok(written) => informer.observe(written),
        // The change that won brings another pass.
        Err(error) if error.is_not_found() || error.is_conflict() => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

impl Published for Service {
    const RESOURCE: Resource = Resource::SERVICES;

    fn informer(informers: &Informers) -> &TypedInformer<Self> {
        informers.services()
    }

    fn listed(&self) -> Vec<&str> {
        self.status.load_balancer.ingress.iter().map(|entry| entry.ip.as_str()).collect()
    }

    fn set_listed(&mut self, addresses: Vec<String>) {
        let entry = |ip| LoadBalancerIngress { ip, ..LoadBalancerIngress::default() };
        self.status.load_balancer.ingress = addresses.into_iter().map(entry).collect();
    }
}

impl Published for Ingress {
    const RESOURCE: Resource = Resource::INGRESSES;

    fn informer(informers: &Informers) -> &TypedInformer<Self> {
        informers.ingresses()
    }

    fn listed(&self) -> Vec<&str> {
        self.status.load_balancer.ingress.iter().map(|entry| entry.ip.as_str()).collect()
    }

    fn set_listed(&mut self, addresses: Vec<String>) {
        let entry = |ip| IngressLoadBalancerIngress { ip, ..IngressLoadBalancerIngress::default() };
        self.status.load_balancer.ingress = addresses.into_iter().map(entry).collect();
    }
}
