//! Images: names, documents, layers and snapshots brought together.
//!
//! An image's ID is the digest of its configuration. Several manifests or indexes can lead to the
//! same ID, as when the layers are compressed differently. Each is called a *form* of the image.

mod archive;
mod budget;
mod chain;
mod change;
mod collect;
mod commit;
mod compress;
mod configure;
mod derived;
mod documents;
mod encode;
mod import;
mod load;
mod query;
mod referrers;
mod relatives;
mod remove;
mod save;
mod step;
mod transaction;

use std::fs;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use isopod_journal::{Batch, Journal};
use isopod_oci::image::{Descriptor, ImageConfig, Platform};
use serde::{Deserialize, Serialize};

use crate::content::ContentStore;
use crate::error::{ImageError, SnapshotError, is_disk_full};
use crate::layer::Slots;
use crate::lease::Leases;
use crate::limits::Limits;
use crate::records;
use crate::snapshot::{
    CopySnapshotter, Mounts, OverlaySnapshotter, Snapshotter, SnapshotterKind, Table,
};

pub use budget::ImageBudget;
pub use chain::chain_ids;
pub use collect::{Collected, DiskUsage, Fault, ImageUsage};
pub use commit::CommitOptions;
pub use configure::{Configuration, absolute, get_env, in_shell, set_env, shell};
pub(crate) use documents::{Document, Documents, read_document};
pub use encode::LayerEncoding;
pub use import::ImportOptions;
pub use load::{LoadOptions, Loaded, Progress};
pub use query::HistoryEntry;
pub use remove::{ContainerUse, Removal, RemoveOptions};
pub use save::SaveItem;
pub use step::StepLayer;
pub use transaction::{Incoming, Transaction};

/// The precision of an image's last-use time, so that a burst of containers or builds does not
/// write once for each.
const USE_PRECISION: Duration = Duration::from_secs(10);

/// The format of the store that this version writes.
const FORMAT: u32 = 1;

/// Options for opening a store.
#[derive(Debug, Clone)]
pub struct Options {
    /// The directory that holds everything.
    pub root: PathBuf,
    /// The snapshotter that stores the layers.
    pub snapshotter: SnapshotterKind,
    /// Bounds on input.
    pub limits: Limits,
    /// The platform whose images are meant when none is named.
    pub platform: Platform,
    /// ID of the current boot. Data that an earlier boot did not sync is not trusted.
    pub boot: String,
}

impl Options {
    /// The defaults, for a store at `root`.
    #[must_use]
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self {
            root: root.into(),
            snapshotter: SnapshotterKind::Auto,
            limits: Limits::default(),
            platform: crate::platform::host(),
            boot: this_boot(),
        }
    }
}

/// A store of images. Clones are handles of the same store.
#[derive(Debug, Clone)]
pub struct Images {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    root: PathBuf,
    journal: Arc<Journal>,
    content: ContentStore,
    snapshots: Box<dyn Snapshotter>,
    leases: Arc<Leases>,
    limits: Limits,
    platform: Platform,
    slots: Arc<Slots>,
    /// Keeps garbage collection out. An operation holds it for reading while it adds or refers to
    /// blobs and snapshots, and the collector holds it for writing.
    gate: RwLock<()>,
    /// Held while an operation moves its new blobs and layers into place and records them.
    publish: Mutex<()>,
    /// Held across each read-modify-write of the records of names and images. It is locked after
    /// `publish` and `gate`.
    naming: Mutex<()>,
    /// The number of times one form of an image has replaced another. It is locked while a
    /// replacement is committed, so that [`Images::consistently`] can detect one.
    replacements: Mutex<u64>,
    /// Held while an image is compressed.
    compress: Mutex<()>,
    /// The root directory, open since before the first write: syncing its file system reports
    /// every write that failed since.
    root_fd: OwnedFd,
    tree_sync: derived::TreeSync,
}

/// An image's record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ImageRecord {
    pub(crate) target: Descriptor,
    /// The platform for which the image was stored.
    pub(crate) platform: Platform,
    pub(crate) stored: Timestamp,
    pub(crate) used: Timestamp,
    /// The image's ID, to find its other forms without reading manifests. Early records lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<Digest>,
    /// ID of the image whose container was committed to make this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent: Option<Digest>,
}

impl ImageRecord {
    /// Returns whether the recorded use is within [`USE_PRECISION`] of `now`.
    fn is_noted(&self, now: Timestamp) -> bool {
        self.used.elapsed_at(now) < USE_PRECISION
    }
}

/// A name's record.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NameRecord {
    pub(crate) target: Digest,
    pub(crate) tagged: Timestamp,
    /// The time at which the name was first given to this image, if only repeated loads have
    /// advanced `tagged` since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_tagged: Option<Timestamp>,
}

