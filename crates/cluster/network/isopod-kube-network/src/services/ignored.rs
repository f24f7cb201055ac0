//! The fields and values of a Service that the rules leave without effect.

use std::net::IpAddr;
use std::str::FromStr;

use isopod_kube_types::core::{Protocol, Service, ServiceType, SessionAffinity, TrafficPolicy};
use isopod_netfilter::Subnet;

use super::claims::{is_foreign, load_balancer_source_ranges};
use crate::unknown_fields;

/// Returns what the rules ignore in a Service: the fields and values of a newer API, and addresses
/// that only Go reads, such as those with leading zeros.
pub fn ignored_fields(service: &Service) -> Vec<String> {
    if is_foreign(service) {
        return Vec::new();
    }
    let spec = &service.spec;
    let mut ignored = Vec::from_iter(unknown_fields("spec", &spec.other));

    if let Some(ServiceType::Other(value)) = &spec.r#type {
        ignored.push(format!("spec.type {value:?}"));
    }
    if let Some(SessionAffinity::Other(value)) = &spec.session_affinity {
        ignored.push(format!("spec.sessionAffinity {value:?}"));
    }
    if let Some(config) = &spec.session_affinity_config {
        ignored.extend(unknown_fields("spec.sessionAffinityConfig", &config.other));
    }
    for (field, policy) in [
        ("internalTrafficPolicy", &spec.internal_traffic_policy),
        ("externalTrafficPolicy", &spec.external_traffic_policy),
    ] {
        if let Some(TrafficPolicy::Other(value)) = policy {
            ignored.push(format!("spec.{field} {value:?}"));
        }
    }

    for (index, port) in spec.ports.iter().enumerate() {
        let path = format!("spec.ports[{index}]");
        ignored.extend(unknown_fields(&path, &port.other));
        if let Some(Protocol::Other(value)) = &port.protocol {
            ignored.push(format!("{path}.protocol {value:?}"));
        }
    }

    let cluster_ips = spec.cluster_ips.iter().map(String::as_str).filter(|text| *text != "None");
    let external_ips = spec.external_ips.iter().map(String::as_str);
    let ranges = load_balancer_source_ranges(service).into_iter().flatten();
    ignored.extend(malformed::<IpAddr>("clusterIPs", cluster_ips));
    ignored.extend(malformed::<IpAddr>("externalIPs", external_ips));
    ignored.extend(malformed::<Subnet>("loadBalancerSourceRanges", ranges));
    ignored
}

fn malformed<'a, T: FromStr>(field: &str, texts: impl Iterator<Item = &'a str>) -> Vec<String> {
    let malformed = texts.filter(|text| text.trim().parse::<T>().is_err());
    malformed.map(|text| format!("spec.{field} {text:?}")).collect()
}
