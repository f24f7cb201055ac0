//! The meaning of policies, asked through the Ingress controller's reach.

use std::sync::Arc;

use isopod_kube_types::Key;
use serde_json::{Value, json};

use super::{NamespaceView, PodView, Policy, ProxyPlacement, ProxyReach, Snapshot, Verdict, plan};
use crate::Node;

/// Returns a cluster with one policy, and the pod `web` on this node.
fn cluster(namespace: &str, spec: Value) -> Snapshot {
    let policy = json!({"metadata": {"namespace": namespace, "name": "p"}, "spec": spec});
    // The quantity fits no type, and must not hide the pod from policies.
    let container = json!({"ports": [{"name": "http", "containerPort": 8080}],
        "resources": {"limits": {"cpu": "1e40"}}});
    let pod = json!({"metadata": {"namespace": "shop", "labels": {"app": "web"}},
        "spec": {"containers": [container]}, "status": {"podIPs": [{"ip": "10.42.1.7"}]}});
    let namespaces = ["shop", "kube-system"]
        .map(|name| json!({"metadata": {"name": name, "labels": {"name": name}}}));
    Snapshot {
        policies: vec![Arc::new(Policy::decode(&policy))],
        pods: vec![Arc::new(PodView::decode(&pod))],
        namespaces: namespaces.iter().map(NamespaceView::decode).map(Arc::new).collect(),
        node: Node { pod_cidrs: vec!["10.42.0.0/24".parse().unwrap()], ..Node::default() },
        ..Snapshot::default()
    }
}

/// Returns the verdict on port 8080 of the pod `web` under one policy.
fn verdict(namespace: &str, spec: Value) -> Verdict {
    ProxyReach::new(&cluster(namespace, spec)).verdict(([10, 42, 1, 7], 8080).into())
}

fn warnings(spec: Value) -> Vec<String> {
    let policy = Policy::decode(&json!({"spec": spec}));
    policy.warnings().iter().map(|it| format!("{}: {}", it.reason, it.message)).collect()
}

#[test]
fn a_backend_admits_the_controller_as_traefiks_pod() {
    let system = json!({"matchLabels": {"name": "kube-system"}});
    let traefik = json!({"matchLabels": {"app.kubernetes.io/name": "traefik"}});
    for (rules, is_allowed) in [
        (json!([]), false),
        (json!([{}]), true),
        (json!([{"from": [{"podSelector": {}}]}]), false),
        (json!([{"from": [{"podSelector": traefik}]}]), false),
        (json!([{"from": [{"namespaceSelector": system}]}]), true),
        (json!([{"from": [{"namespaceSelector": {}, "podSelector": traefik}]}]), true),
        (json!([{"from": [{"namespaceSelector": system, "podSelector": system}]}]), false),
        (json!([{"ports": [{"port": "http"}]}]), true),
        (json!([{"ports": [{"port": 8080, "protocol": ""}]}]), true),
        (json!([{"ports": [{"port": 80}, {"port": 8080, "protocol": "UDP"}]}]), false),
        (json!([{"from": [{"ipBlock": {"cidr": "10.42.0.0/16"}}]}]), true),
        (json!([{"from": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]}}]}]), false),
    ] {
        let spec = json!({"podSelector": {}, "policyTypes": ["Ingress"], "ingress": rules});
        let expected =
            if is_allowed { Verdict::Allowed } else { Verdict::Denied(Key::new("shop", "p")) };
        assert_eq!(verdict("shop", spec), expected, "{rules}");
    }
}

#[test]
fn only_egress_policies_of_kube_system_bind_the_controller() {
    let egress = |rules| json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": rules});
    let to_shop = json!([{"to": [{"namespaceSelector": {"matchLabels": {"name": "shop"}}}]}]);
    assert_eq!(verdict("shop", egress(json!([]))), Verdict::Allowed);
    assert_eq!(verdict("kube-system", egress(to_shop)), Verdict::Allowed);
    assert_eq!(
        verdict("kube-system", egress(json!([]))),
        Verdict::Denied(Key::new("kube-system", "p"))
    );
}

