//! The other nodes of a cluster: checks that their claims are saved.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_restic::Repository;

use super::inventory::Inventory;
use super::remotes::Remotes;
use crate::catalog::{self, Backup, Machine};
use crate::cluster;
use crate::manifest::{Companion, DistantData, Manifest, Outcome, Owner};
use crate::output::warn;
use crate::restorable::provision;
use crate::settings::Settings;

/// A claim, a bind mount or a dump that only another node can save.
#[derive(Default)]
pub(super) struct Elsewhere {
    pub(super) name: String,
    pub(super) node: Option<String>,
    /// The PersistentVolume's name, for a claim.
    pub(super) volume_name: Option<String>,
    /// The claim's UID. Another cluster in the repository may have a restored copy of the volume.
    pub(super) claim_uid: Option<String>,
    /// The Node's UID. Another cluster in the repository may have a node of the same name.
    pub(super) node_uid: Option<String>,
    /// The path of a bind mount, of which a node's own backups may not know.
    pub(super) bind: Option<PathBuf>,
}

/// Records which recent backup has each claim of another node. A claim in no such backup is a gap.
pub(super) fn account_for(
    inventory: &mut Inventory,
    settings: &Settings,
    repository: &Repository,
    remotes: &Remotes,
    machine: &Machine,
) -> Result<()> {
    let mut missing = std::mem::take(&mut inventory.elsewhere);
    let manifest = &mut inventory.manifest;
    manifest.gaps.extend(remotes.gaps.iter().cloned());

    // If a server of the same cluster has started this backup, that server checks the other nodes,
    // some of which may not have been saved yet.
    let own_id = manifest.cluster.as_ref().and_then(|it| cluster::identity(&it.data_dir));
    let is_started_by_own_cluster =
        own_id.is_some() && settings.starter.as_ref().is_some_and(|it| it.cluster_id == own_id);
    if is_started_by_own_cluster {
        manifest.distant.extend(missing.iter().filter_map(|item| item.record(None)));
        return Ok(());
    }

    if missing.is_empty() && manifest.joint_id.is_none() {
        return Ok(());
    }

    let is_for_release = manifest.scope.is_some();
    let backups = recent_backups(repository, settings, remotes, machine, is_for_release)?;

    let mut reader = None;
    // The namespaces with a claim that was saved at another instant than this backup.
    let mut unsynchronized = BTreeSet::new();
    for backup in &backups {
        let destination = remotes.destination_of(backup).map(str::to_owned);
        if missing.is_empty() && destination.is_none() {
            break;
        }
        let reader = match &mut reader {
            Some(reader) => reader,
            None => reader.insert(repository.reader(&backup.snapshot)?),
        };
        reader.select(&backup.snapshot);

        let other = match Manifest::read(reader) {
            Ok(other) => other,
            Err(error) => {
                warn(format!("backup {}: {error:#}", backup.short_id()));
                continue;
            }
        };
        let covered = Vec::from_iter(missing.extract_if(.., |item| item.is_covered_by(&other)));
        if !is_joint(manifest, &other) {
            let saved = covered.iter().filter(|item| item.is_saved_in(&other));
            unsynchronized
                .extend(saved.filter_map(|item| namespace_of(&item.name)).map(str::to_owned));
        }
        record_companion(manifest, backup, &other, &covered, destination);
    }
    warn_of_different_instants(manifest, &unsynchronized);

    let max_age = settings.max_node_age;
    manifest.gaps.extend(missing.iter().map(|item| item.gap(is_for_release, max_age)));
    Ok(())
}

/// Returns the backups that may cover another node's data: those of this run first, whatever the
/// nodes' clocks say, and otherwise the newest first. For a release only those of this run count.
fn recent_backups(
    repository: &Repository,
    settings: &Settings,
    remotes: &Remotes,
    machine: &Machine,
    is_for_release: bool,
) -> Result<Vec<Backup>> {
    let is_of_this_run = |backup: &Backup| remotes.destination_of(backup).is_some();
    let mut backups = catalog::list(repository)?;
    backups.retain(|backup| {
        if is_for_release {
            return is_of_this_run(backup);
        }
        let age = backup.snapshot.time().elapsed_at(Timestamp::now());
        backup.machine != *machine && backup.project.is_none() && age <= settings.max_node_age
    });

    backups.sort_by_key(is_of_this_run);
    backups.reverse();
    Ok(backups)
}

/// Records what another node's backup has and lacks of the items that it covers. `other` is that
/// backup's manifest.
fn record_companion(
    manifest: &mut Manifest,
    backup: &Backup,
    other: &Manifest,
    covered: &[Elsewhere],
    destination: Option<String>,
) {
    for item in covered.iter().filter(|item| item.is_saved_in(other)) {
        manifest.distant.extend(item.record(Some(backup)));
    }

    // A relayed backup has reported its own gaps.
    if !backup.is_relayed {
        manifest.gaps.extend(covered.iter().filter_map(|item| item.unsaved_bind(backup, other)));
    }

    let is_companion = is_joint(manifest, other) || !covered.is_empty();
    if is_companion && let Some(node) = other.cluster.as_ref().and_then(|it| it.node.clone()) {
        let backup = backup.snapshot.original_id();
        manifest.companions.push(Companion { node, backup, destination });
    }
}

/// Returns whether two machines' backups are parts of one joint backup.
fn is_joint(one: &Manifest, other: &Manifest) -> bool {
    one.joint_id.is_some() && one.joint_id == other.joint_id
}

