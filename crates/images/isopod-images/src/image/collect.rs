//! Space: who takes it, and getting it back.
//!
//! Held are images and their names, what active snapshots stand on, leases, and running
//! operations; everything that those reach is kept. The rest goes.

use std::collections::{BTreeMap, BTreeSet};

use isopod_base::Digest;
use isopod_journal::Batch;
use isopod_oci::image::Descriptor;
use std::sync::PoisonError;

use super::{Image, ImageRecord, Images};
use crate::content::{BlobInfo, ContentStore};
use crate::error::ImageError;
use crate::failpoint;
use crate::records;
use crate::snapshot::{SnapshotInfo, SnapshotKind, Usage};

/// The objects that a garbage collection removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Collected {
    /// Snapshots, each before the one that it stood upon.
    pub snapshots: Vec<String>,
    /// Blobs.
    pub blobs: Vec<Digest>,
    /// Bytes freed.
    pub bytes: u64,
}

/// Space that one image takes.
#[derive(Debug, Clone)]
pub struct ImageUsage {
    /// The image.
    pub image: Image,
    /// Bytes of its unpacked layers that other images have too.
    pub shared: u64,
    /// Bytes of its unpacked layers that it alone has.
    pub unique: u64,
    /// Bytes of its documents and layers as they are stored.
    pub stored: u64,
}

/// Space that the store takes.
#[derive(Debug, Clone, Default)]
pub struct DiskUsage {
    /// By image.
    pub images: Vec<ImageUsage>,
    /// Bytes of unpacked layers, each counted once.
    pub layers_bytes: u64,
    /// Bytes of blobs.
    pub blobs_bytes: u64,
    /// Bytes written by containers, by snapshot.
    pub active: BTreeMap<String, Usage>,
    /// Bytes that a collection would free.
    pub unreferenced_bytes: u64,
}

/// Something in the store that is not as it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The blob or snapshot.
    pub object: String,
    /// The fault.
    pub reason: String,
}

/// The result of the mark phase: all objects, and those that are referenced.
struct Marked {
    blobs: BTreeMap<Digest, BlobInfo>,
    snapshots: BTreeMap<String, SnapshotInfo>,
    live_blobs: BTreeSet<Digest>,
    live_snapshots: BTreeSet<String>,
}

impl Images {
    /// Removes what nobody refers to.
    pub fn collect(&self) -> Result<Collected, ImageError> {
        let _gate = self.inner.gate.write().unwrap_or_else(PoisonError::into_inner);
        self.sweep()
    }

    /// Space taken, exactly: bytes of all files of the store but its journal.
    pub fn df(&self) -> Result<DiskUsage, ImageError> {
        let _gate = self.read_gate();
        let marked = self.mark()?;
        let mut usage = DiskUsage::default();
        for (digest, info) in &marked.blobs {
            usage.blobs_bytes += info.size;
            if !marked.live_blobs.contains(digest) {
                usage.unreferenced_bytes += info.size;
            }
        }
        let mut sizes = BTreeMap::new();
        for (key, info) in &marked.snapshots {
            let own = self.snapshots().usage(key)?;
            if info.kind != SnapshotKind::Committed {
                usage.active.insert(key.clone(), own);
                continue;
            }
            usage.layers_bytes += own.bytes;
            if !marked.live_snapshots.contains(key) {
                usage.unreferenced_bytes += own.bytes;
            }
            sizes.insert(key.clone(), own.bytes);
        }
        usage.images = self.image_usage(&sizes, &marked)?;
        Ok(usage)
    }

    /// Checks every blob against its digest, and that every snapshot has its files.
    pub fn verify(&self) -> Result<Vec<Fault>, ImageError> {
        let mut faults = Vec::new();
        for digest in self.content().list()?.into_keys() {
            if let Err(error) = self.content().blob(&digest).and_then(|blob| blob.verify()) {
                faults.push(Fault {
                    object: digest.to_string(),
                    reason: isopod_base::chain(&error).to_string(),
                });
            }
        }
        for snapshot in self.snapshots().list()? {
            for fault in self.snapshots().check(&snapshot.key)? {
                faults.push(Fault { object: snapshot.key.clone(), reason: fault });
            }
        }
        for image in records::scan::<ImageRecord>(&self.inner.journal, records::IMAGE)? {
            if let Err(error) = self.image(&image.1.target.digest) {
                faults.push(Fault {
                    object: image.0,
                    reason: isopod_base::chain(&error).to_string(),
                });
            }
        }
        Ok(faults)
    }

