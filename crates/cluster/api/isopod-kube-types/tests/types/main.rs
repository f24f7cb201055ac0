//! The types against the schema table, and the meaning of selectors and patches.

mod generate;

use isopod_kube_schema::{Message, Shape, Type, normalize};
use isopod_kube_types::core::{Taint, Toleration};
use isopod_kube_types::meta::LabelSelector;
use isopod_kube_types::{
    Json, Kind, Map, Time, apps, autoscaling, batch, core, decode_lossy, discovery, lean,
    merge_patch, networking, storage,
};
use serde_json::{Value, json};

/// Returns an object in which every field of a message has a value.
fn filled(message: &Message) -> Value {
    let mut object = json!({});
    for field in message.fields.iter().filter(|field| field.name != "managedFields") {
        let element = match field.element {
            Type::Message(id) => filled(id.get()),
            Type::Bool => json!(true),
            Type::Int32 | Type::Int64 => json!(7),
            Type::Bytes => json!("AAE="),
            Type::Quantity => json!("1536Mi"),
            Type::Time | Type::MicroTime => json!("2026-01-02T03:04:05.678901Z"),
            Type::Strings => json!(["x"]),
            _ => json!(field.values.last().unwrap_or(&"x")),
        };
        object[field.name] = match field.shape {
            Shape::List => json!([element]),
            Shape::Map => json!({"key": element}),
            Shape::Plain | Shape::Pointer => element,
        };
    }
    object
}

fn check_round_trip<K: Kind>() {
    let message = Message::of_kind(K::API_VERSION, K::KIND).expect("a built-in kind");
    for mut object in [json!({}), filled(message)] {
        object["apiVersion"] = K::API_VERSION.into();
        object["kind"] = K::KIND.into();
        normalize(message, &mut object).expect("the types fit");
        assert_eq!(K::from_json(&object).expect("it decodes").to_json(), object);
    }
}

#[test]
fn empty_and_full_objects_encode_as_the_server_stores_them() {
    check_round_trip::<apps::DaemonSet>();
    check_round_trip::<apps::Deployment>();
    check_round_trip::<apps::StatefulSet>();
    check_round_trip::<autoscaling::HorizontalPodAutoscaler>();
    check_round_trip::<batch::CronJob>();
    check_round_trip::<batch::Job>();
    check_round_trip::<core::Event>();
    check_round_trip::<core::Node>();
    check_round_trip::<core::PersistentVolume>();
    check_round_trip::<core::Pod>();
    check_round_trip::<core::Secret>();
    check_round_trip::<core::Service>();
    check_round_trip::<discovery::EndpointSlice>();
    check_round_trip::<networking::NetworkPolicy>();
    check_round_trip::<storage::VolumeAttachment>();
}

#[test]
fn an_update_keeps_unknown_fields_and_values() {
    let taint = json!({"key": "a", "effect": "NoFuture", "later": 1});
    let old = core::Node::from_json(&json!({"spec": {"taints": [taint], "later": 2}})).unwrap();
    let mut new = old.clone();
    new.spec.taints.push(Taint { key: "b".into(), ..Taint::default() });
    let taints = json!([taint, {"key": "b", "effect": null}]);
    assert_eq!(merge_patch(&old, &new), Some(json!({"spec": {"taints": taints}})));

    let labels = json!({"a": "1", "b": "2"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"args": ["x"]}]}});
    let old = lean::Pod::from_json(&pod).unwrap();
    let mut new = old.clone();
    assert_eq!(merge_patch(&old, &new), None);
    new.metadata.labels.remove("a");
    assert_eq!(merge_patch(&old, &new), Some(json!({"metadata": {"labels": {"a": null}}})));
}

#[test]
fn an_error_names_the_field() {
    let container = json!({"resources": {"limits": {"cpu": "1e40"}}});
    for (spec, expected) in [
        (json!({"priority": "high"}), "spec.priority is not an integer"),
        (json!([]), "spec is not an object"),
        (
            json!({"containers": [{}, container]}),
            "spec.containers[1].resources.limits.cpu is not a quantity below 1e29",
        ),
    ] {
        assert_eq!(core::Pod::from_json(&json!({"spec": spec})).unwrap_err().to_string(), expected);
    }
}

#[test]
fn a_lossy_read_leaves_out_only_what_does_not_fit() {
    let limits = json!({"example.org/a.b": "1e40", "cpu": "1"});
    let container = json!({"name": "c", "args": ["a", 7, "b"], "resources": {"limits": limits}});
    let spec = json!({"priority": "high", "containers": [container]});
    let (pod, errors) =
        decode_lossy::<core::Pod>(&json!({"metadata": {"name": "p"}, "spec": spec}));

    let kept = json!({"name": "c", "args": ["a", "b"], "resources": {"limits": {"cpu": "1"}}});
    assert_eq!(pod.spec.to_json(), json!({"containers": [kept]}));
    assert_eq!(errors.len(), 3);

    // The work is bounded, and the other members of the object survive.
    let spec = json!({"containers": vec![7; 100_000]});
    let (pod, errors) =
        decode_lossy::<core::Pod>(&json!({"metadata": {"name": "p"}, "spec": spec}));
    assert_eq!((pod.metadata.name.as_str(), errors.len()), ("p", 101));
    assert_eq!(decode_lossy::<core::Pod>(&json!(7)).0, core::Pod::default());
}

#[test]
fn times_keep_their_order_and_range() {
    assert!(Time::from_millis(-1) < Time::from_millis(0));
    assert_eq!(Time::from_millis(1_800_000_000_999).millis(), 1_800_000_000_000);
    assert_eq!(Time::from_seconds(i64::MIN).to_string(), "0000-01-01T00:00:00Z");
    assert_eq!(Time::from_seconds(i64::MAX).to_string(), "9999-12-31T23:59:59Z");
}

#[test]
fn unknown_operators_match_nothing() {
    let labels = Map::from([("app", "web")]);
    for (operator, values, expected) in [
        ("In", json!(["web"]), true),
        ("NotIn", json!(["web"]), false),
        ("NotIn", json!(["db"]), true),
        ("Exists", json!([]), true),
        ("DoesNotExist", json!([]), false),
        ("Like", json!(["web"]), false),
    ] {
        let requirement = json!({"key": "app", "operator": operator, "values": values});
        let selector = LabelSelector::from_json(&json!({"matchExpressions": [requirement]}));
        assert_eq!(selector.unwrap().matches(&labels), expected, "{requirement}");
    }

    let taint =
        Taint::from_json(&json!({"key": "k", "value": "v", "effect": "NoExecute"})).unwrap();
    for (toleration, expected) in [
        (json!({"operator": "Exists"}), true),
        (json!({"key": "k", "value": "v"}), true),
        (json!({"key": "k", "value": "w"}), false),
        (json!({"key": "k", "value": "v", "effect": "NoSchedule"}), false),
        (json!({"key": "k", "value": "v", "operator": "Gt"}), false),
    ] {
        let parsed = Toleration::from_json(&toleration).unwrap();
        assert_eq!(parsed.tolerates(&taint), expected, "{toleration}");
    }
}
