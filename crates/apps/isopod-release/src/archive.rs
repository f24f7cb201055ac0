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
    /// Reads an application's history from an engine's data root. The caller holds the application's lock.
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

    /// Replaces an application's history on an engine. The `place` in that engine's record stays as
    /// it is. The caller holds the application's lock.
    pub fn write(&self, data_root: &Path, name: &str) -> Result<(), ArchiveError> {
        let store = store(data_root, name);
        // The application may have run here before. Its old releases are dropped first, since the
        // new models reuse their numbers, and a crash must not leave the two mixed.
        store.save(&Application { releases: Vec::new(), current: None, ..store.load()? })?;

        for (number, model) in &self.models {
            store.save_model(*number, model)?;
        }
        for (id, source) in &self.sources {
            // An ID becomes a file name, so a slash could lead out of the directory.
            if id.contains('/') {
                tracing::warn!(application = name, ?id, "skipping a source with an invalid ID");
                continue;
            }
            store.save_source(id, source)?;
        }
        store.save_outputs(&self.outputs)?;
        Ok(store.save(&Application { name: name.to_owned(), ..self.application.clone() })?)
    }
}

/// Opens a store whose write lock is a file in the application's directory, and so is not the one
/// that workers take. Their write lock guards the record against `SetPlace`, which only a move sends.
/// The caller holds the application's lock, which keeps other moves out.
fn store(data_root: &Path, name: &str) -> Store {
    Store::new(data_root, &data_root.join(DIRECTORY).join(name), name)
}
