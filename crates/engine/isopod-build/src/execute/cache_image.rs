//! The cache of a build as an image: at the bottom the directories of cache mounts, and upon them
//! the layers of the steps of all stages. Nobody runs it, but every registry and archive takes it.

use super::builder::Builder;
use super::copying::Copier;
use super::index::PlatformBuild;
use super::mounts::{cache_name, settle};
use super::state::INLINE;
use super::tree;
use super::views::View;
use crate::cache::{Cache, CacheEntry, CacheError};
use crate::error::BuildError;
use crate::plan::{Op, Plan};
use isopod_base::Digest;
use isopod_dockerfile::{IgnoreList, MountKind};
use isopod_images::{Image, Images, StepLayer, Transaction};
use isopod_oci::image::Descriptor;
use rustix::fs::OFlags;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The directory in such an image that holds the cache mounts, by name; also the name of what holds
/// their layer while it is built.
const MOUNTS: &str = "isopod-cache-mounts";

/// Layers in the order of an image.
#[derive(Default)]
struct Layers {
    blobs: Vec<Descriptor>,
    diff_ids: Vec<Digest>,
}

impl Layers {
    /// The place of a layer, which is added if it is new.
    fn place(&mut self, blob: &Descriptor, diff_id: &Digest) -> usize {
        let known = self.blobs.iter().position(|known| known.digest == blob.digest);
        known.unwrap_or_else(|| {
            self.blobs.push(blob.clone());
            self.diff_ids.push(diff_id.clone());
            self.blobs.len() - 1
        })
    }
}

/// The cache keys of a build's steps.
#[derive(Default)]
pub(super) struct StepKeys {
    /// Those that the resulting image consists of.
    pub(super) result: Vec<String>,
    pub(super) all_stages: Vec<String>,
}

impl Builder {
    /// Makes the cache images that the request and the export options ask for.
    pub(super) fn publish_caches(
        &self,
        transaction: &Transaction,
        build: &PlatformBuild,
        steps: &StepKeys,
    ) -> Result<(), BuildError> {
        let PlatformBuild { plan, request, .. } = build;
        if !request.cache_names.is_empty() {
            let mounts = self.mounts_layer(transaction, plan, request.tenant.as_deref())?;
            let names = &request.cache_names;
            let published = self.publish_cache(transaction, plan, &steps.all_stages, mounts, names);
            forget_mounts(&self.images)?;
            published?;
        }
        for cache in &self.export.caches {
            let keys = if cache.has_all_stages { &steps.all_stages } else { &steps.result };
            self.publish_cache(transaction, plan, keys, None, std::slice::from_ref(&cache.name))?;
        }
        Ok(())
    }

    fn publish_cache(
        &self,
        transaction: &Transaction,
        plan: &Plan,
        keys: &[String],
        mounts: Option<StepLayer>,
        names: &[String],
    ) -> Result<(), BuildError> {
        let mut layers = Layers::default();
        if let Some(mounts) = mounts {
            layers.place(&mounts.blob, &mounts.diff_id);
        }
        let entries: Vec<_> =
            keys.iter().filter_map(|key| Some((key, self.cache.step(key)?))).collect();
        let steps: Vec<Value> = entries
            .iter()
            .filter(|(_, entry)| {
                entry.layer.as_ref().is_none_or(|(blob, _)| transaction.has_blob(&blob.digest))
            })
            .map(|(key, entry)| {
                let layer = entry.layer.as_ref().map(|(blob, diff_id)| layers.place(blob, diff_id));
                inline_record(key, entry, layer)
            })
            .collect();
        let platform = &plan.stages[plan.target].platform;
        let mut config = match serde_json::to_value(platform) {
            Ok(Value::Object(platform)) => platform,
            _ => Map::new(),
        };
        config.insert("rootfs".into(), json!({ "type": "layers", "diff_ids": layers.diff_ids }));
        config.insert(INLINE.to_owned(), Value::Array(steps));
        let config = serde_json::to_vec(&config).expect("plain data");
        transaction.commit_image(&config, layers.blobs, platform, names)?;
        Ok(())
    }

