//! The claims of Services, and the planner's updates replayed against a model of the kernel's sets.

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_kube_types::Key;
use serde_json::{Value, json};

use super::{Claim, Frontend, Planner, Update, claims_of, ignored_fields};
use crate::{Node, TCP, decode};

/// Applies an update as the kernel does, which refuses a missing or a conflicting element.
fn replay(sets: &mut BTreeMap<(String, Vec<u8>), Vec<u8>>, update: Update) {
    for element in update.removed {
        assert_eq!(sets.remove(&(element.set.into(), element.key)), Some(element.data));
    }
    for element in update.added {
        assert_eq!(sets.insert((element.set.into(), element.key), element.data), None);
    }
}

/// Returns the claims of a Service whose features and endpoints are chosen by the bits of `seed`.
fn service(number: u32, seed: u64) -> Vec<Claim> {
    let pick = |bit: u32, on: &'static str| if seed >> bit & 1 == 1 { on } else { "" };
    let service = json!({"metadata": {"creationTimestamp": format!("2026-01-01T00:00:{:02}Z", number % 60)}, "spec": {
        "clusterIPs": [format!("10.43.{}.{}", number / 256, number % 256)], "externalIPs": [pick(0, "192.0.2.7")],
        "ports": [{"port": 80, "nodePort": 30_000 + number}], "sessionAffinity": pick(1, "ClientIP"),
        "internalTrafficPolicy": pick(2, "Local"), "externalTrafficPolicy": pick(3, "Local")}});
    let endpoints = (4..8).filter(|bit| seed >> bit & 1 == 1);
    let endpoints = endpoints.map(
        |bit| json!({"addresses": [format!("10.42.0.{bit}")], "nodeName": pick(bit + 4, "far")}),
    );
    let slice = json!({"ports": [{"port": 8080}], "endpoints": Vec::from_iter(endpoints)});
    claims_of(&decode(&service), &[Arc::new(decode(&slice))], &Node::default(), None)
}

fn key(number: u32) -> Key {
    Key::new("default", &number.to_string())
}

#[test]
fn updates_add_up_to_the_whole_plan() {
    let (mut planner, mut sets, mut state) = (Planner::default(), BTreeMap::new(), 1_u64);
    for step in 0..2000 {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let (number, seed) = ((state >> 60) as u32 % 5, state >> 32);
        planner.set(key(number), if seed % 7 == 0 { Vec::new() } else { service(number, seed) });
        if step % 3 == 0 {
            replay(&mut sets, planner.take_update());
        }
        if step % 60 == 0 {
            let (layout, mut whole) = (planner.layout(&Node::default(), &[]), BTreeMap::new());
            replay(&mut whole, planner.take_everything());
            assert_eq!(sets, whole, "step {step}");
            assert_eq!(layout, planner.layout(&Node::default(), &[]), "step {step}");
            assert!(sets.keys().all(|(set, _)| layout.sets.contains_key(set)), "step {step}");
        }
    }
}

#[test]
fn a_change_does_not_depend_on_the_number_of_services() {
    let [few, many] = [100, 10_000].map(|count| {
        let mut planner = Planner::default();
        (0..count).for_each(|number| planner.set(key(number), service(number, 0x30)));
        planner.take_update();
        planner.set(key(7), service(7, 0x70));
        (planner.take_update(), planner.layout(&Node::default(), &[]))
    });
    assert_eq!(few, many);
    assert_eq!((few.0.removed.len(), few.0.added.len()), (0, 3));
}

#[test]
fn the_older_service_keeps_a_contested_address() {
    let frontend = Frontend { address: [192, 0, 2, 7].into(), protocol: TCP, port: 80 };
    let mut planner = Planner::default();
    planner.set(key(9), service(9, 0x11));
    planner.set(key(10), service(10, 0x21));
    assert!(planner.leads_to(frontend, ([10, 42, 0, 4], 8080).into()));
    planner.set(key(9), Vec::new());
    assert!(planner.leads_to(frontend, ([10, 42, 0, 5], 8080).into()));
}

