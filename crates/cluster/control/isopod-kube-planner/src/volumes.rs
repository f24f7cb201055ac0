//! The nodes that a pod's claims allow, and the volumes that its unbound claims get there.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use isopod_kube_schema::Object as _;
use isopod_kube_types::core::{
    ClaimPhase, PersistentVolume, PersistentVolumeClaim, TopologySelectorTerm,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::storage::{StorageClass, VolumeBindingMode};
use isopod_kube_types::{ClaimUse, Key, Kind, Meta, Quantity, merge_patch};
use serde_json::Value;

use crate::cluster::NodeId;
use crate::csi::{Drivers, StorageCapacity};
use crate::matching::{capacity, class_of_claim, is_available_for, is_reserved_for};
use crate::obstacle::{Obstacle, VolumeConflict};

/// The annotation by which the scheduler tells a provisioner where a claim's pod will run.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The annotation of a claim whose binding is complete.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// The annotation of a claim or volume that no user bound.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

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
    pub(crate) claims: BTreeMap<Key, Rc<PersistentVolumeClaim>>,
    pub(crate) volumes: BTreeMap<String, Rc<PersistentVolume>>,
    pub(crate) classes: BTreeMap<String, Rc<StorageClass>>,
    pub(crate) drivers: Drivers,
}

/// A claim that waits for its first consumer.
#[derive(Debug)]
struct Unbound {
    claim: Rc<PersistentVolumeClaim>,
    class: Rc<StorageClass>,
    /// The volumes that suit it, smallest first.
    candidates: Vec<Rc<PersistentVolume>>,
    /// The places with room for a new volume, if its driver reports them.
    room: Option<Vec<Rc<StorageCapacity>>>,
}

/// The demands of one pod's claims on a node.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    bound: Vec<Rc<PersistentVolume>>,
    unbound: Vec<Unbound>,
    /// The nodes that can attach no further volume.
    pub(crate) full_nodes: BTreeSet<NodeId>,
    /// The nodes that lack a required CSI driver, each with its name.
    pub(crate) missing_drivers: BTreeMap<NodeId, String>,
}

/// The bytes that a pod's claims of one storage class ask for, and those that a node has for them.
#[derive(Default)]
struct Space {
    requested: f32,
    offered: f32,
}

impl Volumes {
    /// Returns a pod's needs, or why no node can run it.
    pub(crate) fn needs(&self, pod: &Key, uid: &str, uses: &[ClaimUse]) -> Result<Needs, Obstacle> {
        let mut needs = Needs::default();
        for claim_use in uses {
            let claim = self.usable_claim(pod, uid, claim_use)?;
            if is_bound(claim) {
                needs.bound.push(self.volume_of(claim)?.clone());
            } else {
                needs.unbound.push(self.unbound(claim).ok_or(Obstacle::UnboundClaim)?);
            }
        }

        // A pod may mount one claim twice.
        needs.unbound.sort_by(|a, b| a.claim.name().cmp(b.claim.name()));
        needs.unbound.dedup_by(|a, b| Rc::ptr_eq(&a.claim, &b.claim));
        Ok(needs)
    }

    fn usable_claim(
        &self,
        pod: &Key,
        uid: &str,
        ClaimUse { name, is_ephemeral, .. }: &ClaimUse,
    ) -> Result<&Rc<PersistentVolumeClaim>, Obstacle> {
        match self.claims.get(&Key::new(&pod.namespace, name)) {
            None if *is_ephemeral => Err(Obstacle::MissingEphemeralClaim(name.clone())),
            None => Err(Obstacle::MissingClaim(name.clone())),
            Some(claim) if claim.is_terminating() => Err(Obstacle::DeletedClaim(name.clone())),
            Some(claim) if *is_ephemeral && claim.controller().is_none_or(|own| own.uid != uid) => {
                Err(Obstacle::ForeignClaim { claim: claim.key(), pod: pod.clone() })
            }
            Some(claim) => Ok(claim),
        }
    }

    /// Returns the volume of a bound claim. A lost claim has none: the volume that it names may
    /// exist, but belongs to another claim.
    fn volume_of(&self, claim: &PersistentVolumeClaim) -> Result<&Rc<PersistentVolume>, Obstacle> {
        let name = &claim.spec.volume_name;
        let is_lost = claim.status.phase == Some(ClaimPhase::Lost);
        match self.volumes.get(name) {
            Some(volume) if !is_lost => Ok(volume),
            _ => Err(Obstacle::MissingVolume {
                claim: claim.name().to_owned(),
                volume: name.clone(),
            }),
        }
    }

