//! The disk budget of images. The least recently used one goes first, and none that is in use.

use super::ImageService;
use crate::background::blocking;
use crate::error::Result;
use isopod_base::times::Timestamp;
use isopod_images::{Image, ImageBudget, Images};
use std::time::Duration;

/// The grace period after an image's last use: one that was just pulled is about to be used.
pub(crate) const GRACE: Duration = Duration::from_secs(20);

impl ImageService {
    /// Returns the space that images use. Those used within `grace` count as in use.
    pub(crate) async fn image_budget(&self, limit: u64, grace: Duration) -> Result<ImageBudget> {
        let store = Images::clone(self.store());
        let uses = self.image_uses();
        let now = Timestamp::now();
        let data_root = self.config.data_root.clone();
        let journal = std::sync::Arc::clone(&self.journal);
        blocking(move || {
            let holds = super::holds::Holds::read(&data_root, &store, journal);
            let is_used = |image: &Image| {
                uses.contains_key(&image.id.to_string())
                    || holds.contains(image)
                    || image.used.elapsed_at(now) < grace
            };
            Ok(store.budget(limit, &is_used)?)
        })
        .await
    }

    /// `false` if images are over their budget that will be free to go soon.
    pub(crate) async fn limit_images(&self, limit: Option<u64>) -> Result<bool> {
        let Some(limit) = limit else { return Ok(true) };
        for image in self.image_budget(limit, GRACE).await?.excess {
            let id = image.id.to_string();
            let names = if image.names.is_empty() { vec![id.clone()] } else { image.names };
            tracing::info!(id, names = names.join(" "), "evicted an image to meet the disk budget");
            for name in names {
                // Without force: whatever has come to use it meanwhile keeps it.
                if let Err(error) = self.remove_image(&name, false, true).await {
                    tracing::info!(name, error = %error.full_message(), "the image was not evicted");
                }
            }
        }
        Ok(self.image_budget(limit, Duration::ZERO).await?.excess.is_empty())
    }
}
