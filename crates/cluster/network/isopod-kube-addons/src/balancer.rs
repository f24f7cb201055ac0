//! The load balancer (`servicelb`): a LoadBalancer Service gets the addresses of the nodes.
//!
//! This module only reserves the ports and writes the status. The rules of Services then translate
//! those addresses directly, so no proxy hides the client.

pub(crate) mod ports;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use isopod_base::chain;
use isopod_kube_client::{Key, WorkQueue};
use isopod_kube_network::services::Frontend;
use isopod_kube_network::{Node, TCP, UDP, cluster_ips, protocol_number, valid_port};
use isopod_kube_types::core::{Service, ServiceType};
use isopod_kube_types::{Kind, Meta};
use tracing::Instrument;

use self::ports::Reservation;
use crate::context::{Context, settle};
use crate::error::{Error, Result};
use crate::status;

struct Balancer {
    context: Arc<Context>,
    reservations: HashMap<Key, BTreeMap<Frontend, Reservation>>,
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if !context.is_enabled("servicelb") {
        return Ok(());
    }
    context.services_synced().await;
    report_fixed_addresses(&context);

    let services = context.informers.services().clone();
    let queue = WorkQueue::new();
    let enqueue_all = {
        let services = services.clone();
        let queue = queue.clone();
        move || {
            let mut balanced = services.list();
            balanced.retain(|service| is_balanced(service));
            // Services that had their ports before a restart get them again.
            balanced.sort_by_key(|service| service.status.load_balancer.ingress.is_empty());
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
            Some(service) => {
                let span = tracing::info_span!("service", %key);
                balancer.reconcile(&service).instrument(span).await
            }
            None => {
                balancer.reservations.remove(&key);
                enqueue_all();
                Ok(())
            }
        };
        settle(&queue, &key, &format!("open the load balancer of {key}"), result);
    }
}

fn is_balanced(service: &Service) -> bool {
    service.spec.r#type == Some(ServiceType::LoadBalancer)
        && service.spec.load_balancer_class.is_none()
}

/// Reports a `loadBalancerIP` that no node has. As in k3s, the addresses are always the nodes'.
fn report_fixed_addresses(context: &Context) {
    let events = context.events.clone();
    let nodes = context.informers.nodes().clone();
    let requested = |service: &Service| {
        is_balanced(service).then(|| service.spec.load_balancer_ip.parse::<IpAddr>().ok())?
    };

    context.informers.services().on_change(move |change| {
        let Some(service) = change.new.as_ref().filter(|_| change.differs(requested)) else {
            return;
        };
        let is_a_nodes =
            |address| nodes.list().iter().any(|node| Node::of(node).addresses.contains(&address));
        if requested(service).is_some_and(|address| !is_a_nodes(address)) {
            events.ignored_fields(&service.reference(), &["spec.loadBalancerIP".into()]);
        }
    });
}

impl Balancer {
    async fn reconcile(&mut self, service: &Service) -> Result<()> {
        let cluster_ips = cluster_ips(&service.spec);
        let mut addresses = self.context.public_addresses();
        addresses.retain(|address| cluster_ips.iter().any(|ip| ip.is_ipv6() == address.is_ipv6()));

        let reserved = self.reserve(service, &addresses);
        if let Err(error) = &reserved {
            let message = chain(error).to_string();
            self.context.events.warning(&service.reference(), "SyncLoadBalancerFailed", &message);
            addresses.clear();
        }
        status::publish(&self.context, service, &addresses).await?;
        reserved
    }

    /// Reserves all of a Service's ports, or none.
    fn reserve(&mut self, service: &Service, addresses: &[IpAddr]) -> Result<()> {
        let mut held = self.reservations.remove(&service.key()).unwrap_or_default();
        let mut sockets = BTreeMap::new();
        for &address in addresses {
            for spec in &service.spec.ports {
                let Some(number) = valid_port(spec.port) else { continue };
                // An SCTP socket would load the kernel's SCTP module, which breaks user-space stacks.
                let Some(protocol @ (TCP | UDP)) = protocol_number(spec.protocol.as_ref()) else {
                    continue;
                };

                let port = Frontend { address, protocol, port: number }.on_node();
                if let Entry::Vacant(entry) = sockets.entry(port) {
                    entry.insert(match held.remove(&port) {
                        Some(reservation) => reservation,
                        None => self.reserve_port(service, port)?,
                    });
                }
            }
        }
        self.reservations.insert(service.key(), sockets);
        Ok(())
    }

    fn reserve_port(&self, service: &Service, port: Frontend) -> Result<Reservation> {
        let Node { name: node, addresses, .. } = self.context.node();
        let shown = format!("{}/{}", port.port, if port.protocol == UDP { "UDP" } else { "TCP" });
        let reservation = match ports::reserve(port, &addresses) {
            Ok(reservation) => reservation,
            Err(source) => return Err(Error::PortUnavailable { port: shown, node, source }),
        };

        if let Some(addresses) = &reservation.only {
            let addresses = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ");
            let message = format!(
                "Port {shown} is open only on {addresses}, since a program on node {node} has it \
                 on another address"
            );
            self.context.events.normal(&service.reference(), "SharedPort", &message);
        }
        Ok(reservation)
    }
}
