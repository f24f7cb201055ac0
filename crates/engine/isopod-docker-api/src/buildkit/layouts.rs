//! Images in the client's OCI layouts, which it lends as content stores: local caches,
//! `oci-layout://` contexts and outputs with `tar=false`.

use super::options::Options;
use super::report::Report;
use super::solve::Solve;
use isopod_base::Digest;
use isopod_buildkit::{ContentStore, Session, SessionError};
use isopod_engine::Engine;
use isopod_images::{
    ContainerUse, ContentError, ImageError, Images, RemoveOptions, Transaction, platform,
};
use isopod_oci::image::{Descriptor, Index, Manifest, Platform, media_type};
use std::collections::HashSet;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio_stream::StreamExt;
use tonic::Status;

/// The most manifests and indexes of one image.
const MAX_DOCUMENTS: usize = 256;

/// An image in a content store of the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LayoutImage {
    /// The client's name of the store.
    pub(super) store: String,
    pub(super) digest: Digest,
}

#[derive(Debug, thiserror::Error)]
enum LayoutError {
    #[error(transparent)]
    Session(#[from] SessionError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error(transparent)]
    Content(#[from] ContentError),
    #[error("{0} is not an image manifest or index")]
    NoImage(Digest),
    #[error("it was exported by BuildKit, whose cache keys isopod cannot use")]
    BuildKitCache,
    #[error("it has too many or too large manifests")]
    TooLarge,
}

/// Names of images that exist only for one build.
pub(super) struct Temporaries {
    engine: Arc<Engine>,
    names: Vec<String>,
    /// The images that were stored before the build. They stay even if they have no other name.
    existing: HashSet<Digest>,
}

impl Temporaries {
    pub(super) fn new(engine: &Arc<Engine>) -> Self {
        Self { engine: Arc::clone(engine), names: Vec::new(), existing: HashSet::new() }
    }

    /// Returns a new canonical name.
    pub(super) fn add(&mut self) -> String {
        let name = format!("docker.io/library/isopod-build:{}", &isopod_base::id::full()[..24]);
        self.names.push(name.clone());
        name
    }

    /// Records the stored images, one of which may equal an image that is about to be received.
    async fn keep_existing(&mut self) -> Result<(), Status> {
        let images = Arc::clone(self.engine.images.store());
        let listed = tokio::task::spawn_blocking(move || images.list()).await;
        let listed = listed.map_err(|error| Status::internal(error.to_string()))?;
        let listed = listed.map_err(|error| Status::internal(error.to_string()))?;
        self.existing = listed.into_iter().map(|image| image.id).collect();
        Ok(())
    }

    pub(super) async fn remove(mut self) {
        let existing = Arc::new(std::mem::take(&mut self.existing));
        while let Some(name) = self.names.pop() {
            remove_name(&self.engine, name, Arc::clone(&existing)).await;
        }
    }
}

impl Drop for Temporaries {
    /// Cleans up after a build that was cancelled.
    fn drop(&mut self) {
        let existing = Arc::new(std::mem::take(&mut self.existing));
        for name in std::mem::take(&mut self.names) {
            let engine = Arc::clone(&self.engine);
            let existing = Arc::clone(&existing);
            tokio::spawn(async move { remove_name(&engine, name, existing).await });
        }
    }
}

/// Removes a temporary name, and its image too unless that is among `existing`.
async fn remove_name(engine: &Arc<Engine>, name: String, existing: Arc<HashSet<Digest>>) {
    let images = Arc::clone(engine.images.store());
    let temporary = name.clone();
    let untagged = tokio::task::spawn_blocking(move || {
        let is_kept = images.resolve(&temporary, None).is_ok_and(|it| existing.contains(&it.id));
        // A forced removal takes only the name from an image that is in use.
        let user = |_: &Digest| vec![ContainerUse { id: String::new(), running: false }];
        let options = RemoveOptions { force: true, keep_unreferenced: true };
        is_kept && images.remove(&temporary, options, &user).is_ok()
    });

    if !untagged.await.unwrap_or(true) {
        // A build that failed has not made all of its images.
        let _ = engine.remove_image(&name, false, true).await;
    }
}

impl Solve<'_> {
    /// Copies the client's contexts and caches into the store, and has the request name them.
    pub(super) async fn receive_layouts(
        &self,
        options: &mut Options,
        session: &Session,
        temporaries: &mut Temporaries,
    ) -> Result<(), Status> {
        if !options.layout_contexts.is_empty() || !options.layout_caches.is_empty() {
            temporaries.keep_existing().await?;
        }

        let report = Report(self.build);
        let platforms = &options.extra.platforms;
        for (name, image) in &options.layout_contexts {
            let step = report.begin(&format!("[context {name}] load OCI layout")).await;
            let received = self.receive(image, session, platforms, temporaries.add()).await;
            let received = received.map_err(|error| format!("context {name}: {error}"));
            report.end(step, received.as_ref().err().map(String::as_str)).await;
            received.map_err(Status::unknown)?;
            options.request.build.replaced.insert(name.clone(), image.digest.to_string());
        }

        for image in &options.layout_caches {
            let place = &image.store;
            let step = report.begin(&format!("importing cache from {place}")).await;
            match self.receive(image, session, platforms, temporaries.add()).await {
                Ok(()) => options.request.cache_from.push(image.digest.to_string()),
                Err(error) => {
                    report.warn([format!("cannot import cache from {place}: {error}")]).await
                }
            }
            report.end(step, None).await;
        }
        Ok(())
    }

    async fn receive(
        &self,
        image: &LayoutImage,
        session: &Session,
        platforms: &[Platform],
        name: String,
    ) -> Result<(), String> {
        let source = session.content_store(&image.store).map_err(|error| error.to_string())?;
        let images = Arc::clone(self.api.engine.images.store());
        let digest = image.digest.clone();
        let platforms = [platforms, &[platform::host()]].concat();
        let runtime = Handle::current();
        let received = tokio::task::spawn_blocking(move || {
            let transaction = images.begin("load")?;
            let limit_bytes = images.limits().document_bytes;
            Receiver { source, transaction, runtime, limit_bytes }.image(digest, &platforms, name)
        });
        let received = received.await.map_err(|error| error.to_string())?;
        received.map_err(|error| isopod_base::chain(&error).to_string())
    }
}

/// Copies one image from the client. It runs on a thread that may block, since the store does.
struct Receiver {
    source: ContentStore,
    transaction: Transaction,
    runtime: Handle,
    limit_bytes: u64,
}

impl Receiver {
    /// Copies the manifests for `platforms` with their blobs, and names the image.
    fn image(
        &self,
        digest: Digest,
        platforms: &[Platform],
        name: String,
    ) -> Result<(), LayoutError> {
        let (target, bytes) = self.document(&digest)?;
        let mut pending = vec![(target.clone(), bytes)];
        let mut first_platform = None;
        for _ in 0..MAX_DOCUMENTS {
            let Some((descriptor, bytes)) = pending.pop() else {
                let platform = first_platform.as_ref().unwrap_or(&platforms[0]);
                self.transaction.commit(&target, platform, &[name])?;
                return Ok(());
            };
            let no_image = |_| LayoutError::NoImage(descriptor.digest.clone());
            if media_type::is_index(&descriptor.media_type) {
                let index = Index::parse(&bytes).map_err(no_image)?;
                let chosen = platforms.iter().filter_map(|it| platform::select(&index, it));
                let nested = index.manifests.iter().filter(|it| it.platform.is_none());
                for entry in chosen.chain(nested).take(MAX_DOCUMENTS) {
                    first_platform = first_platform.or_else(|| entry.platform.clone());
                    pending.push(self.document(&entry.digest)?);
                }
            } else {
                let manifest = Manifest::parse(&bytes).map_err(no_image)?;
                for blob in manifest.layers.iter().chain([&manifest.config]) {
                    self.blob(blob)?;
                }
            }
        }
        Err(LayoutError::TooLarge)
    }

