//! A checkpoint that is made from another, by changing copies of some of its data.

use std::collections::BTreeSet;
use std::path::PathBuf;

use isopod_app::Checkpoint;
use isopod_base::files::{self, FileError};

use super::Draft;
use crate::{Checkpoints, Error, Item, OpenCheckpoint, Result, create_directory};

/// The copies are within the draft, so that they go with it after a failure or a crash.
const COPIES: &str = "copies";

/// A derived checkpoint in the making. Dropping it deletes it.
pub struct Derived(Draft);

impl Checkpoints {
    /// Begins a checkpoint that has the data of `base`.
    pub fn derive(&self, base: OpenCheckpoint) -> Result<Derived> {
        let application = base.application.clone();
        Ok(Derived(self.begin_on(&application, Some(base))?))
    }
}

impl Derived {
    /// Returns the checkpoint that it is made from.
    #[must_use]
    pub fn base(&self) -> &OpenCheckpoint {
        self.0.base.as_ref().expect("it was begun with one")
    }

    /// Returns a copy of one of the base's items, which the caller may change.
    pub fn copy_of(&self, item: &Item) -> Result<PathBuf> {
        let copy = self.copy_path(item)?;
        if !copy.exists() {
            if !self.0.store.can_spare(self.base().size_bytes) {
                return Err(Error::NoRoom);
            }
            create_directory(&copy)?;
            self.base().restore(item, &copy)?;
        }
        Ok(copy)
    }

    /// Stores the checkpoint durably, with the copies in place of their items, and the base's state.
    pub fn commit(mut self, description: Checkpoint, images: BTreeSet<&str>) -> Result<Checkpoint> {
        let state: serde_json::Value = self.base().state()?;
        let mut data = self.base().data.clone();
        for (item, snapshot) in &mut data {
            let copy = Item { path: self.copy_path(item)?, ..item.clone() };
            if copy.path.exists() {
                // The pass takes whatever has not changed from the snapshot that it knows for the path.
                self.0.data = vec![(copy.clone(), snapshot.clone())];
                self.0.freeze(&[copy], None)?;
                *snapshot = self.0.data.remove(0).1;
            }
        }
        files::remove_tree(&self.0.directory.join(COPIES))?;

        self.0.data = data;
        let application = self.0.application.clone();
        self.0.finish(Checkpoint { application, ..description }, &state, images)
    }

    /// Returns a path without links, as the files of PostgreSQL are opened.
    fn copy_path(&self, item: &Item) -> Result<PathBuf> {
        let index = self.base().items().position(|own| own == item).expect("it is the base's");
        let directory = &self.0.directory;
        let resolved = directory.canonicalize().map_err(FileError::at("resolve", directory))?;
        Ok(resolved.join(COPIES).join(index.to_string()))
    }
}
