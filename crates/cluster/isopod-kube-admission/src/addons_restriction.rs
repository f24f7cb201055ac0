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
        "PersistentVolume" => (
            is_on_node(object) && is_local_volume(request, object, node, own),
            "create only local volumes for the claims that wait on that node",
        ),
        _ => return Ok(()),
    };
    if is_allowed { Ok(()) } else { forbid(format!("the add-ons of node {node:?} may {rule}")) }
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
    let (namespace, claim) = (text(&reference["namespace"]), text(&reference["name"]));
    let is_waiting =
        request.context.get("PersistentVolumeClaim", namespace, claim).is_some_and(|it| {
            it["metadata"]["uid"] == reference["uid"]
                && it["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] == name
        });
    // A node chooses its own label, but not the scheduler's choice for the claim.
    let host = node["metadata"]["labels"][HOSTNAME_LABEL].as_str().unwrap_or(name);
    let term = json!({"key": HOSTNAME_LABEL, "operator": "In", "values": [host]});
    is_waiting
        && members(spec).all(|(field, _)| VOLUME_FIELDS.contains(&field.as_str()))
        && spec["nodeAffinity"]["required"]["nodeSelectorTerms"]
            == json!([{"matchExpressions": [term]}])
}