    /// Copies a manifest or an index, of which only the digest is known.
    fn document(&self, digest: &Digest) -> Result<(Descriptor, Vec<u8>), LayoutError> {
        let mut bytes = Vec::new();
        self.read(digest, |piece| {
            bytes.extend_from_slice(piece);
            if bytes.len() as u64 > self.limit_bytes { Err(LayoutError::TooLarge) } else { Ok(()) }
        })?;
        if String::from_utf8_lossy(&bytes).contains("application/vnd.buildkit.cacheconfig") {
            return Err(LayoutError::BuildKitCache);
        }

        let json: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|_| LayoutError::NoImage(digest.clone()))?;
        let implied =
            if json["manifests"].is_array() { media_type::INDEX } else { media_type::MANIFEST };
        let kind = json["mediaType"].as_str().unwrap_or(implied);
        let descriptor = Descriptor::new(kind, digest.clone(), bytes.len() as u64);
        self.transaction.put(&descriptor, &bytes)?;
        Ok((descriptor, bytes))
    }

    fn blob(&self, blob: &Descriptor) -> Result<(), LayoutError> {
        if !self.transaction.has_blob(&blob.digest) {
            let mut incoming = self.transaction.ingest(blob)?;
            incoming.restart()?;
            self.read(&blob.digest, |piece| Ok(incoming.write(piece)?))?;
            incoming.finish()?;
        }
        Ok(())
    }

    fn read(
        &self,
        digest: &Digest,
        mut take: impl FnMut(&[u8]) -> Result<(), LayoutError>,
    ) -> Result<(), LayoutError> {
        let mut pieces = self.runtime.block_on(self.source.read(&digest.to_string()))?;
        while let Some(piece) = self.runtime.block_on(pieces.next()) {
            take(&piece?)?;
        }
        Ok(())
    }
}

/// Copies the blobs of an image into a store of the client. Returns the descriptor for the layout's
/// `index.json`, which the client writes.
pub(super) async fn send_blobs(
    images: Arc<Images>,
    image: &str,
    session: &Session,
    store: &str,
    compresses: bool,
) -> Result<Descriptor, Status> {
    let sent = async {
        let destination = session.content_store(store)?;
        let name = image.to_owned();
        let store = Arc::clone(&images);
        let listed = tokio::task::spawn_blocking(move || {
            let image = if compresses {
                store.compress(&name, None)?
            } else {
                store.resolve(&name, None)?
            };
            let hold = store.begin("export")?;
            let image = hold.keep(&image)?;
            Ok::<_, ImageError>((store.blobs_of(&image)?, image.target, hold))
        });
        let (blobs, target, _hold) = listed.await.expect("listing blobs does not panic")?;

        for blob in blobs.iter().filter(|blob| images.content().contains(&blob.digest)) {
            let file = tokio::fs::File::from_std(images.content().blob(&blob.digest)?.into_file());
            destination.write(&blob.digest.to_string(), blob.size, file).await?;
        }
        Ok::<_, LayoutError>(target)
    };
    sent.await.map_err(|error| Status::unknown(isopod_base::chain(&error).to_string()))
}
