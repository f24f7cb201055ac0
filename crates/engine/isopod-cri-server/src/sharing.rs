//! Images that nodes copy from each other: those that got their name by a build, a load or a tag.
//!
//! An image from a registry is never offered, because it may be private. The journal's record
//! `image-copy-v1/NAME` says where a copy came from. It is written before the copy gets its name
//! and lists the previous copy until then, so that neither ever passes for an original.

use std::io::Read;
use std::sync::{Arc, Weak};

use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_cri::{Status, Streaming, v1};
use isopod_engine::{Engine, Error, ErrorKind};
use isopod_images::{ImageError, Incoming, Transaction, platform};
use isopod_journal::Batch;
use isopod_oci::image::{Descriptor, Manifest};
use isopod_registry::Reference;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::service::{Result, Service, blocking, lock, nanos, status};

const PREFIX: &str = "image-copy-v1/";
const CHUNK_BYTES: u64 = 256 << 10;
const QUEUED_CHUNKS: usize = 4;

/// The origin of a copy.
#[derive(Clone, Serialize, Deserialize)]
struct Record {
    id: String,
    /// The time at which the copy got its name here, once it has. A later build or tag changes the
    /// name's time.
    copied_at: Option<Timestamp>,
    named_at_ns: i64,
    node: String,
    is_trusted: bool,
}

impl Service {
    /// Keeps a name from being shared while the result lives.
    pub(crate) fn begin_pull(&self, name: &str) -> Arc<String> {
        let mut pulls = lock(&self.pulls);
        let pull = Arc::new(canonical(name));
        pulls.retain(|other| other.strong_count() > 0);
        pulls.push(Arc::downgrade(&pull));
        pull
    }

    /// Describes the image of a name, unless it came from a registry.
    pub(crate) async fn shared_image(&self, name: String) -> Result<v1::SharedImage> {
        let name = canonical(&name);
        // A pull names its image a moment before the engine records it as pulled.
        let is_pulled = |pull: &Weak<String>| pull.upgrade().is_some_and(|other| *other == name);
        if lock(&self.pulls).iter().any(is_pulled) {
            return Err(status(not_shared(&name)));
        }
        let engine = self.engine.clone();
        blocking(move || describe(&engine, &name)).await
    }

    /// Streams one blob of an image that [`Self::shared_image`] describes.
    pub(crate) async fn shared_blob(
        &self,
        request: v1::SharedBlobRequest,
    ) -> Result<mpsc::Receiver<Result<v1::BlobChunk>>> {
        let engine = self.engine.clone();
        let mut file = blocking(move || {
            let blobs = blobs(&describe(&engine, &request.name)?)?;
            let blob = blobs.iter().find(|blob| blob.digest.to_string() == request.digest);
            let blob = blob.ok_or_else(|| not_shared(&request.digest))?;
            let content = engine.images.store().content();
            Ok(content.blob(&blob.digest).map_err(ImageError::from)?.into_file())
        })
        .await?;
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        tokio::task::spawn_blocking(move || {
            loop {
                let mut data = Vec::with_capacity(CHUNK_BYTES as usize);
                let chunk = match file.by_ref().take(CHUNK_BYTES).read_to_end(&mut data) {
                    Ok(0) => return,
                    Ok(_) => Ok(v1::BlobChunk { data, ..Default::default() }),
                    Err(error) => Err(Status::internal(error.to_string())),
                };
                if sender.blocking_send(chunk).is_err() {
                    return;
                }
            }
        });
        Ok(receiver)
    }

    /// Lists the digests of an image's blobs that the store lacks.
    pub(crate) async fn missing_blobs(&self, image: v1::SharedImage) -> Result<Vec<String>> {
        let engine = self.engine.clone();
        blocking(move || {
            let mut digests = Vec::from_iter(blobs(&image)?.into_iter().map(|blob| blob.digest));
            digests.retain(|digest| !engine.images.store().content().contains(digest));
            digests.sort_unstable();
            digests.dedup();
            Ok(digests.iter().map(Digest::to_string).collect())
        })
        .await
    }

    /// Stores a copy. The first message has the image, and the others have its missing blobs.
    pub(crate) async fn copy_image(&self, mut chunks: Streaming<v1::BlobChunk>) -> Result<()> {
        let image = chunks.message().await?.and_then(|first| first.image);
        let image = image.ok_or_else(|| Status::invalid_argument("the image must come first"))?;
        let engine = self.engine.clone();
        let runtime = tokio::runtime::Handle::current();
        blocking(move || {
            // A broken stream leaves a blob incomplete, which the store reports.
            let chunks = std::iter::from_fn(|| runtime.block_on(chunks.message()).ok().flatten());
            store(&engine, &image, chunks)?;
            runtime.block_on(engine.images.trust_image_name(&image.name, &image.id))
        })
        .await
    }
}

