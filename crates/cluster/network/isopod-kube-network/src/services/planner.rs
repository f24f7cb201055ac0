//! Tracks the claims of all Services, and reports the elements that a change adds and removes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_types::Key;
use isopod_netfilter::{Subnet, octets, parse_address};

use super::claims::{Claim, Frontend, Route, unspecified};
use super::rules::{self, Feature, Kind};
use crate::table::key;
use crate::{Element, Layout, Node, UDP};

/// The changes since the last update.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// Elements to delete, before the others are added.
    pub removed: Vec<Element>,
    /// Elements to add.
    pub added: Vec<Element>,
    /// UDP frontends whose tracked flows may lead to the wrong place now.
    pub stale_flows: BTreeSet<Frontend>,
    /// Whether an affinity map may hold clients of an endpoint that is gone.
    pub has_stale_affinity: bool,
}

/// One Service's claim on a frontend.
#[derive(Debug)]
struct Claimant {
    rank: i64,
    service: Key,
    route: Arc<Route>,
}

/// The desired state of the table.
#[derive(Debug, Default)]
pub struct Planner {
    /// The claimants of each frontend, the winner first.
    claimants: HashMap<Frontend, Vec<Claimant>>,
    frontends: HashMap<Key, Vec<Frontend>>,
    /// The frontends touched since the last update, each with the route that it had then.
    touched: BTreeMap<Frontend, Option<Arc<Route>>>,
    /// The number of routes that need each feature.
    features: BTreeMap<Feature, usize>,
    /// The number of routes that have each local endpoint.
    local_addresses: HashMap<IpAddr, usize>,
    /// The cluster's own addresses, which a node port admits despite its source ranges.
    cluster_sources: Vec<Subnet>,
}

impl Planner {
    /// Replaces the addresses from which the cluster's pods and nodes connect.
    pub fn set_cluster_sources(
        &mut self,
        cluster_cidrs: &[Subnet],
        nodes: impl Iterator<Item = Node>,
    ) {
        let mut sources = BTreeSet::from_iter(cluster_cidrs.iter().copied());
        sources.extend(Subnet::new([127, 0, 0, 0].into(), 8));
        for Node { addresses, pod_cidrs, .. } in nodes {
            let host = |it: IpAddr| Subnet::new(it, if it.is_ipv6() { 128 } else { 32 });
            let is_covered = |own: &Subnet| cluster_cidrs.iter().any(|all| all.covers(own));
            sources.extend(addresses.into_iter().filter_map(host));
            sources.extend(pod_cidrs.into_iter().filter(|own| !is_covered(own)));
        }
        self.cluster_sources = sources.into_iter().collect();
    }

    /// Replaces the claims of a Service. A deleted Service has none.
    pub fn set(&mut self, service: Key, claims: Vec<Claim>) {
        for frontend in self.frontends.remove(&service).unwrap_or_default() {
            let claimants = self.touch(frontend);
            claimants.retain(|claimant| claimant.service != service);
            if claimants.is_empty() {
                self.claimants.remove(&frontend);
            }
        }
        if !claims.is_empty() {
            self.frontends.insert(service.clone(), claims.iter().map(|c| c.frontend).collect());
        }
        for Claim { frontend, rank, route } in claims {
            let claimants = self.touch(frontend);
            claimants.reserve_exact(1);
            claimants.push(Claimant { rank, service: service.clone(), route });
            claimants.sort_by(|a, b| (a.rank, &a.service).cmp(&(b.rank, &b.service)));
        }
    }

    fn touch(&mut self, frontend: Frontend) -> &mut Vec<Claimant> {
        let route = self.route(frontend).cloned();
        self.touched.entry(frontend).or_insert(route);
        self.claimants.entry(frontend).or_default()
    }

    /// Returns the route of the Service that holds a frontend.
    pub fn route(&self, frontend: Frontend) -> Option<&Arc<Route>> {
        Some(&self.claimants.get(&frontend)?.first()?.route)
    }

    /// Returns the changes since the last call.
    pub fn take_update(&mut self) -> Update {
        let mut update = Update::default();
        let mut was_local = BTreeMap::new();
        for (frontend, old) in std::mem::take(&mut self.touched) {
            let new = self.route(frontend).cloned();
            if old == new {
                continue;
            }

            let elements_of = |route: &Option<Arc<Route>>| -> BTreeSet<Element> {
                route.iter().flat_map(|route| elements(frontend, route)).collect()
            };
            let before = elements_of(&old);
            let after = elements_of(&new);
            update.removed.extend(before.difference(&after).cloned());
            update.added.extend(after.difference(&before).cloned());
            for (route, step) in [(&old, -1), (&new, 1)] {
                route.iter().for_each(|route| self.count(frontend, route, step, &mut was_local));
            }

            // A UDP flow outlives its endpoint, and one that found none stays untranslated.
            let old = old.unwrap_or_default();
            let new = new.unwrap_or_default();
            let remaining: BTreeSet<_> = new.all_endpoints().collect();
            let lost_endpoint = old.all_endpoints().any(|endpoint| !remaining.contains(endpoint));
            let has_udp = frontend.protocol == UDP || frontend.port == 0;
            if has_udp && (lost_endpoint || old.endpoints.is_empty()) {
                update.stale_flows.insert(frontend);
            }
            update.has_stale_affinity |= old.affinity_seconds.is_some();
        }

        // Several Services may share an endpoint, so its hairpin element is counted.
        for (address, was_local) in was_local {
            match (was_local, self.local_addresses[&address] > 0) {
                (false, true) => update.added.push(hairpin(address)),
                (true, false) => update.removed.push(hairpin(address)),
                _ => {}
            }
            if self.local_addresses[&address] == 0 {
                self.local_addresses.remove(&address);
            }
        }
        self.features.retain(|_, count| *count > 0);
        update
    }

