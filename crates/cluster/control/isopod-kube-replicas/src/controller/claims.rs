//! Provisioning: adds claims to groups, and creates, grows and deletes their PersistentVolumes.

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_base::chain;
use isopod_kube_client::{Key, Patch, Resource};
use isopod_kube_types::core::{
    AccessMode, ClaimPhase, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec,
    ReclaimPolicy, VolumeMode, VolumePhase,
};
use isopod_kube_types::storage::StorageClass;
use isopod_kube_types::{Json, Meta};
use isopod_replication::{Roles, State};
use serde_json::json;

use super::objects::{self, volume_name};
use super::{Controller, log};
use crate::failover::users;
use crate::group::{MAX_BYTES, PORTS, Record, VolumeState};
use crate::{Error, Group, Result, check_nodes, decode, is_replicated};

/// The labels that name a claim's group, in order of precedence.
const GROUP_LABELS: [&str; 2] = [crate::GROUP_LABEL, "isopod.io/project"];
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const STORAGE: &str = "storage";
/// The smallest size of a group. ext4's journal takes a sixteenth of it.
const MIN_BYTES: u64 = 64 << 20;

impl Controller<'_> {
    /// Adds each unbound claim to its group. A claim that is refused gets an Event with the reason.
    pub(super) async fn admit_claims(&mut self) {
        let mut claims = self.claims.list();
        claims.retain(|it| {
            is_replicated(&**it) && it.spec.volume_name.is_empty() && !it.is_terminating()
        });
        claims.sort_by_key(|claim| (claim.created(), claim.key()));

        let mut warnings = BTreeMap::new();
        for claim in claims {
            match self.admit(&claim).await {
                Err(Error::Refused(reason)) => {
                    if self.warnings.get(claim.uid()) != Some(&reason) {
                        self.recorder.warning(&claim.to_json(), "ProvisioningFailed", &reason);
                    }
                    warnings.insert(claim.uid().to_owned(), reason);
                }
                result => log("provision a replicated volume", result),
            }
        }
        self.warnings = warnings;
    }

    async fn admit(&self, claim: &PersistentVolumeClaim) -> Result<()> {
        // An unreadable record may be this claim's group, or hold the port that a new one would get.
        if let Some(error) = self.groups.list().iter().find_map(|it| it.as_ref().as_ref().err()) {
            return Err(Error::Refused(chain(error).to_string()));
        }

        let groups = self.readable_groups();
        let mut in_namespace = groups.iter().filter(|group| {
            group.record.namespace == claim.namespace() && !group.record.is_deleted
        });
        if let Some(group) =
            in_namespace.clone().find(|group| group.has_volume(&volume_name(claim)))
        {
            // The claim was admitted earlier, and waits for the nodes.
            return check_reports(group);
        }

        if let Some(field) = unsupported(&claim.spec, &self.class_of(claim).await?) {
            return Err(Error::Refused(format!("a replicated volume does not support {field}")));
        }

        let name = group_name(claim);
        let existing = in_namespace.find(|group| group.record.name == name);
        let mut record = match existing {
            Some(group) => group.record.clone(),
            None => self.place(claim, name, &groups)?,
        };
        record.volumes.insert(volume_name(claim), VolumeState::Requested);
        if self.requested_bytes(&record) > MAX_BYTES {
            return Err(Error::Refused("a group's claims may request 1Ti in all".into()));
        }

        match existing {
            Some(group) => self.swap(group, record).await,
            None => self.create_group(record, claim).await,
        }
    }

    /// Stores the record of a new group, with the size that its first claim requests.
    async fn create_group(&self, mut record: Record, claim: &PersistentVolumeClaim) -> Result<()> {
        record.size_bytes = self.requested_bytes(&record);
        record.desired_bytes = record.size_bytes;
        let secret = Group::new(record, claim.uid()).encode();
        self.groups.observe(self.client.create(&Resource::SECRETS, &secret).await?);
        Ok(())
    }

    /// Chooses the nodes and the port of a new group. The scheduler's choice becomes the primary.
    fn place(&self, claim: &PersistentVolumeClaim, name: &str, groups: &[Group]) -> Result<Record> {
        check_nodes(self.nodes.list().iter().map(Arc::as_ref))?;
        let is_in_group = |other: &str| {
            let other = self.claims.get(&Key::new(claim.namespace(), other));
            other.is_some_and(|other| is_replicated(&*other) && group_name(&other) == name)
        };
        let mut nodes = self.candidates(&users(self.pods.list_in(claim.namespace()), is_in_group));
        // The selected node comes first, and the others keep their order.
        nodes.sort_by_key(|node| claim.annotation(SELECTED_NODE) != Some(node));
        let [primary, standby, ..] = &nodes[..] else {
            return Err(Error::Refused("a node has just become unavailable".into()));
        };

        let port = PORTS.into_iter().find(|port| groups.iter().all(|it| it.port() != *port));
        let full = || Error::Refused(format!("a cluster has at most {} groups", PORTS.len()));
        let roles = Roles::new(primary, standby);
        Ok(Record::new(claim.namespace(), name, port.ok_or_else(full)?, roles, MIN_BYTES))
    }

    /// Brings a record's size and volumes into line with the claims and PersistentVolumes.
    pub(super) async fn follow_claims(&self, record: &mut Record) -> Result<()> {
        let requested = self.requested_bytes(record);
        record.desired_bytes = record.desired_bytes.max(requested.min(MAX_BYTES));
        // No pod starts on a new volume that has one copy, or less than its size.
        let is_ready = record.roles.state == State::Current && record.size_bytes >= requested;

        let claims = self.claims_of(record);
        for (name, state) in &mut record.volumes {
            let is_claimed = claims.contains_key(name);
            *state = match *state {
                VolumeState::Requested | VolumeState::Created if !is_claimed => {
                    // The nodes may never have room for this claim, which would stop all growth.
                    record.desired_bytes = record.size_bytes.max(requested.min(MAX_BYTES));
                    VolumeState::Released
                }
                VolumeState::Created if is_ready => VolumeState::Published,
                VolumeState::Published if self.is_to_be_deleted(name).await? => {
                    VolumeState::Released
                }
                unchanged => unchanged,
            };
        }
        record.is_deleted = record.volumes.values().all(|state| *state == VolumeState::Released);
        Ok(())
    }

    /// Reports whether a volume's data is to be deleted. The API server must confirm that, because
    /// the cache may predate a change of the reclaim policy, and deleted data does not come back.
    async fn is_to_be_deleted(&self, name: &str) -> Result<bool> {
        let key = Key::new("", name);
        if !self.volumes.get(&key).is_some_and(|volume| is_reclaimable(&volume)) {
            return Ok(false);
        }
        let volume = self.client.find(&Resource::PERSISTENT_VOLUMES, &key).await?;
        Ok(volume.is_some_and(|volume| is_reclaimable(&decode(volume))))
    }

    /// Creates and grows a group's PersistentVolumes.
    pub(super) async fn update_volumes(&self, group: &Group) -> Result<()> {
        let record = &group.record;
        let has_room = record.size_bytes >= self.requested_bytes(record);
        for (name, claim) in self.claims_of(record) {
            let is_published = record.volumes.get(&name) == Some(&VolumeState::Published);
            if is_published && claim.spec.volume_name.is_empty() {
                let volume = objects::volume(group, &claim, &self.class_of(&claim).await?);
                if self.volumes.get(&volume.key()).is_none() {
                    self.client.create(&Resource::PERSISTENT_VOLUMES, &volume.to_json()).await?;
                }
            } else if has_room && claim.status.phase == Some(ClaimPhase::Bound) {
                self.record_growth(&name, &claim).await?;
            }
        }
        Ok(())
    }

    /// Raises the capacity of a volume and of its claim to the size that the claim requests.
    async fn record_growth(&self, volume: &str, claim: &PersistentVolumeClaim) -> Result<()> {
        let Some(size) = claim.spec.resources.requests.get(STORAGE) else { return Ok(()) };
        if claim.status.capacity.get(STORAGE).is_some_and(|old| old.units() >= size.units()) {
            return Ok(());
        }
        let capacity = json!({"capacity": {STORAGE: size.to_string()}});
        let path = Resource::PERSISTENT_VOLUMES.path(&Key::new("", volume));
        self.client.patch(&path, Patch::Merge, &json!({"spec": capacity})).await?;
        let path = Resource::PERSISTENT_VOLUME_CLAIMS.path(&claim.key()) + "/status";
        self.client.patch(&path, Patch::Merge, &json!({"status": capacity})).await?;
        Ok(())
    }

    /// Deletes the released PersistentVolumes whose data is no longer kept.
    pub(super) async fn delete_volumes(&self) -> Result<()> {
        let groups = self.groups.list();
        for volume in
            self.volumes.list().iter().filter(|it| objects::is_own(it) && is_reclaimable(it))
        {
            let is_kept = groups.iter().any(|group| match &**group {
                Ok(group) => {
                    group.record.volumes.get(volume.name()) == Some(&VolumeState::Published)
                }
                // An unreadable record may still list the volume.
                Err(_) => true,
            });
            if !is_kept && !volume.is_terminating() {
                let options = json!({"preconditions": {"uid": volume.uid()}});
                self.client.delete(&Resource::PERSISTENT_VOLUMES, &volume.key(), &options).await?;
            }
        }
        Ok(())
    }

    /// Returns a group's claims by the names of their volumes.
    fn claims_of(&self, record: &Record) -> BTreeMap<String, Arc<PersistentVolumeClaim>> {
        let named = self.claims.list_in(&record.namespace).into_iter().map(|claim| {
            match claim.spec.volume_name.as_str() {
                "" => (volume_name(&claim), claim),
                bound => (bound.to_owned(), claim),
            }
        });
        named.filter(|(name, _)| record.volumes.contains_key(name)).collect()
    }

    /// Returns the sum of the claims' requests, at least [`MIN_BYTES`] and rounded up to a MiB.
    fn requested_bytes(&self, record: &Record) -> u64 {
        let mut claims = self.claims_of(record);
        // A group cannot shrink, so it must not grow by a request that ends within a week.
        claims.retain(|_, claim| claim.label(crate::TRASH_LABEL).is_none());
        let sizes = claims.values().filter_map(|claim| claim.spec.resources.requests.get(STORAGE));
        let sizes = sizes.map(|size| u64::try_from(size.units()).unwrap_or(u64::MAX));
        let sum = sizes.fold(0, u64::saturating_add).max(MIN_BYTES);
        sum.checked_next_multiple_of(1 << 20).unwrap_or(u64::MAX)
    }

    async fn class_of(&self, claim: &PersistentVolumeClaim) -> Result<StorageClass> {
        let key = Key::new("", claim.spec.storage_class_name.as_deref().unwrap_or_default());
        Ok(decode(self.client.get(&Resource::STORAGE_CLASSES, &key).await?))
    }
}

