//! The allocated fields that an update of a Service keeps, and those that a new type drops.

use std::collections::HashSet;

use isopod_yaml::lenient::items;
use serde_json::Value;

pub(super) fn node_ports(spec: &Value) -> impl Iterator<Item = u64> {
    items(&spec["ports"])
        .iter()
        .map(|port| &port["nodePort"])
        .chain([&spec["healthCheckNodePort"]])
        .filter_map(Value::as_u64)
}

pub(super) fn has_node_ports(spec: &Value) -> bool {
    spec["type"] == "NodePort" || spec["type"] == "LoadBalancer"
}

pub(super) fn has_health_check(spec: &Value) -> bool {
    spec["type"] == "LoadBalancer" && spec["externalTrafficPolicy"] == "Local"
}

fn remove(object: &mut Value, name: &str) {
    object.as_object_mut().map(|members| members.remove(name));
}

/// Keeps the allocated values that an update leaves out.
pub(super) fn carry_over(spec: &mut Value, old: &Value) {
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
            let before = items(&old["ports"]).iter().find(|before| before["name"] == port["name"]);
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
pub(super) fn drop_unneeded(spec: &mut Value, old: &Value) {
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