    fn image_usage(
        &self,
        sizes: &BTreeMap<String, u64>,
        marked: &Marked,
    ) -> Result<Vec<ImageUsage>, ImageError> {
        let images = self.list()?;
        let mut users: BTreeMap<String, usize> = BTreeMap::new();
        let chains: Vec<Vec<String>> = images
            .iter()
            .map(|image| {
                let chain = super::chain_ids(&image.diff_ids);
                chain.iter().map(Digest::to_string).collect()
            })
            .collect();
        for key in chains.iter().flatten() {
            *users.entry(key.clone()).or_default() += 1;
        }
        let mut usage = Vec::with_capacity(images.len());
        for (image, chain) in images.into_iter().zip(chains) {
            let mut shared = 0;
            let mut unique = 0;
            for key in &chain {
                let size = sizes.get(key).copied().unwrap_or(0);
                if users.get(key).copied().unwrap_or(0) > 1 {
                    shared += size;
                } else {
                    unique += size;
                }
            }
            let label = image.target.digest.to_string();
            let reachable: BTreeSet<Digest> = self
                .documents()
                .reachable(&label, &image.target)?
                .into_iter()
                .map(|descriptor| descriptor.digest)
                .collect();
            let stored =
                reachable.iter().filter_map(|digest| Some(marked.blobs.get(digest)?.size)).sum();
            usage.push(ImageUsage { image, shared, unique, stored });
        }
        Ok(usage)
    }

    /// Finds out what is held. The gate must be taken.
    fn mark(&self) -> Result<Marked, ImageError> {
        let snapshots: BTreeMap<String, SnapshotInfo> =
            self.snapshots().list()?.into_iter().map(|info| (info.key.clone(), info)).collect();
        let mut marked = Marked {
            blobs: self.content().list()?,
            snapshots,
            live_blobs: BTreeSet::new(),
            live_snapshots: BTreeSet::new(),
        };
        for (_, record) in records::scan::<ImageRecord>(&self.inner.journal, records::IMAGE)? {
            self.mark_target(&record.target, &mut marked)?;
            let label = record.target.digest.to_string();
            // Every platform of it that happens to be unpacked.
            for descriptor in self.documents().reachable(&label, &record.target)? {
                self.mark_chain(&label, &descriptor, &mut marked)?;
            }
        }
        let leases =
            self.inner.leases.list()?.into_iter().map(|(_, lease)| (lease.blobs, lease.snapshots));
        let held = self.inner.leases.held().into_iter().map(|held| (held.blobs, held.snapshots));
        for (blobs, snapshots) in leases.chain(held) {
            for digest in blobs {
                let small = marked
                    .blobs
                    .get(&digest)
                    .is_some_and(|info| info.size <= self.limits().document_bytes);
                marked.live_blobs.insert(digest.clone());
                // It may be a document that refers to others; what it is, nobody says.
                let target = Descriptor::new("", digest, 0);
                if small && let Ok(reachable) = self.documents().reachable("lease", &target) {
                    marked.live_blobs.extend(reachable.into_iter().map(|d| d.digest));
                }
            }
            for key in snapshots {
                marked.hold_snapshot(&key);
            }
        }
        marked.live_blobs.extend(crate::repository::held(&self.inner.journal));
        let active: Vec<String> = marked
            .snapshots
            .values()
            .filter(|info| info.kind != SnapshotKind::Committed)
            .map(|info| info.key.clone())
            .collect();
        for key in active {
            marked.hold_snapshot(&key);
        }
        Ok(marked)
    }

    /// Marks the blobs of an image, and those of manifests that refer to it.
    fn mark_target(&self, target: &Descriptor, marked: &mut Marked) -> Result<(), ImageError> {
        let mut pending = vec![target.clone()];
        while let Some(target) = pending.pop() {
            let label = target.digest.to_string();
            for descriptor in self.documents().reachable(&label, &target)? {
                if marked.live_blobs.insert(descriptor.digest.clone()) {
                    pending.extend(self.referrers(&descriptor.digest, None)?);
                }
            }
        }
        Ok(())
    }