fn describe(engine: &Engine, name: &str) -> isopod_engine::Result<v1::SharedImage> {
    let reference = tagged_reference(name)?;
    let store = engine.images.store();
    let name = reference.to_string();
    let named_at = store.tagged_at(&name)?.ok_or_else(|| not_shared(&name))?;
    let image = store.resolve(&name, None)?;
    let id = image.id.to_string();
    let is_withheld =
        engine.images.is_limited_name(&reference, &id) || image.artifact_type.is_some();
    if engine.images.was_pulled(&reference, &id) || is_withheld {
        return Err(not_shared(&name));
    }
    let manifest = store.content().read(&image.manifest.digest, store.limits().document_bytes);
    let applies = |it: &Record| it.id == id && it.copied_at.is_none_or(|time| time == named_at);
    let record = records(engine, &name).into_iter().rfind(applies);
    Ok(v1::SharedImage {
        name,
        id,
        architecture: image.config.platform.architecture,
        media_type: image.manifest.media_type,
        manifest: manifest.map_err(ImageError::from)?,
        named_at: record.as_ref().map_or(nanos(named_at), |record| record.named_at_ns),
        origin: record.map(|Record { node, is_trusted, .. }| v1::ImageOrigin { node, is_trusted }),
    })
}

fn store(
    engine: &Engine,
    image: &v1::SharedImage,
    chunks: impl Iterator<Item = v1::BlobChunk>,
) -> isopod_engine::Result<()> {
    let store = engine.images.store();
    let name = tagged_reference(&image.name)?.to_string();
    let transaction = store.begin(&format!("copy {name}"))?;
    let blobs = blobs(image)?;
    // This keeps the blobs that are here already.
    blobs.iter().for_each(|blob| _ = transaction.has_blob(&blob.digest));
    receive(&transaction, &blobs, chunks)?;
    let size = image.manifest.len() as u64;
    let target = Descriptor::new(&*image.media_type, Digest::sha256(&image.manifest), size);
    transaction.put(&target, &image.manifest).map_err(ImageError::from)?;

    let v1::ImageOrigin { node, is_trusted } = image.origin.clone().unwrap_or_default();
    let id = blobs[0].digest.to_string();
    let mut record = Record { id, copied_at: None, named_at_ns: image.named_at, node, is_trusted };
    write_records(engine, &name, &[records(engine, &name), vec![record.clone()]].concat())?;
    transaction.commit(&target, &platform::host(), std::slice::from_ref(&name))?;
    record.copied_at = store.tagged_at(&name)?;
    write_records(engine, &name, &[record])
}

fn records(engine: &Engine, name: &str) -> Vec<Record> {
    let bytes = engine.journal().get(&format!("{PREFIX}{name}"));
    bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// Replaces a name's records, and forgets the names that are gone.
fn write_records(engine: &Engine, name: &str, records: &[Record]) -> isopod_engine::Result<()> {
    let mut batch = Batch::new();
    for (key, _) in engine.journal().scan(PREFIX) {
        let other = &key[PREFIX.len()..];
        if other != name && engine.images.store().tagged_at(other)?.is_none() {
            batch = batch.delete(key);
        }
    }
    let bytes = serde_json::to_vec(records).expect("plain data");
    Ok(engine.journal().commit(batch.put(format!("{PREFIX}{name}"), bytes))?)
}

/// Writes the blobs. The store checks each against the digest and size in the manifest.
fn receive(
    transaction: &Transaction,
    blobs: &[Descriptor],
    chunks: impl Iterator<Item = v1::BlobChunk>,
) -> isopod_engine::Result<()> {
    let finish = |incoming: Option<Incoming>| incoming.map(Incoming::finish).transpose();
    let mut current = None;
    for chunk in chunks {
        if !chunk.digest.is_empty() {
            finish(current.take()).map_err(ImageError::from)?;
            let blob = blobs.iter().find(|blob| blob.digest.to_string() == chunk.digest);
            let blob = blob.ok_or_else(|| invalid("a blob is not part of the image"))?;
            let incoming = current.insert(transaction.ingest(blob).map_err(ImageError::from)?);
            incoming.restart().map_err(ImageError::from)?;
        }
        let incoming = current.as_mut().ok_or_else(|| invalid("a blob has no digest"))?;
        incoming.write(&chunk.data).map_err(ImageError::from)?;
    }
    finish(current).map_err(ImageError::from)?;
    Ok(())
}

/// Returns the configuration and the layers.
fn blobs(image: &v1::SharedImage) -> isopod_engine::Result<Vec<Descriptor>> {
    let manifest = Manifest::parse(&image.manifest).map_err(invalid)?;
    Ok([manifest.config].into_iter().chain(manifest.layers).collect())
}

fn canonical(name: &str) -> String {
    tagged_reference(name).map_or_else(|_| name.to_owned(), |reference| reference.to_string())
}

fn tagged_reference(name: &str) -> isopod_engine::Result<Reference> {
    let reference = Reference::parse(name).map_err(invalid)?;
    if reference.digest().is_some() {
        Err(not_shared(name))
    } else {
        Ok(reference.with_default_tag())
    }
}

fn invalid(message: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidParameter, message)
}

fn not_shared(name: &str) -> Error {
    Error::new(ErrorKind::NotFound, format!("{name} was not built, loaded or tagged here"))
}
