//! The objects that earlier releases stored.

use isopod_docker_types::ContainerInspect;
use isopod_swarm_model::{Kind, Node, Record, Service, attachment, labels, translate};
use serde::Deserialize;
use serde_json::{Value, json};

/// The content of `released.json`: the records of a swarm, and the pod templates of its services.
#[derive(Deserialize)]
struct Released {
    networks: Vec<Value>,
    services: Vec<Value>,
    /// By the service's ID, without the API server's defaults.
    templates: Value,
}

/// Any difference would replace the service's tasks during an upgrade.
#[test]
fn pod_templates_are_those_of_the_first_release() {
    let released: Released = serde_json::from_str(include_str!("released.json")).unwrap();
    let record = |kind, document| Record { kind, document, object: Value::Null };
    let networks =
        Vec::from_iter(released.networks.into_iter().map(|it| record(Kind::Network, it)));

    for service in released.services.into_iter().map(|it| record(Kind::Service, it)) {
        let objects = translate(Service(&service), &networks, &[], 0).unwrap();
        let template = &objects.last().unwrap()["spec"]["template"];
        assert_eq!(*template, released.templates[service.id()], "{}", service.name());
    }
}

/// The content of `objects.json`: what a release made of some services and of one container.
#[derive(Deserialize)]
struct Translations {
    networks: Vec<Value>,
    nodes: Vec<Value>,
    services: Vec<Translation>,
    container: ContainerInspect,
    static_pod: Value,
}

#[derive(Deserialize)]
struct Translation {
    document: Value,
    tolerated: usize,
    objects: Vec<Value>,
}

/// A Job's name and a static pod's have a digest, so another one would run the job again, or take
/// a container's address away.
#[test]
fn all_objects_are_those_of_the_last_release() {
    let released: Translations = serde_json::from_str(include_str!("objects.json")).unwrap();
    let record = |kind, document| Record { kind, document, object: Value::Null };
    let networks =
        Vec::from_iter(released.networks.into_iter().map(|it| record(Kind::Network, it)));
    let nodes = Node::all(released.nodes, &[]);

    for Translation { document, tolerated, objects } in released.services {
        let service = record(Kind::Service, document);
        assert_eq!(translate(Service(&service), &networks, &nodes, tolerated).unwrap(), objects);
    }

    let pod = attachment::pod_for(&released.container, &networks, "10.43.0.0/16").unwrap();
    assert_eq!(pod, Some(released.static_pod));
}

#[test]
fn the_swarms_tokens_move_out_of_its_annotations() {
    let document =
        json!({"ID": "id", "JoinTokens": {"Manager": "SWMTKN-1-x"}, "UnlockKey": "SWMKEY-1-y"});
    let annotations = json!({labels::FORMAT: "1", labels::RECORD: document.to_string()});
    let stored = json!({"kind": "Secret", "metadata": {"annotations": annotations}});
    let old = Record::decode(Kind::Cluster, stored).unwrap();
    assert!(old.needs_migration());

    let mut object = old.encode();
    assert!(!object["metadata"].to_string().contains("SWM"));
    let new = Record::decode(Kind::Cluster, object.clone()).unwrap();
    assert_eq!(new.document, document);
    assert!(!new.needs_migration());

    object["metadata"]["annotations"][labels::FORMAT] = "3".into();
    assert!(Record::decode(Kind::Cluster, object).unwrap_err().message.contains("newer isopod"));
}
