//! The addresses in the subnets of overlay networks.

use isopod_kube_workload::network_label;
use isopod_swarm_model::json::read_object;
use isopod_swarm_model::leases::{self, Holder, Request, Table};
use isopod_swarm_model::{Record, attachment, labels, network, subnets};
use serde_json::{Value, json};

use crate::assignments::overlay;

const CLUSTER: [&str; 2] = ["10.42.0.0/16", "10.43.0.0/16"];

fn leasing(ranges: &Value) -> Record {
    let mut network = overlay("n", json!({"Attachable": true, "IPAM": {"Config": ranges}}));
    assert_eq!(subnets::enable(&mut network, &[], &CLUSTER), Ok(None));
    network
}

/// Parses `NAME` or `NAME=ADDRESS`.
fn request(word: &str) -> Request {
    let (name, fixed) = word.split_once('=').unwrap_or((word, ""));
    let holder = Holder::task(name);
    Request { holder, network: "id-n".to_owned(), fixed: fixed.parse().ok(), target: None }
}

/// Renews a table with each step's requests, and checks their addresses. A dash is a refusal.
fn check(ranges: &Value, steps: &[(&str, &str)]) {
    let networks = [leasing(ranges)];
    let mut table = Table::default();
    for (words, expected) in steps {
        let requests = Vec::from_iter(words.split(' ').map(request));
        table = Table::parse(&json!(table.renew(&networks, &requests)).to_string())
            .expect("a valid table");

        let addresses = requests.iter().map(|it| table.address("id-n", &it.holder));
        let addresses = Vec::from_iter(addresses.map(|it| it.unwrap_or("-".to_owned())));
        assert_eq!(addresses.join(" "), *expected, "{words}");
        assert_eq!(table.renew(&networks, &requests), table, "it is settled after {words}");
    }
}

#[test]
fn leases_last_and_addresses_rotate() {
    let auxiliary = json!({"router": "10.7.0.3", "printer": "10.7.0.6"});
    check(
        &json!([{"Subnet": "10.7.0.0/29", "AuxiliaryAddresses": auxiliary}]),
        &[
            ("b c", "10.7.0.2/29 10.7.0.4/29"),
            ("a c", "10.7.0.5/29 10.7.0.4/29"),
            ("a c d e", "10.7.0.5/29 10.7.0.4/29 10.7.0.2/29 -"),
            ("a d e", "10.7.0.5/29 10.7.0.2/29 10.7.0.4/29"),
        ],
    );
}

#[test]
fn a_fixed_address_waits_for_its_last_holder() {
    check(
        &json!([{"Subnet": "10.7.0.0/24", "IPRange": "10.7.0.128/25", "Gateway": "10.7.0.129"}]),
        &[
            ("a z=10.7.0.128", "10.7.0.130/24 10.7.0.128/24"),
            ("b=10.7.0.128 z=10.7.0.128", "- 10.7.0.128/24"),
            ("b=10.7.0.128 z=10.7.0.1", "10.7.0.128/24 10.7.0.1/24"),
            ("c=10.7.0.129 d=10.7.1.1", "- -"),
        ],
    );
}

#[test]
fn a_second_subnet_follows_the_first() {
    let ranges = json!([{"Subnet": "10.8.0.0/30"}, {"Subnet": "10.7.0.0/30"}]);
    check(&ranges, &[("a b c", "10.8.0.2/30 10.7.0.2/30 -")]);
}

#[test]
fn a_subnet_that_is_in_use_is_refused_or_reported() {
    let existing = [leasing(&json!([{"Subnet": "10.7.0.0/24"}]))];
    for (subnet, expected) in [
        ("10.7.0.0/16", "Pool overlaps with other one on this address space: network n has"),
        ("10.42.9.0/24", "has no effect: the subnet overlaps 10.42.0.0/16"),
        ("0.0.0.0/0", "has no effect"),
    ] {
        let mut network = overlay("m", json!({"IPAM": {"Config": [{"Subnet": subnet}]}}));
        let outcome = subnets::enable(&mut network, &existing, &CLUSTER);
        let text = outcome.map_or_else(|error| error.message, Option::unwrap_or_default);
        assert!(text.contains(expected), "{subnet}: {text}");
        assert!(network::warnings(&network)[0].contains("not from its subnet"));
    }
}

#[test]
fn a_fixed_address_must_be_one_that_the_network_leases() {
    let network = leasing(&json!([{"Subnet": "10.7.0.0/24"}]));
    let plain = overlay("p", json!({"Attachable": true}));
    for (network, address, is_accepted) in [
        (&network, "10.7.0.9", true),
        (&network, "10.7.0.1", false),
        (&network, "10.7.0.255", false),
        (&network, "10.8.0.9", false),
        (&plain, "10.42.0.9", false),
    ] {
        let mut settings = json!({"IPAMConfig": {"IPv4Address": address}});
        let outcome = attachment::mark_endpoint(&mut settings, network, "n", "node");
        assert_eq!(outcome.is_ok(), is_accepted, "{address}: {outcome:?}");
    }
}

#[test]
fn a_task_holds_its_address_from_its_gate_to_its_end() {
    let networks = [leasing(&json!([{"Subnet": "10.7.0.0/24"}]))];
    let metadata = json!({"labels": {labels::TASK: "t", network_label("n"): "true"}});
    for (gates, phase, expected) in [
        (json!([{"name": labels::GATE}]), "Pending", 0),
        (json!([]), "Pending", 1),
        (json!([]), "Running", 1),
        (json!([]), "Failed", 0),
    ] {
        let pod = json!({"metadata": metadata, "spec": {"schedulingGates": gates}, "status": {"phase": phase}});
        assert_eq!(leases::of_pods(vec![read_object(&pod)], &networks).len(), expected, "{pod}");
    }
}

#[test]
fn a_newer_table_is_not_replaced() {
    let refusal = Table::parse(r#"{"version": 2, "networks": []}"#).unwrap_err();
    assert!(refusal.message.contains("newer isopod"));
}
