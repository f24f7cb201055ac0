//! Persistent volumes: which can serve a claim, and on which nodes.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use isopod_kube_schema::{Key, LabelSelector, Object, Quantity};
use serde_json::{Value, json};

use crate::constraints::matches_selector;

/// The annotation by which the scheduler tells a provisioner where a claim's pod will run.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The annotation of a claim whose binding is complete.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// The annotation of a claim or volume that no user bound.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";
const WRONG_NODE: &str = "node(s) didn't match PersistentVolume's node affinity";

/// Returns the storage class of a claim or a volume.
pub fn storage_class(object: &Value) -> &str {
    object
        .annotation("volume.beta.kubernetes.io/storage-class")
        .unwrap_or(object["spec"]["storageClassName"].text())
}

/// Returns the size of a volume.
pub fn capacity(volume: &Value) -> Quantity {
    volume["spec"]["capacity"]["storage"].text().parse().unwrap_or_default()
}

/// Whether a volume's `claimRef` names a claim.
pub fn is_reserved_for(volume: &Value, claim: &Value) -> bool {
    let reference = &volume["spec"]["claimRef"];
    reference["name"] == claim.name()
        && reference["namespace"] == claim.namespace()
        && (reference["uid"].text().is_empty() || reference["uid"] == claim.uid())
}

/// Returns why a volume cannot serve a claim, apart from its selector and other claims.
pub fn mismatch(volume: &Value, claim: &Value) -> Option<&'static str> {
    let (offered, wanted) = (&volume["spec"], &claim["spec"]);
    let size: Quantity =
        wanted["resources"]["requests"]["storage"].text().parse().unwrap_or_default();
    let is_block = |spec: &Value| spec["volumeMode"] == "Block";
    let has_modes = wanted["accessModes"]
        .items()
        .iter()
        .all(|mode| offered["accessModes"].items().contains(mode));
    let problems = [
        (volume.is_terminating(), "the volume is marked for deletion"),
        (capacity(volume) < size, "requested PV is too small"),
        (
            storage_class(volume) != storage_class(claim) && !is_reserved_for(volume, claim),
            "storageClassName does not match",
        ),
        (
            offered["volumeAttributesClassName"].text()
                != wanted["volumeAttributesClassName"].text(),
            "volumeAttributesClassName does not match",
        ),
        (is_block(offered) != is_block(wanted), "incompatible volumeMode"),
        (!has_modes, "incompatible accessMode"),
    ];
    problems.into_iter().find(|(applies, _)| *applies).map(|(_, text)| text)
}

/// Whether a volume is free and suits a claim.
pub fn is_available_for(volume: &Value, claim: &Value) -> bool {
    volume["spec"]["claimRef"].is_null()
        && volume["status"]["phase"] == "Available"
        && mismatch(volume, claim).is_none()
        && LabelSelector::from_json(&claim["spec"]["selector"])
            .is_ok_and(|own| own.matches_json(&volume["metadata"]["labels"]))
}

/// Returns the names of the claims that a pod mounts, and whether each is ephemeral.
pub fn claim_names(pod: &Value) -> impl Iterator<Item = (String, bool)> {
    pod["spec"]["volumes"].items().iter().filter_map(|volume| match volume["persistentVolumeClaim"]
        ["claimName"]
        .as_str()
    {
        Some(name) => Some((name.to_owned(), false)),
        None => volume
            .get("ephemeral")
            .map(|_| (format!("{}-{}", pod.name(), volume["name"].text()), true)),
    })
}

/// A write that must succeed before a pod with an unbound claim can be bound.
#[derive(Debug, Clone, PartialEq)]
pub enum VolumeWrite {
    /// A merge patch of a claim, which asks its provisioner for a volume.
    Claim(Key, Value),
    /// A merge patch of the volume with this name, which reserves it for a claim.
    Volume(String, Value),
}

/// The progress of the claims of a pod that has a node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Bound,
    Waiting,
    Failed,
}

