//! Allocates the cluster IPs and node ports of Services.
//!
//! The stored Services are the only record of what is in use, so nothing can leak or need repair.

mod transitions;

use std::collections::HashSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use isopod_kube_schema::{FieldError, FieldPath};
use isopod_kube_storage::{Object, Revision};
use isopod_yaml::lenient::items;
use serde_json::{Value, json};
use tokio::sync::{Mutex, MutexGuard};

use self::transitions::{carry_over, drop_unneeded, has_health_check, has_node_ports, node_ports};
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::{ApiError, Config, Result, ServiceRange};

/// The first placeholder node port of a dry run, as in Kubernetes.
const DRY_RUN_PORT_FIRST: u64 = 32_769;
const PORT_TAKEN: &str = "provided port is already allocated";

/// Assigns cluster IPs and node ports.
pub(crate) struct ServiceAllocator {
    objects: Objects,
    pools: Pools,
    /// Held while a Service is allocated and stored, so that local writers do not conflict.
    turn: Mutex<()>,
}

/// The addresses and ports that the flags set aside for Services.
struct Pools {
    service_ranges: Vec<ServiceRange>,
    node_ports: RangeInclusive<u16>,
}

/// An allocation that is not stored yet. No other begins on this server until it is dropped.
pub(crate) struct Reservation<'a> {
    /// The allocation is valid only if no Service has changed since this revision.
    pub(crate) revision: Revision,
    _turn: MutexGuard<'a, ()>,
}

/// The cluster, as one allocation sees it.
#[derive(Default, Clone, Copy)]
struct State<'a> {
    /// All stored Services.
    services: &'a [Arc<Object>],
    /// The ranges of ServiceCIDRs, which follow those of the flags.
    added_ranges: &'a [ServiceRange],
    is_dry_run: bool,
}

impl ServiceAllocator {
    pub(crate) fn new(config: &Config, objects: Objects) -> Self {
        let pools = Pools {
            service_ranges: config.service_ranges.clone(),
            node_ports: config.node_ports.clone(),
        };
        Self { objects, pools, turn: Mutex::default() }
    }

    /// Fills in a Service's IP families, cluster IPs and node ports. Returns a reservation, or
    /// `None` for an update that keeps the Service's addresses and ports.
    pub(crate) async fn allocate(
        &self,
        service: &mut Value,
        old: Option<&Value>,
        is_dry_run: bool,
    ) -> Result<Option<Reservation<'_>>> {
        if old.is_some_and(|old| keep_allocation(&self.pools, service, old)) {
            return Ok(None);
        }

        let turn = self.turn.lock().await;
        self.objects.storage.sync().await?;
        let reservation = Reservation { revision: self.objects.storage.revision(), _turn: turn };

        let state = State {
            services: &self.objects.all("Service", ""),
            added_ranges: &self.added_ranges(),
            is_dry_run,
        };
        allocate(&self.pools, state, service, old)?;
        Ok(Some(reservation))
    }

    /// Returns the ranges of the ServiceCIDRs that an administrator added and has not deleted.
    fn added_ranges(&self) -> Vec<ServiceRange> {
        let mut objects = self.objects.all("ServiceCIDR", "");
        objects.retain(|object| {
            object.name() != "kubernetes"
                && metadata_text(object.value(), "deletionTimestamp").is_empty()
        });
        let cidrs = objects.iter().flat_map(|object| items(&object.value()["spec"]["cidrs"]));

        let mut ranges = Vec::new();
        for cidr in cidrs.filter_map(Value::as_str) {
            match cidr.parse::<ServiceRange>() {
                Ok(range) => ranges.push(range),
                // Validation accepts any size. Upstream, too, logs and skips an IPv6 range that is
                // larger than a /64, so that the other ranges stay usable.
                Err(error) => tracing::warn!("a range of a ServiceCIDR is not used: {error}"),
            }
        }
        ranges
    }
}

