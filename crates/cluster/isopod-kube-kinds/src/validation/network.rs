//! Services, Ingresses and NetworkPolicies.

use std::collections::HashSet;
use std::net::IpAddr;

use super::container::{PROTOCOLS, port_or_name};
use super::cursor::Cursor;
use crate::names;

fn ip(text: &str) -> Vec<String> {
    let message = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
    text.parse::<IpAddr>().err().map(|_| message.to_owned()).into_iter().collect()
}

fn cidr(text: &str) -> Vec<String> {
    let is_valid = text.split_once('/').is_some_and(|(address, bits)| {
        match (address.parse(), bits.parse::<u8>()) {
            (Ok(IpAddr::V4(_)), Ok(bits)) => bits <= 32,
            (Ok(IpAddr::V6(_)), Ok(bits)) => bits <= 128,
            _ => false,
        }
    });
    let message = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";
    (!is_valid).then(|| message.to_owned()).into_iter().collect()
}

pub(super) fn service(spec: &Cursor<'_>) {
    let (kind, is_headless) = (spec.get("type").text(), spec.get("clusterIP").text() == "None");
    if kind == "ExternalName" {
        let name = spec.get("externalName");
        if name.clone().required().is_some() {
            let messages = names::dns_subdomain(name.text().trim_end_matches('.'));
            messages.iter().for_each(|message| name.invalid(message));
        }
    } else if !is_headless {
        spec.require_all(&["ports"]);
    } else if kind != "ClusterIP" {
        let detail = format!("may not be set to 'None' for {kind} services");
        spec.report([spec.path.child("clusterIPs").at(0).invalid("None", detail)]);
    }
    let ports: Vec<Cursor<'_>> = spec.get("ports").items().collect();
    let mut seen = HashSet::new();
    for port in &ports {
        if ports.len() > 1 {
            port.require_all(&["name"]);
        }
        port.get("name").name(names::dns_label);
        port.get("name").unique(&mut seen);
        port.get("port").port();
        port.get("protocol").one_of(PROTOCOLS);
        port_or_name(&port.get("targetPort"));
    }
    spec.get("selector").labels();
    spec.get("sessionAffinity").one_of("ClientIP None");
    spec.get("externalIPs").items().for_each(|address| address.name(ip));
    spec.get("type").one_of("ClusterIP ExternalName LoadBalancer NodePort");
    let mut numbers = HashSet::new();
    for port in &ports {
        if let Some(node_port) = port.find("nodePort").filter(|_| kind == "ClusterIP") {
            node_port.forbidden("may not be used when `type` is 'ClusterIP'");
        }
        if !numbers.insert((port.get("port").int(), port.get("protocol").text())) {
            port.report([port.path.duplicate(port.value.clone())]);
        }
    }
    spec.get("externalTrafficPolicy").one_of("Cluster Local");
    spec.get("internalTrafficPolicy").one_of("Cluster Local");
}

pub(super) fn ingress(spec: &Cursor<'_>) {
    if !spec.get("rules").is_set() && !spec.get("defaultBackend").is_set() {
        spec.report([spec.path.invalid(
            serde_json::Value::Null,
            "either `defaultBackend` or `rules` must be specified",
        )]);
    }
    spec.find("defaultBackend").inspect(backend);
    for rule in spec.get("rules").items() {
        let host = rule.get("host");
        if host.text().parse::<IpAddr>().is_ok() {
            host.invalid("must be a DNS name, not an IP address");
        }
        host.name(|host| names::dns_subdomain(host.strip_prefix("*.").unwrap_or(host)));
        rule.find("http").inspect(|http| http.require_all(&["paths"]));
        for route in rule.get("http.paths").items() {
            let (kind, path) = (route.get("pathType"), route.get("path"));
            if !kind.is_set() {
                kind.missing("pathType must be specified");
                continue;
            }
            kind.one_of("Exact ImplementationSpecific Prefix");
            if (path.is_set() || kind.text() != "ImplementationSpecific")
                && !path.text().starts_with('/')
            {
                path.invalid("must be an absolute path");
            }
            backend(&route.get("backend"));
        }
    }
    spec.get("ingressClassName").name(names::dns_subdomain);
}

fn backend(backend: &Cursor<'_>) {
    let fail = |detail: &str| backend.report([backend.path.invalid("", detail)]);
    match backend.set_fields(&[])[..] {
        [] => fail("resource or service backend is required"),
        ["resource"] => backend.get("resource").require_all(&["kind", "name"]),
        ["service"] => {
            backend.get("service.name").required_name(names::dns_1035_label);
            let port = backend.get("service.port");
            match port.set_fields(&[])[..] {
                [] => backend.missing("port name or number is required"),
                [field] => port_or_name(&port.get(field)),
                _ => fail("cannot set both port name & port number"),
            }
        }
        _ => fail("cannot set both resource and service backends"),
    }
}

pub(super) fn network_policy(spec: &Cursor<'_>) {
    spec.get("podSelector").selector();
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for rule in spec.get(direction).items() {
            for port in rule.get("ports").items() {
                port.get("protocol").one_of("TCP UDP SCTP");
                port.find("port").inspect(port_or_name);
                if let Some(end) =
                    port.find("endPort").filter(|end| end.int() < port.get("port").int())
                {
                    end.report([end.path.invalid(
                        port.get("port").int(),
                        "must be greater than or equal to `port`",
                    )]);
                }
            }
            for peer in rule.get(peers).items() {
                peer.get("podSelector").selector();
                peer.get("namespaceSelector").selector();
                peer.find("ipBlock").inspect(|block| block.get("cidr").required_name(cidr));
                peer.get("ipBlock.except").items().for_each(|range| range.name(cidr));
                match peer.set_fields(&[])[..] {
                    [] => peer.missing("must specify a peer"),
                    ["ipBlock", _, ..] => {
                        peer.forbidden("may not specify both ipBlock and another peer")
                    }
                    _ => {}
                }
            }
        }
    }
    spec.get("policyTypes").items().for_each(|kind| kind.one_of("Ingress Egress"));
}
