//! The public methods for images and builds.

use super::Engine;
use crate::error::Result;
use crate::{
    BuildImage, BuildOptions, BuildStream, ByteStream, CacheBounds, Filters, ImageDetails,
    ImageFiles, ImageHistory, ImageRemoval, ImageSummary, ImagesPruned, ImportImage, ListImages,
    ProgressStream, PullImage, PushImage, RegistryAuth,
};
use isopod_build::{CacheUsage, PruneCache, Pruned};
use isopod_images::Images;
use isopod_registry::{Reference, Registries};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

impl Engine {
    /// The store of images and snapshots. Its methods block.
    pub fn images_store(&self) -> &Arc<Images> {
        self.images.store()
    }

    /// Loads the images of an archive. A broken archive leaves nothing behind. Of a multi-platform
    /// image, only `platform` is unpacked. `is_limited` marks a client on a limited socket.
    pub async fn load_images(
        self: &Arc<Self>,
        archive: ByteStream,
        platform: Option<String>,
        is_limited: bool,
    ) -> Result<ProgressStream> {
        self.images.load_images(archive, platform, is_limited).await
    }

    /// Writes images into one archive, with the names by which they were asked for. The files of
    /// each image's `omitted_layers` lowest layers are left out.
    pub async fn save_images(
        self: &Arc<Self>,
        wanted: Vec<String>,
        platform: Option<String>,
        omitted_layers: usize,
    ) -> Result<ByteStream> {
        self.images.save_images(wanted, platform, omitted_layers).await
    }

    /// Creates a single-layer image from the archive of a root file system.
    pub async fn import_image(
        self: &Arc<Self>,
        request: ImportImage,
        archive: ByteStream,
    ) -> Result<ProgressStream> {
        self.images.import_image(request, archive).await
    }

    /// Pushes the image with the canonical name `source` under another name.
    pub async fn push_image_as(
        &self,
        source: &str,
        name: &str,
        auth: Option<RegistryAuth>,
    ) -> Result<()> {
        self.images.push_image_as(source, name, auth).await
    }

    /// Returns an image's details, for one platform if it has several.
    pub async fn image(&self, name: &str, platform: Option<&str>) -> Result<ImageDetails> {
        self.images.image(name, platform).await
    }

    /// Returns the steps by which an image was made, the last first.
    pub async fn image_history(
        &self,
        name: &str,
        platform: Option<&str>,
    ) -> Result<Vec<ImageHistory>> {
        self.images.image_history(name, platform).await
    }

    /// Opens the files of a local image. `platform` chooses among the images of an index.
    pub async fn image_files(
        &self,
        name: &str,
        platform: Option<isopod_oci::image::Platform>,
    ) -> Result<Arc<ImageFiles>> {
        self.images.image_files(name, platform).await
    }

    /// Returns whether the image `id` may have got its name through a limited socket.
    pub fn is_limited_name(&self, reference: &Reference, id: &str) -> bool {
        self.images.is_limited_name(reference, id)
    }

    /// Records that a client with full rights has given a name to the image `id`.
    pub async fn trust_image_name(&self, name: &str, id: &str) -> Result<()> {
        self.images.trust_image_name(name, id).await
    }

    /// Lists images, the newest first.
    pub async fn images(&self, options: ListImages) -> Result<Vec<ImageSummary>> {
        self.images.images(options).await
    }

    /// Maps the ID of each committed image to the ID of the image that it was committed from.
    pub async fn image_parents(&self) -> Result<BTreeMap<String, String>> {
        self.images.image_parents().await
    }

    /// Returns whether the latest pull of `reference` gave the image `id`.
    pub fn was_pulled(&self, reference: &Reference, id: &str) -> bool {
        self.images.was_pulled(reference, id)
    }

    /// Frees a part of the disk's reserve if the disk is full, for a process that must write beside
    /// the engine.
    pub async fn make_room(&self) {
        self.reserve.make_room().await;
    }