/// Fills in a Service's IP families, cluster IPs and node ports.
fn allocate(
    pools: &Pools,
    state: State<'_>,
    service: &mut Value,
    old: Option<&Value>,
) -> Result<()> {
    let namespace = metadata_text(service, "namespace").to_owned();
    let name = metadata_text(service, "name").to_owned();
    let mut allocator =
        Allocator { pools, state, name: &name, ips: HashSet::new(), ports: HashSet::new() };

    for other in state
        .services
        .iter()
        .filter(|other| (other.namespace(), other.name()) != (&namespace, &name))
    {
        let spec = &other.value()["spec"];
        allocator.ips.extend(
            items(&spec["clusterIPs"]).iter().filter_map(|ip| ip.as_str()?.parse::<IpAddr>().ok()),
        );
        allocator.ports.extend(node_ports(spec));
    }

    // An update keeps the status, but a Service that is no longer a LoadBalancer loses the
    // balancer's addresses.
    let is_balanced = |service: &Value| service["spec"]["type"] == "LoadBalancer";
    if old.is_some_and(is_balanced) && !is_balanced(service) {
        service["status"]["loadBalancer"] = json!({});
    }

    let spec = &mut service["spec"];
    let old = old.map_or(&Value::Null, |old| &old["spec"]);
    if !old.is_null() {
        carry_over(spec, old);
        drop_unneeded(spec, old);
    }

    if spec["type"] != "ExternalName" {
        allocator.cluster_ips(spec, old)?;
    }
    allocator.node_ports(spec, old)
}

/// Like [`allocate`], for an update that needs no new address or port, without reading other Services.
/// Returns false, and leaves the Service as it is, for any other update.
fn keep_allocation(pools: &Pools, service: &mut Value, old: &Value) -> bool {
    let mut filled = service.clone();
    let is_kept = allocate(pools, State::default(), &mut filled, Some(old)).is_ok()
        && filled["spec"]["clusterIPs"] == old["spec"]["clusterIPs"]
        && node_ports(&filled["spec"]).eq(node_ports(&old["spec"]));
    if is_kept {
        *service = filled;
    }
    is_kept
}

/// The allocation for one Service.
struct Allocator<'a> {
    pools: &'a Pools,
    state: State<'a>,
    name: &'a str,
    /// The cluster IPs of the other Services.
    ips: HashSet<IpAddr>,
    /// The node ports of the other Services, and those that this allocation has taken so far.
    ports: HashSet<u64>,
}

