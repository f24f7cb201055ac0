//! An application's history as one value, which a move takes to another engine.

use std::collections::BTreeMap;
use std::path::Path;

use isopod_app::{Application, DIRECTORY, Outputs, Source};
use isopod_compose_executor::Model;
use serde::{Deserialize, Serialize};

use crate::store::Store;

/// The failure to read or write an [`Archive`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ArchiveError(#[from] crate::error::Error);

/// A record with all that its kept releases need, apart from images and copies of files.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Archive {
    /// The record.
    pub application: Application,
    /// The models, by the numbers of their releases. They hold secrets.
    pub models: BTreeMap<u64, Model>,
    /// The sources, by ID.
    pub sources: BTreeMap<String, Source>,
    /// The lines that the releases have printed.
    pub outputs: Outputs,
}

impl Archive {
    /// Reads it from an engine's data root. The caller holds the application's lock.
    pub fn read(data_root: &Path, name: &str) -> Result<Self, ArchiveError> {
        let store = store(data_root, name);
        let mut archive =
            Self { application: store.load()?, outputs: store.outputs()?, ..Self::default() };
        for release in archive.application.releases.iter().filter(|release| release.is_kept) {
            archive.models.insert(release.number, store.model(release.number)?);
            for id in release.services.values().map(|service| &service.source_id) {
                archive.sources.extend(store.source(id)?.map(|source| (id.clone(), source)));
            }
        }
        Ok(archive)
    }

    /// Replaces an engine's history, and keeps its note of the place. The caller holds the lock.
    pub fn write(&self, data_root: &Path, name: &str) -> Result<(), ArchiveError> {
        let store = store(data_root, name);
        // The record of an earlier stay must never name the new models, which reuse its numbers.
        store.save(&Application { releases: Vec::new(), current: None, ..store.load()? })?;

        for (number, model) in &self.models {
            store.save_model(*number, model)?;
        }
        // An ID becomes the name of a file.
        for (id, source) in self.sources.iter().filter(|(id, _)| !id.contains('/')) {
            store.save_source(id, source)?;
        }
        store.save_outputs(&self.outputs)?;
        Ok(store.save(&Application { name: name.to_owned(), ..self.application.clone() })?)
    }
}

/// Only a move sets the place without the application's lock, so the workers' lock of single writes
/// is not needed here.
fn store(data_root: &Path, name: &str) -> Store {
    Store::new(data_root, &data_root.join(DIRECTORY).join(name), name)
}