impl NameRecord {
    /// Returns Docker's `LastTagTime`, which loading an image again does not change.
    fn last_tag_time(&self) -> Timestamp {
        self.first_tagged.unwrap_or(self.tagged)
    }
}

/// An image, for one platform.
#[derive(Debug, Clone)]
pub struct Image {
    /// The image ID: the digest of its configuration, or of its manifest if it is an artifact.
    pub id: Digest,
    /// The index or manifest that its names point at.
    pub target: Descriptor,
    /// The manifest for the platform.
    pub manifest: Descriptor,
    /// Its parsed configuration; the default for artifacts.
    pub config: ImageConfig,
    /// The configuration as it is stored, including unknown fields.
    pub config_bytes: Vec<u8>,
    /// Digests of the decompressed layers, the lowest first.
    pub diff_ids: Vec<Digest>,
    /// Name of the snapshot of all layers; absent for an image without layers.
    pub chain: Option<Digest>,
    /// The layers as they are stored, the lowest first.
    pub layers: Vec<Descriptor>,
    /// Canonical names.
    pub names: Vec<String>,
    /// The time it was stored.
    pub stored: Timestamp,
    /// The time a container was last created from it.
    pub used: Timestamp,
    /// The time it was last tagged.
    pub tagged: Option<Timestamp>,
    /// Bytes that its unpacked layers take.
    pub size: u64,
    /// Type, if it is an artifact and no image.
    pub artifact_type: Option<String>,
}

impl Images {
    /// Opens the store, making it if there is none, and finishes what a crash left.
    pub fn open(options: Options) -> Result<Self, ImageError> {
        let root = options.root;
        fs::create_dir_all(&root).map_err(FileError::at("create", &root))?;
        let root_fd = OwnedFd::from(fs::File::open(&root).map_err(FileError::at("open", &root))?);
        let journal = Arc::new(Journal::open(&root.join("journal"))?);
        check_format(&root, &journal)?;
        let content = ContentStore::open(root.join("content"), Arc::clone(&journal))?;
        let snapshots = open_snapshots(&root, &journal, options.snapshotter, options.boot)?;
        let leases = Arc::new(Leases::new(Arc::clone(&journal)));
        let images = Self {
            inner: Arc::new(Inner {
                root,
                journal,
                content,
                snapshots,
                leases,
                limits: options.limits,
                platform: options.platform,
                slots: Arc::new(Slots::for_this_machine()),
                gate: RwLock::new(()),
                publish: Mutex::new(()),
                naming: Mutex::default(),
                replacements: Mutex::default(),
                compress: Mutex::new(()),
                root_fd,
                tree_sync: derived::TreeSync::default(),
            }),
        };
        images.restore_trees()?;
        Ok(images)
    }

    /// The blobs.
    #[must_use]
    pub fn content(&self) -> &ContentStore {
        &self.inner.content
    }

    /// The snapshots.
    #[must_use]
    pub fn snapshots(&self) -> &dyn Snapshotter {
        &*self.inner.snapshots
    }

    /// The leases.
    #[must_use]
    pub fn leases(&self) -> &Leases {
        &self.inner.leases
    }

    /// The bounds on input.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.inner.limits
    }

    /// The store's root directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.inner.root
    }

    /// Makes a writable snapshot of an image, named `key`, for a container.
    pub fn prepare(&self, key: &str, image: &Image) -> Result<Mounts, ImageError> {
        self.prepare_sized(key, image, None)
    }

    /// As [`Images::prepare`]; no more than `bytes` can be written to it, if that is given.
    pub fn prepare_sized(
        &self,
        key: &str,
        image: &Image,
        bytes: Option<u64>,
    ) -> Result<Mounts, ImageError> {
        self.ensure_unpacked(image)?;
        let gate = self.read_gate();
        let parent = image.chain.as_ref().map(Digest::to_string);
        let mounts = match bytes {
            Some(bytes) => self.snapshots().prepare_sized(key, parent.as_deref(), bytes)?,
            None => self.snapshots().prepare(key, parent.as_deref())?,
        };
        drop(gate);
        self.touch(&image.target.digest)?;
        Ok(mounts)
    }

    /// Makes a read-only snapshot that shows an image, named `key`.
    pub fn view(&self, key: &str, image: &Image) -> Result<Mounts, ImageError> {
        self.ensure_unpacked(image)?;
        let gate = self.read_gate();
        let parent = image.chain.as_ref().map(Digest::to_string);
        let mounts = self.snapshots().view(key, parent.as_deref())?;
        drop(gate);
        self.touch(&image.target.digest)?;
        Ok(mounts)
    }

    /// Records a use of an image, which delays its eviction. It writes at most once in
    /// [`USE_PRECISION`].
    fn touch(&self, target: &Digest) -> Result<(), ImageError> {
        let now = Timestamp::now();
        if self.record_of(target)?.is_none_or(|record| record.is_noted(now)) {
            return Ok(());
        }

        // The record may have changed or gone during the wait for the lock.
        let _naming = self.naming_lock();
        let Some(mut record) = self.record_of(target)? else { return Ok(()) };
        record.used = now;
        let key = format!("{}{target}", records::IMAGE);
        let batch = Batch::new().put(key, records::encode(&record));
        Ok(self.inner.journal.commit(batch)?)
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.inner.journal
    }

    pub(crate) fn read_gate(&self) -> RwLockReadGuard<'_, ()> {
        self.inner.gate.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the lock under which new blobs and layers are moved into place and recorded.
    pub(crate) fn publish_lock(&self) -> MutexGuard<'_, ()> {
        lock(&self.inner.publish)
    }

    fn naming_lock(&self) -> MutexGuard<'_, ()> {
        lock(&self.inner.naming)
    }

    fn replacements(&self) -> MutexGuard<'_, u64> {
        lock(&self.inner.replacements)
    }

    /// Runs `read`, which reads several records, and repeats it if one form of an image has
    /// replaced another meanwhile.
    fn consistently<T>(&self, read: impl Fn() -> T) -> T {
        loop {
            let before = *self.replacements();
            let outcome = read();
            if *self.replacements() == before {
                return outcome;
            }
        }
    }

    fn documents(&self) -> Documents<'_> {
        Documents { content: &self.inner.content, limits: &self.inner.limits, pending: None }
    }
}