impl Allocator<'_> {
    fn invalid(&self, error: FieldError) -> ApiError {
        ApiError::invalid("", "Service", self.name, &[error])
    }

    /// Fills in `ipFamilyPolicy`, `ipFamilies`, `clusterIP` and `clusterIPs`.
    fn cluster_ips(&self, spec: &mut Value, old: &Value) -> Result<()> {
        let mut ips: Vec<Value> = items(&spec["clusterIPs"]).to_vec();
        if ips.is_empty() && spec["clusterIP"].is_string() {
            ips.push(spec["clusterIP"].clone());
        }
        if !ips.is_empty() && spec["clusterIP"].is_null() {
            let detail = "must be empty when `clusterIP` is not specified";
            return Err(self.invalid(FieldPath::new("spec.clusterIPs").invalid(ips, detail)));
        }

        let is_headless = ips.first().is_some_and(|ip| ip == "None");
        let is_headless_without_selector = is_headless && spec["selector"].is_null();
        if spec["ipFamilyPolicy"].is_null() {
            spec["ipFamilyPolicy"] =
                if is_headless_without_selector { "RequireDualStack" } else { "SingleStack" }
                    .into();
        }

        let addresses: Option<Vec<IpAddr>> =
            ips.iter().map(|ip| ip.as_str()?.parse().ok()).collect();
        let requested = addresses.as_deref().unwrap_or_default();
        let families = self.families(spec, old, requested, is_headless_without_selector)?;

        // If an entry is not an address, the Service is headless or validation will refuse it.
        if addresses.is_some() {
            // An update that changes only the policy to SingleStack releases the second address.
            let keeps_ips = old["clusterIPs"] == json!(ips);
            if spec["ipFamilyPolicy"] == "SingleStack" && keeps_ips {
                ips.truncate(1);
            }
            self.assign_ips(&mut ips, requested, &families, old)?;
        }

        if spec["clusterIP"].is_null() && !ips.is_empty() {
            spec["clusterIP"] = ips[0].clone();
        }
        spec["clusterIPs"] = ips.into();
        spec["ipFamilies"] = families.into();
        Ok(())
    }

    /// Checks each newly requested address, and appends a free one to `ips` for each family that
    /// has none.
    fn assign_ips(
        &self,
        ips: &mut Vec<Value>,
        requested: &[IpAddr],
        families: &[Value],
        old: &Value,
    ) -> Result<()> {
        for (index, family) in families.iter().enumerate() {
            if self.ranges(family).is_empty() {
                continue;
            }
            let was_allocated = old["clusterIPs"].get(index).is_some();
            match requested.get(index) {
                None => ips.push(self.next_ip(family)?.to_string().into()),
                Some(_) if was_allocated => {}
                Some(ip) => self.check_ip(family, *ip, ips)?,
            }
        }
        Ok(())
    }

    /// Returns the ranges of a family in the order of use. ServiceCIDRs count only for a family
    /// that the flags configure.
    fn ranges(&self, family: &Value) -> Vec<&ServiceRange> {
        let is_of_family = |range: &&ServiceRange| family == range.family();
        let mut ranges: Vec<_> = self.pools.service_ranges.iter().filter(is_of_family).collect();
        if !ranges.is_empty() {
            ranges.extend(self.state.added_ranges.iter().filter(is_of_family));
        }
        ranges
    }

    /// Returns a Service's `ipFamilies`: those that it names, then those that its addresses and its
    /// policy imply.
    fn families(
        &self,
        spec: &Value,
        old: &Value,
        ips: &[IpAddr],
        is_headless_without_selector: bool,
    ) -> Result<Vec<Value>> {
        let policy = &spec["ipFamilyPolicy"];
        let ranges = &self.pools.service_ranges;
        let mut families: Vec<Value> = items(&spec["ipFamilies"]).to_vec();
        let implied = ips
            .iter()
            .skip(families.len())
            .map(|ip| if ip.is_ipv6() { "IPv6" } else { "IPv4" }.into());
        families.extend(implied.collect::<Vec<Value>>());
        if families.is_empty() {
            families.push(ranges[0].family().into());
        }

        let policy_error = |detail| {
            Err(self.invalid(FieldPath::new("spec.ipFamilyPolicy").invalid(policy.clone(), detail)))
        };
        let policies = ["PreferDualStack", "RequireDualStack", "SingleStack"];
        if let Some(unknown) = policy.as_str().filter(|policy| !policies.contains(policy)) {
            let path = FieldPath::new("spec.ipFamilyPolicy");
            return Err(self.invalid(path.not_supported(unknown, &policies)));
        }
        if policy == "SingleStack" && families.len() > 1 {
            // An update may switch to SingleStack and leave `ipFamilies` as it was.
            let keeps_families =
                !old["ipFamilies"].is_null() && old["ipFamilies"] == spec["ipFamilies"];
            if !keeps_families {
                return policy_error(
                    "must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified",
                );
            }
            families.truncate(1);
        }

        let can_be_dual_stack = is_headless_without_selector || ranges.len() > 1;
        if policy != "SingleStack" && families.len() == 1 && can_be_dual_stack {
            families.push(if families[0] == "IPv4" { "IPv6" } else { "IPv4" }.into());
        }
        // Without an address or a selector, a Service may name a family that the cluster lacks.
        if is_headless_without_selector {
            return Ok(families);
        }

        if policy == "RequireDualStack" && ranges.len() == 1 {
            return policy_error("this cluster is not configured for dual-stack services");
        }
        self.check_configured(spec, &families, ips)?;
        Ok(families)
    }

    /// Refuses a family for which the cluster has no range, at the field that asked for it.
    fn check_configured(&self, spec: &Value, families: &[Value], ips: &[IpAddr]) -> Result<()> {
        let is_missing = |family: &Value| {
            (family == "IPv4" || family == "IPv6") && self.ranges(family).is_empty()
        };

        match families.iter().position(is_missing) {
            Some(index) if spec["ipFamilies"].get(index).is_none() => {
                let detail = format!(
                    "{} is not configured on this cluster",
                    families[index].as_str().unwrap_or_default()
                );
                let ips: Value = ips.iter().map(ToString::to_string).collect();
                Err(self.invalid(FieldPath::new("spec.clusterIPs").at(index).invalid(ips, detail)))
            }
            Some(index) => {
                let path = FieldPath::new("spec.ipFamilies").at(index);
                Err(self.invalid(
                    path.invalid(families[index].clone(), "not configured on this cluster"),
                ))
            }
            None => Ok(()),
        }
    }

    fn check_ip(&self, family: &Value, ip: IpAddr, all: &[Value]) -> Result<()> {
        let is_in_range = self.ranges(family).iter().any(|range| range.contains(ip));
        let cause = if !is_in_range {
            "the provided network does not match the current range"
        } else if self.ips.contains(&ip) {
            "provided IP is already allocated"
        } else {
            return Ok(());
        };
        let detail = format!("failed to allocate IP {ip}: {cause}");
        Err(self.invalid(FieldPath::new("spec.clusterIPs").invalid(all, detail)))
    }

    fn next_ip(&self, family: &Value) -> Result<IpAddr> {
        // As upstream, a dry run gets the range's own address, which no Service can have.
        if self.state.is_dry_run
            && let Some(range) = self.ranges(family).first()
        {
            return Ok(range.address(0));
        }

        // This address is kept for the Service `kubernetes`, also where another range overlaps it.
        let api_server_ip = self.pools.service_ranges[0].address(1);
        let free = self.ranges(family).into_iter().find_map(|range| {
            let offsets = range.offsets();
            // The static band of Kubernetes' KEP-3070.
            let reserved = (offsets.end() / 16).clamp(16, 256);
            let is_free = |offset| {
                let ip = range.address(offset);
                ip != api_server_ip && !self.ips.contains(&ip)
            };
            pick(offsets, reserved, is_free).map(|offset| range.address(offset))
        });
        free.ok_or_else(|| {
            let name = self.name;
            ApiError::internal(format!(
                "failed to allocate a serviceIP for Service {name:?}: range is full"
            ))
        })
    }

    fn node_ports(&mut self, spec: &mut Value, old: &Value) -> Result<()> {
        if !has_node_ports(spec) {
            return Ok(());
        }
        self.check_requested_ports(spec, old)?;
        self.ports.extend(node_ports(spec));

        let allocates =
            spec["type"] == "NodePort" || spec["allocateLoadBalancerNodePorts"] != false;
        if allocates && let Some(ports) = spec.get_mut("ports").and_then(Value::as_array_mut) {
            self.assign_ports(ports, old.is_null())?;
        }

        if has_health_check(spec) && spec["healthCheckNodePort"].is_null() {
            spec["healthCheckNodePort"] = self.next_port()?.into();
        }
        Ok(())
    }

    /// Checks the node ports that a Service names and did not have before.
    fn check_requested_ports(&self, spec: &Value, old: &Value) -> Result<()> {
        let before: HashSet<u64> = node_ports(old).collect();
        let check = |path: FieldPath, port: &Value| match port.as_u64() {
            Some(port) if !before.contains(&port) => self.check_port(&path, port),
            _ => Ok(()),
        };

        for (index, port) in items(&spec["ports"]).iter().enumerate() {
            check(FieldPath::new("spec.ports").at(index).child("nodePort"), &port["nodePort"])?;
        }
        if has_health_check(spec) {
            let path = FieldPath::new("spec.healthCheckNodePort");
            let port = &spec["healthCheckNodePort"];
            // A Service that is already stored with this clash stays writable.
            if reuses_health_check_port(spec) && !reuses_health_check_port(old) {
                return Err(self.invalid(path.invalid(port.clone(), PORT_TAKEN)));
            }
            check(path, port)?;
        }
        Ok(())
    }

    /// Gives a node port to each entry of `spec.ports` that has none.
    fn assign_ports(&mut self, ports: &mut [Value], is_new_service: bool) -> Result<()> {
        for index in 0..ports.len() {
            if !ports[index]["nodePort"].is_null() {
                continue;
            }
            // The TCP and the UDP entry of one port share a node port, in a new Service.
            let twin = ports.iter().find(|other| {
                other["port"] == ports[index]["port"] && !other["nodePort"].is_null()
            });
            let node_port: Value = match twin {
                Some(twin) if is_new_service => twin["nodePort"].clone(),
                _ => self.next_port()?.into(),
            };
            ports[index]["nodePort"] = node_port;
        }
        Ok(())
    }

    fn check_port(&self, path: &FieldPath, port: u64) -> Result<()> {
        let first = *self.pools.node_ports.start();
        let last = *self.pools.node_ports.end();
        let is_in_range = (u64::from(first)..=u64::from(last)).contains(&port);

        // Upstream's dry run does not look at the range.
        let detail = if !is_in_range && !self.state.is_dry_run {
            format!(
                "provided port is not in the valid range. The range of valid ports is {first}-{last}"
            )
        } else if self.ports.contains(&port) {
            PORT_TAKEN.to_owned()
        } else {
            return Ok(());
        };
        Err(self.invalid(path.invalid(port, detail)))
    }

    fn next_port(&mut self) -> Result<u64> {
        if self.state.is_dry_run {
            let mut placeholders = DRY_RUN_PORT_FIRST..=u16::MAX.into();
            if let Some(port) = placeholders.find(|port| self.ports.insert(*port)) {
                return Ok(port);
            }
        }
        let first = u128::from(*self.pools.node_ports.start());
        let last = u128::from(*self.pools.node_ports.end());
        // The static band of Kubernetes' KEP-3668.
        let reserved = ((last - first + 1) / 32).clamp(16, 128);
        let is_free = |port: u128| !self.ports.contains(&(port as u64));
        let Some(port) = pick(first..=last, reserved, is_free) else {
            return Err(ApiError::internal("failed to allocate a nodePort: range is full"));
        };

        let port = port as u64;
        self.ports.insert(port);
        Ok(port)
    }
}

