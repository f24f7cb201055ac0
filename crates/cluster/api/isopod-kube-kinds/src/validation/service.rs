//! Services and their endpoints. The server checks cluster IPs and node ports as it allocates them.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::addresses::{self, routable_ip};
use super::container::{PROTOCOLS, port_or_name};
use super::cursor::Cursor;
use crate::names;

pub(super) fn service(spec: &Cursor<'_>, old: Option<&Value>) {
    addressing(spec);
    service_ports(spec);
    spec.get("selector").labels();

    spec.get("sessionAffinity").one_of("ClientIP None");
    spec.find("sessionAffinityConfig.clientIP.timeoutSeconds").inspect(|seconds| {
        seconds.within(1..=86_400, "must be greater than 0 and less than 86400")
    });

    external_ips(spec, old);
    spec.get("type").one_of("ClusterIP ExternalName LoadBalancer NodePort");
    traffic_policies(spec, old);
    load_balancer(spec, old);
}

/// Checks the fields by which clients reach a Service: an external name, or cluster IPs and ports.
fn addressing(spec: &Cursor<'_>) {
    let kind = spec.get("type").text();
    let is_headless = spec.get("clusterIP").text() == "None";
    if kind == "ExternalName" {
        spec.get("externalName")
            .required_name(|name| names::dns_subdomain(name.strip_suffix('.').unwrap_or(name)));
    } else if !is_headless {
        spec.require_all(&["ports"]);
    } else if kind == "NodePort" || kind == "LoadBalancer" {
        let detail = format!("may not be set to 'None' for {kind} services");
        spec.report([spec.path.child("clusterIPs").at(0).invalid("None", detail)]);
    }

    if !is_headless {
        spec.get("clusterIPs").items().for_each(|address| address.check(addresses::ip));
    }
    spec.get("ipFamilies").items().for_each(|family| family.required_one_of("IPv4 IPv6"));
    spec.get("ipFamilyPolicy").present_one_of("PreferDualStack RequireDualStack SingleStack");
}

fn external_ips(spec: &Cursor<'_>, old: Option<&Value>) {
    for address in spec.get("externalIPs").items() {
        let is_kept = is_stored(old, "externalIPs", address.text());
        if is_kept || address.passes(|| address.check(addresses::ip)) {
            address.check(routable_ip);
        }
    }
}

fn service_ports(spec: &Cursor<'_>) {
    let mut port_names = HashSet::new();
    let mut numbers = HashSet::new();
    let mut node_ports = HashSet::new();
    shared_port_fields(&spec.get("ports"));
    for port in spec.get("ports").items() {
        port.get("name").unique(&mut port_names);
        port_or_name(&port.get("targetPort"));

        let node_port = port.get("nodePort");
        if node_port.is_set() && spec.get("type").text() == "ClusterIP" {
            node_port.forbidden("may not be used when `type` is 'ClusterIP'");
        }
        if node_port.is_set() && !node_ports.insert((node_port.int(), port.get("protocol").text()))
        {
            node_port.report([node_port.path.duplicate(node_port.int())]);
        }
        if !numbers.insert((port.get("port").int(), port.get("protocol").text())) {
            let key = json!({"port": port.value["port"], "protocol": port.value["protocol"]});
            port.report_struct("core.v1.ServicePort", port.path.duplicate(key));
        }
    }
}

/// Returns whether `list` in the stored spec has this address or range. An update may keep such an
/// entry, at any index, even in an ambiguous form such as `192.0.2.01`.
fn is_stored(old: Option<&Value>, list: &str, text: &str) -> bool {
    let stored = old.and_then(|old| old["spec"][list].as_array());
    stored.into_iter().flatten().filter_map(Value::as_str).any(|own| own.trim() == text)
}

/// Checks the fields that the ports of Services and of Endpoints share.
fn shared_port_fields(ports: &Cursor<'_>) {
    let needs_names = ports.items().count() > 1;
    for port in ports.items() {
        if needs_names {
            port.require_all(&["name"]);
        }
        port.get("name").name(names::dns_label);
        port.get("port").port();
        port.get("protocol").one_of(PROTOCOLS);
        port.present("appProtocol").inspect(|own| own.check(names::qualified_name));
    }
}

fn traffic_policies(spec: &Cursor<'_>, old: Option<&Value>) {
    let kind = spec.get("type").text();
    let external = spec.get("externalTrafficPolicy");
    let is_internal =
        kind == "ExternalName" || (kind == "ClusterIP" && !spec.get("externalIPs").is_set());
    if external.is_set() && is_internal {
        external.invalid("may only be set for externally-accessible services");
    } else {
        external.one_of("Cluster Local");
    }

    let has_health_check = kind == "LoadBalancer" && external.text() == "Local";
    let port = spec.get("healthCheckNodePort");
    if port.is_set() && !has_health_check {
        port.invalid(
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
        );
    }
    let old_port = old.and_then(|old| old["spec"].get("healthCheckNodePort"));
    if has_health_check && old_port.is_some_and(|old| old != port.value) {
        port.forbidden("field is immutable");
    }

    spec.get("internalTrafficPolicy").one_of("Cluster Local");
    spec.get("trafficDistribution").one_of("PreferClose PreferSameZone PreferSameNode");
}

