//! The limits that CSI drivers report: the volumes that a node can attach, and the space that is
//! left for new ones. These are kube-scheduler's `NodeVolumeLimits` and storage capacity tracking.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use isopod_kube_types::core::PersistentVolumeClaim;
use isopod_kube_types::meta::{LabelSelector, ObjectMeta};
use isopod_kube_types::storage::{CSIDriver, CSINode, StorageClass};
use isopod_kube_types::{ClaimUse, Key, Meta, Quantity, message};

use crate::cluster::{Cluster, NodeId};
use crate::matching::class_of_claim;
use crate::volumes::Volumes;

message! {
    /// The space that a storage class has for some nodes.
    pub(crate) struct StorageCapacity is "storage.k8s.io/v1" "CSIStorageCapacity" {
        metadata: ObjectMeta = always("metadata"),
        node_topology: Option<Box<LabelSelector>> = omit_empty("nodeTopology"),
        storage_class_name: String = always("storageClassName"),
        capacity: Option<Quantity> = omit_empty("capacity"),
        maximum_volume_size: Option<Quantity> = omit_empty("maximumVolumeSize"),
    }
}

/// The most volumes of each driver on one node.
pub(crate) type AttachLimits = BTreeMap<String, usize>;

#[derive(Debug, Default)]
pub(crate) struct Drivers {
    /// The limits of the nodes that have any, by the node's name.
    pub(crate) attach_limits: BTreeMap<String, AttachLimits>,
    /// The drivers of the nodes that have any, by the node's name.
    pub(crate) installed: BTreeMap<String, Vec<String>>,
    pub(crate) settings: BTreeMap<String, Driver>,
    pub(crate) capacities: BTreeMap<Key, Rc<StorageCapacity>>,
    /// The number of placed pods that mount each claim, on each node.
    claims_on: HashMap<NodeId, BTreeMap<Key, usize>>,
}

/// The part of a CSIDriver that placement depends on.
#[derive(Debug)]
pub(crate) struct Driver {
    tracks_capacity: bool,
    /// Whether its volumes keep a pod off the nodes on which it has not registered.
    is_required: bool,
}

/// A volume that takes up one of a node's attachments.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Attachment<'a> {
    Handle(&'a str),
    /// The volume that a claim is yet to get.
    Pending(Key),
}

impl Driver {
    pub(crate) fn of(driver: &CSIDriver) -> Self {
        Self {
            tracks_capacity: driver.spec.storage_capacity == Some(true),
            is_required: driver.spec.prevent_pod_scheduling_if_missing == Some(true),
        }
    }
}

impl StorageCapacity {
    /// Returns whether a node can reach this space. Without a topology, none can.
    pub(crate) fn serves(&self, node: &ObjectMeta) -> bool {
        self.node_topology.as_ref().is_some_and(|selector| selector.matches(&node.labels))
    }
}

/// Returns the limits in a CSINode, or `None` if it has none.
pub(crate) fn attach_limits(node: &CSINode) -> Option<AttachLimits> {
    let limits = node.spec.drivers.iter().filter_map(|driver| {
        let count = driver.allocatable.as_ref()?.count?;
        Some((driver.name.clone(), usize::try_from(count).unwrap_or(0)))
    });
    Some(limits.collect::<AttachLimits>()).filter(|limits| !limits.is_empty())
}

/// Returns the drivers in a CSINode, or `None` if it has none.
pub(crate) fn installed_drivers(node: &CSINode) -> Option<Vec<String>> {
    let names = Vec::from_iter(node.spec.drivers.iter().map(|driver| driver.name.clone()));
    (!names.is_empty()).then_some(names)
}

impl Drivers {
    fn is_installed(&self, driver: &str, node: &str) -> bool {
        self.installed.get(node).is_some_and(|names| names.iter().any(|name| name == driver))
    }

    /// Counts a pod's use of a claim on a node, or takes that back if `is_entered` is false.
    pub(crate) fn count_use(&mut self, node: NodeId, claim: Key, is_entered: bool) {
        let claims = self.claims_on.entry(node).or_default();
        let users = claims.remove(&claim).unwrap_or(0);
        let users = if is_entered { users + 1 } else { users - 1 };
        if users > 0 {
            claims.insert(claim, users);
        }
    }

