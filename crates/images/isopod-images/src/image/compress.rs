//! Compressing an image's plain layers: those that were loaded, imported or committed. A registry
//! should neither be sent nor keep them plain.
//!
//! The compressed form takes the place of the plain one in the store, under the same id and names:
//! what is pushed is what is here, so its digest is known, a second push finds the layers in the
//! registry, and the disk holds one form only. Snapshots stay, since they are named by content.

use std::collections::HashMap;

use isopod_base::{Digest, lock};
use isopod_oci::image::{Descriptor, Index, Platform, media_type};
use serde_json::Value;

use super::commit::encode;
use super::{Image, Images, LayerEncoding, Transaction};
use crate::error::ImageError;

impl Images {
    /// Annotation of an index that was built here and whose layers may still be compressed.
    pub const LOCAL_INDEX: &str = "isopod.index.uncompressed";

    /// The image of a name, with all its layers compressed. Artifacts and indexes from elsewhere
    /// stay as they are: others made them, and may have signed them.
    pub fn compress(&self, name: &str, platform: Option<&Platform>) -> Result<Image, ImageError> {
        // Two at once would do the same work, and one remove what the other reads.
        let _one = lock(&self.inner.compress);
        let image = self.resolve(name, platform)?;
        if image.target.digest != image.manifest.digest {
            return self.compress_index(name, platform, image);
        }
        let has_plain = image.layers.iter().any(|layer| compressed(&layer.media_type).is_some());
        if image.artifact_type.is_some() || !has_plain || image.diff_ids.len() != image.layers.len()
        {
            return Ok(image);
        }
        let transaction = self.begin("compress")?;
        let target = self.compress_manifest(&transaction, &image, &mut HashMap::new())?;
        self.replace_with(transaction, &image, &target)
    }

    /// Compresses every platform of an index that has the [`Self::LOCAL_INDEX`] annotation.
    fn compress_index(
        &self,
        name: &str,
        platform: Option<&Platform>,
        image: Image,
    ) -> Result<Image, ImageError> {
        let bytes = self.content().read(&image.target.digest, self.limits().document_bytes)?;
        let Ok(mut index) = Index::parse(&bytes) else { return Ok(image) };
        if index.annotations.remove(Self::LOCAL_INDEX).is_none() {
            return Ok(image);
        }
        let transaction = self.begin("compress")?;
        let mut known = HashMap::new();
        for manifest in &mut index.manifests {
            let one = self.resolve(&image.target.digest.to_string(), manifest.platform.as_ref())?;
            *manifest = self.compress_manifest(&transaction, &one, &mut known)?;
        }
        let bytes = encode(&index);
        let digest = Digest::sha256(&bytes);
        let size = bytes.len() as u64;
        let target = Descriptor { digest, size, ..image.target.clone() };
        transaction.put(&target, &bytes)?;
        self.replace_with(transaction, &image, &target)?;
        self.resolve(name, platform)
    }

    /// Adds the image's manifest with compressed layers to the transaction. `known` maps the plain
    /// layers that were compressed before to their results.
    fn compress_manifest(
        &self,
        transaction: &Transaction,
        image: &Image,
        known: &mut HashMap<Digest, Descriptor>,
    ) -> Result<Descriptor, ImageError> {
        for descriptor in image.layers.iter().chain([&image.manifest]) {
            transaction.has_blob(&descriptor.digest);
        }
        let is_due = |layer: &Descriptor| {
            compressed(&layer.media_type).is_some() && !known.contains_key(&layer.digest)
        };
        let mut plain: Vec<_> = image.layers.iter().zip(&image.diff_ids).collect();
        plain.retain(|(layer, _)| is_due(layer));
        let encoded = transaction.encode_layers(&plain, LayerEncoding::GZIP)?;
        for ((layer, _), Descriptor { digest, size, .. }) in plain.into_iter().zip(encoded) {
            let kind = compressed(&layer.media_type).unwrap_or(media_type::LAYER_GZIP);
            let new = Descriptor { media_type: kind.to_owned(), digest, size, ..layer.clone() };
            known.insert(layer.digest.clone(), new);
        }
        let layers = image.layers.iter().map(|layer| known.get(&layer.digest).unwrap_or(layer));
        let layers: Vec<_> = layers.cloned().collect();
        let (manifest, bytes) = self.manifest_with(image, &layers)?;
        transaction.put(&manifest, &bytes)?;
        Ok(manifest)
    }

    /// Publishes `target` in the place of the image's own, and removes the plain layers.
    fn replace_with(
        &self,
        transaction: Transaction,
        image: &Image,
        target: &Descriptor,
    ) -> Result<Image, ImageError> {
        transaction.replaces(&image.target.digest);
        let new = transaction.commit(target, &image.config.platform, &[])?;
        drop(transaction);
        self.collect()?;
        Ok(new)
    }

    /// The image's manifest, fields unknown to us included, with other layers.
    fn manifest_with(
        &self,
        image: &Image,
        layers: &[Descriptor],
    ) -> Result<(Descriptor, Vec<u8>), ImageError> {
        let bytes = self.content().read(&image.manifest.digest, self.limits().document_bytes)?;
        let damaged = |error: serde_json::Error| ImageError::Document {
            image: image.id.to_string(),
            what: "manifest",
            digest: image.manifest.digest.clone(),
            reason: error.to_string(),
        };
        let bytes = isopod_oci::image::MANIFEST_KEYS.respell(&bytes);
        let mut manifest: Value = serde_json::from_slice(&bytes).map_err(damaged)?;
        manifest["layers"] = serde_json::to_value(layers).map_err(damaged)?;
        let bytes = encode(&manifest);
        let digest = Digest::sha256(&bytes);
        let target = Descriptor { digest, size: bytes.len() as u64, ..image.manifest.clone() };
        Ok((target, bytes))
    }
}

/// The media type of a plain layer once it is compressed.
fn compressed(kind: &str) -> Option<&'static str> {
    match kind {
        media_type::LAYER => Some(media_type::LAYER_GZIP),
        media_type::DOCKER_LAYER => Some(media_type::DOCKER_LAYER_GZIP),
        _ => None,
    }
}
