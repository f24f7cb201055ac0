//! A service's objects, and the annotations that each of its pods gets.

use isopod_kube_schema::Object;
use isopod_kube_workload::network_label;
use isopod_swarm_model::slots::{self, Step};
use isopod_swarm_model::{
    Kind, Node, Record, Service, assignment, check_service, decode, file, labels, network, service,
    translate,
};
use serde_json::{Value, json};

use crate::{World, at};

pub(crate) fn overlay(name: &str, mut spec: Value) -> Record {
    spec["Name"] = name.into();
    spec["Driver"] = "overlay".into();
    let spec = decode(spec.to_string().as_bytes(), "NetworkSpec").expect("a valid spec");
    Record::new(Kind::Network, name, &format!("id-{name}"), spec, at(0))
}

fn world(task: &Value) -> World {
    let mut world = World::new(&json!({}), &json!({}));
    world.service.document["Spec"]["TaskTemplate"] =
        decode(task.to_string().as_bytes(), "TaskSpec").expect("a valid spec");
    world
}

/// Gives the world's one pod the service's spec and networks, and returns the planned metadata.
fn planned(world: &mut World, networks: &[Record]) -> Value {
    let metadata = &mut world.pods[0]["metadata"];
    metadata["annotations"][labels::TASK_SPEC] =
        world.service.spec()["TaskTemplate"].to_string().into();
    for network in networks {
        metadata["labels"][network_label(network.name())] = "true".into();
    }
    world.observe(|observed| {
        let mut plan = slots::plan(observed, 5, at(100));
        assignment::extend(&mut plan, observed, networks).expect("a valid spec");
        let [Step::PatchPod(_, patch)] = &plan.steps[..] else { panic!("{plan:?}") };
        patch["metadata"].clone()
    })
}

#[test]
fn a_pod_gets_its_assignment_as_its_gate_opens() {
    let target = |name: &str| json!({"Name": name});
    let mut world = world(&json!({
        "ContainerSpec": {
            "Image": "a", "Env": ["A=1", "B"], "Hosts": ["host-gateway host"],
            "Secrets": [{"SecretID": "s", "SecretName": "s", "File": target("key")}],
            "Configs": [{"ConfigID": "c", "ConfigName": "c", "File": target("/etc/app")}],
        },
        "Networks": [{"Target": "id-vault"}, {"Target": "id-front", "Aliases": ["www"]}],
    }));
    let config = json!({"Name": "c", "Data": "eA==", "Templating": {"Name": "golang"}});
    let config = file::create(Kind::Config, "c", config, at(0)).unwrap();
    let networks = [overlay("front", json!({})), overlay("vault", json!({"Internal": true}))];
    service::note_references(&mut world.service, &[config], &networks);
    world.gated("new");

    let metadata = planned(&mut world, &networks);
    let text = metadata["annotations"]["swarm.isopod.io/assignment"].text();
    let network = |name: &str, internal: bool, aliases: &[&str]| {
        json!({"id": format!("id-{name}"), "name": name, "internal": internal, "aliases": aliases,
            "domain": format!("{name}.swarm.isopod.internal")})
    };
    let expected = json!({
        "version": 1,
        "networks": [network("vault", true, &[]), network("front", false, &["www"])],
        "variables": ["A"], "unset": ["B"], "hosts": ["host-gateway host"],
        "dns_servers": [], "dns_searches": [], "dns_options": [], "service_labels": {},
        "files": [
            {"kind": "secret", "name": "key", "path": "/run/secrets/key", "is_template": false},
            {"kind": "config", "name": "/etc/app", "path": "/etc/app", "is_template": true},
        ],
    });
    assert_eq!(serde_json::from_str::<Value>(text).unwrap(), expected);
    assert!(Service(&world.service).describe(false)["Templates"].is_null());
}

