//! Ingresses and NetworkPolicies.

use isopod_kube_schema::FieldPath;
use serde_json::Value;

use super::addresses::{self, cidr};
use super::container::port_or_name;
use super::cursor::Cursor;
use crate::names;

/// The lists of rules in a NetworkPolicy, each with the field that holds a rule's peers.
const DIRECTIONS: [(&str, &str); 2] = [("ingress", "from"), ("egress", "to")];

fn host_pattern(host: &str) -> Vec<String> {
    const WILDCARD: &str = r"a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is '\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
    let messages = names::dns_subdomain(host.strip_prefix("*.").unwrap_or(host));
    if host.contains('*') && !messages.is_empty() { vec![WILDCARD.to_owned()] } else { messages }
}

pub(super) fn ingress(ingress: &Cursor<'_>, old: Option<&Value>) {
    if old.is_none() {
        class_annotation(ingress);
    }

    let spec = ingress.get("spec");
    if !spec.get("rules").is_set() && !spec.get("defaultBackend").is_set() {
        spec.invalid_as(Value::Null, "either `defaultBackend` or `rules` must be specified");
    }
    for tls in spec.get("tls").items() {
        tls.get("hosts").items().for_each(|host| host.check(host_pattern));
        tls.get("secretName").name(names::dns_subdomain);
    }
    spec.find("defaultBackend").inspect(backend);
    spec.get("rules").items().for_each(|rule| ingress_rule(&rule));
    spec.get("ingressClassName").name(names::dns_subdomain);
}

/// Checks that the deprecated class annotation agrees with `ingressClassName`, if both are set.
fn class_annotation(ingress: &Cursor<'_>) {
    const CLASS: &str = "kubernetes.io/ingress.class";
    let Some(class) = ingress.find("spec.ingressClassName") else { return };
    let annotation = ingress.get("metadata.annotations").entry(CLASS);
    if annotation.is_set() && annotation.text() != class.text() {
        annotation
            .moved(FieldPath::new("annotations").child(CLASS))
            .invalid("must match `ingressClassName` when both are specified");
    }
}

fn ingress_rule(rule: &Cursor<'_>) {
    let host = rule.get("host");
    if addresses::parse(host.text()).is_some() {
        host.invalid("must be a DNS name, not an IP address");
    }
    host.name(host_pattern);

    rule.find("http").inspect(|http| http.require_all(&["paths"]));
    rule.get("http.paths").items().for_each(|route| http_route(&route));
}

fn http_route(route: &Cursor<'_>) {
    let kind = route.get("pathType");
    if kind.value.is_null() {
        return kind.missing("pathType must be specified");
    }
    kind.required_one_of("Exact ImplementationSpecific Prefix");

    // The path of an unknown type has no rules.
    let path = route.get("path");
    let is_portable = ["Exact", "Prefix"].contains(&kind.text());
    let must_be_absolute =
        is_portable || (kind.text() == "ImplementationSpecific" && path.is_set());
    if must_be_absolute && !path.text().starts_with('/') {
        path.invalid("must be an absolute path");
    }
    if is_portable {
        normalized_path(&path);
    }
    backend(&route.get("backend"));
}

/// Refuses empty segments, dot segments and encoded slashes.
fn normalized_path(path: &Cursor<'_>) {
    for part in ["//", "/./", "/../", "%2f", "%2F"] {
        if path.text().contains(part) {
            path.invalid(&format!("must not contain '{part}'"));
        }
    }
    for end in ["/..", "/."] {
        if path.text().ends_with(end) {
            path.invalid(&format!("cannot end with '{end}'"));
        }
    }
}

