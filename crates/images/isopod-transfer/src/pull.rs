//! Pulling: documents first, then layers, several at once, each hashed, decompressed and
//! unpacked while it arrives. Nothing is visible before the commit at the end; what a broken
//! pull brought of a layer serves the next one.

use crate::error::{Error, Result, blocking};
use crate::plan::{self, Group};
use crate::progress::{Reporter, short};
use crate::select::{self, Documents};
use crate::{Options, Transfer, canonical_name};
use bytes::Bytes;
use isopod_base::{Digest, chain};
use isopod_images::{
    ContentError, Image, ImageError, Images, Incoming, LayerError, Transaction, layer::LayerJob,
    platform,
};
use isopod_oci::image::{Descriptor, Platform};
use isopod_registry::{Reference, Repository};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinHandle, JoinSet};

/// Chunks of a layer between the network and the disk.
const QUEUED_CHUNKS: usize = 16;
/// The interval between progress reports of unpacking, once a layer has arrived.
const EXTRACT_INTERVAL: Duration = Duration::from_millis(100);

/// The outcome of a pull.
#[derive(Debug, Clone)]
pub struct Pulled {
    /// The image as the store has it now.
    pub image: Image,
    /// Whether the name already led to the same content.
    pub up_to_date: bool,
}

impl Transfer {
    /// Pulls an image into `store` and names it. A reference without tag and digest means `latest`.
    /// Dropping the future abandons the pull, and the next one resumes its layers.
    pub async fn pull(
        &self,
        store: &Images,
        reference: &Reference,
        options: &Options,
        report: &Reporter,
    ) -> Result<Pulled> {
        let reference = &reference.with_default_tag();
        let wanted = options.platform.as_ref();
        let remote = self.client.repository(reference, options.credentials.clone());
        let target = remote.resolve(reference).await?;
        tracing::debug!(image = %reference, digest = %target.digest, "resolved the image");

        let selector = reference.tag().map_or_else(|| target.digest.to_string(), str::to_owned);
        let from = format!("Pulling from {}", reference.path());
        let shown = reference.familiar();
        if let Some(image) = current(store, reference, wanted, &target).await? {
            tracing::debug!(image = %reference, "the image is up to date");
            report.item(&selector, from).await;
            report.line(format!("Digest: {}", target.digest)).await;
            report.line(format!("Status: Image is up to date for {shown}")).await;
            return Ok(Pulled { image, up_to_date: true });
        }
        let pull = Pull::begin(self, store, remote, reference, wanted).await?;
        let documents = pull.documents(&target, store.limits().index_depth).await?;
        report.item(&selector, from).await;
        let image = pull.content(&target, documents, report).await?;
        tracing::debug!(image = %reference, id = %image.id, "pulled the image");

        report.line(format!("Digest: {}", target.digest)).await;
        report.line(format!("Status: Downloaded newer image for {shown}")).await;
        Ok(Pulled { image, up_to_date: false })
    }
}

/// Returns the image if the name leads to the very same content already.
async fn current(
    store: &Images,
    reference: &Reference,
    wanted: Option<&Platform>,
    target: &Descriptor,
) -> Result<Option<Image>> {
    let name = canonical_name(reference);
    let digest = target.digest.clone();
    let store = store.clone();
    let wanted = wanted.cloned();
    let found = blocking(move || Ok(store.resolve(&name, wanted.as_ref()).ok())).await?;

    // The store finds a digest under any name. If it lacks this one, the pull has to add it.
    let has_name = |image: &Image| {
        let mut names = image.names.iter().flat_map(|name| Reference::parse(name));
        names.any(|own| own.repository() == reference.repository())
    };
    Ok(found.filter(|image| image.target.digest == digest && has_name(image)))
}

/// One image on its way into the store.
struct Pull {
    downloads: Arc<Semaphore>,
    remote: Repository,
    /// For messages.
    shown: String,
    name: String,
    platform: Platform,
    transaction: Arc<Transaction>,
}

