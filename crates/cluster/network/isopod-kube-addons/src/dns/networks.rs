//! Docker-style names: `NAME.NETWORK.NAMESPACE.isopod.internal`.
//!
//! A Service lists its names in an annotation, and a pod has its networks as search domains. The
//! namespace in a name is always the Service's own, so no namespace can take another's names. The
//! exception is `kube-public`, which has the names of the networks that namespaces share.

use std::net::IpAddr;

use isopod_kube_client::TypedInformer;
use isopod_kube_network::dns::{ClusterZone, Record};
use isopod_kube_types::Meta;
use isopod_kube_types::core::Service;
use simple_dns::Packet;

pub(super) const ANNOTATION: &str = "isopod.io/dns-names";
const SUFFIX: &str = ".isopod.internal";
/// The end of an annotated name in a network that namespaces share. Such a name has its namespace.
const SHARED_SUFFIX: &str = ".kube-public.";
/// The informer's index of objects by [`names_of`].
pub(super) const INDEX: &str = "network-name";

/// Returns whether a lowercase name is in the zone.
pub(super) fn contains(name: &str) -> bool {
    name.ends_with(SUFFIX)
}

/// Returns the fully qualified names in the annotation of a Service or a pod.
pub(super) fn names_of<T: Meta>(object: &T) -> Vec<String> {
    let names = object.annotation(ANNOTATION).unwrap_or_default().split_whitespace();
    let in_full = |name: &str| match name.ends_with(SHARED_SUFFIX) {
        true => format!("{}{SUFFIX}", name.trim_end_matches('.')),
        false => format!("{name}.{}{SUFFIX}", object.namespace()),
    };
    names.map(in_full).collect()
}

/// Returns the network domains that a pod's resolver at 127.0.0.11 added to a query as additional
/// records, and the query without them.
///
/// Returns `None` if there are none, or if the query is malformed. The caller then handles the
/// query as it is.
pub(super) fn take_domains(query: &[u8]) -> Option<(Vec<String>, Vec<u8>)> {
    let mut packet = Packet::parse(query).ok()?;
    let added = packet.additional_records.extract_if(.., |it| contains(&it.name.to_string()));
    let domains = Vec::from_iter(added.map(|record| record.name.to_string()));
    if domains.is_empty() {
        return None;
    }
    Some((domains, packet.build_bytes_vec().ok()?))
}

/// Returns the addresses of a name in the zone, or of a name in the first domain that has it.
pub(super) fn search(
    name: &str,
    domains: &[String],
    services: &TypedInformer<Service>,
    zone: ClusterZone<'_>,
) -> Vec<IpAddr> {
    if contains(name) {
        return addresses(name, services, zone);
    }
    let mut found = domains.iter().map(|it| addresses(&format!("{name}.{it}"), services, zone));
    found.find(|addresses| !addresses.is_empty()).unwrap_or_default()
}

/// Returns the addresses of every Service with a name.
fn addresses(name: &str, services: &TypedInformer<Service>, zone: ClusterZone<'_>) -> Vec<IpAddr> {
    let records = services.indexed(INDEX, name).into_iter().filter_map(|service| {
        zone.records(&format!("{}.{}.svc.{}", service.name(), service.namespace(), zone.domain))
    });
    let address = |record| if let Record::Address(address) = record { Some(address) } else { None };
    records.flatten().filter_map(address).collect()
}
