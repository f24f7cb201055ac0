//! The records of the cluster's zone, after the Kubernetes DNS specification 1.1.0.
//!
//! Records are derived from the API objects for each query, so there is no zone to keep current.

use std::net::IpAddr;

use isopod_kube_schema::{Key, Object};
use serde_json::Value;

use crate::{Shared, parse_all, port_number, service_of};

const SPECIFICATION_VERSION: &str = "1.1.0";

/// Access to the cluster's Services and EndpointSlices.
pub trait Objects {
    /// Returns a Service.
    fn service(&self, key: &Key) -> Option<Shared>;
    /// Returns the slices of a Service.
    fn slices(&self, service: &Key) -> Vec<Shared>;
    /// Returns the Services and the slices that have an address.
    fn with_address(&self, address: IpAddr) -> Vec<Shared>;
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
pub struct Zone<'a> {
    /// The cluster domain, such as `cluster.local`.
    pub domain: &'a str,
    /// The cluster's objects.
    pub objects: &'a dyn Objects,
}

impl Zone<'_> {
    /// Returns whether a lowercase name is in the zone.
    pub fn contains(&self, name: &str) -> bool {
        name.strip_suffix(self.domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }

    /// Returns the records of every type for a name in the zone, or `None` if it does not exist.
    pub fn records(&self, name: &str) -> Option<Vec<Record>> {
        let labels: Vec<_> = name.strip_suffix(self.domain)?.split_terminator('.').collect();
        let mut records = match labels[..] {
            [] | ["svc" | "pod"] | [_, "pod"] => return Some(Vec::new()),
            [namespace, "svc"] => return self.objects.has_services(namespace).then(Vec::new),
            ["dns-version"] => vec![Record::Text(SPECIFICATION_VERSION)],
            [address, _, "pod"] => vec![Record::Address(parse_dashed(address)?)],
            [ref prefix @ .., service, namespace, "svc"] => {
                self.service_records(prefix, &*self.objects.service(&Key::new(namespace, service))?)
            }
            _ => return None,
        };
        records.sort_unstable();
        records.dedup();
        Some(records).filter(|records| !records.is_empty())
    }

    fn service_records(&self, prefix: &[&str], service: &Value) -> Vec<Record> {
        let spec = &service["spec"];
        if spec["type"] == "ExternalName" {
            let target = spec["externalName"].text().trim_end_matches('.');
            let record =
                target.parse().map_or_else(|_| Record::Alias(target.into()), Record::Address);
            return if prefix.is_empty() { vec![record] } else { Vec::new() };
        }
        let is_asked = |port: &&Value| match prefix {
            [name, protocol] => {
                name.strip_prefix('_').is_some_and(|name| !name.is_empty() && port["name"] == name)
                    && protocol.strip_prefix('_') == Some(&port["protocol"].text().to_lowercase())
            }
            _ => true,
        };
        let mut records = Vec::new();
        let mut add = |name: &str, address: IpAddr, ports: &Value| {
            records.extend((prefix.len() < 2).then_some(Record::Address(address)));
            let ports = ports.items().iter().filter(is_asked);
            let numbers = ports.filter_map(|port| port_number(&port["port"]));
            records.extend(numbers.map(|port| Record::Service(name.to_owned(), port)));
        };
        let (name, cluster_ips) = (self.name_of(&service.key()), parse_all(&spec["clusterIPs"]));
        match prefix {
            [] | [_, _] if !cluster_ips.is_empty() => {
                cluster_ips.into_iter().for_each(|address| add(&name, address, &spec["ports"]));
            }
            [] | [_] | [_, _] => {
                for slice in self.objects.slices(&service.key()) {
                    for (host, address) in ready_hosts(&slice) {
                        if prefix.len() != 1 || prefix[0] == host {
                            add(&format!("{host}.{name}"), address, &slice["ports"]);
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
        let (mut named, mut unnamed) = (Vec::new(), Vec::new());
        for object in self.objects.with_address(address) {
            if object["kind"] == "Service" {
                return vec![Record::Pointer(self.name_of(&object.key()))];
            }
            let Some(service) = service_of(&object) else { continue };
            for (host, _) in ready_hosts(&object).filter(|(_, other)| *other == address) {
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

/// Returns the addresses in a Service or an EndpointSlice, in canonical form.
pub fn addresses_in(object: &Value) -> Vec<String> {
    let endpoints = object["endpoints"].items().iter().map(|endpoint| &endpoint["addresses"]);
    let all = endpoints.chain([&object["spec"]["clusterIPs"]]).flat_map(parse_all::<IpAddr>);
    all.map(|address| address.to_string()).collect()
}

fn ready_hosts(slice: &Value) -> impl Iterator<Item = (String, IpAddr)> {
    let ready = slice["endpoints"].items().iter().filter(|e| e["conditions"]["ready"] != false);
    ready.filter_map(|endpoint| {
        let address = endpoint["addresses"][0].text().parse().ok()?;
        Some((
            endpoint["hostname"].as_str().map_or_else(|| dashed(address), str::to_owned),
            address,
        ))
    })
}

fn dashed(address: IpAddr) -> String {
    address.to_string().replace(['.', ':'], "-")
}

fn parse_dashed(label: &str) -> Option<IpAddr> {
    label.replace('-', ".").parse().or_else(|_| label.replace('-', ":").parse()).ok()
}