/// Checks the annotation that stands in for an empty `loadBalancerSourceRanges`.
pub(super) fn annotated_source_ranges(service: &Cursor<'_>) {
    let annotations = service.get("metadata.annotations");
    let ranges = annotations.entry("service.beta.kubernetes.io/load-balancer-source-ranges");
    if ranges.value.is_null() || service.get("spec.loadBalancerSourceRanges").is_set() {
        return;
    }

    if service.get("spec.type").text() != "LoadBalancer" {
        ranges.forbidden("may only be used when `type` is 'LoadBalancer'");
    }
    if !ranges.text().trim().is_empty() {
        for range in ranges.text().split(',').map(str::trim) {
            addresses::cidr(range).iter().for_each(|message| ranges.invalid_as(range, message));
        }
    }
}

fn load_balancer(spec: &Cursor<'_>, old: Option<&Value>) {
    // Kubernetes capitalizes this path.
    let ranges =
        spec.get("loadBalancerSourceRanges").moved(spec.path.child("LoadBalancerSourceRanges"));
    for range in ranges.items() {
        let text = range.text().trim();
        if !is_stored(old, "loadBalancerSourceRanges", text) {
            addresses::cidr(text).iter().for_each(|message| range.invalid_as(text, message));
        }
    }

    let class = spec.get("loadBalancerClass");
    if spec.get("type").text() != "LoadBalancer" {
        let fields = [ranges, class, spec.get("allocateLoadBalancerNodePorts")];
        for field in fields.iter().filter(|field| field.is_set()) {
            field.forbidden("may only be used when `type` is 'LoadBalancer'");
        }
        return;
    }

    class.name(names::qualified_name);
    let old = old.map(|old| &old["spec"]).filter(|old| old["type"] == "LoadBalancer");
    if old.is_some_and(|old| old["loadBalancerClass"] != *class.value) {
        class.invalid_as(class.value.clone(), "may not change once set");
    }
}

pub(super) fn endpoints(endpoints: &Cursor<'_>) {
    for subset in endpoints.get("subsets").items() {
        let lists = [subset.get("addresses"), subset.get("notReadyAddresses")];
        if !lists.iter().any(Cursor::is_set) {
            subset.missing("must specify `addresses` or `notReadyAddresses`");
        }
        for address in lists.iter().flat_map(Cursor::items) {
            let ip = address.get("ip");
            ip.check(addresses::ip);
            ip.check(routable_ip);
            address.get("hostname").name(names::dns_label);
            address.get("nodeName").name(names::dns_subdomain);
        }
        shared_port_fields(&subset.get("ports"));
    }
}

pub(super) fn endpoint_slice(slice: &Cursor<'_>, old: Option<&Value>) {
    let family = slice.get("addressType").text();
    slice.get("addressType").required().inspect(|family| family.one_of("FQDN IPv4 IPv6"));
    slice.get("endpoints").at_most(1000);

    // Unchanged endpoints were checked when they were written.
    let has_changed = old.is_none_or(|old| old["endpoints"] != slice.value["endpoints"]);
    if has_changed {
        slice.get("endpoints").items().for_each(|endpoint| slice_endpoint(&endpoint, family));
    }

    let mut seen = HashSet::new();
    for port in slice.get("ports").items() {
        let name = port.get("name");
        name.name(names::dns_label);
        if !seen.insert(name.text()) {
            name.report([name.path.duplicate(name.text())]);
        }
        port.get("protocol").one_of(PROTOCOLS);
        port.present("appProtocol").inspect(|own| own.check(names::qualified_name));
    }
    old.inspect(|old| slice.frozen(old, &["addressType"]));
}

fn slice_endpoint(endpoint: &Cursor<'_>, family: &str) {
    let list = endpoint.get("addresses");
    list.need("");
    list.at_most(100);
    if ["IPv4", "IPv6"].contains(&family) {
        slice_addresses(&list, family);
    }

    endpoint.get("hostname").name(names::dns_label);
    endpoint.get("nodeName").name(names::dns_subdomain);
    for node in endpoint.get("hints.forNodes").items() {
        node.get("name").check(names::dns_subdomain);
    }
}

fn slice_addresses(list: &Cursor<'_>, family: &str) {
    let wants_ipv4 = family == "IPv4";
    let form = if wants_ipv4 { addresses::ip } else { addresses::canonical_ip };
    for address in list.items() {
        if !address.passes(|| address.check(form)) {
            continue;
        }
        address.check(routable_ip);
        if addresses::parse(address.text()).is_some_and(|ip| ip.is_ipv4() != wants_ipv4) {
            list.invalid_as(address.text(), &format!("must be an {family} address"));
        }
    }
}
