//! The way of a claim's volume into the trash, and back.
//!
//! The volume passes to a claim of another name. So it stays bound, and drains, replicas and the
//! deletion of the namespace treat it as any other.

use anyhow::{Context, Result, ensure};
use isopod_kube_client::{Client, Key};
use isopod_kube_operations::objects;
use isopod_kube_replicas::GROUP_LABEL;
use isopod_kube_types::core::{Node, PersistentVolume, PersistentVolumeClaim};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Json, Meta};
use isopod_kube_workload::label_value;
use serde_json::Value;

use super::{Entry, FORMER_NAME, LABEL, NAME_PREFIX};
use crate::compose::copies::claims;
use crate::compose::rollout;
use crate::lifecycle::view;

/// The annotations by which the binder knows a claim that it has bound.
const BINDING_PREFIX: &str = "pv.kubernetes.io/";
/// The annotation by which a claim opts out of backups.
const BACKUP_KEY: &str = "isopod.io/backup";

/// A deleted claim, and the one that holds its volume in the trash.
pub(super) struct Pair {
    pub(super) own: PersistentVolumeClaim,
    holder: PersistentVolumeClaim,
}

/// Returns a claim that asks for the same volume as `claim`.
pub(super) fn definition(claim: &Value) -> Value {
    let old: PersistentVolumeClaim = view(claim);
    let mut new = PersistentVolumeClaim { spec: old.spec.clone(), ..Default::default() };
    new.metadata = ObjectMeta::named(old.namespace(), old.name());
    new.metadata.labels.clone_from(&old.metadata.labels);
    let annotations = old.metadata.annotations.iter();
    new.metadata
        .annotations
        .extend(annotations.filter(|(key, _)| !key.starts_with(BINDING_PREFIX)));
    new.to_json()
}

impl Entry {
    pub(super) fn pairs(&self) -> Vec<Pair> {
        let pair = |(number, claim): (usize, &Value)| {
            let mut own: PersistentVolumeClaim = view(claim);
            own.metadata.namespace.clone_from(&self.namespace);

            let metadata = ObjectMeta::named(&self.namespace, &self.part_name(number));
            let mut holder = PersistentVolumeClaim { metadata, ..Default::default() };
            holder.metadata.labels.insert(LABEL, &self.id);
            holder.metadata.labels.insert(GROUP_LABEL, label_value(&self.application));
            holder.metadata.annotations.insert(FORMER_NAME, own.name());
            if let Some(value) = own.annotation(BACKUP_KEY) {
                holder.metadata.annotations.insert(BACKUP_KEY, value);
            }
            claims::adopt(&mut holder, &own);
            Pair { own, holder }
        };
        self.claims.iter().enumerate().map(pair).collect()
    }

    /// Fails unless its volumes can be read, which the user of one namespace may not do.
    pub(super) async fn check_volumes(&self, client: &Client) -> Result<()> {
        for pair in self.pairs() {
            if !pair.own.spec.volume_name.is_empty() {
                objects::get::<PersistentVolume>(client, &pair.volume_key()).await?;
            }
        }
        Ok(())
    }

    /// Deletes its claims, and keeps their volumes. No pod may use them any more.
    pub(in crate::compose) async fn take_claims(&self, client: &Client) -> Result<()> {
        for pair in self.pairs() {
            let name = pair.own.name();
            let taken = Box::pin(pair.take(client)).await;
            taken.with_context(|| format!("cannot move the claim {name} to the trash"))?;
        }
        Ok(())
    }

    /// Reports whether one of its volumes is on a node whose disk is short of space.
    pub(super) async fn fills_a_short_disk(&self, client: &Client) -> Result<bool> {
        for Pair { holder, .. } in self.pairs() {
            // Erasing a volume that is on no known node would free nothing there.
            let Ok(Some(place)) = claims::locate(client, &holder).await else { continue };
            let node: Option<Node> = objects::find(client, &Key::new("", &place.node)).await?;
            if node.is_some_and(|it| it.status.conditions.is_true(ConditionType::DiskPressure)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Pair {
    /// Reports whether the volume is still in the trash. An interrupted return may have taken it.
    pub(super) async fn is_in_trash(&self, client: &Client) -> Result<bool> {
        Ok(self.owner(client).await? == Some(self.holder.key()))
    }

    /// Returns the volume, however far it had got. Success means that the entry no longer holds it.
    pub(super) async fn put_back(&self, client: &Client) -> Result<()> {
        if self.own.spec.volume_name.is_empty() {
            return rollout::create_missing(client, &self.own.to_json()).await;
        }
        claims::hand_over(client, &self.holder.key(), &self.own).await
    }

    async fn take(&self, client: &Client) -> Result<()> {
        let Self { own, holder } = self;
        if own.spec.volume_name.is_empty() {
            let present = objects::find::<PersistentVolumeClaim>(client, &own.key()).await?;
            ensure!(
                present.is_none_or(|it| it.spec.volume_name.is_empty()),
                "it has got a volume meanwhile: run the command again"
            );
            return claims::delete_staging(client, &own.key()).await;
        }

        // An interrupted command may have left the volume with its own entry, which expires earlier.
        let is_other_holder = |it: &Key| {
            it.namespace == own.namespace()
                && it.name.starts_with(NAME_PREFIX)
                && it.name != holder.name()
        };
        if let Some(earlier) = self.owner(client).await?.filter(is_other_holder) {
            claims::hand_over(client, &earlier, holder).await?;
        }
        claims::hand_over(client, &own.key(), holder).await
    }

    async fn owner(&self, client: &Client) -> Result<Option<Key>> {
        let volume = objects::find::<PersistentVolume>(client, &self.volume_key()).await?;
        Ok(volume.as_ref().and_then(claims::owner))
    }

    fn volume_key(&self) -> Key {
        Key::new("", &self.own.spec.volume_name)
    }
}