fn warn_of_different_instants(manifest: &Manifest, namespaces: &BTreeSet<String>) {
    for namespace in namespaces.iter().filter(|namespace| is_spread(manifest, namespace)) {
        warn(format!(
            "the claims of namespace {namespace} are saved at different instants; name its nodes to \
             --remote, with this version of isopod on each"
        ));
    }
}

fn namespace_of(name: &str) -> Option<&str> {
    name.strip_prefix("claim/")?.split('/').next()
}

/// Returns whether a namespace has claims in several backups.
fn is_spread(manifest: &Manifest, namespace: &str) -> bool {
    let is_here = manifest.data.iter().any(|data| namespace_of(&data.name()) == Some(namespace));
    let distant = manifest.distant.iter().filter(|it| namespace_of(&it.name) == Some(namespace));
    is_here || BTreeSet::from_iter(distant.map(|it| &it.backup)).len() > 1
}

impl Elsewhere {
    /// Returns whether the backup with this manifest has saved or excluded the claim. A bind mount
    /// or a dump is covered by any backup of its node, since a pod's name changes with each rollout.
    fn is_covered_by(&self, manifest: &Manifest) -> bool {
        let is_claim = self.volume_name.is_some();
        if is_claim {
            return self.outcome_in(manifest).is_some_and(|outcome| outcome != Outcome::Failed);
        }

        // Without a node in the cluster, nothing tells which machine has the data.
        if self.node.is_none() {
            return false;
        }
        manifest.cluster.as_ref().is_some_and(|cluster| {
            let may_be_same_uid = cluster.node_uid.is_none() || cluster.node_uid == self.node_uid;
            cluster.node == self.node && may_be_same_uid
        })
    }

    /// Returns the gap, if this is a bind mount that its node's backup lacks.
    fn unsaved_bind(&self, backup: &Backup, manifest: &Manifest) -> Option<String> {
        let path = self.bind.as_ref().filter(|path| provision(manifest, path).is_gap())?;
        Some(format!(
            "{}: {} has not saved it; run `isopod backup` there, with --path if it asks",
            path.display(),
            backup.machine.host
        ))
    }

    /// Returns the gap that this leaves if no recent backup covers it.
    fn gap(&self, is_for_release: bool, max_age: Duration) -> String {
        let name = &self.name;
        let age = go_duration(max_age);
        match &self.node {
            Some(node) if is_for_release => format!(
                "{name}: it is on node {node}, which this server must reach by SSH; list that under \
                 `remote`"
            ),
            Some(node) => format!(
                "{name}: it is on node {node}, which has not saved it in the last {age}; pass --remote \
                 root@{node} to `backup` or `site backups set`, or run `isopod backup` there, to this \
                 repository"
            ),
            None => format!(
                "{name}: its node is not in the cluster, and has no backup of the last {age}"
            ),
        }
    }

    fn is_saved_in(&self, manifest: &Manifest) -> bool {
        self.outcome_in(manifest) == Some(Outcome::Saved)
    }

    fn outcome_in(&self, manifest: &Manifest) -> Option<Outcome> {
        let name = self.volume_name.as_ref()?;
        let data = manifest.data.iter().find(|data| {
            let Owner::Claim(claim) = &data.owner else { return false };
            // A retained volume has no claim, and one that was saved without a server no object.
            let saved_uid = claim.volume["spec"]["claimRef"]["uid"].as_str();
            let uids = saved_uid.zip(self.claim_uid.as_deref());
            claim.volume_name == *name && uids.is_none_or(|(saved, own)| saved == own)
        });
        data.map(|data| if data.is_partial { Outcome::Failed } else { data.outcome })
    }

    /// Returns the manifest's entry, if this is a claim.
    fn record(&self, backup: Option<&Backup>) -> Option<DistantData> {
        self.volume_name.is_some().then(|| DistantData {
            name: self.name.clone(),
            node: self.node.clone(),
            backup: backup.map(|backup| backup.short_id().to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Cluster;

    #[test]
    fn only_the_backup_of_its_own_node_covers_a_bind_mount() {
        for (bind_node, backup_node, expected) in [
            (Some("a"), Some("a"), true),
            (Some("a"), Some("b"), false),
            (Some("a"), None, false),
            (None, Some("a"), false),
            (None, None, false),
        ] {
            let bind = Elsewhere { node: bind_node.map(str::to_owned), ..Elsewhere::default() };
            let cluster = Cluster { node: backup_node.map(str::to_owned), ..Cluster::default() };
            let manifest = Manifest { cluster: Some(cluster), ..Manifest::default() };
            assert_eq!(bind.is_covered_by(&manifest), expected, "{bind_node:?} {backup_node:?}");
        }
    }

    #[test]
    fn a_copy_of_a_volume_in_another_cluster_covers_nothing() {
        let claim = Elsewhere {
            volume_name: Some("pv".into()),
            claim_uid: Some("1".into()),
            ..Elsewhere::default()
        };
        for (uid, expected) in [("1", true), ("2", false)] {
            let owner = serde_json::json!({"kind": "claim", "namespace": "shop", "name": "db",
                "volumeName": "pv", "volume": {"spec": {"claimRef": {"uid": uid}}}});
            let data = crate::manifest::Data::new(
                serde_json::from_value(owner).unwrap(),
                "/db".into(),
                Outcome::Saved,
            );
            let manifest = Manifest { data: vec![data], ..Manifest::default() };
            assert_eq!(claim.is_saved_in(&manifest), expected);
        }
    }
}
