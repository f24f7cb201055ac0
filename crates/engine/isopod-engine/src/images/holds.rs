//! Images that a cluster needs although no container uses them, such as that of a CronJob.
//!
//! Each cluster on this machine keeps a file in `DATA-ROOT/image-holds`. An image that was
//! pulled is never held, since it can be pulled again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use isopod_images::{Image, Images};
use isopod_journal::Journal;
use serde::Deserialize;

use super::{names, origin};
use crate::app_holds::AppHolds;

const DIRECTORY: &str = "image-holds";

/// One cluster's file.
#[derive(Deserialize)]
struct HoldFile {
    version: u32,
    /// The cluster's data directory. The hold ends when that is deleted.
    owner: PathBuf,
    /// The images as workloads name them, or `None` if the node cannot know which.
    images: Option<Vec<String>>,
}

/// The images that pruning and the disk budget leave alone.
pub(crate) struct Holds {
    journal: Arc<Journal>,
    ids: BTreeSet<String>,
    /// Whether every image with a name is held.
    all_named: bool,
    pub(super) applications: AppHolds,
}

impl Holds {
    /// Reads the files. One that is not understood holds every image with a name.
    pub(crate) fn read(data_root: &Path, store: &Images, journal: Arc<Journal>) -> Self {
        let applications = AppHolds::read(data_root);
        let mut holds = Self { journal, ids: BTreeSet::new(), all_named: false, applications };
        let entries = std::fs::read_dir(data_root.join(DIRECTORY)).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()) {
            if path.extension().is_none_or(|extension| extension != "json") {
                continue;
            }

            let bytes = std::fs::read(&path).unwrap_or_default();
            match serde_json::from_slice(&bytes) {
                Ok(HoldFile { owner, .. }) if matches!(owner.try_exists(), Ok(false)) => {}
                Ok(HoldFile { version: 1, images: Some(images), .. }) => {
                    let found = images.iter().flat_map(|name| names::find(store, name, None));
                    holds.ids.extend(found.map(|image| image.id.to_string()));
                }
                _ => {
                    tracing::debug!(path = %path.display(), "the file holds every image with a name");
                    holds.all_named = true;
                }
            }
        }
        holds
    }

    pub(crate) fn contains(&self, image: &Image) -> bool {
        let id = image.id.to_string();
        if self.applications.has_image(&id) {
            return true;
        }

        let is_local = |name: &String| {
            !names::parse(name).is_ok_and(|name| origin::was_pulled(&self.journal, &name, &id))
        };
        let has_local_name = image.names.iter().any(is_local);
        match self.ids.contains(&id) {
            true => has_local_name || image.names.is_empty(),
            false => has_local_name && self.all_named,
        }
    }
}
