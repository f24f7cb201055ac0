//! The answers of cluster DNS, as a function of cached objects. It reads no file and has no client.

use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;

use isopod_dns_server::{Action, Handler};
use isopod_kube_client::{Informer, Key};
use isopod_kube_network::dns::{Objects, Zone, addresses_in};
use isopod_kube_network::{Shared, addresses_of};

use super::custom::Custom;
use super::worker::{Cache, Caches};
use super::{networks, scoped, wire};
use crate::context::{index_slices, lock, slices_of};

const ADDRESS_INDEX: &str = "address";

pub(super) struct Resolver {
    domain: String,
    /// The upstream servers.
    pub(super) servers: Mutex<Vec<SocketAddr>>,
    pub(super) custom: Custom,
    services: Informer,
    slices: Informer,
    nodes: Informer,
    scoped: scoped::Names,
}

impl Resolver {
    pub(super) fn new(domain: &str, caches: &Caches) -> Self {
        let services = caches.get(Cache::Services);
        services.add_index(ADDRESS_INDEX, addresses_in);
        services.add_index(networks::INDEX, networks::names_of);

        let slices = caches.get(Cache::Slices);
        slices.add_index(ADDRESS_INDEX, addresses_in);
        index_slices(&slices);

        Self {
            domain: domain.trim_matches('.').to_ascii_lowercase(),
            servers: Mutex::default(),
            custom: Custom::new(&caches.get(Cache::Custom)),
            nodes: caches.get(Cache::Nodes),
            scoped: scoped::Names::new(services.clone(), caches.get(Cache::NamedPods)),
            services,
            slices,
        }
    }

    /// Answers for the cluster's own names, and forwards others.
    fn look_up(&self, query: &[u8], by_tcp: bool) -> Action {
        let zone = Zone { domain: &self.domain, objects: self };
        if let Some(reply) = self.scoped.answer(query, by_tcp, zone) {
            return Action::Reply(reply);
        }
        let (domains, plain) = networks::take_domains(query).unwrap_or_default();
        let node = |name: &str| {
            let found = networks::search(name, &domains, &self.services, zone);
            if !found.is_empty() {
                return Some(found);
            }
            self.nodes.get(&Key::new("", name)).map(|n| addresses_of(&n, "InternalIP"))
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
        self.custom.handle(query, by_tcp, |query| self.look_up(query, by_tcp))
    }

    fn servers_for(&self, received: &[u8], sent: &[u8]) -> Vec<SocketAddr> {
        self.custom.servers(received, sent).unwrap_or_else(|| self.servers())
    }

    fn servers(&self) -> Vec<SocketAddr> {
        lock(&self.servers).clone()
    }
}

impl Objects for Resolver {
    fn service(&self, key: &Key) -> Option<Shared> {
        self.services.get(key)
    }

    fn slices(&self, service: &Key) -> Vec<Shared> {
        slices_of(&self.slices, service)
    }

    fn with_address(&self, address: IpAddr) -> Vec<Shared> {
        let address = address.to_string();
        [&self.services, &self.slices]
            .map(|informer| informer.indexed(ADDRESS_INDEX, &address))
            .concat()
    }

    fn has_services(&self, namespace: &str) -> bool {
        !self.services.list_in(namespace).is_empty()
    }
}
