//! Images that a cluster needs although no container uses them, such as that of a CronJob.
//!
//! Each cluster on this machine keeps a file in `DATA-ROOT/image-holds`. An image that was
//! pulled is never held, since it can be pulled again.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use isopod_base::files;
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

impl HoldFile {
    /// Returns whether the cluster is known to be deleted. In doubt, its holds stay.
    fn is_abandoned(&self) -> bool {
        matches!(self.owner.try_exists(), Ok(false))
    }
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
    /// Reads the clusters' files. After any failure to read or understand them, every local image
    /// with a name is held.
    pub(crate) fn read(data_root: &Path, store: &Images, journal: Arc<Journal>) -> Self {
        let applications = AppHolds::read(data_root);
        let mut holds = Self { journal, ids: BTreeSet::new(), all_named: false, applications };

        let directory = data_root.join(DIRECTORY);
        let paths = match hold_files(&directory) {
            Ok(paths) => paths,
            Err(error) => {
                tracing::warn!(path = %directory.display(), %error, "cannot list the clusters' holds, so no local image with a name is pruned");
                return Self { all_named: true, ..holds };
            }
        };

        for path in paths {
            match read_hold_file(&path) {
                Ok(file) if file.is_abandoned() => {}
                Ok(HoldFile { version: 1, images: Some(images), .. }) => {
                    for name in &images {
                        holds.add(store, name);
                    }
                }
                Ok(_) => {
                    tracing::debug!(path = %path.display(), "the file holds every image with a name");
                    holds.all_named = true;
                }
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot read a cluster's holds, so no local image with a name is pruned");
                    holds.all_named = true;
                }
            }
        }
        holds
    }

    /// Holds the image that a workload calls `name`.
    fn add(&mut self, store: &Images, name: &str) {
        match names::find(store, name, None) {
            Ok(image) => {
                self.ids.insert(image.id.to_string());
            }
            Err(error) if error.kind() == crate::ErrorKind::Internal => {
                tracing::warn!(image = name, error = %error.full_message(), "cannot look up a held image, so no local image with a name is pruned");
                self.all_named = true;
            }
            // The name is invalid, or leads to no image on this machine.
            Err(_) => {}
        }
    }

    /// Returns whether an application or a cluster holds the image. A name is local if no pull gave
    /// it this image.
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

/// Returns the images that the clusters' workloads name, as far as their files can be read.
pub(super) fn named_by_workloads(data_root: &Path) -> BTreeSet<String> {
    let paths = hold_files(&data_root.join(DIRECTORY)).into_iter().flatten();
    let files = paths.flat_map(|path| read_hold_file(&path)).filter(|it| !it.is_abandoned());
    files.filter_map(|it| it.images).flatten().collect()
}

fn read_hold_file(path: &Path) -> io::Result<HoldFile> {
    let bytes = std::fs::read(path)?;
    serde_json::from_slice(&bytes).map_err(io::Error::from)
}

/// Lists the clusters' files. A machine without a cluster has no such directory.
fn hold_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = files::list(directory)?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_directory_counts_as_empty() {
        let root = tempfile::tempdir().expect("directory");
        let directory = root.path().join(DIRECTORY);
        assert!(hold_files(&directory).expect("no cluster").is_empty());

        std::fs::write(&directory, "").expect("writes");
        assert!(hold_files(&directory).is_err());
    }
}