/// Returns the last bytes of the endpoints behind the cluster IP, on the node `a` in the zone `east`.
fn targets(mut spec: Value, slice: &Value) -> Option<Vec<u8>> {
    spec["clusterIP"] = "10.43.0.7".into();
    let node = Node { name: "a".into(), ..Node::default() };
    let service = decode(&json!({"spec": spec}));
    let claims = claims_of(&service, &[Arc::new(decode(slice))], &node, Some("east"));
    let last_byte = |address| *isopod_netfilter::octets(address).last().unwrap();
    Some(claims.first()?.route.endpoints.iter().map(|it| last_byte(it.ip())).collect())
}

#[test]
fn hints_count_only_if_all_ready_endpoints_have_them() {
    // Each endpoint is `NODE/ZONE`, and `!` marks one that is terminating.
    for (hints, policy, expected) in [
        ("a/east b/east c/west", "Cluster", &[1][..]),
        ("b/east c/east d/west", "Cluster", &[1, 2]),
        ("a/east /east /west", "Cluster", &[1, 2]),
        ("/east /west /", "Cluster", &[1, 2, 3]),
        ("b/west c/north", "Cluster", &[1, 2]),
        ("/east /west /!", "Cluster", &[1]),
        ("a/east! b/west", "Cluster", &[2]),
        ("a/east! b/west!", "Cluster", &[1, 2]),
        ("a/west b/east", "Local", &[1]),
        ("/east /east", "Local", &[]),
    ] {
        let endpoints = (1..).zip(hints.split(' ')).map(|(number, text)| {
            let is_terminating = text.ends_with('!');
            let (node, zone) = text.trim_end_matches('!').split_once('/').unwrap();
            let names = |name: &str| (!name.is_empty()).then(|| json!([{"name": name}]));
            json!({"addresses": [format!("10.42.0.{number}")], "nodeName": node,
                "conditions": {"ready": !is_terminating, "terminating": is_terminating},
                "hints": {"forNodes": names(node), "forZones": names(zone)}})
        });
        let slice = json!({"ports": [{"port": 8080}], "endpoints": Vec::from_iter(endpoints)});
        let spec = json!({"ports": [{"port": 80}], "internalTrafficPolicy": policy});
        assert_eq!(targets(spec, &slice).unwrap(), expected, "{hints} {policy}");
    }
}

#[test]
fn a_slice_must_have_addresses_and_the_protocol_of_the_port() {
    for (protocol, slice_protocol, address_type, expected) in [
        ("UDP", "UDP", "IPv4", Some(vec![1])),
        ("UDP", "TCP", "IPv4", Some(vec![])),
        ("TCP", "TCP", "FQDN", Some(vec![])),
        ("QUIC", "QUIC", "IPv4", None),
    ] {
        let slice = json!({"addressType": address_type, "endpoints": [{"addresses": ["127.0.0.1"]}],
            "ports": [{"port": 8080, "protocol": slice_protocol}]});
        let spec = json!({"ports": [{"port": 80, "protocol": protocol}]});
        assert_eq!(targets(spec, &slice), expected, "{protocol} {slice_protocol} {address_type}");
    }
}

#[test]
fn values_without_effect_are_named() {
    for (spec, expected) in [
        (json!({"clusterIPs": ["None"], "loadBalancerSourceRanges": [" 10.0.0.0/8 "]}), ""),
        (json!({"externalIPs": ["010.0.0.1", "::1"]}), r#"spec.externalIPs "010.0.0.1""#),
        (json!({"loadBalancerSourceRanges": ["10/8"]}), r#"spec.loadBalancerSourceRanges "10/8""#),
        (json!({"ports": [{"protocol": "QUIC"}]}), r#"spec.ports[0].protocol "QUIC""#),
        (json!({"sessionAffinity": "Cookie"}), r#"spec.sessionAffinity "Cookie""#),
        (json!({"later": 1, "ports": [{"later": 1}]}), "spec.later, spec.ports[0].later"),
    ] {
        assert_eq!(ignored_fields(&decode(&json!({"spec": spec}))).join(", "), expected);
    }
}
