//! The answers of cluster DNS, as a function of cached objects. It reads no file and has no client.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_dns_server::{Action, Handler};
use isopod_kube_client::{Key, TypedInformer};
use isopod_kube_network::dns::{Catalog, ClusterZone, endpoint_addresses};
use isopod_kube_network::{NodeView, cluster_ips};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{NodeAddressType, Service};
use isopod_kube_types::discovery::EndpointSlice;

use super::caches::Caches;
use super::custom::Custom;
use super::replies::Replies;
use super::{networks, scoped, wire};
use crate::informers::{index_slices, slices_of};

const ADDRESS_INDEX: &str = "address";

pub(super) struct Resolver {
    domain: String,
    /// The upstream servers.
    pub(super) servers: Mutex<Vec<SocketAddr>>,
    pub(super) custom: Custom,
    pub(super) replies: Replies,
    services: TypedInformer<Service>,
    slices: TypedInformer<EndpointSlice>,
    nodes: TypedInformer<NodeView>,
    scoped: scoped::Names,
}

impl Resolver {
    pub(super) fn new(domain: &str, caches: &Caches) -> Self {
        let services = caches.services.clone();
        services.add_index(ADDRESS_INDEX, |service| {
            cluster_ips(&service.spec).iter().map(IpAddr::to_string).collect()
        });
        services.add_index(networks::INDEX, networks::names_of);

        let slices = caches.slices.clone();
        slices.add_index(ADDRESS_INDEX, |slice| {
            endpoint_addresses(slice).map(|address| address.to_string()).collect()
        });
        index_slices(&slices);

        Self {
            domain: domain.trim_matches('.').to_ascii_lowercase(),
            servers: Mutex::default(),
            custom: Custom::new(&caches.custom),
            replies: Replies::default(),
            nodes: caches.nodes.clone(),
            scoped: scoped::Names::new(services.clone(), caches.named_pods.clone()),
            services,
            slices,
        }
    }

    /// Answers for the cluster's own names, and forwards others.
    fn look_up(&self, query: &[u8], by_tcp: bool) -> Action {
        let zone = ClusterZone::new(&self.domain, self);
        if let Some(reply) = self.scoped.answer(query, by_tcp, zone) {
            return Action::Reply(reply);
        }
        let (domains, plain) = networks::take_domains(query).unwrap_or_default();
        let node = |name: &str| {
            let found = networks::search(name, &domains, &self.services, zone);
            if !found.is_empty() {
                return Some(found);
            }
            self.nodes.get(&Key::new("", name)).map(|it| it.addresses(NodeAddressType::InternalIp))
        };
        match wire::answer(query, by_tcp, zone, &node) {
            Action::Forward if !domains.is_empty() => {
                Action::Resolve(plain, Box::new(|reply| Some(reply.to_vec())))
            }
            action => action,
        }
    }
}

impl Handler for Resolver {
    fn handle(&self, query: &[u8], by_tcp: bool) -> Action {
        let decide = || self.custom.handle(query, by_tcp, |query| self.look_up(query, by_tcp));
        if by_tcp { decide() } else { self.replies.get_or(query, decide) }
    }

    fn servers_for(&self, received: &[u8], sent: &[u8]) -> Vec<SocketAddr> {
        self.custom.servers(received, sent).unwrap_or_else(|| self.servers())
    }

    fn servers(&self) -> Vec<SocketAddr> {
        lock(&self.servers).clone()
    }
}

impl Catalog for Resolver {
    fn service(&self, key: &Key) -> Option<Arc<Service>> {
        self.services.get(key)
    }

    fn slices(&self, service: &Key) -> Vec<Arc<EndpointSlice>> {
        slices_of(&self.slices, service)
    }

    fn service_at(&self, address: IpAddr) -> Option<Key> {
        Some(self.services.indexed(ADDRESS_INDEX, &address.to_string()).first()?.key())
    }

    fn slices_at(&self, address: IpAddr) -> Vec<Arc<EndpointSlice>> {
        self.slices.indexed(ADDRESS_INDEX, &address.to_string())
    }

    fn has_services(&self, namespace: &str) -> bool {
        !self.services.list_in(namespace).is_empty()
    }
}
