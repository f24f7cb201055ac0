//! Allocates the cluster IPs and node ports of Services.
//!
//! The stored Services are the only record of what is in use, so nothing can leak or need repair.

use std::collections::HashSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use isopod_kube_schema::{FieldError, FieldPath};
use isopod_kube_storage::Object;
use serde_json::{Value, json};

use crate::decode::text;
use crate::{ApiError, Config, Result, Server, ServiceRange};

/// The first of the placeholders that a dry run gets for node ports, as upstream.
const DRY_RUN_PORT_FIRST: u64 = 32_769;

/// The cluster, as one allocation sees it.
#[derive(Default, Clone, Copy)]
pub(crate) struct State<'a> {
    /// All stored Services.
    pub(crate) services: &'a [Arc<Object>],
    /// The ranges of ServiceCIDRs, which follow those of the flags.
    pub(crate) added_ranges: &'a [ServiceRange],
    pub(crate) is_dry_run: bool,
}

impl Server {
    /// Returns the ranges of the ServiceCIDRs that an administrator added and has not deleted.
    pub(crate) fn added_service_ranges(&self) -> Vec<ServiceRange> {
        let mut objects = self.storage.all(&self.registry.builtin("ServiceCIDR").collection, "");
        objects.retain(|object| {
            object.name() != "kubernetes" && text(object.value(), "deletionTimestamp").is_empty()
        });
        let cidrs = objects.iter().flat_map(|object| items(&object.value()["spec"]["cidrs"]));
        cidrs.filter_map(|cidr| cidr.as_str()?.parse().ok()).collect()
    }
}

/// Fills in a Service's IP families, cluster IPs and node ports.
pub(crate) fn allocate(
    config: &Config,
    state: State<'_>,
    service: &mut Value,
    old: Option<&Value>,
) -> Result<()> {
    let (namespace, name) =
        (text(service, "namespace").to_owned(), text(service, "name").to_owned());
    let mut allocator =
        Allocator { config, state, name: &name, ips: HashSet::new(), ports: HashSet::new() };
    for other in state
        .services
        .iter()
        .filter(|other| (other.namespace(), other.name()) != (&namespace, &name))
    {
        let spec = &other.value()["spec"];
        allocator.ips.extend(
            items(&spec["clusterIPs"]).filter_map(|ip| ip.as_str()?.parse::<IpAddr>().ok()),
        );
        allocator.ports.extend(node_ports(spec));
    }
    let (spec, old) = (&mut service["spec"], old.map_or(&Value::Null, |old| &old["spec"]));
    if !old.is_null() {
        carry_over(spec, old);
        drop_unneeded(spec, old);
    }
    if spec["type"] != "ExternalName" {
        allocator.cluster_ips(spec, old)?;
    }
    allocator.node_ports(spec, old)
}

/// Does the same for an update that needs no new address or port, without reading other Services.
/// Returns false, and leaves the Service as it is, for any other update.
pub(crate) fn keep_allocation(config: &Config, service: &mut Value, old: &Value) -> bool {
    let mut filled = service.clone();
    let is_kept = allocate(config, State::default(), &mut filled, Some(old)).is_ok()
        && filled["spec"]["clusterIPs"] == old["spec"]["clusterIPs"]
        && node_ports(&filled["spec"]).eq(node_ports(&old["spec"]));
    if is_kept {
        *service = filled;
    }
    is_kept
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn node_ports(spec: &Value) -> impl Iterator<Item = u64> {
    items(&spec["ports"])
        .map(|port| &port["nodePort"])
        .chain([&spec["healthCheckNodePort"]])
        .filter_map(Value::as_u64)
}

fn has_node_ports(spec: &Value) -> bool {
    spec["type"] == "NodePort" || spec["type"] == "LoadBalancer"
}

fn has_health_check(spec: &Value) -> bool {
    spec["type"] == "LoadBalancer" && spec["externalTrafficPolicy"] == "Local"
}

fn remove(object: &mut Value, name: &str) {
    object.as_object_mut().map(|members| members.remove(name));
}

/// Keeps the allocated values that an update leaves out.
fn carry_over(spec: &mut Value, old: &Value) {
    let mut names = Vec::new();
    if spec["type"] != "ExternalName" && old["type"] != "ExternalName" {
        // A client that knows only `clusterIP` changes it without the list.
        if spec["clusterIP"].is_string() && spec["clusterIP"] != old["clusterIP"] {
            if spec["clusterIPs"] == old["clusterIPs"] {
                remove(spec, "clusterIPs");
            }
        } else {
            names.extend(["clusterIP", "clusterIPs"]);
        }
        names.extend(["ipFamilies", "ipFamilyPolicy"]);
    }
    names
        .extend((has_health_check(spec) && has_health_check(old)).then_some("healthCheckNodePort"));
    for name in names.into_iter().filter(|name| !old[name].is_null()) {
        if spec[name].is_null() {
            spec[name] = old[name].clone();
        }
    }
    if has_node_ports(spec) && has_node_ports(old) {
        let taken: HashSet<_> = node_ports(spec).collect();
        for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
            let before = items(&old["ports"]).find(|before| before["name"] == port["name"]);
            let number = before
                .and_then(|before| before["nodePort"].as_u64())
                .filter(|number| !taken.contains(number));
            if let Some(number) = number.filter(|_| port["nodePort"].is_null()) {
                port["nodePort"] = number.into();
            }
        }
    }
}

