//! Docker-style names: `NAME.NETWORK.NAMESPACE.isopod.internal`.
//!
//! A Service lists its names in an annotation, and a pod has its networks as search domains. The
//! namespace in a name is always the Service's own, so no namespace can take another's names.

use std::net::IpAddr;

use isopod_kube_client::{Informer, Object};
use isopod_kube_network::dns::{Record, Zone};
use serde_json::Value;

const ANNOTATION: &str = "isopod.io/dns-names";
const SUFFIX: &str = ".isopod.internal";
pub(super) const INDEX: &str = "network-name";

/// Returns whether a lowercase name is in the zone.
pub(super) fn contains(name: &str) -> bool {
    name.ends_with(SUFFIX)
}

/// Returns a Service's names.
pub(super) fn names_of(service: &Value) -> Vec<String> {
    let names = service.annotation(ANNOTATION).unwrap_or_default().split_whitespace();
    names.map(|name| format!("{name}.{}{SUFFIX}", service.namespace())).collect()
}

/// Returns the addresses of every Service with a name.
pub(super) fn addresses(name: &str, services: &Informer, zone: Zone<'_>) -> Vec<IpAddr> {
    let records = services.indexed(INDEX, name).into_iter().filter_map(|service| {
        zone.records(&format!("{}.{}.svc.{}", service.name(), service.namespace(), zone.domain))
    });
    let address = |record| if let Record::Address(address) = record { Some(address) } else { None };
    records.flatten().filter_map(address).collect()
}