/// Returns the name of a claim's group within its namespace, which may be empty.
fn group_name(claim: &PersistentVolumeClaim) -> &str {
    GROUP_LABELS.iter().find_map(|label| claim.label(label)).unwrap_or_default()
}

/// Fails with a group's problems if one of its members reports any.
fn check_reports(group: &Group) -> Result<()> {
    if group.record.reports.values().any(|report| report.problem.is_some()) {
        return Err(Error::Refused(group.problems().join("; ")));
    }
    Ok(())
}

/// Reports whether a volume is released, and its reclaim policy deletes it.
fn is_reclaimable(volume: &PersistentVolume) -> bool {
    volume.status.phase == Some(VolumePhase::Released)
        && volume.spec.persistent_volume_reclaim_policy == Some(ReclaimPolicy::Delete)
}

/// Returns a setting of a claim or its class that cannot be honoured.
fn unsupported(claim: &PersistentVolumeClaimSpec, class: &StorageClass) -> Option<&'static str> {
    let is_exclusive =
        |mode| matches!(mode, &AccessMode::ReadWriteOnce | &AccessMode::ReadWriteOncePod);
    let has_attributes =
        claim.volume_attributes_class_name.as_ref().is_some_and(|it| !it.is_empty());
    let settings = [
        (!claim.access_modes.iter().all(is_exclusive), "ReadWriteMany or ReadOnlyMany"),
        (claim.volume_mode == Some(VolumeMode::Block), "volumeMode: Block"),
        (claim.selector.is_some(), "a selector"),
        (claim.data_source.is_some() || claim.data_source_ref.is_some(), "a data source"),
        (!claim.resources.limits.is_empty(), "resources.limits"),
        (has_attributes, "volumeAttributesClassName"),
        (!class.parameters.is_empty(), "a class with parameters"),
        (!class.mount_options.is_empty(), "a class with mountOptions"),
        (!class.allowed_topologies.is_empty(), "a class with allowedTopologies"),
    ];
    settings.into_iter().find_map(|(is_set, name)| is_set.then_some(name))
}