#[test]
fn a_template_of_an_older_spec_is_still_expanded() {
    let file = json!({"ConfigID": "c", "ConfigName": "c", "File": {"Name": "/etc/app"}});
    let mut world = world(&json!({"ContainerSpec": {"Image": "a", "Configs": [file]}}));
    let config = json!({"Name": "c", "Data": "eA==", "Templating": {"Name": "golang"}});
    let configs = [file::create(Kind::Config, "c", config, at(0)).unwrap()];
    service::note_references(&mut world.service, &configs, &[]);

    let older = world.service.spec().clone();
    world.service.document["Spec"]["TaskTemplate"]["ContainerSpec"]["Configs"] = json!([]);
    service::note_references(&mut world.service, &configs, &[]);
    world.service.document["Spec"] = older;
    world.gated("new");

    let metadata = planned(&mut world, &[]);
    let text = metadata["annotations"]["swarm.isopod.io/assignment"].text();
    assert!(text.contains(r#""is_template":true"#), "{text}");
}

#[test]
fn a_started_task_gets_its_names() {
    let container = json!({"Image": "a", "Hostname": "Peer-{{.Task.Slot}}-{{.Node.Hostname}}"});
    let mut world = world(&json!({"ContainerSpec": container}));
    world.running("one", "2", "up")["status"]["containerStatuses"][0]["containerID"] =
        "isopod://0123456789abcdef".into();

    let metadata = planned(&mut world, &[overlay("ring", json!({}))]);
    assert_eq!(
        metadata["annotations"]["isopod.io/dns-names"],
        "web.2.one.ring.ring web.2.one.ring 0123456789ab.ring.ring 0123456789ab.ring \
         peer-2-up.ring.ring peer-2-up.ring"
    );
}

#[test]
fn only_earlier_tasks_of_an_internal_network_reach_cluster_dns() {
    let world = world(&json!({"ContainerSpec": {"Image": "a"}, "Networks": [{"Target": "vault"}]}));
    let networks = [overlay("vault", json!({"Internal": true}))];
    let mut objects = translate(Service(&world.service), &networks, &[], 0).unwrap();
    objects.retain(|object| object["spec"]["egress"].to_string().contains("kube-dns"));

    let [policy] = &objects[..] else { panic!("{objects:?}") };
    assert_eq!(
        policy["spec"]["podSelector"]["matchExpressions"],
        json!([{"key": "swarm.isopod.io/embedded-dns", "operator": "DoesNotExist"}])
    );
}

#[test]
fn an_encrypted_network_never_spans_nodes() {
    let mut world =
        world(&json!({"ContainerSpec": {"Image": "a"}, "Networks": [{"Target": "id-n"}]}));
    let nodes = world.observe(|observed| observed.nodes.to_vec());
    let mut network = overlay("n", json!({"Options": {"encrypted": ""}}));
    assert!(network::confine(&mut network, &nodes).is_err());
    network::confine(&mut network, &nodes[..1]).unwrap();

    let networks = [network];
    service::note_references(&mut world.service, &[], &networks);
    let objects = translate(Service(&world.service), &networks, &nodes, 0).unwrap();
    let affinity = objects.last().unwrap()["spec"]["template"]["spec"]["affinity"].to_string();
    let is_named = |node: &Node| affinity.contains(node.id());
    assert_eq!(Vec::from_iter(nodes.iter().map(is_named)), [true, false]);
}

#[test]
fn an_encrypted_network_spans_only_nodes_with_wireguard() {
    let mut world =
        world(&json!({"ContainerSpec": {"Image": "a"}, "Networks": [{"Target": "id-n"}]}));
    let mut nodes = world.observe(|observed| observed.nodes.to_vec());
    let mut network = overlay("n", json!({"Options": {"encrypted": ""}}));
    let key = json!({"isopod.io/wireguard-public-key": "key"});

    nodes[0].object["metadata"]["annotations"] = key.clone();
    let refusal = network::confine(&mut network, &nodes).unwrap_err().message;
    assert!(refusal.contains(&format!("traffic: {}. ", nodes[1].hostname())), "{refusal}");
    let plain = nodes[1].clone();
    nodes[1].object["metadata"]["annotations"] = key;
    network::confine(&mut network, &nodes).unwrap();
    assert_eq!(network.document["Home"], "WireGuard");

    let networks = [network];
    service::note_references(&mut world.service, &[], &networks);
    let objects = translate(Service(&world.service), &networks, &nodes, 0).unwrap();
    let affinity = objects.last().unwrap()["spec"]["template"]["spec"]["affinity"].to_string();
    assert!(affinity.contains("/node.wireguard"), "{affinity}");
    for (node, is_admitted) in [(&nodes[1], true), (&plain, false)] {
        let patch = node.patch().unwrap_or_default().to_string();
        assert_eq!(patch.contains("/node.wireguard"), is_admitted);
        assert_eq!(network::check_wireguard(&networks[0], &node.object).is_ok(), is_admitted);
    }
}

#[test]
fn ranges_of_a_network_are_checked() {
    let valid = "valid.";
    for (range, expected) in [
        (
            json!({"Subnet": "10.7.0.0/24", "Gateway": "10.7.0.1", "IPRange": "10.7.0.128/25"}),
            valid,
        ),
        (json!({"Subnet": "0.0.0.0/0"}), valid),
        (json!({"Subnet": "10.7.0.0"}), "invalid subnet"),
        (json!({"Subnet": "10.7.0.0/33"}), "invalid subnet"),
        (json!({"Gateway": "10.7.0.1"}), "invalid subnet"),
        (json!({"Subnet": "10.7.0.0/24", "Gateway": "10.7.1.1"}), "does not contain"),
        (json!({"Subnet": "10.7.0.0/24", "IPRange": "10.7.0.0/23"}), "does not contain"),
        (json!({"Subnet": "fd00::/64"}), "IPv6 subnet is not supported"),
    ] {
        let network = overlay("n", json!({"IPAM": {"Config": [range]}}));
        let outcome = network::check(network.spec(), &[]);
        let text = outcome.map_or_else(|error| error.message, |_| valid.to_owned());
        assert!(text.contains(expected), "{range}: {text}");
    }
}

#[test]
fn a_network_without_a_subnet_shows_the_pod_range() {
    let document = network::describe(&overlay("n", json!({})), "10.42.0.0/16");
    let range = &document["IPAM"]["Config"][0];
    assert_eq!([&range["Subnet"], &range["Gateway"]], ["10.42.0.0/16", "10.42.0.1"]);
}

#[test]
fn a_role_that_no_node_has_is_a_valid_constraint() {
    let placement = json!({"Constraints": ["node.role != database"]});
    let world = world(&json!({"ContainerSpec": {"Image": "a"}, "Placement": placement}));
    let objects = translate(Service(&world.service), &[], &[], 0).unwrap();
    let affinity = objects.last().unwrap()["spec"]["template"]["spec"]["affinity"].to_string();
    assert!(
        affinity.contains(r#"/node.role","operator":"NotIn","values":["database"]"#),
        "{affinity}"
    );
}

#[test]
fn a_network_cannot_do_without_ipv4() {
    let check = |enabled| network::check(overlay("n", json!({"EnableIPv4": enabled})).spec(), &[]);
    assert!(check(false).unwrap_err().message.contains("EnableIPv4=false is not supported"));
    assert_eq!(check(true).unwrap(), "");
}

#[test]
fn a_pod_with_an_odd_field_keeps_its_slot() {
    let mut world = World::new(&json!({}), &json!({}));
    let pod = world.running("one", "1", "up");
    pod["spec"]["priority"] = "high".into();
    pod["status"]["startTime"] = "yesterday".into();
    world.gated("new");

    assert_eq!(world.observe(|observed| observed.live.len()), 1);
    assert_eq!(world.plan(), "start new in 2");
}

#[test]
fn fields_without_effect_are_reported() {
    let big_mode =
        json!([{"SecretID": "s", "SecretName": "s", "File": {"Name": "s", "Mode": 0o4755}}]);
    for (mut task, expected) in [
        (json!({"Networks": [{"DriverOpts": {"a": "b"}}]}), "DriverOpts"),
        (
            json!({"Placement": {"Preferences": [{"Spread": {"SpreadDescriptor": "node.id"}}]}}),
            "Preferences",
        ),
        (json!({"Resources": {"Reservations": {"GenericResources": [{}]}}}), "GenericResources"),
        (
            json!({"Resources": {"Limits": {"NanoCPUs": 1_000_000}, "Reservations": {"NanoCPUs": 2_000_000}}}),
            "exceeds",
        ),
        (json!({"Resources": {"SwapBytes": 0}}), "SwapBytes"),
        (json!({"Resources": {"MemorySwappiness": 10}}), "MemorySwappiness"),
        (json!({"LogDriver": {"Options": {"max-size": "1m"}}}), "LogDriver.Options"),
        (json!({"ContainerSpec": {"Isolation": "hyperv"}}), "Isolation"),
        (
            json!({"ContainerSpec": {"Privileges": {"CredentialSpec": {"File": "f"}}}}),
            "CredentialSpec",
        ),
        (json!({"ContainerSpec": {"Secrets": big_mode}}), "mode"),
    ] {
        task["ContainerSpec"]["Image"] = "a".into();
        let warnings = check_service(world(&task).service.spec()).unwrap();
        assert!(matches!(&warnings[..], [only] if only.contains(expected)), "{warnings:?}");
    }
    assert!(check_service(World::new(&json!({}), &json!({})).service.spec()).unwrap().is_empty());
}
