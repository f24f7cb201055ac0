//! The lookups of images and names that builds need.

use super::{ImageService, names};
use crate::RegistryAuth;
use crate::error::{Error, Result};
use isopod_images::{Image, Images};
use isopod_oci::image::Platform;
use isopod_transfer::{Options, Reporter};

/// The media type of the document in which BuildKit describes an exported cache.
const BUILDKIT_CACHE_CONFIG: &str = "application/vnd.buildkit.cacheconfig.v0";

/// The canonical and the short form of a name to give to an image.
pub(crate) fn canonical_name(text: &str) -> Result<(String, String)> {
    let reference = names::parse(text)?;
    if reference.digest().is_some() {
        return Err(Error::invalid(format_args!(
            "invalid tag {text:?}: a digest cannot be given to an image"
        )));
    }
    Ok((names::canonical(&reference), reference.with_default_tag().familiar()))
}

/// An image that is here, for a platform.
pub(crate) fn find_image(store: &Images, name: &str, platform: Option<&Platform>) -> Result<Image> {
    names::find(store, name, platform)
}

/// The registry that a name leads to.
pub(crate) fn registry_of(name: &str) -> Result<String> {
    Ok(names::parse(name)?.domain().to_owned())
}

impl ImageService {
    /// Reports whether a registry has one of BuildKit's cache manifests under a name.
    pub(crate) async fn is_buildkit_cache(&self, name: &str, auth: Option<RegistryAuth>) -> bool {
        let Ok(reference) = names::parse(name) else { return false };
        let reference = reference.with_default_tag();
        let document = self.remote(&reference, auth.as_ref()).manifest(&reference).await;
        // It is an image manifest's configuration, or an entry of an index.
        document.is_ok_and(|manifest| {
            String::from_utf8_lossy(&manifest.bytes).contains(BUILDKIT_CACHE_CONFIG)
        })
    }

    /// Pushes the image with the canonical name `source` under another name.
    pub async fn push_image_as(
        &self,
        source: &str,
        name: &str,
        auth: Option<RegistryAuth>,
    ) -> Result<()> {
        let credentials = auth.as_ref().and_then(RegistryAuth::credentials);
        let options = Options { platform: None, credentials };
        let transfer = self.settings.transfer();
        let silent = Reporter::from_fn(|_| {});
        transfer.push_as(self.store(), source, &names::parse(name)?, &options, &silent).await?;
        Ok(())
    }

    /// Reports that an image was created here.
    pub(crate) fn emit_created(&self, image: &Image) {
        let id = image.id.to_string();
        self.image_event("create", &id, &id, image);
    }

    /// Reports that an image got a name.
    pub(crate) fn emit_tagged(&self, id: &str, name: &str, image: &Image) {
        self.image_event("tag", id, name, image);
    }
}