/// After a change of type, drops the unchanged fields that only the old type uses.
fn drop_unneeded(spec: &mut Value, old: &Value) {
    type Uses = fn(&Value) -> bool;
    let rules: [(Uses, &[&str]); 4] = [
        (
            |spec| spec["type"] != "ExternalName",
            &["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "internalTrafficPolicy"],
        ),
        (has_health_check, &["healthCheckNodePort"]),
        (
            |spec| spec["type"] == "LoadBalancer",
            &["allocateLoadBalancerNodePorts", "loadBalancerClass"],
        ),
        (
            |spec| {
                has_node_ports(spec)
                    || (spec["type"] == "ClusterIP" && !spec["externalIPs"].is_null())
            },
            &["externalTrafficPolicy"],
        ),
    ];
    for (uses, names) in rules {
        if uses(old) && !uses(spec) {
            for name in names {
                if spec[name] == old[name] {
                    remove(spec, name);
                }
            }
        }
    }
    let before: HashSet<_> = node_ports(old).collect();
    if has_node_ports(old)
        && !has_node_ports(spec)
        && node_ports(spec).all(|port| before.contains(&port))
    {
        spec.get_mut("ports")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
            .for_each(|port| remove(port, "nodePort"));
    }
}

struct Allocator<'a> {
    config: &'a Config,
    state: State<'a>,
    name: &'a str,
    ips: HashSet<IpAddr>,
    ports: HashSet<u64>,
}

