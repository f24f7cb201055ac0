//! The directories of a node that hold a project's `./data`. Each gets the same path on the target.
//!
//! These directories have no volume object whose deletion would keep pods from mounting them. So a
//! taint on the source node keeps pods away during the final copy, which is the *fence*. Afterwards
//! the project's services are pinned to the target node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::files::remove_tree;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::core::{Node, Taint, TaintEffect};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Json, Meta};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::{Error, Transfer, copies, pipe};
use crate::mirror::Pass;
use crate::pair::{self, Pair, exists};

const FENCE_TAINT: &str = "isopod.io/moving-data";
const PROJECT_LABEL: &str = "isopod.io/project";
const WORKLOAD_LABEL: &str = "isopod.io/workload";

/// A project's directories on the source. They move together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProjectPaths {
    /// The project's namespace.
    pub namespace: String,
    /// The value of the label `isopod.io/project`.
    pub project: String,
    /// The source's `kubernetes.io/hostname`.
    pub hostname: String,
    /// The services that mount the directories, by the names of their objects.
    pub workloads: BTreeSet<String>,
    /// The workloads that are running Jobs. Pinning the project to the target deletes them, so
    /// their names are stored for an attempt after a kill.
    pub running_jobs: BTreeSet<String>,
    /// The directories, none of which lies within another.
    pub directories: Vec<Directory>,
}

/// One directory of a project.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Directory {
    /// Its path on both nodes.
    pub path: PathBuf,
    /// The ID of the backup to restore if the source is lost. Without one, the directory starts empty.
    pub backup: Option<String>,
    /// The size of its files in that backup.
    pub backup_bytes: u64,
    /// Its place on the target, unless there is nothing to copy.
    pub(super) copy: Option<Pair>,
}

impl ProjectPaths {
    /// Lets pods use this machine's directories, even if a drain has left them behind.
    pub fn adopt(&self) -> Result<()> {
        let mut own = self.directories.iter().filter(|it| it.path.is_dir());
        Ok(own.try_for_each(|it| isopod_kube_volumes::old_copy::unmark(&it.path))?)
    }

    /// Reports whether a pod has not ended, and may mount one of the directories.
    pub fn is_used_by(&self, pod: &Pod) -> bool {
        let is_own =
            pod.namespace() == self.namespace && pod.label(PROJECT_LABEL) == Some(&self.project);
        // A pod of `compose run` belongs to no service.
        let mounts = pod.label(WORKLOAD_LABEL).is_none_or(|it| self.workloads.contains(it));
        is_own && mounts && !pod.is_terminal()
    }
}

impl Directory {
    /// Describes a directory that has yet to be copied.
    pub fn new(path: PathBuf) -> Self {
        Self { path, backup: None, backup_bytes: 0, copy: None }
    }
}

/// Decides which directories need a copy, and changes none. `source` is `None` for a lost node.
pub(super) async fn prepare(source: Option<&Client>, transfer: &mut Transfer) -> Result<()> {
    let time_s = isopod_base::times::Timestamp::now().seconds();
    for Directory { path, copy, .. } in transfer.paths.iter_mut().flat_map(|it| &mut it.directories)
    {
        let refusal = || Error::Refused(format!("{} is no directory", path.display()));
        let is_here = exists(path)?;
        // `exists` has just reported any IO error, and a new one only refuses the move.
        ensure!(!is_here || path.is_dir(), refusal());
        if let Some(source) = source {
            if !pipe::exists(source, path).await? {
                continue;
            }
            // Only a directory has the entry `.`.
            ensure!(pipe::exists(source, &path.join(".")).await?, refusal());
            if is_here && copies::is_shared(source, path, &transfer.id).await? {
                transfer.progress.notes.insert(format!("Both nodes share {}.", path.display()));
                continue;
            }
        }
        *copy = Some(Pair::new(path.clone(), path.clone(), time_s));
    }
    Ok(())
}

