//! Pushing: blobs first, several at once, then manifests, and last what the name leads to.

use crate::error::{Error, Result, blocking};
use crate::progress::{Progress, Reporter, short};
use crate::{Options, Transfer, canonical_name};
use isopod_base::{Digest, lock};
use isopod_images::{Image, Images};
use isopod_oci::image::{Descriptor, Index, Manifest, media_type};
use isopod_registry::{BlobSource, Pushed, Reference, Repository};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Largest manifest that registries take.
const MAX_MANIFEST_BYTES: u64 = 4 << 20;

/// The outcome of a push.
#[derive(Debug, Clone)]
pub struct PushedImage {
    /// The image as the store has it.
    pub image: Image,
    /// The manifest or index that the tag now leads to in the registry.
    pub target: Descriptor,
}

/// Returns the reference if it has a tag, and otherwise every tag of its repository in `store`.
pub async fn local_tags(store: &Images, reference: &Reference) -> Result<Vec<Reference>> {
    if reference.tag().is_some() {
        return Ok(vec![reference.clone()]);
    }
    let store = store.clone();
    let wanted = reference.clone();
    let found = blocking(move || {
        let all = store.list()?;
        let names = all.iter().flat_map(|image| &image.names);
        let parsed = names.filter_map(|name| Reference::parse(name).ok());
        let tagged = parsed.filter(|own| own.tag().is_some() && own.repository() == wanted);
        Ok(tagged.collect::<BTreeSet<_>>())
    })
    .await?;
    if found.is_empty() {
        return Err(missing(reference));
    }
    Ok(found.into_iter().collect())
}

impl Transfer {
    /// Pushes the image that `images` has under `reference`; without a tag that means `latest`.
    pub async fn push(
        &self,
        images: &Images,
        reference: &Reference,
        options: &Options,
        report: &Reporter,
    ) -> Result<PushedImage> {
        self.push_as(images, &canonical_name(reference), reference, options, report).await
    }

    /// Pushes the image with the canonical name `source` to `reference`.
    pub async fn push_as(
        &self,
        images: &Images,
        source: &str,
        reference: &Reference,
        options: &Options,
        report: &Reporter,
    ) -> Result<PushedImage> {
        if reference.digest().is_some() {
            return Err(Error::invalid("cannot push a digest reference"));
        }
        let reference = &reference.with_default_tag();
        let store = images.clone();
        let source = source.to_owned();
        let subject = reference.clone();
        let platform = options.platform.clone();
        let (image, plan, _kept) = blocking(move || {
            // Layers that came plain go out compressed, and stay so.
            let found = store.compress(&source, platform.as_ref());
            let image = match found {
                Err(isopod_images::ImageError::NotFound { .. }) => return Err(missing(&subject)),
                found => found?,
            };
            let transaction = store.begin("push")?;
            let image = transaction.keep(&image)?;
            let plan = Plan::of(&store, &image, platform.is_some(), &subject)?;
            Ok((image, plan, transaction))
        })
        .await?;
        let (blobs, manifests) = (plan.blobs.len(), plan.manifests.len());
        tracing::debug!(image = %reference, blobs, manifests, "pushing the image");

        let remote = self.client.repository(reference, options.credentials.clone());
        let store = images.clone();
        let uploads = Arc::clone(&self.uploads);
        let push = Push { store, uploads, remote, plan, report: report.clone() };
        push.blobs().await?;
        let top = push.manifests(reference).await?;
        tracing::debug!(image = %reference, digest = %top.digest, "pushed the image");

        let tag = reference.tag().unwrap_or_default().to_owned();
        let digest = top.digest.to_string();
        report.line(format!("{tag}: digest: {digest} size: {}", top.size)).await;
        report
            .send(Progress { pushed: Some((tag, digest, top.size)), ..Progress::default() })
            .await;
        Ok(PushedImage { image, target: top })
    }
}

fn missing(reference: &Reference) -> Error {
    Error::not_found(format_args!(
        "An image does not exist locally with the tag: {}",
        reference.familiar_name()
    ))
}

/// The content that a push must upload.
struct Plan {
    /// Layers and configurations, each once, with repositories that may have it.
    blobs: Vec<(Descriptor, Vec<String>)>,
    /// Manifests with their bytes; the last one is what the name leads to.
    manifests: Vec<(Descriptor, Vec<u8>)>,
}

impl Plan {
    /// Takes the whole index where all of it is here, and the one manifest where not or where a
    /// platform was asked for.
    fn of(
        store: &Images,
        image: &Image,
        one_platform: bool,
        reference: &Reference,
    ) -> Result<Self> {
        let mut plan = Self { blobs: Vec::new(), manifests: Vec::new() };
        let whole = !one_platform && plan.add(store, &image.target)?;
        if !whole {
            tracing::debug!(image = %reference, "only one platform's manifest is pushed");
            plan = Self { blobs: Vec::new(), manifests: Vec::new() };
            if !plan.add(store, &image.manifest)? {
                return Err(Error::not_found(format_args!(
                    "image {}: some of its layers are missing: pull it again before pushing it",
                    reference.familiar()
                )));
            }
        }
        plan.note_sources(store, reference)?;
        Ok(plan)
    }

