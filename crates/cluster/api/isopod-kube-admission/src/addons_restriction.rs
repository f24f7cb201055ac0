//! Confines the writes of a node's add-ons to that node.
//!
//! Without this, a node could take over any address through a Service's status, or read any Secret
//! by naming it in a volume that one of its pods mounts.

use serde_json::{Value, json};

use crate::{Operation, Refusal, Request, forbid, items, members, text};

const NODE_ANNOTATION: &str = "local.path.provisioner/selected-node";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The fields of a local volume's spec. Any other would be a second source.
const VOLUME_FIELDS: [&str; 8] = [
    "accessModes",
    "capacity",
    "claimRef",
    "local",
    "nodeAffinity",
    "persistentVolumeReclaimPolicy",
    "storageClassName",
    "volumeMode",
];

/// Checks a write by the add-ons of `node`.
pub fn restrict_addons(request: &Request<'_>, node: &str, object: &Value) -> Result<(), Refusal> {
    let stored = request.context.get("Node", "", node);
    let own = stored.as_deref().map_or(&Value::Null, |own| own);
    let is_on_node = |volume: &Value| volume["metadata"]["annotations"][NODE_ANNOTATION] == node;
    let (is_allowed, rule) = match request.kind {
        "Service" | "Ingress" => {
            (adds_only_own_addresses(request.old, object, own), "add only that node's addresses")
        }
        "PersistentVolume" if request.operation == Operation::Delete => {
            let is_released = request.old["status"]["phase"] == "Released";
            (is_on_node(request.old) && is_released, "delete only that node's released volumes")
        }
        "PersistentVolume" if request.operation == Operation::Update => (
            is_on_node(request.old) && changes_only_capacity(request.old, object, "spec"),
            "change only the capacity of that node's volumes",
        ),
        "PersistentVolumeClaim" => {
            let name = text(&request.old["spec"]["volumeName"]);
            let volume = request.context.get("PersistentVolume", "", name);
            let is_own = volume.is_some_and(|volume| is_on_node(&volume));
            (
                is_own && changes_only_capacity(request.old, object, "status"),
                "change only the capacity of claims on that node's volumes",
            )
        }
        "PersistentVolume" => (
            is_on_node(object) && is_local_volume(request, object, node, own),
            "create only local volumes for the claims that wait on that node",
        ),
        _ => return Ok(()),
    };
    if is_allowed { Ok(()) } else { forbid(format!("the add-ons of node {node:?} may {rule}")) }
}

/// Returns whether two objects differ in nothing but the capacity in their spec or status.
fn changes_only_capacity(old: &Value, new: &Value, part: &str) -> bool {
    let rest = |object: &Value| {
        let mut object = object.clone();
        object[part]["capacity"] = Value::Null;
        object["metadata"]["managedFields"] = Value::Null;
        object["metadata"]["resourceVersion"] = Value::Null;
        object
    };
    rest(old) == rest(new)
}

fn adds_only_own_addresses(old: &Value, new: &Value, node: &Value) -> bool {
    let [before, after] = [old, new].map(|it| items(&it["status"]["loadBalancer"]["ingress"]));
    let is_known = |ip: &Value| {
        before.iter().any(|entry| entry["ip"] == *ip)
            || items(&node["status"]["addresses"]).iter().any(|own| own["address"] == *ip)
    };
    // A status update may carry labels and annotations too.
    ["labels", "annotations"].iter().all(|it| old["metadata"][it] == new["metadata"][it])
        && after.iter().all(|entry| entry["hostname"].is_null() && is_known(&entry["ip"]))
}

fn is_local_volume(request: &Request<'_>, volume: &Value, name: &str, node: &Value) -> bool {
    let (spec, reference) = (&volume["spec"], &volume["spec"]["claimRef"]);
    let namespace = text(&reference["namespace"]);
    let claim = text(&reference["name"]);
    let is_waiting =
        request.context.get("PersistentVolumeClaim", namespace, claim).is_some_and(|it| {
            it["metadata"]["uid"] == reference["uid"]
                && it["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] == name
        });
    let host = node["metadata"]["labels"][HOSTNAME_LABEL].as_str().unwrap_or(name);
    let term = json!({"key": HOSTNAME_LABEL, "operator": "In", "values": [host]});
    is_waiting
        && !names_another_node(request, host, name)
        && members(spec).all(|(field, _)| VOLUME_FIELDS.contains(&field.as_str()))
        && spec["nodeAffinity"]["required"]["nodeSelectorTerms"]
            == json!([{"matchExpressions": [term]}])
}

/// A node chooses its own hostname label. With that of another node, its volume would expose any
/// directory there.
fn names_another_node(request: &Request<'_>, host: &str, own: &str) -> bool {
    request.context.list("Node", "").iter().any(|node| {
        let metadata = &node["metadata"];
        let has_host = metadata["name"] == host || metadata["labels"][HOSTNAME_LABEL] == host;
        has_host && metadata["name"] != own
    })
}
