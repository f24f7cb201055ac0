//! The functions that take JSON. Each decodes its arguments and calls the typed code.
//!
//! The signatures are public and have no place for an error. So an argument that cannot be decoded
//! matches nothing, and a function that reads from it returns an empty result and logs a warning.

use std::collections::BTreeMap;

use isopod_kube_schema::Object;
use isopod_kube_types::core::{PersistentVolume, PersistentVolumeClaim, Taint, Toleration};
use isopod_kube_types::lean::{Pod, PodSpec};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Quantity};
use serde_json::Value;

use crate::{NodeRules, Observed, Planner, effective_requests, matching};

impl Planner {
    /// Takes the current version of an object, which needs its `kind`.
    pub fn observe(&mut self, object: Value) {
        self.apply(Observed::decode(&object));
    }

    /// Takes a list, which replaces all objects of its kind. Pending pods are queued in its order,
    /// so the oldest should come first.
    pub fn observe_list(&mut self, kind: &str, objects: impl IntoIterator<Item = Value>) {
        self.replace(kind, objects.into_iter().map(|object| Observed::decode(&object)));
    }
}

/// Whether a pod's `nodeSelector` and required node affinity accept a node.
pub fn matches_node_affinity(pod_spec: &Value, node: &Value) -> bool {
    let Ok(node) = ObjectMeta::from_json(&node["metadata"]) else {
        return false;
    };
    PodSpec::from_json(pod_spec).is_ok_and(|spec| NodeRules::of_pod(&spec).accepts(&node))
}

/// Whether a toleration covers a taint.
pub fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let Ok(taint) = Taint::from_json(taint) else {
        return false;
    };
    Toleration::from_json(toleration).is_ok_and(|toleration| toleration.tolerates(&taint))
}

/// Returns the node's taints with one of these effects that the pod does not tolerate.
pub fn untolerated<'a>(
    pod_spec: &'a Value,
    node: &'a Value,
    effects: &'a [&str],
) -> impl Iterator<Item = &'a Value> {
    let taints = node["spec"]["taints"].items().iter();
    taints.filter(|taint| effects.contains(&taint["effect"].text())).filter(|taint| {
        !pod_spec["tolerations"].items().iter().any(|toleration| tolerates(toleration, taint))
    })
}

/// Returns the only node that a pod's affinity allows by name, as for the pods of a DaemonSet.
pub fn pinned_node(pod_spec: &Value) -> Option<&str> {
    let spec = PodSpec::from_json(pod_spec).ok()?;
    let name = crate::constraints::pinned_node(spec.affinity.as_ref()?.node_affinity.as_ref()?)?;

    // The result has to borrow from the argument.
    let affinity = &pod_spec["affinity"]["nodeAffinity"];
    let term = &affinity["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"][0];
    let mut names = term["matchFields"].items().iter().map(|field| field["values"][0].text());
    names.find(|own| *own == name)
}

/// Returns a pod's effective requests: CPU in millicores, and the rest in whole units.
pub fn pod_requests(pod: &Value) -> BTreeMap<String, i64> {
    effective_requests(&decode_or_default::<Pod>(pod))
}

/// Returns the storage class of a claim or a volume.
pub fn storage_class(object: &Value) -> &str {
    let annotated = object.annotation(matching::CLASS_ANNOTATION);
    annotated.unwrap_or(object["spec"]["storageClassName"].text())
}

/// Returns the size of a volume.
pub fn capacity(volume: &Value) -> Quantity {
    matching::capacity(&decode_or_default::<PersistentVolume>(volume))
}

/// Whether a volume's `claimRef` names a claim.
pub fn is_reserved_for(volume: &Value, claim: &Value) -> bool {
    decode(volume, claim).is_some_and(|(volume, claim)| matching::is_reserved_for(&volume, &claim))
}

/// Returns why a volume cannot serve a claim, apart from its selector and other claims.
pub fn mismatch(volume: &Value, claim: &Value) -> Option<&'static str> {
    match decode(volume, claim) {
        Some((volume, claim)) => matching::mismatch(&volume, &claim),
        None => Some("the volume or the claim is malformed"),
    }
}

/// Whether a volume is free and suits a claim.
pub fn is_available_for(volume: &Value, claim: &Value) -> bool {
    decode(volume, claim).is_some_and(|(volume, claim)| matching::is_available_for(&volume, &claim))
}

fn decode(volume: &Value, claim: &Value) -> Option<(PersistentVolume, PersistentVolumeClaim)> {
    Json::from_json(volume).ok().zip(Json::from_json(claim).ok())
}

fn decode_or_default<T: Json + Default>(object: &Value) -> T {
    T::from_json(object).unwrap_or_else(|error| {
        tracing::warn!("an object that cannot be decoded counts as empty: {error}");
        T::default()
    })
}

/// Returns the names of the claims that a pod mounts, and whether each is ephemeral.
pub fn claim_names(pod: &Value) -> impl Iterator<Item = (String, bool)> {
    let pod = decode_or_default::<Pod>(pod);
    Vec::from_iter(pod.claims().map(|claim| (claim.name, claim.is_ephemeral))).into_iter()
}

/// Drops the large parts that the planner does not read, for callers that hold many objects.
pub fn trim(object: &mut Value) {
    const CONTAINER_FIELDS: [&str; 6] =
        ["image", "name", "ports", "resources", "restartPolicy", "restartPolicyRules"];

    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    if object["kind"] != "Pod" {
        return;
    }

    for list in [
        "/spec/containers",
        "/spec/initContainers",
        "/status/containerStatuses",
        "/status/initContainerStatuses",
    ] {
        let containers = object.pointer_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten().filter_map(Value::as_object_mut) {
            container.retain(|field, _| CONTAINER_FIELDS.contains(&field.as_str()));
        }
    }
}
