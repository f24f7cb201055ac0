//! The documents that API 1.52 extends. Each holds the document of 1.51.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use isopod_docker_types as wire;
use isopod_engine as domain;
use serde::Serialize;

use crate::convert::{network, signed};

/// An entry of `GET /containers/json`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ContainerSummary {
    #[serde(flatten)]
    summary: wire::ContainerSummary,
    health: HealthSummary,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HealthSummary {
    status: &'static str,
    failing_streak: i64,
}

impl ContainerSummary {
    pub(crate) fn new(summary: wire::ContainerSummary, state: &domain::ContainerState) -> Self {
        let health = match &state.health {
            Some(health) => HealthSummary {
                status: health.status.as_str(),
                failing_streak: health.failing_streak.into(),
            },
            None => HealthSummary { status: "none", failing_streak: 0 },
        };
        Self { summary, health }
    }
}

/// A sample of `GET /containers/{name}/stats`.
#[derive(Serialize)]
pub(crate) struct ContainerStats {
    #[serde(flatten)]
    sample: wire::ContainerStats,
    os_type: &'static str,
}

impl ContainerStats {
    pub(crate) fn new(sample: wire::ContainerStats) -> Self {
        Self { sample, os_type: "linux" }
    }
}

/// `GET /networks/{id}`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NetworkInspect {
    #[serde(flatten)]
    network: wire::NetworkInspect,
    status: NetworkStatus,
}