    /// A layer with the directories of the cache mounts that a plan uses, if there are any.
    fn mounts_layer(
        &self,
        transaction: &Transaction,
        plan: &Plan,
        tenant: Option<&str>,
    ) -> Result<Option<StepLayer>, BuildError> {
        let runs = plan.steps.iter().filter_map(|step| match &step.op {
            Op::Run(run) => Some(run),
            _ => None,
        });
        let mounts = runs.flat_map(|run| &run.mounts);
        let names: BTreeSet<String> = mounts
            .filter(|(mount, _)| mount.kind == MountKind::Cache)
            .map(|(mount, input)| cache_name(mount, input.as_ref(), tenant))
            .filter(|name| self.cache.mount_path(name).is_dir())
            .collect();
        if names.is_empty() {
            return Ok(None);
        }
        let mut view = View::writable(&self.images, None)?;
        let above = PathBuf::from(format!("/proc/self/fd/{}/{MOUNTS}", view.root().as_raw_fd()));
        std::fs::create_dir(&above).map_err(BuildError::io("create", &above))?;
        for name in names {
            // While it is copied it is not pruned; others may go on using it.
            let held = self.cache.take_mount(&name, false, &|| false);
            let path = self.cache.mount_path(&name);
            let copied = File::open(&path).and_then(|from| copy(from.as_fd(), &above.join(&name)));
            copied.map_err(BuildError::io("copy the cache mount", path))?;
            drop(held);
        }
        view.close();
        let layer = transaction.commit_step(view.key(), &[], &Cache::lease(MOUNTS))?;
        view.keep();
        Ok(layer)
    }
}

/// Gives up the layer of cache mounts: the image holds it by then, and until then its transaction.
pub(super) fn forget_mounts(images: &Images) -> Result<(), CacheError> {
    let lease = Cache::lease(MOUNTS);
    // Mostly there is none, and to say so would wait for the disk.
    if images.leases().list()?.iter().any(|(name, _)| *name == lease) {
        images.leases().release(&lease)?;
    }
    Ok(())
}

/// Returns a step's inline cache record. It has no layer index if the step changed no file.
pub(super) fn inline_record(key: &str, entry: &CacheEntry, layer: Option<usize>) -> Value {
    json!({
        "key": key,
        "layer": layer,
        "created": entry.created.rfc3339_nanos(),
        "description": entry.description,
    })
}

/// Reports whether an image is only a cache, as opposed to one that also lists its steps.
#[must_use]
pub fn is_cache_image(image: &Image) -> bool {
    let config = serde_json::from_slice::<Value>(&image.config_bytes).unwrap_or_default();
    config.get(INLINE).is_some() && image.config.history.is_empty()
}

/// Takes over the cache mounts that an image has and that are not here.
pub(super) fn import_mounts(
    cache: &Cache,
    images: &Images,
    image: &Image,
) -> Result<(), BuildError> {
    let view = View::readable(images, image.chain.as_ref())?;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    let Ok(all) = tree::open(view.root(), MOUNTS, flags) else { return Ok(()) };
    let listed = tree::names(all.as_fd()).map_err(BuildError::io("list", MOUNTS))?;
    for name in listed.iter().filter_map(|name| name.to_str()) {
        let path = cache.mount_path(name);
        // Names are digests.
        if name.len() != 64 || path.exists() {
            continue;
        }
        let copied =
            tree::enter(all.as_fd(), name.as_ref()).and_then(|from| copy(from.as_fd(), &path));
        copied.map_err(BuildError::io("import the cache mount", path))?;
    }
    Ok(())
}

/// Makes a directory like another one. If somebody else was faster, theirs stays.
fn copy(from: BorrowedFd<'_>, path: &Path) -> io::Result<()> {
    let temporary = path.with_extension(isopod_base::id::full());
    std::fs::create_dir(&temporary)?;
    let to = OwnedFd::from(File::open(&temporary)?);
    let none = IgnoreList::default();
    let copier = Copier { owner: None, mode: None, exclude: &none };
    copier.contents(from, to.as_fd())?;
    copier.attributes(&to, from, &rustix::fs::fstat(from)?)?;
    settle(&temporary, path)
}