    fn count(
        &mut self,
        frontend: Frontend,
        route: &Route,
        step: isize,
        was_local: &mut BTreeMap<IpAddr, bool>,
    ) {
        for feature in rules::features(frontend, route) {
            let count = self.features.entry(feature).or_default();
            *count = count.saturating_add_signed(step);
        }
        for &address in &route.local_addresses {
            let count = self.local_addresses.entry(address).or_default();
            was_local.entry(address).or_insert(*count > 0);
            *count = count.saturating_add_signed(step);
        }
    }

    /// Returns an update that fills an empty table.
    pub fn take_everything(&mut self) -> Update {
        self.features.clear();
        self.local_addresses.clear();
        self.touched = self.claimants.keys().map(|&frontend| (frontend, None)).collect();
        self.take_update()
    }

    /// Returns the sets and chains that the last update needs.
    pub fn layout(&self, node: &Node, service_cidrs: &[Subnet]) -> Layout {
        rules::layout(
            &self.features.keys().collect::<Vec<_>>(),
            node,
            service_cidrs,
            &self.cluster_sources,
        )
    }

    /// Returns whether a frontend sends connections to an endpoint.
    pub fn leads_to(&self, frontend: Frontend, endpoint: SocketAddr) -> bool {
        match (self.route(frontend), self.route(frontend.with_all_ports())) {
            (Some(route), _) => route.all_endpoints().any(|e| *e == endpoint),
            (None, Some(route)) => route.all_endpoints().any(|e| e.ip() == endpoint.ip()),
            (None, None) => false,
        }
    }

    /// Returns whether an element that the kernel added to an affinity map may stay.
    pub fn is_affinity_valid(&self, map: &str, key: &[u8], data: &[u8]) -> bool {
        let decoded = Kind::all().find(|kind| kind.set("affinity") == map).and_then(|kind| {
            let length = if kind.v6 { 16 } else { 4 };
            let port = |bytes: &[u8]| Some(u16::from_be_bytes(*bytes.first_chunk()?));
            let (address, rest) = match key.get(length..)? {
                rest if kind.on_node => (unspecified(kind.v6), rest),
                rest => (parse_address(rest.get(..length)?)?, rest.get(length..)?),
            };
            let frontend =
                Frontend { address, protocol: *rest.first()?, port: port(rest.get(4..)?)? };
            let address = parse_address(data.get(..length)?)?;
            Some((frontend, SocketAddr::new(address, port(data.get(length..)?)?)))
        });
        decoded.is_some_and(|(frontend, endpoint)| {
            let is_sticky = self.route(frontend).is_some_and(|r| r.affinity_seconds.is_some());
            is_sticky && self.leads_to(frontend, endpoint)
        })
    }
}

impl Route {
    fn all_endpoints(&self) -> impl Iterator<Item = &SocketAddr> {
        self.endpoints.iter().chain(self.external_endpoints.iter().flatten())
    }
}

fn elements(frontend: Frontend, route: &Route) -> Vec<Element> {
    let kind = Kind::of(frontend);
    let address = Some(frontend.address).filter(|_| !kind.on_node);
    let port = |number: u16| Some(number).filter(|_| !kind.all_ports);
    let protocol = Some(frontend.protocol).filter(|_| !kind.all_ports);
    let frontend_key = key(address, protocol, port(frontend.port));
    let member = |set: String| Element::member(set, frontend_key.clone());
    if route.is_rejected {
        return vec![member(kind.set("rejected"))];
    }
    let mut elements = Vec::from_iter(route.affinity_seconds.map(|s| member(kind.sticky_set(s))));
    for (is_external, endpoints) in rules::pools(route) {
        elements.push(member(kind.frontends_set(is_external)));
        elements.extend((0_u32..).zip(endpoints).map(|(slot, endpoint)| Element {
            set: kind.endpoints_map(is_external).into(),
            key: [&frontend_key[..], &slot.to_ne_bytes()].concat(),
            data: key(Some(endpoint.ip()), None, port(endpoint.port())),
        }));
    }
    elements
}

fn hairpin(address: IpAddr) -> Element {
    Element::member(rules::hairpin_set(address.is_ipv6()), octets(address).repeat(2))
}
