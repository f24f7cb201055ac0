//! The patches that give a Node the labels and the taint of its spec.

use isopod_swarm_model::labels::{ATTRIBUTE_PREFIX, AVAILABILITY, HOSTNAME};
use isopod_swarm_model::{Node, node_id};
use serde_json::{Value, json};

use crate::at;

/// Returns the patch for a worker that has the label `zone=a`, and some taints.
fn patch(labels: Value, availability: &str, taints: Value) -> Option<Value> {
    let attributes =
        [("id", &*node_id("n")), ("hostname", "h"), ("role", "worker"), ("labels.zone", "a")]
            .map(|(name, value)| (format!("{ATTRIBUTE_PREFIX}node.{name}"), value.to_owned()));
    let mut object = json!({
        "metadata": {"name": "n", "resourceVersion": "7", "labels": Value::from_iter(attributes)},
        "spec": {"taints": taints, "addedLater": true},
    });
    object["metadata"]["labels"][HOSTNAME] = "h".into();

    let mut node = Node::all(vec![object], &[]).remove(0);
    let spec = json!({"Labels": labels, "Role": "worker", "Availability": availability});
    node.record.revise(spec, at(1));
    node.patch()
}

#[test]
fn a_patch_has_only_what_differs() {
    let zone = || json!({"zone": "A"});
    assert_eq!(patch(zone(), "active", json!([])), None);

    let label = |key: &str| format!("{ATTRIBUTE_PREFIX}node.labels.{key}");
    let labels = json!({label("zone"): null, label("rack"): "1"});
    assert_eq!(
        patch(json!({"rack": "1"}), "active", json!([])),
        Some(json!({"metadata": {"resourceVersion": "7", "labels": labels}}))
    );
}

#[test]
fn the_availability_changes_only_its_own_taint() {
    let own = |effect: &str| json!({"key": AVAILABILITY, "effect": effect});
    let other = json!({"key": "other", "effect": "NoSchedule", "addedLater": 1});
    for (availability, before, after) in [
        ("drain", json!([other]), Some(json!([other, own("NoExecute")]))),
        ("pause", json!([own("NoExecute"), other]), Some(json!([other, own("NoSchedule")]))),
        ("active", json!([own("NoExecute")]), Some(Value::Null)),
        ("drain", json!([own("NoExecute"), other]), None),
    ] {
        let expected = after.map(
            |taints| json!({"metadata": {"resourceVersion": "7"}, "spec": {"taints": taints}}),
        );
        assert_eq!(patch(json!({"zone": "a"}), availability, before), expected, "{availability}");
    }
}
