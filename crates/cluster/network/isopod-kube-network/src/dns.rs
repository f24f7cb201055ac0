//! The records of the cluster's zone, after the Kubernetes DNS specification 1.1.0.
//!
//! Records are derived from the API objects for each query, so there is no zone to keep current.

use std::net::IpAddr;
use std::sync::Arc;

use isopod_kube_types::core::{Protocol, Service, ServiceType};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::{Key, Meta};

use crate::endpoints::{addressed_endpoints, is_ready};
use crate::{cluster_ips, owning_service, valid_port};

const SPECIFICATION_VERSION: &str = "1.1.0";

/// Access to the cluster's Services and EndpointSlices.
pub trait Catalog {
    /// Returns a Service.
    fn service(&self, key: &Key) -> Option<Arc<Service>>;
    /// Returns the slices of a Service.
    fn slices(&self, service: &Key) -> Vec<Arc<EndpointSlice>>;
    /// Returns the Service that has a cluster IP.
    fn service_at(&self, address: IpAddr) -> Option<Key>;
    /// Returns the slices that have an address among their [`endpoint_addresses`].
    fn slices_at(&self, address: IpAddr) -> Vec<Arc<EndpointSlice>>;
    /// Returns whether a namespace has a Service.
    fn has_services(&self, namespace: &str) -> bool;
}

/// A record's data. Names have no trailing dot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Record {
    /// A or AAAA.
    Address(IpAddr),
    /// CNAME.
    Alias(String),
    /// SRV: the target and its port.
    Service(String, u16),
    /// PTR.
    Pointer(String),
    /// TXT.
    Text(&'static str),
}

/// The cluster's zone.
#[derive(Clone, Copy)]
pub struct ClusterZone<'a> {
    /// The cluster domain, such as `cluster.local`.
    pub domain: &'a str,
    /// The cluster's objects.
    pub catalog: &'a dyn Catalog,
}

/// A port of a Service or of a slice, as SRV records need it.
struct Port<'a> {
    name: &'a str,
    protocol: Option<&'a Protocol>,
    number: i64,
}

impl<'a> ClusterZone<'a> {
    /// Returns the zone of a domain.
    pub fn new(domain: &'a str, catalog: &'a dyn Catalog) -> Self {
        Self { domain, catalog }
    }

    /// Returns whether a lowercase name is in the zone.
    pub fn contains(&self, name: &str) -> bool {
        name.strip_suffix(self.domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }

    /// Returns the records of every type for a name in the zone, or `None` if it does not exist.
    pub fn records(&self, name: &str) -> Option<Vec<Record>> {
        let labels: Vec<_> = name.strip_suffix(self.domain)?.split_terminator('.').collect();
        let mut records = match labels[..] {
            [] | ["svc" | "pod"] | [_, "pod"] => return Some(Vec::new()),
            [namespace, "svc"] => return self.catalog.has_services(namespace).then(Vec::new),
            ["dns-version"] => vec![Record::Text(SPECIFICATION_VERSION)],
            [address, _, "pod"] => vec![Record::Address(parse_dashed(address)?)],
            [ref prefix @ .., service, namespace, "svc"] => {
                self.service_records(prefix, &*self.catalog.service(&Key::new(namespace, service))?)
            }
            _ => return None,
        };
        records.sort_unstable();
        records.dedup();
        Some(records).filter(|records| !records.is_empty())
    }

    /// Returns the records of a name below a Service. `prefix` is nothing for the Service itself,
    /// the host name of an endpoint, or `_PORT` and `_PROTOCOL`.
    fn service_records(&self, prefix: &[&str], service: &Service) -> Vec<Record> {
        let spec = &service.spec;
        if spec.r#type == Some(ServiceType::ExternalName) {
            let target = spec.external_name.trim_end_matches('.');
            let record =
                target.parse().map_or_else(|_| Record::Alias(target.into()), Record::Address);
            return if prefix.is_empty() { vec![record] } else { Vec::new() };
        }

        let mut records = Vec::new();
        let mut add = |name: &str, address: IpAddr, ports: &[Port<'_>]| {
            records.extend((prefix.len() < 2).then_some(Record::Address(address)));
            let asked = ports.iter().filter(|port| port.is_named_by(prefix));
            let numbers = asked.filter_map(|port| valid_port(port.number));
            records.extend(numbers.map(|port| Record::Service(name.to_owned(), port)));
        };

        let name = self.name_of(&service.key());
        let cluster_ips = cluster_ips(spec);
        match prefix {
            [] | [_, _] if !cluster_ips.is_empty() => {
                let ports = Port::of_service(service);
                cluster_ips.into_iter().for_each(|address| add(&name, address, &ports));
            }
            [] | [_] | [_, _] => {
                for slice in self.catalog.slices(&service.key()) {
                    let ports = Port::of_slice(&slice);
                    for (host, address) in ready_hosts(&slice) {
                        if prefix.len() != 1 || prefix[0] == host {
                            add(&format!("{host}.{name}"), address, &ports);
                        }
                    }
                }
            }
            _ => {}
        }
        records
    }