impl Pull {
    async fn begin(
        transfer: &Transfer,
        store: &Images,
        remote: Repository,
        reference: &Reference,
        wanted: Option<&Platform>,
    ) -> Result<Self> {
        let name = canonical_name(reference);
        let store = store.clone();
        let reason = format!("pull {name}");
        let transaction = blocking(move || Ok(store.begin(&reason)?)).await?;
        Ok(Self {
            downloads: Arc::clone(&transfer.downloads),
            remote,
            shown: reference.familiar(),
            name,
            platform: wanted.cloned().unwrap_or_else(platform::host),
            transaction: Arc::new(transaction),
        })
    }

    /// Fetches the manifest, chosen from an index by platform, and the configuration.
    async fn documents(&self, target: &Descriptor, max_depth: usize) -> Result<Documents> {
        let found = select::documents(&self.remote, &self.shown, target, &self.platform, max_depth);
        let mut documents = found.await?;
        let transaction = Arc::clone(&self.transaction);
        let blobs = take(&mut documents.blobs);
        blocking(move || {
            for (descriptor, bytes) in blobs {
                transaction.put(&descriptor, &bytes).map_err(ImageError::from)?;
            }
            Ok(())
        })
        .await?;
        Ok(documents)
    }

    /// Fetches the layers and makes the image known.
    async fn content(
        self,
        target: &Descriptor,
        documents: Documents,
        report: &Reporter,
    ) -> Result<Image> {
        let groups = match &documents.config {
            Some(config) => plan::group(plan::layers(&self.shown, &documents.manifest, config)?),
            None => plan::blobs(&documents.manifest),
        };
        self.fetch_all(groups, report).await?;
        let Self { transaction, name, platform, .. } = self;
        let target = target.clone();
        blocking(move || Ok(transaction.commit(&target, &platform, &[name])?)).await
    }

    /// Fetches blobs, several at once, and unpacks those that are layers. The first failure
    /// ends the others.
    async fn fetch_all(&self, groups: Vec<Group>, report: &Reporter) -> Result<()> {
        let mut tasks = JoinSet::new();
        for group in self.missing(groups, report).await? {
            let fetch = Fetch {
                remote: self.remote.clone(),
                shown: self.shown.clone(),
                transaction: Arc::clone(&self.transaction),
                report: report.clone(),
                id: short(&group.blob.digest),
                group,
            };
            let downloads = Arc::clone(&self.downloads);
            tasks.spawn(async move { fetch.run(&downloads).await });
        }
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        Ok(())
    }

    /// Tells of each layer whether it is here, and returns those of which something is missing.
    async fn missing(&self, groups: Vec<Group>, report: &Reporter) -> Result<Vec<Group>> {
        let transaction = Arc::clone(&self.transaction);
        let groups = blocking(move || {
            groups
                .into_iter()
                .map(|mut group| {
                    group.present = transaction.has_blob(&group.blob.digest);
                    let mut unpacked = true;
                    for layer in &group.layers {
                        unpacked &= transaction.has_snapshot(&layer.chain)?;
                    }
                    group.unpacked = unpacked;
                    Ok(group)
                })
                .collect::<Result<Vec<_>>>()
        })
        .await?;
        for group in &groups {
            let (is_present, is_unpacked) = (group.present, group.unpacked);
            tracing::debug!(blob = %group.blob.digest, is_present, is_unpacked, "planned a layer");
            let done = is_present && is_unpacked;
            let status = if done { "Already exists" } else { "Pulling fs layer" };
            report.item(&short(&group.blob.digest), status).await;
        }
        Ok(groups.into_iter().filter(|group| !(group.present && group.unpacked)).collect())
    }
}

/// One blob on its way into the store.
struct Fetch {
    remote: Repository,
    shown: String,
    transaction: Arc<Transaction>,
    report: Reporter,
    id: String,
    group: Group,
}

