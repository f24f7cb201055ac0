//! The steps that each image was built with, so that removing the image releases them.
//!
//! `image/<ID>` holds a JSON list of the keys of all stages' steps. An image's own layers would not
//! do: most of a multi-stage build's cache is in no image.

use super::{Cache, CacheError, STEP};
use isopod_base::Digest;
use isopod_images::{ImageError, Images};
use isopod_journal::Batch;
use std::collections::BTreeSet;

const IMAGE: &str = "image/";

impl Cache {
    /// Adds steps to those of an image. A build that finds everything in the cache writes nothing.
    pub(crate) fn record_image(&self, id: &Digest, steps: &[String]) -> Result<(), CacheError> {
        let key = format!("{IMAGE}{id}");
        let mut known = self.journal.get(&key).map(|bytes| decode(&bytes)).unwrap_or_default();
        if steps.iter().all(|step| known.contains(step)) {
            return Ok(());
        }

        known.retain(|step| self.journal.get(&format!("{STEP}{step}")).is_some());
        known.extend(steps.iter().cloned());
        let batch = Batch::new().put(key, serde_json::to_vec(&known).expect("plain data"));
        // No sync is needed: if a power cut loses the record, its steps stay until they are pruned.
        self.journal
            .commit_unsynced(batch)
            .map_err(|source| CacheError::Journal { path: self.root.join("journal"), source })
    }

    /// Removes the steps of the `removed` images that no remaining image was built with, and
    /// returns their number. Their layers are deleted by the store's next garbage collection.
    ///
    /// An image that is neither stored nor in `removed` loses its record, but its steps stay in the
    /// cache, as in Docker.
    pub fn release_images(
        &self,
        images: &Images,
        removed: &BTreeSet<String>,
    ) -> Result<usize, ReleaseError> {
        // A build records its image after storing it, so the records are read first.
        let records = self.journal.scan(IMAGE);
        let stored = BTreeSet::from_iter(images.list()?.iter().map(|image| image.id.to_string()));

        let mut batch = Batch::new();
        let mut unused = BTreeSet::new();
        let mut used = BTreeSet::new();
        for (key, bytes) in records {
            let id = &key[IMAGE.len()..];
            if stored.contains(id) {
                used.extend(decode(&bytes));
                continue;
            }
            if removed.contains(id) {
                unused.extend(decode(&bytes));
            }
            batch = batch.delete(key);
        }
        unused.retain(|step| !used.contains(step));

        // The leases go first: an entry without its layer is a miss, but a lease without its entry
        // would stay for ever.
        for step in &unused {
            if self.step(step).is_some_and(|entry| entry.layer.is_some()) {
                images.leases().release(&Self::lease(step)).map_err(CacheError::from)?;
            }
            batch = batch.delete(format!("{STEP}{step}"));
        }
        self.commit(batch)?;
        if !unused.is_empty() {
            self.forget_sums()?;
        }
        Ok(unused.len())
    }
}

/// The errors of [`Cache::release_images`].
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    /// The image store.
    #[error("cannot list the images")]
    Images(#[from] ImageError),
    /// The cache.
    #[error(transparent)]
    Cache(#[from] CacheError),
}

/// A record that cannot be read names no step, and so deletes none.
fn decode(bytes: &[u8]) -> BTreeSet<String> {
    serde_json::from_slice(bytes).unwrap_or_default()
}