#[test]
fn a_part_that_is_not_understood_allows_nothing() {
    let rule = |rule: Value| json!({"policyTypes": ["Ingress"], "ingress": [rule]});
    let port = |port: Value| rule(json!({"ports": [port]}));
    let peer = |peer: Value| rule(json!({"from": [peer]}));
    let odd = json!({"matchExpressions": [{"key": "app", "operator": "Like", "values": ["w*"]}]});
    let everyone = json!({"cidr": "0.0.0.0/0"});

    for (spec, place) in [
        (rule(json!({"except": []})), "spec.ingress[0].except"),
        (rule(json!({"from": "nobody"})), "spec.ingress[0].from"),
        (port(json!({"protocol": "ICMP"})), "ports[0].protocol"),
        (port(json!({"port": 0})), "ports[0].port"),
        (port(json!({"port": 73_616})), "ports[0].port"),
        (port(json!({"endPort": 9000})), "ports[0].endPort"),
        (port(json!({"port": 8080, "endPort": 80})), "ports[0].endPort"),
        (port(json!({"port": "http", "endPort": 9000})), "ports[0].endPort"),
        (port(json!({"port": 8080, "methods": ["GET"]})), "ports[0].methods"),
        (peer(json!({})), "from[0]"),
        (peer(json!({"namespaceSelector": {}, "serviceAccount": "a"})), "from[0].serviceAccount"),
        (peer(json!({"namespaceSelector": {"matchNames": ["a"]}})), "namespaceSelector.matchNames"),
        (peer(json!({"namespaceSelector": {}, "podSelector": odd})), "matchExpressions[0]"),
        (peer(json!({"ipBlock": everyone, "podSelector": {}})), "from[0]"),
        (peer(json!({"ipBlock": {"cidr": "0.0.0.0/0", "except": ["010.0.0.0/8"]}})), "except[0]"),
        (json!({"podSelector": odd, "policyTypes": ["Ingress"], "ingress": [{}]}), "podSelector"),
        (json!({"policyTypes": ["Inbound"], "ingress": [{}]}), "spec.policyTypes"),
        (json!({"policyTypes": ["Ingress"], "ingress": [{}], "action": "Deny"}), "spec.action"),
    ] {
        assert_eq!(verdict("shop", spec.clone()), Verdict::Denied(Key::new("shop", "p")), "{spec}");
        let warning = warnings(spec.clone()).remove(0);
        assert!(warning.starts_with("NotUnderstood") && warning.contains(place), "{warning}");

        // The table has no more rules than one that only isolates the pod.
        let rules = |spec| {
            plan(&cluster("shop", spec), &ProxyPlacement::default()).layout.chains["to-pods"]
                .rules
                .len()
        };
        assert_eq!(rules(spec.clone()), rules(json!({"policyTypes": ["Ingress"]})), "{spec}");
    }
}

#[test]
fn the_parts_that_are_understood_still_allow() {
    let ports = json!([{"protocol": "ICMP"}, {"port": 8000, "endPort": 8080}]);
    let rules = json!([{"later": 1}, {"from": [{}, {"namespaceSelector": {}}], "ports": ports}]);
    let spec = json!({"policyTypes": ["Ingress"], "ingress": rules});
    assert_eq!(verdict("shop", spec.clone()), Verdict::Allowed);
    assert_eq!(warnings(spec).len(), 3);
}

#[test]
fn policy_types_have_the_default_of_the_api_and_switch_rules_off() {
    assert_eq!(verdict("shop", json!({})), Verdict::Denied(Key::new("shop", "p")));
    assert_eq!(warnings(json!({"egress": [{}]})), [""; 0]);
    assert_eq!(
        warnings(json!({"policyTypes": ["Ingress"], "egress": [{}]})),
        ["IgnoredFields: spec.egress has no effect, since spec.policyTypes lacks Egress"]
    );
}

#[test]
fn only_an_annotation_keeps_pods_from_their_node() {
    for (value, is_isolated) in
        [(json!("true"), true), (json!("false"), false), (json!(null), false)]
    {
        let annotations =
            value.as_str().map_or(json!({}), |it| json!({"isopod.io/isolate-node": it}));
        let policy = json!({"metadata": {"namespace": "shop", "name": "p", "annotations": annotations},
            "spec": {"podSelector": {}, "policyTypes": ["Egress"]}});
        let policies = vec![Arc::new(Policy::decode(&policy))];
        let snapshot = Snapshot { policies, ..cluster("shop", json!({})) };

        let elements = plan(&snapshot, &ProxyPlacement::default()).elements;
        assert_eq!(format!("{elements:?}").contains("node-isolated"), is_isolated, "{value}");
    }
}