fn backend(backend: &Cursor<'_>) {
    let fail = |detail: &str| backend.report([backend.path.invalid("", detail)]);
    match backend.set_fields(&[])[..] {
        [] => fail("resource or service backend is required"),
        ["resource"] => backend.get("resource").require_all(&["kind", "name"]),
        ["service"] => {
            backend.get("service.name").required_name(names::dns_label);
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

pub(super) fn network_policy(spec: &Cursor<'_>, old: Option<&Value>) {
    let old = spec.with_value(old.map_or(&Value::Null, |old| &old["spec"]));
    let stored = ranges(&old);

    spec.get("podSelector").selector();
    for (direction, peers) in DIRECTIONS {
        for rule in spec.get(direction).items() {
            rule.get("ports").items().for_each(|port| policy_port(&port));
            rule.get(peers).items().for_each(|peer| policy_peer(&peer, &stored));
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
    port.present("port").inspect(port_or_name);
    let Some(end) = port.find("endPort") else { return };
    match &port.value["port"] {
        Value::Null => end.invalid("may not be specified when `port` is not specified"),
        Value::String(_) => end.invalid("may not be specified when `port` is non-numeric"),
        start if start.as_i64().is_some_and(|first| end.int() < first) => {
            end.invalid("must be greater than or equal to `port`");
            end.port();
        }
        _ => end.port(),
    }
}

fn policy_peer(peer: &Cursor<'_>, stored: &[&str]) {
    peer.get("podSelector").selector();
    peer.get("namespaceSelector").selector();
    peer.find("ipBlock").inspect(|block| ip_block(block, stored));
    match peer.set_fields(&[]).len() {
        0 => peer.missing("must specify a peer"),
        2.. if peer.get("ipBlock").is_set() => {
            peer.forbidden("may not specify both ipBlock and another peer")
        }
        _ => {}
    }
}

/// Checks an `ipBlock`. An update may keep the `stored` ranges, in any rule, even in an ambiguous
/// form such as `10.0.0.1/8`.
fn ip_block(block: &Cursor<'_>, stored: &[&str]) {
    let check_form = |range: &Cursor<'_>| {
        if !stored.contains(&range.text()) {
            range.check(cidr);
        }
    };
    let Some(outer) = block.get("cidr").required() else { return };
    check_form(&outer);
    if !addresses::is_cidr(outer.text()) {
        return;
    }

    for range in block.get("except").items() {
        check_form(&range);
        if addresses::is_strict_subset(range.text(), outer.text()) == Some(false) {
            range.invalid("must be a strict subset of `cidr`");
        }
    }
}

/// Returns every range that a NetworkPolicy's spec names.
fn ranges<'a>(spec: &Cursor<'a>) -> Vec<&'a str> {
    let mut all = Vec::new();
    for (direction, peers) in DIRECTIONS {
        for peer in spec.get(direction).items().flat_map(|rule| rule.get(peers).items()) {
            all.extend(peer.get("ipBlock.cidr").value.as_str());
            all.extend(peer.get("ipBlock.except").items().map(|range| range.text()));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use crate::Resource;

    /// A real server cannot be given such an object, so no differential case shows this.
    #[test]
    fn an_update_may_move_an_ambiguous_address_but_not_add_one() {
        for (api_version, kind, subresource, template, [valid, kept, added]) in [
            (
                "networking.k8s.io/v1",
                "NetworkPolicy",
                "",
                "spec: {egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [LIST]}}]}]}",
                ["9.0.0.0/8", "10.0.0.1/8", "11.0.0.1/8"],
            ),
            (
                "v1",
                "Service",
                "",
                "spec: {type: LoadBalancer, ports: [{port: 1}], loadBalancerSourceRanges: [LIST]}",
                ["9.0.0.0/8", "' 10.0.0.1/8'", "11.0.0.1/8"],
            ),
            (
                "v1",
                "Service",
                "",
                "spec: {ports: [{port: 1}], externalIPs: [LIST]}",
                ["192.0.2.1", "192.0.2.02", "192.0.2.03"],
            ),
            (
                "networking.k8s.io/v1",
                "Ingress",
                "status",
                "status: {loadBalancer: {ingress: [LIST]}}",
                ["{ip: 192.0.2.1}", "{ip: 192.0.2.02}", "{ip: 192.0.2.03}"],
            ),
        ] {
            let resource = Resource::of_kind(api_version, kind).expect("built in");
            let object = |list: &str| {
                let content = template.replace("LIST", list);
                let yaml = format!("{{metadata: {{name: a, namespace: b}}, {content}}}");
                let mut object: Value = isopod_yaml::from_str(&yaml).expect("valid YAML");
                resource.renormalize(&mut object);
                resource.set_defaults(&mut object);
                object
            };
            let stored = object(kept);
            let prepend = |first: &str| {
                resource.validate(subresource, &object(&format!("{first}, {kept}")), Some(&stored))
            };

            assert_eq!(prepend(valid), [], "{template}");
            assert_eq!(prepend(added).len(), 1, "{template}");
        }
    }
}