#[derive(Serialize)]
struct NetworkStatus {
    #[serde(rename = "IPAM")]
    ipam: IpamStatus,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct IpamStatus {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    subnets: BTreeMap<String, SubnetStatus>,
}

#[derive(Debug, PartialEq, Serialize)]
struct SubnetStatus {
    /// The addresses that are used or reserved.
    #[serde(rename = "IPsInUse")]
    in_use: usize,
    /// The addresses that can still be given out. It saturates.
    #[serde(rename = "DynamicIPsAvailable")]
    available: u64,
}

impl NetworkInspect {
    pub(crate) fn new(details: domain::NetworkDetails) -> Self {
        let endpoints = details.members.iter().filter_map(|member| member.endpoint.as_ref());
        let addresses = endpoints.flat_map(|it| [it.address(false), it.address(true)]).flatten();
        let assigned = Vec::from_iter(addresses.map(|address| address.address()));

        let subnets = details.network.subnets.iter();
        let subnets = subnets.map(|it| (it.subnet.to_string(), SubnetStatus::new(it, &assigned)));
        let status = NetworkStatus { ipam: IpamStatus { subnets: subnets.collect() } };
        Self { network: network::network(details, true), status }
    }
}

impl SubnetStatus {
    fn new(spec: &domain::NetworkSubnet, assigned: &[IpAddr]) -> Self {
        let domain::NetworkSubnet { subnet, range, gateway, auxiliary } = spec;
        let mut taken =
            BTreeSet::from_iter(assigned.iter().chain(gateway).chain(auxiliary.values()).copied());
        taken.retain(|&address| subnet.contains(address));

        // A point-to-point subnet has no address of its own and none for broadcasts (RFC 3021).
        if subnet.last() - subnet.first() > 1 {
            taken.insert(subnet.with_bits(subnet.first()));
            taken.extend((!subnet.is_v6()).then(|| subnet.with_bits(subnet.last())));
        }

        let range = range.unwrap_or(*subnet);
        let size = (range.last() - range.first()).saturating_add(1);
        let free = size - taken.iter().filter(|&&address| range.contains(address)).count() as u128;
        Self { in_use: taken.len(), available: u64::try_from(free).unwrap_or(u64::MAX) }
    }
}

/// `GET /system/df`. A verbose answer lists the objects under `Items`, and not in their old places.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct DiskUsage {
    #[serde(flatten)]
    legacy: Option<wire::DiskUsage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    image_usage: Option<Usage<wire::ImageSummary>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container_usage: Option<Usage<wire::ContainerSummary>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    volume_usage: Option<Usage<wire::Volume>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    build_cache_usage: Option<Usage<wire::BuildCacheRecord>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Usage<T> {
    active_count: i64,
    total_count: i64,
    reclaimable: i64,
    total_size: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    items: Vec<T>,
}

impl<T: Clone> Usage<T> {
    /// `measure` returns whether an object is in use, and its size. An unknown size is negative.
    fn of(objects: &[T], is_verbose: bool, measure: impl Fn(&T) -> (bool, i64)) -> Self {
        let mut usage = Self {
            active_count: 0,
            total_count: signed(objects.len()),
            reclaimable: 0,
            total_size: 0,
            items: if is_verbose { objects.to_vec() } else { Vec::new() },
        };
        for (is_active, size) in objects.iter().map(measure) {
            usage.total_size += size.max(0);
            if is_active {
                usage.active_count += 1;
            } else {
                usage.reclaimable += size.max(0);
            }
        }
        usage
    }
}

impl DiskUsage {
    pub(crate) fn new(legacy: wire::DiskUsage, is_verbose: bool) -> Self {
        // Removing an image frees only the layers that it does not share.
        let image = |it: &wire::ImageSummary| (it.containers > 0, it.size - it.shared_size.max(0));
        let container = |it: &wire::ContainerSummary| {
            (matches!(it.state.as_str(), "running" | "paused" | "restarting"), it.size_rw)
        };
        let volume = |it: &wire::Volume| {
            it.usage_data.as_ref().map_or((false, 0), |usage| (usage.ref_count > 0, usage.size))
        };
        let record = |it: &wire::BuildCacheRecord| (it.in_use, it.size);

        let images = legacy.images.as_ref().map(|all| Usage::of(all, is_verbose, image));
        Self {
            image_usage: images.map(|usage| Usage { total_size: legacy.layers_size, ..usage }),
            container_usage: legacy
                .containers
                .as_ref()
                .map(|it| Usage::of(it, is_verbose, container)),
            volume_usage: legacy.volumes.as_ref().map(|it| Usage::of(it, is_verbose, volume)),
            build_cache_usage: legacy
                .build_cache
                .as_ref()
                .map(|it| Usage::of(it, is_verbose, record)),
            legacy: (!is_verbose).then_some(legacy),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{json, to_value};

    use super::*;

    #[test]
    fn a_subnet_counts_its_reserved_and_assigned_addresses() {
        let assigned = ["10.0.0.130", "10.9.0.2", "fd00::2"].map(|it| it.parse().unwrap());
        for (subnet, range, gateway, in_use, available) in [
            ("10.0.0.0/24", None, "10.0.0.1", 4, 252),
            ("10.0.0.0/24", Some("10.0.0.128/25"), "10.0.0.1", 4, 126),
            ("10.0.0.130/31", None, "10.0.0.131", 2, 0),
            ("fd00::/64", None, "fd00::1", 3, u64::MAX - 2),
            ("fd00::/48", None, "fd00::1", 3, u64::MAX),
        ] {
            let spec = domain::NetworkSubnet {
                subnet: subnet.parse().unwrap(),
                range: range.map(|it| it.parse().unwrap()),
                gateway: gateway.parse().ok(),
                auxiliary: BTreeMap::new(),
            };
            assert_eq!(
                SubnetStatus::new(&spec, &assigned),
                SubnetStatus { in_use, available },
                "{subnet}"
            );
        }
    }

    #[test]
    fn disk_usage_is_summed_by_kind() {
        let container = |state: &str, size_rw| wire::ContainerSummary {
            state: state.into(),
            size_rw,
            ..wire::ContainerSummary::default()
        };
        let containers = Some(vec![container("running", 5), container("exited", 7)]);
        let legacy = wire::DiskUsage { containers, ..wire::DiskUsage::default() };

        let brief = to_value(DiskUsage::new(legacy.clone(), false)).unwrap();
        let sums = json!({"ActiveCount": 1, "TotalCount": 2, "Reclaimable": 7, "TotalSize": 12});
        assert_eq!(brief["ContainerUsage"], sums);
        assert_eq!(brief["Containers"][1]["SizeRw"], 7);
        assert!(brief.get("ImageUsage").is_none());

        let verbose = to_value(DiskUsage::new(legacy, true)).unwrap();
        assert_eq!(verbose["ContainerUsage"]["Items"][1]["SizeRw"], 7);
        assert!(verbose.get("Containers").is_none());
    }
}