    /// Returns the PTR records of a cluster IP or of an endpoint's address.
    pub fn pointers(&self, address: IpAddr) -> Vec<Record> {
        if let Some(service) = self.catalog.service_at(address) {
            return vec![Record::Pointer(self.name_of(&service))];
        }

        let mut named = Vec::new();
        let mut unnamed = Vec::new();
        for slice in self.catalog.slices_at(address) {
            let Some(service) = owning_service(&slice) else { continue };
            for (host, _) in ready_hosts(&slice).filter(|(_, other)| *other == address) {
                let list = if host == dashed(address) { &mut unnamed } else { &mut named };
                list.push(Record::Pointer(format!("{host}.{}", self.name_of(&service))));
            }
        }

        // Clustered software expects a pod's address to lead back to its own host name.
        let mut records = if named.is_empty() { unnamed } else { named };
        records.sort_unstable();
        records.dedup();
        records
    }

    fn name_of(&self, service: &Key) -> String {
        format!("{}.{}.svc.{}", service.name, service.namespace, self.domain)
    }
}

impl<'a> Port<'a> {
    fn of_service(service: &'a Service) -> Vec<Self> {
        let ports = service.spec.ports.iter().map(|port| Self {
            name: &port.name,
            protocol: port.protocol.as_ref(),
            number: port.port,
        });
        ports.collect()
    }

    fn of_slice(slice: &'a EndpointSlice) -> Vec<Self> {
        let ports = slice.ports.iter().map(|port| Self {
            name: port.name.as_deref().unwrap_or_default(),
            protocol: port.protocol.as_ref(),
            number: port.port.unwrap_or_default(),
        });
        ports.collect()
    }

    /// Returns whether a prefix asks for this port. One without `_PORT._PROTOCOL` asks for all.
    fn is_named_by(&self, prefix: &[&str]) -> bool {
        let [name, protocol] = prefix else { return true };
        let own_protocol = self.protocol.unwrap_or(&Protocol::Tcp).as_str().to_lowercase();
        name.strip_prefix('_').is_some_and(|name| !name.is_empty() && name == self.name)
            && protocol.strip_prefix('_') == Some(&own_protocol)
    }
}

/// Returns the addresses by which reverse queries find a slice.
pub fn endpoint_addresses(slice: &EndpointSlice) -> impl Iterator<Item = IpAddr> {
    addressed_endpoints(slice).map(|(address, _)| address)
}

fn ready_hosts(slice: &EndpointSlice) -> impl Iterator<Item = (String, IpAddr)> {
    let ready = addressed_endpoints(slice).filter(|(_, endpoint)| is_ready(endpoint));
    ready.map(|(address, endpoint)| {
        (endpoint.hostname.clone().unwrap_or_else(|| dashed(address)), address)
    })
}

fn dashed(address: IpAddr) -> String {
    address.to_string().replace(['.', ':'], "-")
}

fn parse_dashed(label: &str) -> Option<IpAddr> {
    label.replace('-', ".").parse().or_else(|_| label.replace('-', ":").parse()).ok()
}
