//! Ingresses and NetworkPolicies.

use isopod_kube_schema::FieldPath;
use serde_json::Value;

use super::addresses::{self, cidr};
use super::container::port_or_name;
use super::cursor::Cursor;
use crate::names;

fn host_pattern(host: &str) -> Vec<String> {
    const WILDCARD: &str = r"a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is '\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
    let messages = names::dns_subdomain(host.strip_prefix("*.").unwrap_or(host));
    if host.contains('*') && !messages.is_empty() { vec![WILDCARD.to_owned()] } else { messages }
}

pub(super) fn ingress(ingress: &Cursor<'_>, old: Option<&Value>) {
    const CLASS: &str = "kubernetes.io/ingress.class";
    let spec = ingress.get("spec");
    let annotation = ingress.get("metadata.annotations").entry(CLASS);
    let differs = |class: Cursor<'_>| annotation.is_set() && class.text() != annotation.text();
    if old.is_none() && spec.find("ingressClassName").is_some_and(differs) {
        annotation
            .moved(FieldPath::new("annotations").child(CLASS))
            .invalid("must match `ingressClassName` when both are specified");
    }
    if !spec.get("rules").is_set() && !spec.get("defaultBackend").is_set() {
        spec.invalid_as(Value::Null, "either `defaultBackend` or `rules` must be specified");
    }
    for tls in spec.get("tls").items() {
        tls.get("hosts").items().for_each(|host| host.check(host_pattern));
        tls.get("secretName").name(names::dns_subdomain);
    }
    spec.find("defaultBackend").inspect(backend);
    for rule in spec.get("rules").items() {
        let host = rule.get("host");
        if addresses::parse(host.text()).is_some() {
            host.invalid("must be a DNS name, not an IP address");
        }
        host.name(host_pattern);
        rule.find("http").inspect(|http| http.require_all(&["paths"]));
        for route in rule.get("http.paths").items() {
            let kind = route.get("pathType");
            let path = route.get("path");
            if kind.value.is_null() {
                kind.missing("pathType must be specified");
                continue;
            }
            kind.required_one_of("Exact ImplementationSpecific Prefix");
            // The path of an unknown type has no rules.
            let is_portable = ["Exact", "Prefix"].contains(&kind.text());
            let is_specific = kind.text() == "ImplementationSpecific" && path.is_set();
            if (is_portable || is_specific) && !path.text().starts_with('/') {
                path.invalid("must be an absolute path");
            }
            if is_portable {
                for part in ["//", "/./", "/../", "%2f", "%2F"]
                    .iter()
                    .filter(|part| path.text().contains(**part))
                {
                    path.invalid(&format!("must not contain '{part}'"));
                }
                for end in ["/..", "/."].iter().filter(|end| path.text().ends_with(**end)) {
                    path.invalid(&format!("cannot end with '{end}'"));
                }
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

pub(super) fn ingress_class(spec: &Cursor<'_>, old: Option<&Value>) {
    if let Some(controller) = spec.get("controller").required() {
        controller.no_longer_than(250);
        controller.domain_prefixed_path();
    }
    if let Some(parameters) = spec.find("parameters") {
        parameters.require_all(&["kind", "name"]);
        parameters.get("scope").one_of("Cluster Namespace");
        parameters.get("apiGroup").name(names::dns_subdomain);
        if parameters.get("scope").text() == "Cluster" && parameters.get("namespace").is_set() {
            parameters.get("namespace").forbidden("`parameters.scope` is set to 'Cluster'");
        }
        if parameters.get("scope").text() == "Namespace" {
            parameters.get("namespace").need("`parameters.scope` is set to 'Namespace'");
        }
    }
    old.inspect(|old| spec.immutable(&old["spec"], &["controller"]));
}

pub(super) fn network_policy(spec: &Cursor<'_>) {
    spec.get("podSelector").selector();
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for rule in spec.get(direction).items() {
            rule.get("ports").items().for_each(|port| policy_port(&port));
            rule.get(peers).items().for_each(|peer| policy_peer(&peer));
        }
    }
    let types = spec.get("policyTypes");
    if types.items().count() > 2 {
        return types.invalid("may not specify more than two policyTypes");
    }
    types.items().for_each(|kind| kind.required_one_of("Ingress Egress"));
}

fn policy_port(port: &Cursor<'_>) {
    port.get("protocol").required_one_of("TCP UDP SCTP");
    port.find("port").inspect(port_or_name);
    let Some(end) = port.find("endPort") else { return };
    match &port.value["port"] {
        Value::Null => end.invalid("may not be specified when `port` is not specified"),
        Value::String(_) => end.invalid("may not be specified when `port` is non-numeric"),
        start if Some(end.int()) < start.as_i64() => {
            end.invalid_as(start.clone(), "must be greater than or equal to `port`")
        }
        _ => end.port(),
    }
}

fn policy_peer(peer: &Cursor<'_>) {
    peer.get("podSelector").selector();
    peer.get("namespaceSelector").selector();
    peer.find("ipBlock").inspect(|block| block.get("cidr").required_name(cidr));
    for range in peer.get("ipBlock.except").items() {
        range.check(cidr);
        if addresses::is_strict_subset(range.text(), peer.get("ipBlock.cidr").text()) == Some(false)
        {
            range.invalid("must be a strict subset of `cidr`");
        }
    }
    match peer.set_fields(&[]).len() {
        0 => peer.missing("must specify a peer"),
        2.. if peer.get("ipBlock").is_set() => {
            peer.forbidden("may not specify both ipBlock and another peer")
        }
        _ => {}
    }
}