impl Allocator<'_> {
    fn invalid(&self, error: FieldError) -> ApiError {
        ApiError::invalid("", "Service", self.name, &[error])
    }

    fn cluster_ips(&self, spec: &mut Value, old: &Value) -> Result<()> {
        let mut ips: Vec<Value> = items(&spec["clusterIPs"]).cloned().collect();
        if ips.is_empty() && spec["clusterIP"].is_string() {
            ips.push(spec["clusterIP"].clone());
        }
        if !ips.is_empty() && spec["clusterIP"].is_null() {
            let detail = "must be empty when `clusterIP` is not specified";
            return Err(self.invalid(FieldPath::new("spec.clusterIPs").invalid(ips, detail)));
        }
        let is_headless = ips.first().is_some_and(|ip| ip == "None");
        let is_unbound = is_headless && spec["selector"].is_null();
        if spec["ipFamilyPolicy"].is_null() {
            spec["ipFamilyPolicy"] =
                if is_unbound { "RequireDualStack" } else { "SingleStack" }.into();
        }
        let parsed: Option<Vec<IpAddr>> = ips.iter().map(|ip| ip.as_str()?.parse().ok()).collect();
        let given = parsed.clone().unwrap_or_default();
        let families = self.families(spec, old, &given, is_unbound)?;
        // Validation reports what is not an address.
        if parsed.is_some() {
            if spec["ipFamilyPolicy"] == "SingleStack" && old["clusterIPs"] == json!(ips) {
                ips.truncate(1);
            }
            for (index, family) in families.iter().enumerate() {
                if self.ranges(family).is_empty() {
                    continue;
                }
                match given.get(index) {
                    None => ips.push(self.next_ip(family)?.to_string().into()),
                    Some(_) if old["clusterIPs"].get(index).is_some() => {}
                    Some(ip) => self.check_ip(family, *ip, &ips)?,
                }
            }
        }
        if spec["clusterIP"].is_null() && !ips.is_empty() {
            spec["clusterIP"] = ips[0].clone();
        }
        (spec["clusterIPs"], spec["ipFamilies"]) = (ips.into(), families.into());
        Ok(())
    }

    /// Returns the ranges of a family in the order of use; none unless the flags have that family.
    fn ranges(&self, family: &Value) -> Vec<&ServiceRange> {
        let is_of_family = |range: &&ServiceRange| family == range.family();
        let mut ranges: Vec<_> = self.config.service_ranges.iter().filter(is_of_family).collect();
        if !ranges.is_empty() {
            ranges.extend(self.state.added_ranges.iter().filter(is_of_family));
        }
        ranges
    }

    fn families(
        &self,
        spec: &Value,
        old: &Value,
        ips: &[IpAddr],
        is_unbound: bool,
    ) -> Result<Vec<Value>> {
        let (policy, ranges) = (&spec["ipFamilyPolicy"], &self.config.service_ranges);
        let mut families: Vec<Value> = items(&spec["ipFamilies"]).cloned().collect();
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
        if policy == "SingleStack" && families.len() > 1 {
            if old["ipFamilies"] != spec["ipFamilies"] || old["ipFamilies"].is_null() {
                return policy_error(
                    "must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified",
                );
            }
            families.truncate(1);
        }
        if policy != "SingleStack" && families.len() == 1 && (is_unbound || ranges.len() > 1) {
            families.push(if families[0] == "IPv4" { "IPv6" } else { "IPv4" }.into());
        }
        if is_unbound {
            return Ok(families);
        }
        if policy == "RequireDualStack" && ranges.len() == 1 {
            return policy_error("this cluster is not configured for dual-stack services");
        }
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
            None => Ok(families),
        }
    }

    fn check_ip(&self, family: &Value, ip: IpAddr, all: &[Value]) -> Result<()> {
        let is_in_range = self.ranges(family).iter().any(|range| range.contains(ip));
        let cause = match () {
            () if !is_in_range => "the provided network does not match the current range",
            () if self.ips.contains(&ip) => "provided IP is already allocated",
            () => return Ok(()),
        };
        let detail = format!("failed to allocate IP {ip}: {cause}");
        Err(self.invalid(FieldPath::new("spec.clusterIPs").invalid(all, detail)))
    }

    fn next_ip(&self, family: &Value) -> Result<IpAddr> {
        let free = self.ranges(family).into_iter().find_map(|range| {
            // The first address of the first range belongs to the Service `kubernetes`.
            let offsets = 2..=*range.offsets().end();
            let reserved = (offsets.end() / 16).clamp(16, 256);
            let is_free = |offset| !self.ips.contains(&range.address(offset));
            pick(offsets, reserved, is_free).map(|offset| range.address(offset))
        });
        free.ok_or_else(|| ApiError::internal("failed to allocate a serviceIP: range is full"))
    }

    fn node_ports(&mut self, spec: &mut Value, old: &Value) -> Result<()> {
        if !has_node_ports(spec) {
            return Ok(());
        }
        let before: HashSet<_> = node_ports(old).collect();
        let given = items(&spec["ports"]).enumerate().map(|(index, port)| {
            (FieldPath::new("spec.ports").at(index).child("nodePort"), &port["nodePort"])
        });
        for (path, port) in given.chain(
            [(FieldPath::new("spec.healthCheckNodePort"), &spec["healthCheckNodePort"])]
                .into_iter()
                .filter(|_| has_health_check(spec)),
        ) {
            if let Some(port) = port.as_u64().filter(|port| !before.contains(port)) {
                self.check_port(&path, port)?;
            }
        }
        self.ports.extend(node_ports(spec));
        let allocates =
            spec["type"] == "NodePort" || spec["allocateLoadBalancerNodePorts"] != false;
        if let Some(ports) =
            spec.get_mut("ports").and_then(Value::as_array_mut).filter(|_| allocates)
        {
            for index in 0..ports.len() {
                if ports[index]["nodePort"].is_null() {
                    // The TCP and the UDP entry of one port share a node port.
                    let twin = ports.iter().find(|other| {
                        other["port"] == ports[index]["port"] && !other["nodePort"].is_null()
                    });
                    ports[index]["nodePort"] = match twin {
                        Some(twin) => twin["nodePort"].clone(),
                        None => self.next_port()?.into(),
                    };
                }
            }
        }
        if has_health_check(spec) && spec["healthCheckNodePort"].is_null() {
            spec["healthCheckNodePort"] = self.next_port()?.into();
        }
        Ok(())
    }

    fn check_port(&self, path: &FieldPath, port: u64) -> Result<()> {
        let (first, last) = (*self.config.node_ports.start(), *self.config.node_ports.end());
        let detail = match () {
            // Upstream's dry run does not look at the range.
            () if !self.state.is_dry_run && !(first.into()..=last.into()).contains(&port) => {
                format!(
                    "provided port is not in the valid range. The range of valid ports is {first}-{last}"
                )
            }
            () if self.ports.contains(&port) => "provided port is already allocated".into(),
            () => return Ok(()),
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
        let (first, last) = (
            u128::from(*self.config.node_ports.start()),
            u128::from(*self.config.node_ports.end()),
        );
        let port = pick(first..=last, ((last - first + 1) / 32).clamp(16, 128), |port| {
            !self.ports.contains(&(port as u64))
        });
        let port = port
            .ok_or_else(|| ApiError::internal("failed to allocate a nodePort: range is full"))?
            as u64;
        self.ports.insert(port);
        Ok(port)
    }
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