    /// Removes images without a name, or with `dangling=false` all that no container uses,
    /// and frees their layers. The only copy of an image that a cluster needs stays.
    pub async fn prune_images(&self, filters: &Filters) -> Result<ImagesPruned> {
        self.reserve.make_room().await;
        self.images.prune_images(filters).await
    }

    /// Pulls an image, or every tag of a repository. The pull is given up, and resumed by the
    /// next one, when the stream is dropped.
    pub async fn pull_image(self: &Arc<Self>, request: PullImage) -> Result<ProgressStream> {
        self.images.pull_image(request).await
    }

    /// Like [`Self::pull_image`] for one tag, through the mirrors and with the logins of a
    /// `registries.yaml`.
    pub fn pull_image_through(
        self: &Arc<Self>,
        request: PullImage,
        registries: &Registries,
    ) -> Result<ProgressStream> {
        self.images.pull_image_through(request, registries)
    }

    /// Pushes a name, or all names of a repository. The push ends when the stream is dropped.
    pub async fn push_image(self: &Arc<Self>, request: PushImage) -> Result<ProgressStream> {
        self.images.push_image(request).await
    }

    /// Checks credentials; returns an identity token or an empty text.
    pub async fn check_login(&self, auth: RegistryAuth) -> Result<String> {
        self.images.check_login(auth).await
    }

    /// Returns the descriptor (media type, digest, size) and the platforms (`os/arch/variant`) of
    /// an image in a registry.
    pub async fn inspect_distribution(
        &self,
        reference: &str,
        auth: Option<RegistryAuth>,
    ) -> Result<((String, String, u64), Vec<String>)> {
        self.images.inspect_distribution(reference, auth).await
    }

    /// Always fails: registries have no search, and isopod does not ask Docker Hub's web site.
    pub async fn search_images(&self, term: &str) -> Result<()> {
        self.images.search_images(term).await
    }

    /// Gives an image another name.
    pub async fn tag_image(&self, name: &str, new_name: &str) -> Result<()> {
        self.images.tag_image(name, new_name).await
    }

    /// Removes a name, or an image with all its names when it is called by its id.
    pub async fn remove_image(
        &self,
        name: &str,
        force: bool,
        prune_parents: bool,
    ) -> Result<Vec<ImageRemoval>> {
        self.reserve.make_room().await;
        self.images.remove_image(name, force, prune_parents).await
    }

    /// Measures the writable layer of a container.
    pub async fn writable_layer_usage(&self, id: &str) -> Result<isopod_images::snapshot::Usage> {
        self.images.writable_layer_usage(id).await
    }

    /// Returns the bytes of build cache that a prune leaves.
    pub async fn cache_to_keep(&self, bounds: CacheBounds) -> Result<u64> {
        self.builds.cache_to_keep(bounds).await
    }

    /// Lists the build cache.
    pub async fn build_cache(&self) -> Result<Vec<CacheUsage>> {
        self.builds.build_cache().await
    }

    /// Prunes the build cache.
    pub async fn prune_build_cache(&self, what: PruneCache) -> Result<Pruned> {
        self.reserve.make_room().await;
        self.builds.prune_build_cache(what).await
    }

    /// Downloads a file as a stream. A URL without a scheme means `http`.
    pub async fn fetch_archive(&self, url: &str) -> Result<ByteStream> {
        self.builds.fetch_archive(url).await
    }

    /// A directory for what builds need while they run. What a crash leaves there is gone after the
    /// next start.
    #[must_use]
    pub fn build_scratch(&self) -> &Path {
        self.builds.build_scratch()
    }

    /// Builds an image. A mistake in the request or the Dockerfile is returned as the error. Later
    /// failures are reported in the stream.
    pub async fn build_image(
        self: &Arc<Self>,
        request: BuildImage,
        options: BuildOptions,
        context: ByteStream,
    ) -> Result<BuildStream> {
        self.builds.build_image(request, options, context).await
    }
}