impl Fetch {
    async fn run(self, downloads: &Semaphore) -> Result<()> {
        let mut job = None;
        if !self.group.present {
            let permit = match downloads.try_acquire() {
                Ok(permit) => permit,
                Err(_) => {
                    self.report.item(&self.id, "Waiting").await;
                    downloads.acquire().await.expect("the semaphore is never closed")
                }
            };
            job = self.download().await?;
            drop(permit);
        } else if let Some(diff_id) = self.diff_id() {
            let transaction = Arc::clone(&self.transaction);
            let digest = self.digest();
            let started = blocking(move || Ok(transaction.unpack_blob(&digest, Some(&diff_id))));
            job = Some(started.await?.map_err(|error| self.bad_layer(&error))?);
        }
        if let Some(job) = job {
            self.extract(job).await?;
        }
        self.report.item(&self.id, "Pull complete").await;
        Ok(())
    }

    fn digest(&self) -> Digest {
        self.group.blob.digest.clone()
    }

    /// Returns the digest of the uncompressed blob, if it is still to be unpacked.
    fn diff_id(&self) -> Option<Digest> {
        let layer = self.group.layers.first().filter(|_| !self.group.unpacked);
        layer.map(|layer| layer.diff_id.clone())
    }

    fn bad_layer(&self, error: &LayerError) -> Error {
        let image = &self.shown;
        let layer = &self.group.blob.digest;
        Error::invalid(format_args!("image {image}: layer {layer}: {}", chain(error)))
    }

    /// Brings the blob from where an earlier try stopped; unpacks it meanwhile.
    async fn download(&self) -> Result<Option<LayerJob>> {
        let transaction = Arc::clone(&self.transaction);
        let blob = self.group.blob.clone();
        let begun = blocking(move || Ok(transaction.ingest(&blob).map_err(ImageError::from)?));
        let incoming = begun.await?;
        let mut job = match self.diff_id() {
            Some(diff_id) => {
                let started = self.transaction.unpack(&incoming, Some(&diff_id));
                Some(started.map_err(|error| self.bad_layer(&error))?)
            }
            None => None,
        };
        let mut reader = self.remote.open_blob(&self.group.blob, incoming.offset()).await?;
        let mut counter = self.report.counter(&self.id, "Downloading", reader.size());
        let (chunks, writer) = write_chunks(incoming);
        while let Some(chunk) = reader.chunk().await? {
            if chunks.send(chunk).await.is_err() {
                // The writer's own error tells more.
                break;
            }
            counter.at(reader.position());
            if job.as_ref().is_some_and(LayerJob::is_finished) && reader.position() < reader.size()
            {
                // Nothing unpacks before its end, so this is a fault: no need for the rest.
                let ended = job.take().expect("looked at above");
                blocking(move || Ok(ended.join()))
                    .await?
                    .map_err(|error| self.bad_layer(&error))?;
            }
        }
        drop(chunks);
        let incoming = writer.await?.map_err(ImageError::from)?;
        self.report.item(&self.id, "Verifying Checksum").await;
        blocking(move || Ok(incoming.finish().map_err(ImageError::from)?)).await?;
        self.report.item(&self.id, "Download complete").await;
        Ok(job)
    }

    async fn extract(&self, job: LayerJob) -> Result<()> {
        let mut counter = self.report.counter(&self.id, "Extracting", self.group.blob.size);
        let consumed = job.counter();
        let mut joining = tokio::task::spawn_blocking(move || job.join());
        let joined = loop {
            tokio::select! {
                joined = &mut joining => break joined,
                () = tokio::time::sleep(EXTRACT_INTERVAL) => {
                    counter.at(consumed.load(Ordering::Relaxed));
                }
            }
        };
        counter.at(self.group.blob.size);
        let layer = joined?.map_err(|error| self.bad_layer(&error))?;
        self.transaction.stage(&self.group.blob.digest, layer);
        Ok(())
    }
}

type Writer = JoinHandle<Result<Incoming, ContentError>>;

/// A thread that writes what it is sent. It ends with the sender; what is incomplete then stays
/// for the next try.
fn write_chunks(mut incoming: Incoming) -> (mpsc::Sender<Bytes>, Writer) {
    let (sender, mut chunks) = mpsc::channel::<Bytes>(QUEUED_CHUNKS);
    let writer = tokio::task::spawn_blocking(move || {
        while let Some(chunk) = chunks.blocking_recv() {
            incoming.write(&chunk)?;
        }
        Ok(incoming)
    });
    (sender, writer)
}