    /// Returns the ways to bind a claim that waits for its first consumer, or `None` if binding the
    /// claim is up to the volume controller.
    fn unbound(&self, claim: &Rc<PersistentVolumeClaim>) -> Option<Unbound> {
        let class = self.classes.get(class_of_claim(claim))?;
        let waits = class.volume_binding_mode == Some(VolumeBindingMode::WaitForFirstConsumer);
        if !waits || !claim.spec.volume_name.is_empty() {
            return None;
        }

        // Unlike in Kubernetes, a reserved volume is awaited even if it does not suit the claim. A
        // restore reserves its data so, and the pod must not start on a new, empty volume.
        let volumes = self.volumes.values();
        let mut candidates = match volumes.clone().find(|own| is_reserved_for(own, claim)) {
            Some(reserved) => vec![reserved.clone()],
            None => volumes.filter(|own| is_available_for(own, claim)).cloned().collect(),
        };
        candidates.sort_by_key(|own| capacity(own));
        let room = self.drivers.room_for(claim, class);
        Some(Unbound { claim: claim.clone(), class: class.clone(), candidates, room })
    }

    /// Reserves existing volumes for unbound claims, and marks the other claims for provisioning on
    /// a node. The changes apply here at once, and the returned writes make them on the server.
    pub(crate) fn reserve(&mut self, needs: &Needs, node: &ObjectMeta) -> Vec<VolumeWrite> {
        let mut writes = Vec::new();
        // The node has passed the filters, which include `assign`, so that cannot fail here.
        let assigned = needs.assign(node).unwrap_or_default();
        for (need, volume) in needs.unbound.iter().zip(assigned) {
            let claim = &*need.claim;
            match volume {
                Some(volume) if is_reserved_for(volume, claim) => {}
                Some(volume) => {
                    let mut reserved = PersistentVolume::clone(volume);
                    reserved.spec.claim_ref = Some(Box::new(claim.reference()));
                    reserved.metadata.annotations.insert(BOUND_BY_CONTROLLER, "yes");

                    let name = volume.name().to_owned();
                    writes.push(VolumeWrite::Volume(name.clone(), patch(&**volume, &reserved)));
                    self.volumes.insert(name, Rc::new(reserved));
                }
                None if claim.annotation(SELECTED_NODE).is_some() => {}
                None => {
                    let mut marked = claim.clone();
                    marked.metadata.annotations.insert(SELECTED_NODE, &node.name);

                    writes.push(VolumeWrite::Claim(claim.key(), patch(claim, &marked)));
                    self.claims.insert(claim.key(), Rc::new(marked));
                }
            }
        }
        writes
    }

    /// Takes back what [`Self::reserve`] assumed for a write that failed, unless the watch has
    /// replaced that version since.
    pub(crate) fn undo(&mut self, write: &VolumeWrite) {
        match write {
            VolumeWrite::Claim(key, patch) => {
                let stored = self.claims.get_mut(key);
                if let Some(claim) = stored.filter(|own| own.revision() == patch.revision()) {
                    Rc::make_mut(claim).metadata.annotations.remove(SELECTED_NODE);
                }
            }
            VolumeWrite::Volume(name, patch) => {
                let stored = self.volumes.get_mut(name);
                if let Some(volume) = stored.filter(|own| own.revision() == patch.revision()) {
                    let volume = Rc::make_mut(volume);
                    volume.spec.claim_ref = None;
                    volume.metadata.annotations.remove(BOUND_BY_CONTROLLER);
                }
            }
        }
    }

