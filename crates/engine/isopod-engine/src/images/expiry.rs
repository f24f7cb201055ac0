//! Removes the images of releases that no rollback can reach any more.
//!
//! An application's `holds.json` lists only the images of the releases that it still keeps. To
//! recognize the images of older releases, the engine writes an empty journal record
//! `released-image/ID` for each image that it sees listed. A recorded image is removed once it has
//! lost its tag and nothing holds or uses it.
//!
//! An image that had no name during its release is not recorded, because its compose file refers
//! to it by ID and would break without it.

use super::ImageService;
use super::holds::Holds;
use crate::app_holds::AppHolds;
use crate::background::blocking;
use crate::error::Result;
use isopod_base::Digest;
use isopod_images::{Image, ImageError, Removal};
use isopod_journal::Batch;
use std::collections::BTreeSet;
use std::sync::Arc;

const PREFIX: &str = "released-image/";
/// The file that exists while a backup is restored. A restore replaces containers and holds, so an
/// image may only seem unused meanwhile.
const RESTORE_MARK: &str = "backup/restoring";

impl ImageService {
    /// Records the images that releases hold now. A failure is only logged: an unrecorded image
    /// never expires, which costs nothing but space.
    pub(crate) async fn record_released_images(self: &Arc<Self>) {
        let service = Arc::clone(self);
        if let Err(error) = blocking(move || service.record_held()).await {
            tracing::warn!(error = %error.full_message(), "failed to record the images of releases");
        }
    }

    /// Asks for [`Self::expire_images`] to run soon.
    pub(crate) fn request_expiry(&self) {
        self.settings.request_budget_check();
    }

    /// Returns whether any image can expire in the future.
    pub(crate) fn has_released_images(&self) -> bool {
        !self.journal.scan(PREFIX).is_empty()
    }

    /// Removes the images that only expired releases have named, and returns their IDs.
    pub(crate) async fn expire_images(self: &Arc<Self>) -> Result<BTreeSet<String>> {
        self.record_released_images().await;
        let service = Arc::clone(self);
        blocking(move || service.remove_expired()).await
    }

    /// Records each held image that has a name in any of its stored forms (see `Images::forms`).
    fn record_held(&self) -> Result<()> {
        let holds = AppHolds::read(&self.config.data_root);
        let mut batch = Batch::new();
        for id in holds.image_ids() {
            let key = format!("{PREFIX}{id}");
            if self.journal.get(&key).is_some() {
                continue;
            }
            let forms = match self.store.resolve(id, None) {
                Err(ImageError::NotFound { .. }) => continue,
                found => self.store.forms(&found?)?,
            };
            if forms.iter().any(|form| !form.names.is_empty()) {
                batch = batch.put(key, Vec::new());
            }
        }
        Ok(self.journal.commit(batch)?)
    }

    fn remove_expired(&self) -> Result<BTreeSet<String>> {
        let holds = Holds::read(&self.config.data_root, &self.store, Arc::clone(&self.journal));
        let records = self.journal.scan(PREFIX);
        let mut unheld = BTreeSet::from_iter(records.iter().map(|(key, _)| &key[PREFIX.len()..]));
        unheld.retain(|id| !holds.applications.has_image(id));

        // If the mark cannot be checked, a restore is assumed, so that nothing is removed.
        let is_restoring = self.config.data_root.join(RESTORE_MARK).try_exists().unwrap_or(true);
        if unheld.is_empty() || is_restoring {
            return Ok(BTreeSet::new());
        }

        // The list has an entry for each stored form of an ID. The image stays if any is wanted.
        let images = self.store.list()?;
        let uses = self.image_uses();
        let containers = self.containers.all();
        let is_wanted = |image: &Image, id: &str| {
            !image.names.is_empty()
                || holds.contains(image)
                || uses.contains_key(id)
                || containers.iter().any(|it| it.look(|record| record.rolls_back_to(id)))
        };
        let mut stored: BTreeSet<String> = BTreeSet::new();
        let mut wanted: BTreeSet<String> = BTreeSet::new();
        for image in &images {
            let id = image.id.to_string();
            if unheld.contains(id.as_str()) && is_wanted(image, &id) {
                wanted.insert(id.clone());
            }
            stored.insert(id);
        }

        // An image that is gone already leaves only its record to delete.
        let (mut expired, gone): (BTreeSet<&str>, BTreeSet<&str>) =
            unheld.into_iter().partition(|id| stored.contains(*id));
        expired.retain(|id| !wanted.contains(*id));

        let removed = self.remove_unnamed(&expired, &images)?;
        let finished = gone.into_iter().chain(removed.iter().map(String::as_str));
        let batch = finished.fold(Batch::new(), |batch, id| batch.delete(format!("{PREFIX}{id}")));
        self.journal.commit(batch)?;
        Ok(removed)
    }

    /// Removes those of `ids` that still have no name and no container, and returns them.
    fn remove_unnamed(&self, ids: &BTreeSet<&str>, images: &[Image]) -> Result<BTreeSet<String>> {
        let mut removed = BTreeSet::new();
        if ids.is_empty() {
            return Ok(removed);
        }

        let keep = |image: &Image| !ids.contains(image.id.to_string().as_str());
        let users = |id: &Digest| self.image_uses().remove(&id.to_string()).unwrap_or_default();
        let (removals, _) = self.store.prune(false, &keep, &users)?;

        for image in images {
            let id = image.id.to_string();
            if removals.contains(&Removal::Deleted(image.id.clone())) && !removed.contains(&id) {
                tracing::info!(id, "removed the image of an expired release");
                self.image_event("delete", &id, &id, image);
                removed.insert(id);
            }
        }
        Ok(removed)
    }
}