    fn mark_chain(
        &self,
        label: &str,
        descriptor: &Descriptor,
        marked: &mut Marked,
    ) -> Result<(), ImageError> {
        let media_type = &descriptor.media_type;
        if !isopod_oci::image::media_type::is_manifest(media_type) {
            return Ok(());
        }
        let platform = &self.inner.platform;
        let resolved = match self.documents().resolve(label, descriptor, platform) {
            Ok(resolved) => resolved,
            // Another platform's, whose configuration was never fetched.
            Err(ImageError::Document { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        if let Some((config, _)) = resolved.config {
            for chain in super::chain_ids(&config.rootfs.diff_ids) {
                marked.live_snapshots.insert(chain.to_string());
            }
        }
        Ok(())
    }

    fn sweep(&self) -> Result<Collected, ImageError> {
        let marked = self.mark()?;
        failpoint::reach("collect.marked");
        let doomed = self.doomed(&marked)?;
        if doomed.blobs.is_empty() && doomed.snapshots.is_empty() {
            return Ok(doomed);
        }
        if self.needs_blob(&doomed)? {
            self.sync_trees_within_gate()?;
        }
        let mut batch = Batch::new();
        let mut files = Vec::new();
        for key in &doomed.snapshots {
            let (next, path) = self.snapshots().unrecord(key, batch)?;
            batch = next;
            files.push(path);
        }
        for digest in &doomed.blobs {
            batch = ContentStore::unrecord(batch, digest);
            let prefix = format!("{}{digest}/", records::REFERRER);
            for (key, _) in self.inner.journal.scan(&prefix) {
                batch = batch.delete(key);
            }
        }
        for (key, _) in self.inner.journal.scan(records::REFERRER) {
            if doomed.blobs.iter().any(|digest| key.ends_with(&format!("/{digest}"))) {
                batch = batch.delete(key);
            }
        }
        self.inner.journal.commit(batch)?;
        failpoint::reach("collect.unrecorded");
        for path in files {
            self.snapshots().discard(path)?;
        }
        for digest in &doomed.blobs {
            self.content().unlink(digest)?;
        }
        failpoint::reach("collect.removed");
        Ok(doomed)
    }

    /// Whether a tree that stays may have to be unpacked again from a blob that goes.
    fn needs_blob(&self, doomed: &Collected) -> Result<bool, ImageError> {
        let unsynced = self.snapshots().table().unsynced()?;
        Ok(unsynced.iter().any(|(key, record)| {
            !doomed.snapshots.contains(key)
                && record.unsynced.as_ref().is_some_and(|tree| doomed.blobs.contains(&tree.blob))
        }))
    }

    /// Selects the unreferenced objects.
    fn doomed(&self, marked: &Marked) -> Result<Collected, ImageError> {
        let mut doomed = Collected { snapshots: marked.dead_snapshots(), ..Collected::default() };
        for key in &doomed.snapshots {
            doomed.bytes += self.snapshots().usage(key)?.bytes;
        }
        for (digest, info) in &marked.blobs {
            if !marked.live_blobs.contains(digest) {
                doomed.blobs.push(digest.clone());
                doomed.bytes += info.size;
            }
        }
        Ok(doomed)
    }
}

impl Marked {
    /// Marks a snapshot and all below it.
    fn hold_snapshot(&mut self, key: &str) {
        let mut next = Some(key.to_owned());
        while let Some(key) = next {
            next = self.snapshots.get(&key).and_then(|info| info.parent.clone());
            self.live_snapshots.insert(key);
        }
    }

    /// Snapshots that nobody holds, each before the one that it stands upon.
    fn dead_snapshots(&self) -> Vec<String> {
        let depth = |key: &String| {
            let mut depth = 0;
            let mut next = self.snapshots.get(key).and_then(|info| info.parent.as_ref());
            while let Some(parent) = next {
                depth += 1;
                next = self.snapshots.get(parent).and_then(|info| info.parent.as_ref());
            }
            depth
        };
        let mut dead: Vec<String> = self
            .snapshots
            .keys()
            .filter(|key| !self.live_snapshots.contains(*key))
            .cloned()
            .collect();
        dead.sort_by_cached_key(|key| std::cmp::Reverse(depth(key)));
        dead
    }
}