    /// Returns how far the claims of a pod that holds room on a node are bound.
    pub(crate) fn progress(
        &self,
        namespace: &str,
        uses: &[ClaimUse],
        node: &ObjectMeta,
    ) -> Progress {
        let mut progress = Progress::Bound;
        for claim_use in uses {
            let Some(claim) = self.claims.get(&Key::new(namespace, &claim_use.name)) else {
                return Progress::Failed;
            };
            let is_under_way = || {
                is_bound(claim)
                    || claim.annotation(SELECTED_NODE) == Some(&node.name)
                    || self.volumes.values().any(|own| is_reserved_for(own, claim))
            };
            let bound_volume =
                if is_bound(claim) { self.volumes.get(&claim.spec.volume_name) } else { None };
            match bound_volume {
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

    /// Returns the percentage of a node's storage that the unbound claims leave free, as the mean
    /// over their classes. If any claim gets an existing volume, only such claims count.
    pub(crate) fn capacity_score(&self, node: &ObjectMeta) -> f32 {
        let Ok(volumes) = self.assign(node) else { return 0.0 };
        let provisions_all = volumes.iter().all(Option::is_none);
        let bytes = |size: Option<&Quantity>| size.map_or(0.0, |size| size.units() as f32);

        let mut classes = BTreeMap::<&str, Space>::new();
        for (need, volume) in self.unbound.iter().zip(volumes) {
            let requested = bytes(need.claim.spec.resources.requests.get("storage"));
            let pool = need.room.iter().flatten().find(|own| own.serves(node));
            if let Some(volume) = volume {
                let space = classes.entry(need.class.name()).or_default();
                space.requested += requested;
                space.offered += bytes(volume.spec.capacity.get("storage"));
            } else if provisions_all && let Some(pool) = pool {
                // The new volumes of a class share one pool.
                let space = classes.entry(need.class.name()).or_default();
                space.requested += requested;
                space.offered = bytes(pool.capacity.as_ref());
            }
        }

        let free = |space: &Space| 1.0 - (space.requested / space.offered.max(1.0)).min(1.0);
        100.0 * classes.values().map(free).sum::<f32>() / classes.len().max(1) as f32
    }

    /// Returns the volume for each unbound claim on a node, or `None` if one is to be provisioned.
    pub(crate) fn assign(
        &self,
        node: &ObjectMeta,
    ) -> Result<Vec<Option<&Rc<PersistentVolume>>>, VolumeConflict> {
        if !self.bound.iter().all(|volume| is_reachable(volume, node)) {
            return Err(VolumeConflict::NodeAffinity);
        }

        let mut chosen: Vec<Option<&Rc<PersistentVolume>>> = Vec::new();
        for need in &self.unbound {
            // Once a provisioner is at work for a node, the claim waits for that volume.
            let selected = need.claim.annotation(SELECTED_NODE);
            let volume = need.candidates.iter().find(|volume| {
                let is_taken = chosen.iter().flatten().any(|own| Rc::ptr_eq(own, volume));
                selected.is_none() && !is_taken && is_reachable(volume, node)
            });

            let is_elsewhere = selected.is_some_and(|name| name != node.name);
            if is_elsewhere || (volume.is_none() && !can_provision(&need.class, node)) {
                return Err(VolumeConflict::NoVolume);
            }

            let has_room =
                need.room.as_ref().is_none_or(|room| room.iter().any(|own| own.serves(node)));
            if volume.is_none() && selected.is_none() && !has_room {
                return Err(VolumeConflict::NoSpace);
            }
            chosen.push(volume);
        }
        Ok(chosen)
    }
}

fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    !claim.spec.volume_name.is_empty() && claim.annotation(BIND_COMPLETED).is_some()
}

fn is_reachable(volume: &PersistentVolume, node: &ObjectMeta) -> bool {
    let required = volume.spec.node_affinity.as_ref().and_then(|own| own.required.as_ref());
    required.is_none_or(|selector| selector.matches(node))
}

fn can_provision(class: &StorageClass, node: &ObjectMeta) -> bool {
    let includes_node = |term: &TopologySelectorTerm| {
        // As in Kubernetes, an empty term selects no node, though an empty list allows them all.
        let requirements = &term.match_label_expressions;
        !requirements.is_empty()
            && requirements
                .iter()
                .all(|own| node.labels.get(&own.key).is_some_and(|it| own.values.contains(it)))
    };
    let terms = &class.allowed_topologies;
    class.provisioner != "kubernetes.io/no-provisioner"
        && (terms.is_empty() || terms.iter().any(includes_node))
}

/// Returns a merge patch that applies only to the version `old`.
fn patch<K: Kind>(old: &K, new: &K) -> Value {
    // With the version removed from the base, the patch carries it as a precondition.
    let mut unversioned = old.clone();
    unversioned.meta_mut().resource_version.clear();
    merge_patch(&unversioned, new).unwrap_or_default()
}