/// Returns the kernel's boot ID. If that cannot be read, it returns a unique ID, which errs on the
/// safe side: unsynced data of earlier processes is then not trusted.
fn this_boot() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").map_or_else(
        |_| format!("unknown-{}-{}", Timestamp::now().rfc3339(), std::process::id()),
        |text| text.trim().to_owned(),
    )
}

fn check_format(root: &Path, journal: &Journal) -> Result<(), ImageError> {
    match records::get::<u32>(journal, records::FORMAT)? {
        None => {
            let batch = Batch::new().put(records::FORMAT, records::encode(&FORMAT));
            Ok(journal.commit(batch)?)
        }
        Some(found) if found <= FORMAT => Ok(()),
        Some(found) => Err(ImageError::Format { root: root.to_path_buf(), found, known: FORMAT }),
    }
}

/// Opens the kind of snapshots that was asked for. A store keeps the kind that it began with.
fn open_snapshots(
    root: &Path,
    journal: &Arc<Journal>,
    kind: SnapshotterKind,
    boot: String,
) -> Result<Box<dyn Snapshotter>, ImageError> {
    const KEY: &str = "snapshotter";
    let before: Option<String> = records::get(journal, KEY)?;
    let kind = match before.as_deref() {
        Some("copy") if kind == SnapshotterKind::Auto => SnapshotterKind::Copy,
        Some("overlay") if kind == SnapshotterKind::Auto => SnapshotterKind::Overlay,
        _ => kind,
    };
    let table = Table::open(root.join("snapshots"), Arc::clone(journal), boot)?;
    let snapshots = open_snapshotter(root, table, kind, before.is_none())?;

    let name = snapshots.name();
    match before {
        Some(before) if before != name => {
            return Err(unsupported(root, format!("it uses the {before} snapshotter, not {name}")));
        }
        Some(_) => {}
        None => journal.commit(Batch::new().put(KEY, records::encode(&name)))?,
    }
    Ok(snapshots)
}

/// Opens a snapshotter. `Auto` falls back to copies where overlayfs is unavailable.
fn open_snapshotter(
    root: &Path,
    table: Table,
    kind: SnapshotterKind,
    is_new_store: bool,
) -> Result<Box<dyn Snapshotter>, ImageError> {
    if kind == SnapshotterKind::Copy {
        return Ok(Box::new(CopySnapshotter::open(table)));
    }

    match OverlaySnapshotter::open(table, root.join("empty")) {
        Ok(overlay) => Ok(Box::new(overlay)),
        Err((table, error)) if is_disk_full(&error) => {
            // A store keeps its first snapshotter for good, so a new one must not fall back to
            // copies just because the disk is full for now.
            if is_new_store {
                return Err(FileError::at("try overlayfs in", root)(error).into());
            }
            Ok(Box::new(OverlaySnapshotter::reopen(table, root.join("empty"))))
        }
        Err((table, error)) if kind == SnapshotterKind::Auto => {
            tracing::info!(%error, "overlayfs is unavailable; copying layers instead");
            Ok(Box::new(CopySnapshotter::open(table)))
        }
        Err((_, error)) => Err(unsupported(root, format!("overlayfs is unavailable: {error}"))),
    }
}

fn unsupported(root: &Path, reason: String) -> ImageError {
    SnapshotError::Unsupported { key: root.display().to_string(), reason }.into()
}