#[derive(Debug, Default)]
pub(crate) struct Volumes {
    pub(crate) claims: HashMap<Key, Rc<Value>>,
    pub(crate) volumes: BTreeMap<String, Rc<Value>>,
    pub(crate) classes: HashMap<String, Rc<Value>>,
}

/// A claim that waits for its first consumer.
#[derive(Debug)]
struct Unbound {
    claim: Rc<Value>,
    class: Rc<Value>,
    /// The volumes that suit it, smallest first.
    candidates: Vec<Rc<Value>>,
}

/// The demands of one pod's claims on a node.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    bound: Vec<Rc<Value>>,
    unbound: Vec<Unbound>,
}

impl Volumes {
    /// Returns a pod's needs, or why no node can run it.
    pub(crate) fn needs(
        &self,
        pod: &Key,
        uid: &str,
        claims: &[(String, bool)],
    ) -> Result<Needs, String> {
        let mut needs = Needs::default();
        for (name, is_ephemeral) in claims {
            let claim = match self.claims.get(&Key::new(&pod.namespace, name)) {
                None if *is_ephemeral => {
                    return Err(format!(
                        "waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}"
                    ));
                }
                None => return Err(format!("persistentvolumeclaim {name:?} not found")),
                Some(claim) if claim.is_terminating() => {
                    return Err(format!("persistentvolumeclaim {name:?} is being deleted"));
                }
                Some(claim)
                    if *is_ephemeral
                        && claim.controller().is_none_or(|owner| owner["uid"] != uid) =>
                {
                    return Err(format!(
                        "PVC {} was not created for pod {pod} (pod is not owner)",
                        claim.key()
                    ));
                }
                Some(claim) => claim,
            };
            let volume = claim["spec"]["volumeName"].text();
            let class = self
                .classes
                .get(storage_class(claim))
                .filter(|own| own["volumeBindingMode"] == "WaitForFirstConsumer");
            if is_bound(claim) {
                let missing = || {
                    format!(
                        "persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"
                    )
                };
                needs.bound.push(self.volumes.get(volume).ok_or_else(missing)?.clone());
            } else if let Some(class) = class.filter(|_| volume.is_empty()) {
                let reserved = self.volumes.values().find(|own| is_reserved_for(own, claim));
                let available = self
                    .volumes
                    .values()
                    .filter(|own| reserved.is_none() && is_available_for(own, claim));
                let mut candidates: Vec<_> = available.chain(reserved).cloned().collect();
                candidates.sort_by_key(|own| capacity(own));
                needs.unbound.push(Unbound {
                    claim: claim.clone(),
                    class: class.clone(),
                    candidates,
                });
            } else {
                return Err("pod has unbound immediate PersistentVolumeClaims".into());
            }
        }
        // A pod may mount one claim twice.
        needs.unbound.sort_by(|a, b| a.claim.name().cmp(b.claim.name()));
        needs.unbound.dedup_by(|a, b| Rc::ptr_eq(&a.claim, &b.claim));
        Ok(needs)
    }