/// Copies the directories from the source.
pub(super) async fn pull(
    source: &Client,
    session: &str,
    transfer: &Transfer,
    pass: Pass,
) -> Result<()> {
    for (directory, pair) in copied(transfer) {
        pair.set_aside()?;
        copies::pull_directory(source, session, &directory.path, &pair.destination, pass).await?;
    }
    Ok(())
}

/// Fills the directories from their backups.
pub(super) async fn restore(transfer: &Transfer) -> Result<()> {
    for (directory, pair) in copied(transfer) {
        pair.set_aside()?;
        let Directory { path, backup: Some(backup), backup_bytes, .. } = directory.clone() else {
            continue;
        };

        let scratch = beside(&pair.destination, "restore", transfer);
        std::fs::create_dir_all(&scratch)
            .with_context(|| format!("cannot create {}", scratch.display()))?;
        let data = scratch.join("data");
        let extract = move || {
            copies::extract(&backup, &path.to_string_lossy(), backup_bytes, &data).map(|()| data)
        };
        let data = spawn_blocking(extract).await??;

        remove_tree(&pair.destination)?;
        pair::rename(&data, &pair.destination)?;
        remove_tree(&scratch)?;
    }
    Ok(())
}

/// Deletes the copies, and gives the target back what it had at their paths.
pub(super) async fn discard(transfer: &Transfer) -> Result<()> {
    for (_, pair) in copied(transfer) {
        let scratch = beside(&pair.destination, "restore", transfer);
        let pair = pair.clone();
        spawn_blocking(move || remove_tree(&scratch)).await??;
        spawn_blocking(move || pair.put_back()).await??;
    }
    Ok(())
}

/// Keeps [`discard`] from ever deleting the copies, even if a restored snapshot brings an earlier
/// phase back. Returns a note for each directory that the target already had at such a path.
///
/// `discard` deletes a copy only while the directory that was set aside for it exists. So that
/// directory is removed here if it is empty, and renamed otherwise.
pub(super) fn mark_given(transfer: &Transfer) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    for (_, pair) in copied(transfer) {
        let kept = beside(&pair.destination, "before", transfer);
        let has_older_data = pair.drop_empty_aside().is_some();
        if has_older_data && !exists(&kept)? {
            pair::rename(&pair.aside(), &kept)?;
        }
        if exists(&kept)? {
            notes.push(format!(
                "An older copy on {} is now in {}.",
                transfer.target,
                kept.display()
            ));
        }
    }
    Ok(notes)
}

/// The way in which the source is closed to the pods that mount the directories.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fence {
    /// The transfer is under way.
    Taint,
    /// The target has the data, and pods that wait for the source may not have been deleted yet.
    Cordon,
    /// The taint goes, and a cordon stays as it is.
    Lifted,
}

/// Sets the fence, unless the source is gone.
pub(super) async fn set_fence(client: &Client, transfer: &Transfer, fence: Fence) -> Result<()> {
    if transfer.paths.is_empty() {
        return Ok(());
    }
    let Some(old) = objects::find::<Node>(client, &Key::new("", &transfer.source)).await? else {
        return Ok(());
    };

    let mut node = old.clone();
    node.spec.unschedulable |= fence == Fence::Cordon;
    node.spec.taints.retain(|taint| taint.key != FENCE_TAINT);
    if fence == Fence::Taint {
        let effect = Some(TaintEffect::NoSchedule);
        node.spec.taints.push(Taint { key: FENCE_TAINT.into(), effect, ..Taint::default() });
    }
    if node.spec != old.spec {
        client.update(&Resource::NODES, &node.to_json()).await?;
    }
    Ok(())
}

/// Returns the directories that need a copy, each with its place on the target.
fn copied(transfer: &Transfer) -> impl Iterator<Item = (&Directory, &Pair)> {
    transfer.directories().filter_map(|it| Some((it, it.copy.as_ref()?)))
}

/// Returns the sibling `PATH.PURPOSE-ID` of a path, with the ID of the transfer.
fn beside(path: &Path, purpose: &str, transfer: &Transfer) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{purpose}-{}", transfer.id));
    name.into()
}
