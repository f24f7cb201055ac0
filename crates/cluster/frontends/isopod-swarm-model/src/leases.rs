//! The table of subnet addresses: who has each, and which pod address or virtual IP it stands for.
//!
//! The leader derives each table from the last one and from the cluster's objects. Every node's
//! engine reads it, in `isopod-pods`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use isopod_kube_types::Meta;
use isopod_kube_types::core::{self, Pod, PodPhase};
use isopod_kube_workload::network_label;
use serde::{Deserialize, Serialize};

use crate::subnets::{Pool, has_leases, pool_of, pools};
use crate::{Error, Record, Result, Service, attachment, labels};

const VERSION: u32 = 1;

/// The leases of all networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    version: u32,
    /// They are sorted by name, so that two members of several agree on the one to use.
    networks: Vec<NetworkLeases>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct NetworkLeases {
    id: String,
    subnets: Vec<String>,
    /// The address that was chosen last. Addresses rotate, so that a stale one leads nowhere.
    cursor: Option<Ipv4Addr>,
    leases: BTreeMap<Holder, Lease>,
    /// The reason why a holder has no lease.
    refusals: BTreeMap<Holder, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Lease {
    address: Ipv4Addr,
    prefix: u8,
    /// The pod address or virtual IP, once it is known.
    target: Option<Ipv4Addr>,
}

/// The owner of a lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holder(String);

/// A holder's need for an address on one network.
#[derive(Debug, Clone)]
pub struct Request {
    /// The holder.
    pub holder: Holder,
    /// The network's ID.
    pub network: String,
    /// The address that the user chose.
    pub fixed: Option<Ipv4Addr>,
    /// The holder's pod address or virtual IP.
    pub target: Option<Ipv4Addr>,
}

/// The leases for which a pod's engine waits. It is part of the pod's assignment or settings.
#[derive(Serialize)]
pub(crate) struct Claim {
    holder: Holder,
    networks: Vec<ClaimedNetwork>,
}

#[derive(Serialize)]
struct ClaimedNetwork {
    id: String,
    fixed: Option<Ipv4Addr>,
}

impl Holder {
    /// Returns the holder for a task's ID.
    pub fn task(id: &str) -> Self {
        Self(format!("task/{id}"))
    }

    /// Returns the holder of a service's virtual IP.
    pub fn service(id: &str) -> Self {
        Self(format!("service/{id}"))
    }

    /// Returns the holder for a container's full or short ID.
    pub fn container(id: &str) -> Self {
        Self(format!("container/{id:.12}"))
    }
}

impl Claim {
    /// Returns the claim for those of the `joined` networks that have leases, if any does.
    pub(crate) fn new<'a>(
        holder: Holder,
        joined: impl Iterator<Item = (&'a str, Option<Ipv4Addr>)>,
        networks: &[Record],
    ) -> Option<Self> {
        let is_leased = |id: &str| networks.iter().any(|it| it.id() == id && has_leases(it));
        let joined = joined.filter(|(id, _)| is_leased(id));
        let networks =
            Vec::from_iter(joined.map(|(id, fixed)| ClaimedNetwork { id: id.into(), fixed }));
        (!networks.is_empty()).then_some(Self { holder, networks })
    }
}

impl Default for Table {
    fn default() -> Self {
        Self { version: VERSION, networks: Vec::new() }
    }
}

impl Table {
    /// Reads a table. A newer one is refused, since replacing it could lease an address twice.
    pub fn parse(text: &str) -> Result<Self> {
        let table: Self = serde_json::from_str(text)
            .map_err(|error| Error::internal("read the addresses of overlay networks", &error))?;
        if table.version > VERSION {
            return Err(Error::new(500, "the addresses of overlay networks need a newer isopod"));
        }
        Ok(table)
    }

    /// Returns a holder's address on a network, as `ADDRESS/PREFIX`.
    pub fn address(&self, network_id: &str, holder: &Holder) -> Option<String> {
        let lease = self.network(network_id)?.leases.get(holder)?;
        Some(format!("{}/{}", lease.address, lease.prefix))
    }

    /// Returns the reason why a holder lacks an address on some network.
    pub(crate) fn refusal(&self, holder: &Holder) -> Option<&String> {
        self.networks.iter().find_map(|network| network.refusals.get(holder))
    }

    /// Returns the next table. Of a holder's requests on one network, the last counts.
    #[must_use]
    pub fn renew(&self, networks: &[Record], requests: &[Request]) -> Self {
        let mut networks = Vec::from_iter(networks.iter().filter(|network| has_leases(network)));
        networks.sort_by_key(|network| network.name());

        let renew = |network: &Record| {
            let own = requests.iter().filter(|request| request.network == network.id());
            let own = BTreeMap::from_iter(own.map(|request| (&request.holder, request)));
            let mut allocator = Allocator::new(network, self);
            allocator.serve(own.into_values().collect());
            allocator.leases
        };
        Self { version: VERSION, networks: networks.into_iter().map(renew).collect() }
    }

    /// Fails if the leader would refuse a further request.
    pub fn check(&self, network: &Record, request: &Request) -> Result<()> {
        let mut allocator = Allocator::new(network, self);
        allocator.leases.leases.remove(&request.holder);
        allocator.used.extend(allocator.leases.leases.values().map(|lease| lease.address));
        allocator.grant(request).map(drop)
    }

    fn network(&self, id: &str) -> Option<&NetworkLeases> {
        self.networks.iter().find(|network| network.id == id)
    }
}

/// Leases the addresses of one network.
struct Allocator<'a> {
    name: &'a str,
    pools: Vec<Pool>,
    leases: NetworkLeases,
    used: BTreeSet<Ipv4Addr>,
}

