//! The load balancer (`servicelb`): a LoadBalancer Service gets the addresses of the nodes.
//!
//! This module only reserves the ports and writes the status. The rules of Services then translate
//! those addresses directly, so no proxy hides the client.

pub(crate) mod ports;

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use isopod_kube_client::{Key, Object, Resource, WorkQueue};
use isopod_kube_network::services::Frontend;
use isopod_kube_network::{TCP, UDP, parse_all, port_number, protocol_of};
use serde_json::Value;

use self::ports::Reservation;
use crate::Result;
use crate::context::{Context, settle};

struct Balancer {
    context: Arc<Context>,
    reservations: HashMap<Key, BTreeMap<Frontend, Reservation>>,
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if !context.is_enabled("servicelb") {
        return Ok(());
    }
    context.services_synced().await;
    let (services, queue) = (context.informers.get(&Resource::SERVICES), WorkQueue::new());
    let enqueue_all = {
        let (services, queue) = (services.clone(), queue.clone());
        move || {
            let mut balanced = services.list();
            balanced.retain(|service| is_balanced(service));
            // Services that had their ports before a restart get them again.
            balanced.sort_by_key(|service| {
                service["status"]["loadBalancer"]["ingress"].items().is_empty()
            });
            balanced.iter().for_each(|service| queue.add(service.key()));
        }
    };
    enqueue_all();
    context.on_node_change(enqueue_all.clone());
    let changed = queue.clone();
    services.on_change(move |change| {
        if change.sides().any(|service| is_balanced(service)) {
            changed.add(change.object().key());
        }
    });
    let mut balancer = Balancer { context, reservations: HashMap::new() };
    loop {
        let key = queue.next().await;
        let result = match services.get(&key).filter(|service| is_balanced(service)) {
            Some(service) => balancer.reconcile(&service).await,
            None => {
                balancer.reservations.remove(&key);
                enqueue_all();
                Ok(())
            }
        };
        settle(&queue, &key, &format!("open the load balancer of {key}"), result);
    }
}

fn is_balanced(service: &Value) -> bool {
    service["spec"]["type"] == "LoadBalancer" && service["spec"]["loadBalancerClass"].is_null()
}

impl Balancer {
    async fn reconcile(&mut self, service: &Value) -> Result<()> {
        let cluster_ips: Vec<IpAddr> = parse_all(&service["spec"]["clusterIPs"]);
        let mut addresses = self.context.public_addresses();
        addresses.retain(|address| cluster_ips.iter().any(|ip| ip.is_ipv6() == address.is_ipv6()));
        let reserved = self.reserve(service, &addresses);
        if let Err(message) = &reserved {
            self.context.recorder.warning(service, "SyncLoadBalancerFailed", message);
            addresses.clear();
        }
        self.context.publish(&Resource::SERVICES, service, &addresses).await?;
        Ok(reserved?)
    }

    /// Reserves all of a Service's ports, or none.
    fn reserve(&mut self, service: &Value, addresses: &[IpAddr]) -> Result<(), String> {
        let mut held = self.reservations.remove(&service.key()).unwrap_or_default();
        let mut sockets = BTreeMap::new();
        for (address, spec) in addresses
            .iter()
            .flat_map(|a| service["spec"]["ports"].items().iter().map(move |p| (a, p)))
        {
            let Some(number) = port_number(&spec["port"]) else { continue };
            let protocol = protocol_of(spec);
            let port = Frontend { address: *address, protocol, port: number }.on_node();
            // An SCTP socket would load the kernel's SCTP module, which breaks user-space stacks.
            if sockets.contains_key(&port) || ![TCP, UDP].contains(&protocol) {
                continue;
            }

            let reservation = match held.remove(&port) {
                Some(reservation) => reservation,
                None => self.reserve_port(service, port, spec["protocol"].text())?,
            };
            sockets.insert(port, reservation);
        }
        self.reservations.insert(service.key(), sockets);
        Ok(())
    }

    fn reserve_port(
        &self,
        service: &Value,
        port: Frontend,
        protocol: &str,
    ) -> Result<Reservation, String> {
        let node = self.context.node();
        let shown = format!("Port {}/{protocol}", port.port);
        let reservation = ports::reserve(port, &node.addresses)
            .map_err(|error| format!("{shown} is not available on node {}: {error}", node.name))?;

        if let Some(addresses) = &reservation.only {
            let addresses = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ");
            let message = format!(
                "{shown} is open only on {addresses}, since a program on node {} has it on another address",
                node.name
            );
            self.context.recorder.normal(service, "SharedPort", &message);
        }
        Ok(reservation)
    }
}
