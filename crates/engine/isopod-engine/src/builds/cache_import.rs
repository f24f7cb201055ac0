//! `--cache-from`: takes over the steps that images list.

use super::{BuildImage, BuildProgress, BuildService, warn};
use crate::background::blocking;
use crate::error::{Error, Result};
use crate::images::canonical_name;
use isopod_build::{Wanted, import_cache, is_cache_image};
use isopod_images::{Images, Transaction};
use std::sync::Arc;
use tokio::sync::mpsc;

/// The reason that a BuildKit cache is unusable. Its keys are digests of BuildKit's own operations.
const FOREIGN: &str = "it was exported by BuildKit, whose cache keys isopod cannot use";

/// The field in which BuildKit writes its inline cache.
const BUILDKIT_INLINE: &str = "moby.buildkit.cache.v0";

/// The caches of one build.
#[derive(Default)]
pub(super) struct ImportedCaches {
    /// Keep the layers in the store, whoever removes their images meanwhile.
    holds: Vec<Transaction>,
    /// Cache images that were pulled for this build.
    pulled: Vec<String>,
}

impl ImportedCaches {
    pub(super) fn is_empty(&self) -> bool {
        self.holds.is_empty()
    }
}

impl BuildService {
    /// Imports the request's caches. One that cannot be used is a warning.
    pub(super) async fn import_caches(
        self: &Arc<Self>,
        request: &BuildImage,
        sender: &mpsc::Sender<Result<BuildProgress>>,
    ) -> ImportedCaches {
        let mut imported = ImportedCaches::default();
        for name in &request.cache_from {
            if let Err(error) = self.import_cache(name, request, sender, &mut imported).await {
                let reason = error.full_message();
                warn(sender, format!("[Warning] cannot import cache from {name}: {reason}")).await;
            }
        }
        imported
    }

    async fn import_cache(
        self: &Arc<Self>,
        name: &str,
        request: &BuildImage,
        sender: &mpsc::Sender<Result<BuildProgress>>,
        imported: &mut ImportedCaches,
    ) -> Result<()> {
        let platform = isopod_images::platform::format(&request.build.platform);
        let wanted = Wanted { name: name.to_owned(), platform };
        let is_remote = !name.starts_with("sha256:") && self.base_here(&wanted).await.is_err();
        // Asking first saves downloading its layers.
        if is_remote && self.images.is_buildkit_cache(name, request.auth_for(name).await?).await {
            return Err(Error::invalid(FOREIGN));
        }

        let image = self.base(request, &wanted, sender).await?;
        let given = || request.build.names.iter().chain(&request.build.cache_names);
        let is_reused = canonical_name(name).is_ok_and(|own| given().any(|name| *name == own.0));
        if is_remote && is_cache_image(&image) && !is_reused {
            imported.pulled.push(name.to_owned());
        }

        let cache = Arc::clone(&self.storage.cache);
        let images = Images::clone(self.images.store());
        let hold = blocking(move || {
            let config = serde_json::from_slice::<serde_json::Value>(&image.config_bytes);
            let hold = images.begin("import cache")?;
            let image = hold.keep(&image)?;
            let steps = import_cache(&cache, &images, &image)
                .map_err(|error| Error::internal("import the build cache").because(error))?;
            if steps == 0 && config.is_ok_and(|config| config.get(BUILDKIT_INLINE).is_some()) {
                return Err(Error::invalid(FOREIGN));
            }
            Ok(hold)
        });
        imported.holds.push(hold.await?);
        Ok(())
    }

    /// Removes the cache images that were pulled, so that the next build sees the registry's newest.
    /// The steps that the build used stay in the build cache.
    pub(super) async fn release_caches(&self, imported: ImportedCaches) {
        drop(imported.holds);
        for name in imported.pulled {
            if let Err(error) = self.images.remove_image(&name, false, true).await {
                tracing::debug!(name, error = %error.full_message(), "cannot remove a cache image");
            }
        }
    }
}
