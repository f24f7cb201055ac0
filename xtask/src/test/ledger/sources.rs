//! The hash of the sources that an entry depends on.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};

use super::{TEST_LIST, file, is_step};
use crate::test::Workspace;
use crate::test::inputs::{Inputs, Snapshot, Unit};

/// The bytes of SHA-256 that the ledger keeps. They guard against accidents, not against forgery.
const HASH_BYTES: usize = 8;

/// The working tree at one moment.
pub(super) struct Sources<'a> {
    workspace: &'a Workspace<'a>,
    inputs: Inputs<'a>,
    snapshot: Snapshot,
    /// The hash of each unit's files.
    units: BTreeMap<Unit, Vec<u8>>,
}

impl<'a> Sources<'a> {
    pub(super) fn read(workspace: &'a Workspace<'a>) -> Result<Self> {
        let snapshot = Snapshot::of_working_tree(workspace.root);
        let snapshot = snapshot.context("the ledger needs a Git clone")?;
        let inputs = workspace.inputs()?;

        let mut hashers = BTreeMap::<Unit, Sha256>::new();
        // The ledger is no source: a result would otherwise outdate itself.
        for (path, content) in snapshot.files().filter(|(path, _)| *path != file::PATH) {
            for unit in inputs.units_of(path) {
                add_file(hashers.entry(unit).or_default(), path, content);
            }
        }

        let units = hashers.into_iter().map(|(unit, hasher)| (unit, hasher.finalize().to_vec()));
        Ok(Self { workspace, inputs, units: units.collect(), snapshot })
    }

    /// Returns the hash of the files that an entry depends on, as the ledger stores it.
    pub(super) fn hash_of(&self, id: &str) -> Result<String> {
        let mut hasher = Sha256::new();
        if id == TEST_LIST {
            for (path, content) in self.snapshot.files().filter(|(path, _)| may_define_tests(path))
            {
                add_file(&mut hasher, path, content);
            }
        } else {
            let dependencies = if is_step(self.workspace, id) {
                self.inputs.of_step(self.workspace.root, id)?
            } else {
                self.inputs.of(id)
            };
            for (_, hash) in self.units.iter().filter(|(unit, _)| dependencies.includes(unit)) {
                hasher.update(hash);
            }
        }
        Ok(hasher.finalize().iter().take(HASH_BYTES).map(|byte| format!("{byte:02x}")).collect())
    }

    /// Returns whether an entry's sources in the working tree are still those of this snapshot.
    pub(super) fn are_unchanged_for(&self, id: &str) -> Result<bool> {
        let snapshot = Snapshot::of_working_tree(self.workspace.root)?;
        if self.snapshot.changes(&snapshot).iter().all(|path| *path == file::PATH) {
            return Ok(true);
        }
        Ok(Self::read(self.workspace)?.hash_of(id)? == self.hash_of(id)?)
    }
}

fn add_file(hasher: &mut Sha256, path: &str, content: &str) {
    hasher.update(format!("{path}\0{content}\0"));
}

fn may_define_tests(path: &str) -> bool {
    path == "xtask/test-plan.txt" || (path.starts_with("crates/") && !path.ends_with(".md"))
}