    /// Takes the volumes and marks the claims for a node, here and by the returned writes.
    pub(crate) fn reserve(&mut self, needs: &Needs, node: &Value) -> Vec<VolumeWrite> {
        let mut writes = Vec::new();
        for (need, volume) in needs.unbound.iter().zip(needs.assign(node).unwrap_or_default()) {
            let claim = &need.claim;
            match volume {
                Some(volume) if is_reserved_for(volume, claim) => {}
                Some(volume) => {
                    let reference = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
                        "namespace": claim.namespace(), "name": claim.name(), "uid": claim.uid()});
                    let mut reserved = Value::clone(volume);
                    reserved["spec"]["claimRef"] = reference.clone();
                    self.volumes.insert(volume.name().into(), Rc::new(reserved));
                    let mut patch = annotation_patch(volume, BOUND_BY_CONTROLLER, "yes");
                    patch["spec"]["claimRef"] = reference;
                    writes.push(VolumeWrite::Volume(volume.name().into(), patch));
                }
                None if claim.annotation(SELECTED_NODE).is_some() => {}
                None => {
                    let mut marked = Value::clone(claim);
                    marked["metadata"]["annotations"][SELECTED_NODE] = node.name().into();
                    self.claims.insert(claim.key(), Rc::new(marked));
                    writes.push(VolumeWrite::Claim(
                        claim.key(),
                        annotation_patch(claim, SELECTED_NODE, node.name()),
                    ));
                }
            }
        }
        writes
    }

    /// Takes back what [`Self::reserve`] assumed for a write that failed.
    pub(crate) fn undo(&mut self, write: &VolumeWrite) {
        let (stored, patch) = match write {
            VolumeWrite::Claim(key, patch) => (self.claims.get_mut(key), patch),
            VolumeWrite::Volume(name, patch) => (self.volumes.get_mut(name), patch),
        };
        if let Some(stored) =
            stored.filter(|own| own.revision() == patch.revision()).map(Rc::make_mut)
        {
            match write {
                VolumeWrite::Claim(..) => {
                    stored["metadata"]["annotations"][SELECTED_NODE] = Value::Null
                }
                VolumeWrite::Volume(..) => stored["spec"]["claimRef"] = Value::Null,
            }
        }
    }

    pub(crate) fn progress(
        &self,
        namespace: &str,
        claims: &[(String, bool)],
        node: &Value,
    ) -> Progress {
        let mut progress = Progress::Bound;
        for (name, _) in claims {
            let Some(claim) = self.claims.get(&Key::new(namespace, name)) else {
                return Progress::Failed;
            };
            let is_under_way = || {
                is_bound(claim)
                    || claim.annotation(SELECTED_NODE) == Some(node.name())
                    || self.volumes.values().any(|own| is_reserved_for(own, claim))
            };
            match self.volumes.get(claim["spec"]["volumeName"].text()).filter(|_| is_bound(claim)) {
                Some(volume) if is_reachable(volume, node) => {}
                None if is_under_way() => progress = Progress::Waiting,
                _ => return Progress::Failed,
            }
        }
        progress
    }
}

impl Needs {
    pub(crate) fn is_empty(&self) -> bool {
        self.bound.is_empty() && self.unbound.is_empty()
    }

    /// Returns the volume for each unbound claim on a node, or `None` if one is to be provisioned.
    pub(crate) fn assign(&self, node: &Value) -> Result<Vec<Option<&Rc<Value>>>, &'static str> {
        if !self.bound.iter().all(|volume| is_reachable(volume, node)) {
            return Err(WRONG_NODE);
        }
        let mut chosen: Vec<Option<&Rc<Value>>> = Vec::new();
        for need in &self.unbound {
            let selected = need.claim.annotation(SELECTED_NODE);
            let is_free =
                |volume: &&Rc<Value>| !chosen.iter().flatten().any(|own| Rc::ptr_eq(own, volume));
            let volume = need
                .candidates
                .iter()
                .filter(is_free)
                .find(|own| selected.is_none() && is_reachable(own, node));
            let is_elsewhere = selected.is_some_and(|name| name != node.name());
            if is_elsewhere || (volume.is_none() && !can_provision(&need.class, node)) {
                return Err(NO_VOLUME);
            }
            chosen.push(volume);
        }
        Ok(chosen)
    }
}

fn is_bound(claim: &Value) -> bool {
    !claim["spec"]["volumeName"].text().is_empty() && claim.annotation(BIND_COMPLETED).is_some()
}

fn is_reachable(volume: &Value, node: &Value) -> bool {
    matches_selector(&volume["spec"]["nodeAffinity"]["required"], node)
}

fn can_provision(class: &Value, node: &Value) -> bool {
    let has_value = |own: &Value| {
        own["values"].items().iter().any(|value| value.as_str() == node.label(own["key"].text()))
    };
    let terms = class["allowedTopologies"].items();
    class["provisioner"] != "kubernetes.io/no-provisioner"
        && (terms.is_empty()
            || terms.iter().any(|term| term["matchLabelExpressions"].items().iter().all(has_value)))
}

fn annotation_patch(object: &Value, key: &str, value: &str) -> Value {
    json!({"metadata": {"resourceVersion": object["metadata"]["resourceVersion"], "annotations": {key: value}}})
}
