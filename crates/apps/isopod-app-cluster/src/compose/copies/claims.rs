//! Gives a claim another volume. Its class cannot change, so a staging claim asks for the volume,
//! and a new claim of the old name takes that over. Each step can be repeated.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use isopod_app_move::mirror;
use isopod_app_move::transfer::plan::VOLUME_NODE;
use isopod_kube_client::{Client, Key, Patch, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::only;
use isopod_kube_replicas::{GROUP_LABEL, Group};
use isopod_kube_types::core::{ClaimPhase, PersistentVolume, PersistentVolumeClaim, ReclaimPolicy};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Meta, Quantity};
use isopod_kube_workload::label_value;
use serde_json::json;
use walkdir::WalkDir;

use super::record::{Migration, Source, Volume};
use crate::compose::placement::SELECTED_NODE;
use crate::compose::{removal, rollout};

/// The key of the size in a claim's `resources.requests`.
pub(super) const STORAGE: &str = "storage";
const CLAIMS: Resource = Resource::PERSISTENT_VOLUME_CLAIMS;
/// The space for which ext4 has one inode.
const INODE_RATIO_BYTES: u64 = 16 << 10;
const BINDING_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The place at which pods find a claim's files.
pub(in crate::compose) struct Place {
    pub(in crate::compose) node: String,
    pub(super) path: PathBuf,
}

/// Returns the place of a claim that has a volume.
pub(in crate::compose) async fn locate(
    client: &Client,
    claim: &PersistentVolumeClaim,
) -> Result<Option<Place>> {
    let name = &claim.spec.volume_name;
    if name.is_empty() {
        return Ok(None);
    }

    let volume: PersistentVolume = objects::get(client, &Key::new("", name)).await?;
    let groups = Group::list(client).await?;
    let primary = groups.iter().find(|group| group.has_volume(name)).map(Group::primary);
    match (primary.or(volume.annotation(VOLUME_NODE)), &volume.spec.local) {
        (Some(node), Some(local)) => {
            Ok(Some(Place { node: node.into(), path: (&local.path).into() }))
        }
        _ => bail!(
            "the volume {} is of the class {:?}, and only isopod's own classes can be copied",
            claim.name(),
            volume.spec.storage_class_name
        ),
    }
}

/// Estimates the size of a file system that has the blocks and the inodes for a directory.
pub(super) fn needed_bytes(directory: &Path) -> Result<u64> {
    // The application runs, so entries come and go. The copy reports real errors.
    let inodes = WalkDir::new(directory).min_depth(1).into_iter().flatten().count() as u64;
    Ok(mirror::used_bytes(directory)?.max(inodes * INODE_RATIO_BYTES))
}

/// Asks for the new volume, with room for half as much again as the data has.
pub(super) async fn stage(
    client: &Client,
    migration: &Migration,
    volume: &Volume,
    used_bytes: u64,
) -> Result<()> {
    let key = migration.staging_key(volume);
    let mut claim = volume.claim.clone();
    // Without the project's label, no command takes it for one of the project's volumes.
    claim.metadata = ObjectMeta::named(&key.namespace, &key.name);
    claim.metadata.labels.insert(GROUP_LABEL, label_value(&migration.project));
    claim.metadata.annotations.insert(SELECTED_NODE, &migration.node);

    let needed = format!("{}Mi", (used_bytes / 2 * 3).div_ceil(1 << 20));
    let needed: Quantity = needed.parse().ok().context("the data is too large")?;
    let requests = &mut claim.spec.resources.requests;
    if requests.get(STORAGE).is_none_or(|size| *size < needed) {
        requests.insert(STORAGE, needed);
    }
    rollout::create_missing(client, &claim.to_json()).await
}