impl<'a> Allocator<'a> {
    fn new(network: &'a Record, table: &Table) -> Self {
        let pools = pools(network);
        let leases = NetworkLeases {
            id: network.id().to_owned(),
            subnets: pools.iter().map(Pool::cidr).collect(),
            refusals: BTreeMap::new(),
            ..table.network(network.id()).cloned().unwrap_or_default()
        };
        Self { name: network.name(), pools, leases, used: BTreeSet::new() }
    }

    /// Renews the leases that are still requested, ends the others, and grants new ones.
    fn serve(&mut self, requests: Vec<&Request>) {
        let earlier = std::mem::take(&mut self.leases.leases);
        let mut waiting = Vec::new();
        for request in requests {
            let is_right = |it: &&Lease| request.fixed.is_none_or(|fixed| fixed == it.address);
            match earlier.get(&request.holder).filter(is_right) {
                Some(lease) => self.insert(request, Lease { target: request.target, ..*lease }),
                None => waiting.push(request),
            }
        }

        waiting.sort_by_key(|request| request.fixed.is_none());
        for request in waiting {
            match self.grant(request) {
                Ok(lease) => self.insert(request, lease),
                Err(refusal) => {
                    self.leases.refusals.insert(request.holder.clone(), refusal.message);
                }
            }
        }
    }

    fn insert(&mut self, request: &Request, lease: Lease) {
        self.used.insert(lease.address);
        self.leases.leases.insert(request.holder.clone(), lease);
    }

    fn grant(&mut self, request: &Request) -> Result<Lease> {
        let name = self.name;
        let lease = |address: Ipv4Addr| {
            let pool = pool_of(&self.pools, address).filter(|_| !self.used.contains(&address))?;
            Some(Lease { address, prefix: pool.prefix, target: request.target })
        };
        if let Some(fixed) = request.fixed {
            let taken = format!("Address already in use: {fixed} on network {name}");
            return lease(fixed).ok_or_else(|| Error::new(409, taken));
        }

        let cursor = self.leases.cursor.unwrap_or(Ipv4Addr::UNSPECIFIED);
        let ranges = || self.pools.iter().map(|pool| pool.range.clone());
        let later = ranges().flat_map(|range| cursor.max(*range.start())..=*range.end());
        let later = later.filter(|address| *address != cursor);
        let found = later.chain(ranges().flatten()).find_map(lease);
        let full =
            || Error::new(409, format_args!("no available IPv4 addresses on network {name}"));
        let found = found.ok_or_else(full)?;
        self.leases.cursor = Some(found.address);
        Ok(found)
    }
}

/// Returns the requests of tasks and attached containers.
pub fn of_pods(mut pods: Vec<Pod>, networks: &[Record]) -> Vec<Request> {
    pods.retain(|pod| {
        let has_ended = matches!(pod.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed));
        !has_ended && pod.spec.scheduling_gates.is_empty()
    });
    // A container has two pods while its networks change, and uses the newer one.
    pods.sort_by_key(|pod| (!pod.is_terminating(), pod.metadata.creation_timestamp));

    let mut requests = Vec::new();
    for pod in &pods {
        let target = pod.status.pod_ip.parse().ok();
        if pod.label(labels::ATTACHMENT).is_some() {
            requests.extend(attachment::requests(pod, networks, target));
        } else if let Some(task) = pod.label(labels::TASK) {
            let is_joined = |network: &&Record| pod.label(&network_label(network.name())).is_some();
            requests.extend(networks.iter().filter(is_joined).map(|network| Request {
                holder: Holder::task(task),
                network: network.id().to_owned(),
                fixed: None,
                target,
            }));
        }
    }
    requests
}

/// Returns the requests of a service that has a Kubernetes Service with a virtual IP.
pub fn of_service(service: &Record, object: &core::Service) -> Vec<Request> {
    let Ok(target) = object.spec.cluster_ip.parse() else { return Vec::new() };
    let spec = Service(service).spec();
    let requests = spec.attachments().iter().map(|attachment| Request {
        holder: Holder::service(service.id()),
        network: attachment.target.clone(),
        fixed: None,
        target: Some(target),
    });
    requests.collect()
}