/// Returns whether the port of a Service's health check is also one of its own node ports.
fn reuses_health_check_port(spec: &Value) -> bool {
    let Some(number) = spec["healthCheckNodePort"].as_u64() else { return false };
    items(&spec["ports"]).iter().any(|port| port["nodePort"] == number)
}

/// Picks a free number at random. The lowest `reserved` numbers, which people assign by hand, are
/// used last.
fn pick(
    range: RangeInclusive<u128>,
    reserved: u128,
    is_free: impl Fn(u128) -> bool,
) -> Option<u128> {
    let (first, last) = range.into_inner();
    let upper = (first + reserved).min(last);
    let start = upper + u128::from_le_bytes(isopod_base::id::random_bytes()) % (last - upper + 1);
    (start..=last).chain(upper..start).chain(first..upper).find(|number| is_free(*number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_api_servers_address_is_held_back() {
        let pools = Pools {
            service_ranges: vec!["10.43.0.0/30".parse().unwrap()],
            node_ports: 30_000..=32_767,
        };
        let added = [pools.service_ranges[0], "10.44.0.0/30".parse().unwrap()];
        let mut allocator = Allocator {
            pools: &pools,
            state: State { added_ranges: &added, ..State::default() },
            name: "web",
            ips: HashSet::new(),
            ports: HashSet::new(),
        };

        for expected in ["10.43.0.2", "10.44.0.2", "10.44.0.1"] {
            let ip = allocator.next_ip(&json!("IPv4")).unwrap();
            assert_eq!(ip.to_string(), expected);
            allocator.ips.insert(ip);
        }
        assert!(allocator.next_ip(&json!("IPv4")).is_err());
    }

    #[test]
    fn a_health_check_needs_a_port_of_its_own() {
        let pools = Pools {
            service_ranges: vec!["10.43.0.0/16".parse().unwrap()],
            node_ports: 30_000..=32_767,
        };
        let service = |node_port: u16| {
            json!({"spec": {
                "type": "LoadBalancer",
                "externalTrafficPolicy": "Local",
                "healthCheckNodePort": 30_001,
                "ports": [{"port": 80, "nodePort": node_port}],
            }})
        };

        for (old, new, is_allowed) in [
            (None, 30_002, true),
            (None, 30_001, false),
            (Some(30_002), 30_001, false),
            (Some(30_001), 30_001, true),
        ] {
            let stored = old.map(service);
            let result = allocate(&pools, State::default(), &mut service(new), stored.as_ref());
            assert_eq!(result.is_ok(), is_allowed, "from {old:?} to {new}: {result:?}");
        }
    }
}