/// Returns a claim once it has its volume.
pub(super) async fn await_bound(client: &Client, key: &Key) -> Result<PersistentVolumeClaim> {
    let began = Instant::now();
    loop {
        let claim: PersistentVolumeClaim = objects::get(client, key).await?;
        if claim.status.phase == Some(ClaimPhase::Bound) {
            return Ok(claim);
        }
        if began.elapsed() > BINDING_TIMEOUT {
            let problems =
                Vec::from_iter(Group::list(client).await?.iter().flat_map(Group::problems));
            let events = format!("see `isopod kubectl get events -n {}`", key.namespace);
            bail!(
                "the claim {} got no volume: {}",
                key.name,
                [problems, vec![events]].concat().join("; ")
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Makes the future claim name the volume of its staging claim.
pub(in crate::compose) fn adopt(
    claim: &mut PersistentVolumeClaim,
    staging: &PersistentVolumeClaim,
) {
    claim.spec = staging.spec.clone();
    // The `volume.*` annotations name the provisioner and the node. Kubernetes sets them only on a
    // pending claim, so they are copied.
    let annotations = staging.metadata.annotations.iter();
    claim.metadata.annotations.extend(annotations.filter(|(key, _)| key.starts_with("volume.")));
}

/// Returns the old claim's PersistentVolume, if that would be deleted with it.
pub(super) async fn deletable_volume(client: &Client, volume: &Volume) -> Result<Option<String>> {
    let old = objects::find::<PersistentVolumeClaim>(client, &volume.claim.key()).await?;
    let Some(name) = old.map(|it| it.spec.volume_name).filter(|name| !name.is_empty()) else {
        return Ok(None);
    };
    let object: PersistentVolume = objects::get(client, &Key::new("", &name)).await?;
    let is_deleted = object.spec.persistent_volume_reclaim_policy == Some(ReclaimPolicy::Delete);
    Ok(is_deleted.then_some(name))
}

/// Sets the reclaim policy of those PersistentVolumes that exist.
pub(super) async fn set_policy(
    client: &Client,
    names: &BTreeSet<String>,
    policy: ReclaimPolicy,
) -> Result<()> {
    let set =
        |it: &mut PersistentVolume| it.spec.persistent_volume_reclaim_policy = Some(policy.clone());
    for name in names {
        if let Some(volume) = objects::find(client, &Key::new("", name)).await? {
            objects::patch(client, &volume, set).await?;
        }
    }
    Ok(())
}

/// Replaces the old claim.
pub(super) async fn switch(client: &Client, migration: &Migration, volume: &Volume) -> Result<()> {
    let claim = &volume.claim;
    let staging = migration.staging_key(volume);

    reserve(client, &staging, claim).await?;
    let old = objects::find::<PersistentVolumeClaim>(client, &claim.key()).await?;
    if let Some(old) = old.filter(|it| volume.source == Source::Claim { uid: it.uid().into() }) {
        delete(client, &old).await?;
    }
    hand_over(client, &staging, claim).await
}

/// Creates a claim that takes its volume from the claim `from`, and deletes that.
pub(in crate::compose) async fn hand_over(
    client: &Client,
    from: &Key,
    claim: &PersistentVolumeClaim,
) -> Result<()> {
    // A quota may refuse the claim, and `from` must then still have its volume.
    rollout::create_missing(client, &claim.to_json()).await?;
    reserve(client, from, claim).await?;
    if await_bound(client, &claim.key()).await?.spec.volume_name != claim.spec.volume_name {
        bail!("somebody else has created the claim {}; delete it", claim.key());
    }
    delete_staging(client, from).await
}

/// Reserves the volume of `from` for a claim. A volume that is reserved by name is never released, and
/// no other claim can take it.
async fn reserve(client: &Client, from: &Key, claim: &PersistentVolumeClaim) -> Result<()> {
    let volume: PersistentVolume =
        objects::get(client, &Key::new("", &claim.spec.volume_name)).await?;
    if owner(&volume).as_ref() == Some(from) {
        let reference = json!({"name": claim.name(), "uid": null, "resourceVersion": null});
        let patch = json!({"spec": {"claimRef": reference}});
        client
            .patch(&Resource::PERSISTENT_VOLUMES.path(&volume.key()), Patch::Merge, &patch)
            .await?;
    }
    Ok(())
}

/// Returns the claim to which a volume is bound, or for which it is reserved.
pub(in crate::compose) fn owner(volume: &PersistentVolume) -> Option<Key> {
    volume.spec.claim_ref.as_ref().map(|it| Key::new(&it.namespace, &it.name))
}

/// Deletes a staging claim, and with it the volume that it still has.
pub(in crate::compose) async fn delete_staging(client: &Client, key: &Key) -> Result<()> {
    match objects::find(client, key).await? {
        Some(claim) => delete(client, &claim).await,
        None => Ok(()),
    }
}

async fn delete(client: &Client, claim: &PersistentVolumeClaim) -> Result<()> {
    let key = claim.key();
    client.delete(&CLAIMS, &key, &only(claim).to_json()).await?;

    // The pods of finished jobs stay for their logs, so the claim's finalizer would never go.
    let patch = json!({"metadata": {"uid": claim.uid(), "finalizers": null}});
    match client.patch(&CLAIMS.path(&key), Patch::Merge, &patch).await {
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => removal::await_absence(client, &CLAIMS, &Query::named(&key)).await,
    }
}
