//! Images and volumes that an application needs for a rollback, although no container uses them.
//!
//! Each application keeps a file `DATA-ROOT/apps/NAME/holds.json`.

use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

/// Reports whether a container's application was stopped so that its data can be replaced. That data
/// may be half written, so not even `restart: always` starts the container at boot.
pub(crate) fn is_halted(data_root: &Path, labels: &BTreeMap<String, String>) -> bool {
    let project = labels.get("com.docker.compose.project");
    project.is_some_and(|name| data_root.join("apps").join(name).join("halted.json").exists())
}

#[derive(Deserialize)]
struct HoldFile {
    version: u32,
    #[serde(default)]
    images: Vec<String>,
    #[serde(default)]
    volumes: Vec<String>,
}

/// The images and volumes that pruning and the disk budget leave alone.
#[derive(Default)]
pub(crate) struct AppHolds {
    image_ids: BTreeSet<String>,
    volumes: BTreeSet<String>,
    /// Whether something could not be read or understood. Then everything is held.
    holds_all: bool,
}

impl AppHolds {
    pub(crate) fn read(data_root: &Path) -> Self {
        let mut holds = Self::default();
        // A checkpoint or an entry of the trash has a release, whose images must outlast it.
        for directory in ["apps", "checkpoints", "trash"] {
            holds.add(&data_root.join(directory));
        }
        holds
    }

    fn add(&mut self, directory: &Path) {
        let listed: std::io::Result<Vec<_>> =
            std::fs::read_dir(directory).and_then(Iterator::collect);
        let applications = match listed {
            Ok(applications) => applications,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                tracing::warn!(path = %directory.display(), %error, "cannot list the applications, so no image or volume is pruned");
                self.holds_all = true;
                return;
            }
        };

        for application in applications {
            let path = application.path().join("holds.json");
            let bytes = match std::fs::read(&path) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
                {
                    continue;
                }
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot read the file, so no image or volume is pruned");
                    self.holds_all = true;
                    continue;
                }
                Ok(bytes) => bytes,
            };

            if let Ok(HoldFile { version: 1, images, volumes }) = serde_json::from_slice(&bytes) {
                self.image_ids.extend(images);
                self.volumes.extend(volumes);
            } else {
                tracing::warn!(path = %path.display(), "the file is damaged or from a newer isopod, so no image or volume is pruned");
                self.holds_all = true;
            }
        }
    }

    /// Returns the IDs that the readable files name.
    pub(crate) fn image_ids(&self) -> &BTreeSet<String> {
        &self.image_ids
    }

    pub(crate) fn has_image(&self, id: &str) -> bool {
        self.holds_all || self.image_ids.contains(id)
    }

    pub(crate) fn has_volume(&self, name: &str) -> bool {
        self.holds_all || self.volumes.contains(name)
    }
}
