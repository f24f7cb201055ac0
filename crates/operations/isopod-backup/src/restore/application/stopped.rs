//! A note on disk of the workloads and containers that a restore has stopped.
//!
//! If the restore is interrupted, the next attempt reads the note to learn what it must start again.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use isopod_base::{Digest, files, stored};
use isopod_kube_workload::label_value;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::workloads::{self, Deployed, is_same_object};
use crate::lease::Lease;

const VERSION: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Stopped {
    #[serde(skip)]
    path: PathBuf,
    version: u32,
    /// The controllers as they were before the restore deleted them.
    pub(super) controllers: Vec<Value>,
    /// The containers that were stopped on the engine.
    pub(crate) container_ids: Vec<String>,
}

/// The refusal to stop a project whose lock is no longer held. Nothing has been changed.
#[derive(Debug)]
pub(super) struct LockLost;

impl std::fmt::Display for LockLost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("another command has taken the project's lock")
    }
}

impl Stopped {
    /// Reads a project's note, which is empty unless a restore of the project was interrupted.
    pub(super) fn read(project: &str) -> Result<Self> {
        let path =
            crate::state::data_root().join(format!("backup/stopped-{}.json", label_value(project)));
        let note: Self = stored::read(&path, VERSION)?.unwrap_or_default();
        Ok(Self { path, version: VERSION, ..note })
    }

    /// Reads the note of an engine's restore of these parts.
    pub(crate) fn of_parts(parts: &BTreeSet<String>) -> Result<Self> {
        let digest = Digest::sha256(&serde_json::to_vec(parts)?);
        Self::read(&format!("parts-{}", digest.short()))
    }

    /// Returns a note of a project's controllers, with those that an interrupted restore has deleted.
    pub(super) fn of(deployed: &Deployed) -> Result<Self> {
        let present = deployed.controllers()?;
        let mut note = Self::read(&deployed.project)?;

        // A controller that is not in the note was deployed after the interruption. It may have taken
        // over the volume of a noted controller, so the noted controllers must not come back.
        let is_noted = |object| note.controllers.iter().any(|old| is_same_object(object, old));
        if !present.iter().all(is_noted) {
            note.controllers.clear();
        }
        note.controllers.retain(|old| !present.iter().any(|it| is_same_object(it, old)));
        note.controllers.extend(present);
        Ok(note)
    }

    /// Writes the note, and then deletes the noted controllers. Fails with [`LockLost`] if the
    /// lease has been lost.
    pub(super) fn stop(&self, deployed: &Deployed, lease: Option<&Lease>) -> Result<()> {
        ensure!(lease.is_none_or(Lease::is_held), LockLost);
        self.write()?;
        deployed.stop(&self.controllers)
    }

    /// Creates the noted controllers again, and removes the note.
    pub(super) fn resume(&self, deployed: &Deployed) -> Result<()> {
        workloads::create(&deployed.cluster, &self.controllers)?;
        self.remove()
    }

    pub(crate) fn write(&self) -> Result<()> {
        Ok(isopod_base::files::replace(&self.path, &serde_json::to_vec(self)?, 0o600)?)
    }

    pub(crate) fn remove(&self) -> Result<()> {
        Ok(files::remove(&self.path)?)
    }
}