    /// Returns the places with room for a claim's new volume, or `None` if space is not checked:
    /// the driver does not track its capacity, or the claim has no size.
    pub(crate) fn room_for(
        &self,
        claim: &PersistentVolumeClaim,
        class: &StorageClass,
    ) -> Option<Vec<Rc<StorageCapacity>>> {
        if !self.settings.get(&class.provisioner)?.tracks_capacity {
            return None;
        }
        let size = *claim.spec.resources.requests.get("storage")?;

        let is_enough = |own: &&Rc<StorageCapacity>| {
            let largest = own.maximum_volume_size.or(own.capacity);
            own.storage_class_name == class.name() && largest.is_some_and(|it| it >= size)
        };
        Some(self.capacities.values().filter(is_enough).cloned().collect())
    }
}

impl Volumes {
    /// Returns the nodes that cannot attach all of a pod's volumes.
    pub(crate) fn full_nodes(
        &self,
        cluster: &Cluster,
        namespace: &str,
        uses: &[ClaimUse],
    ) -> BTreeSet<NodeId> {
        let claims = Vec::from_iter(uses.iter().map(|own| Key::new(namespace, &own.name)));
        let wanted = self.attachments(&claims);
        if wanted.is_empty() {
            return BTreeSet::new();
        }

        let is_full = |id: &NodeId, limits: &AttachLimits| {
            let Some(present) = self.drivers.claims_on.get(id) else {
                return exceeds(limits, &BTreeMap::new(), &wanted);
            };
            // Most nodes have room even if all of their claims count.
            let is_near = limits.values().any(|limit| present.len() + claims.len() > *limit);
            is_near && exceeds(limits, &self.attachments(present.keys()), &wanted)
        };
        let limited = self.drivers.attach_limits.iter();
        let limited =
            limited.filter_map(|(name, limits)| Some((cluster.node_ids.get(name)?, limits)));
        limited.filter(|(id, limits)| is_full(id, limits)).map(|(id, _)| *id).collect()
    }

    /// Returns the nodes that lack a driver which a pod's volumes require, each with that driver.
    pub(crate) fn missing_drivers(
        &self,
        cluster: &Cluster,
        namespace: &str,
        uses: &[ClaimUse],
    ) -> BTreeMap<NodeId, String> {
        let volumes =
            uses.iter().filter_map(|own| self.attachment(&Key::new(namespace, &own.name)));
        let mut missing = BTreeMap::new();
        for (driver, _) in volumes {
            if !self.drivers.settings.get(driver).is_some_and(|own| own.is_required) {
                continue;
            }
            for &id in &cluster.live {
                if !self.drivers.is_installed(driver, &cluster.nodes[id].name) {
                    missing.insert(id, driver.to_owned());
                }
            }
        }
        missing
    }

    /// Returns the CSI volumes behind claims, by driver.
    fn attachments<'a>(&self, claims: impl IntoIterator<Item = &'a Key>) -> ByDriver<'_> {
        let mut by_driver = ByDriver::new();
        for (driver, volume) in claims.into_iter().filter_map(|key| self.attachment(key)) {
            by_driver.entry(driver).or_default().insert(volume);
        }
        by_driver
    }

    fn attachment(&self, key: &Key) -> Option<(&str, Attachment<'_>)> {
        let claim = self.claims.get(key)?;
        if let Some(volume) = self.volumes.get(&claim.spec.volume_name) {
            let source = volume.spec.csi.as_ref()?;
            return Some((&source.driver, Attachment::Handle(&source.volume_handle)));
        }
        let class = self.classes.get(class_of_claim(claim))?;
        Some((&class.provisioner, Attachment::Pending(key.clone())))
    }
}

type ByDriver<'a> = BTreeMap<&'a str, BTreeSet<Attachment<'a>>>;

/// Returns whether new volumes would exceed a limit. A volume that is already attached is free.
fn exceeds<'a>(limits: &AttachLimits, present: &ByDriver<'a>, wanted: &ByDriver<'a>) -> bool {
    let none = BTreeSet::new();
    wanted.iter().any(|(driver, wanted)| {
        let present = present.get(driver).unwrap_or(&none);
        let new = wanted.difference(present).count();
        new > 0 && limits.get(*driver).is_some_and(|limit| present.len() + new > *limit)
    })
}