    /// Adds a manifest or index with all that it lists. Returns whether all of it is here.
    fn add(&mut self, store: &Images, document: &Descriptor) -> Result<bool> {
        if !store.content().contains(&document.digest) {
            return Ok(false);
        }
        let bytes = store
            .content()
            .read(&document.digest, MAX_MANIFEST_BYTES)
            .map_err(isopod_images::ImageError::from)?;
        if media_type::is_index(&document.media_type) {
            let index = Index::parse(&bytes).map_err(Error::invalid)?;
            for manifest in &index.manifests {
                if !self.add(store, manifest)? {
                    return Ok(false);
                }
            }
        } else {
            let manifest = Manifest::parse(&bytes).map_err(Error::invalid)?;
            for blob in manifest.layers.iter().chain([&manifest.config]) {
                if !store.content().contains(&blob.digest) {
                    return Ok(false);
                }
                if !self.blobs.iter().any(|(known, _)| known.digest == blob.digest) {
                    self.blobs.push((blob.clone(), Vec::new()));
                }
            }
        }
        self.manifests.push((document.clone(), bytes));
        Ok(true)
    }

    /// Other repositories of the same registry that have a blob by what is known here: the
    /// registry can take it from there.
    fn note_sources(&mut self, store: &Images, reference: &Reference) -> Result<()> {
        for other in store.list()? {
            let paths: Vec<String> = other
                .names
                .iter()
                .filter_map(|name| Reference::parse(name).ok())
                .filter(|own| own.domain() == reference.domain() && own.path() != reference.path())
                .map(|own| own.path().to_owned())
                .collect();
            if paths.is_empty() {
                continue;
            }
            for (blob, sources) in &mut self.blobs {
                if other.layers.iter().any(|layer| layer.digest == blob.digest) {
                    sources.extend(paths.iter().cloned());
                }
            }
        }
        for (_, sources) in &mut self.blobs {
            sources.sort();
            sources.dedup();
        }
        Ok(())
    }
}

/// One image on its way out.
struct Push {
    store: Images,
    uploads: Arc<Semaphore>,
    remote: Repository,
    plan: Plan,
    report: Reporter,
}

/// A blob of the store as the registry client reads it.
struct Stored {
    store: Images,
    digest: Digest,
}

impl BlobSource for Stored {
    fn open(&self, offset: u64) -> std::io::Result<Box<dyn std::io::Read + Send>> {
        // By path: the push keeps it from being collected.
        self.store.content().blob_path(&self.digest).open(offset)
    }
}

impl Push {
    async fn blobs(&self) -> Result<()> {
        for (blob, _) in &self.plan.blobs {
            if is_layer(blob) {
                self.report.item(&short(&blob.digest), "Preparing").await;
            }
        }
        let mut tasks = JoinSet::new();
        for (blob, sources) in self.plan.blobs.clone() {
            let remote = self.remote.clone();
            let report = self.report.clone();
            let store = self.store.clone();
            let uploads = Arc::clone(&self.uploads);
            tasks.spawn(async move {
                let _permit = uploads.acquire_owned().await;
                push_blob(&remote, store, &blob, &sources, &report).await
            });
        }
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        Ok(())
    }

    /// Pushes manifests by digest and what the name leads to by its tag.
    async fn manifests(&self, reference: &Reference) -> Result<Descriptor> {
        let (top, below) = self.plan.manifests.split_last().expect("a plan has a manifest");
        for (descriptor, bytes) in below {
            let own = reference.with_digest(descriptor.digest.clone());
            let kind = &descriptor.media_type;
            self.remote.push_manifest(&own, kind, bytes.clone().into()).await?;
        }
        let (descriptor, bytes) = top;
        let kind = &descriptor.media_type;
        self.remote.push_manifest(reference, kind, bytes.clone().into()).await?;
        Ok(descriptor.clone())
    }
}

async fn push_blob(
    remote: &Repository,
    store: Images,
    blob: &Descriptor,
    sources: &[String],
    report: &Reporter,
) -> Result<()> {
    let id = short(&blob.digest);
    let counter = Mutex::new(report.counter(&id, "Pushing", blob.size));
    let shown = is_layer(blob);
    let observe = move |position| {
        if shown {
            lock(&counter).at(position);
        }
    };
    let source = Arc::new(Stored { store, digest: blob.digest.clone() });
    let pushed = remote.push_blob(blob, source, sources, Some(Arc::new(observe))).await?;
    if shown {
        let status = match pushed {
            Pushed::Exists => "Layer already exists".to_owned(),
            Pushed::Mounted(from) => format!("Mounted from {from}"),
            Pushed::Uploaded => "Pushed".to_owned(),
        };
        report.item(&id, status).await;
    }
    Ok(())
}

/// Docker's progress shows layers only.
fn is_layer(blob: &Descriptor) -> bool {
    !matches!(
        blob.media_type.as_str(),
        media_type::CONFIG | media_type::DOCKER_CONFIG | media_type::EMPTY
    )
}
