//! An open repository: its snapshots, and their retention.

use std::num::{NonZeroU16, NonZeroU64};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use isopod_base::times::Timestamp;
use rustic_core::jiff::Zoned;
use rustic_core::repofile::SnapshotFile;
use rustic_core::{
    ConfigOptions, Credentials, FileType, Id, KeepOptions, KeyOptions, OpenStatus, ReadBackend,
    RepositoryBackends, RepositoryOptions, RusticResult, WriteBackend,
};

use crate::backend::Backend;
use crate::cache::Cache;
use crate::files::{Files, Loaded};
use crate::format::Codec;
use crate::index::Index;
use crate::lock_notes::LockNotes;
use crate::store::{self, Pace, Store, Throttled};
use crate::{Access, Error, Location, Lock, Reader, Result, Writer, parallel};

/// restic's default pack size. Earlier releases of isopod read the size from the repository's config,
/// and keep five packs in memory.
const PACK_SIZE: &str = "16MiB";

/// An open repository.
pub struct Repository {
    pub(crate) inner: rustic_core::Repository<OpenStatus>,
    pub(crate) files: Files,
    pub(crate) transferred: Arc<AtomicU64>,
    lock_notes: Option<LockNotes>,
}

/// The snapshots of a repository.
#[derive(Debug, Default)]
pub struct Listing {
    /// The snapshots, the oldest first.
    pub snapshots: Vec<Snapshot>,
    /// The IDs of the snapshots whose own file is damaged.
    pub unreadable: Vec<String>,
    /// The snapshots that were listed, and then not found.
    pub(crate) vanished: Vec<Id>,
}

/// A snapshot in a repository.
#[derive(Debug, Clone)]
pub struct Snapshot(pub(crate) SnapshotFile);

/// The snapshots to keep, as for `restic forget`. Without any count, all are kept.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// The newest ones.
    pub last: Option<NonZeroU16>,
    /// The newest of each of the last hours that have one.
    pub hourly: Option<NonZeroU16>,
    /// The same for days.
    pub daily: Option<NonZeroU16>,
    /// The same for weeks.
    pub weekly: Option<NonZeroU16>,
    /// The same for months.
    pub monthly: Option<NonZeroU16>,
    /// The same for years.
    pub yearly: Option<NonZeroU16>,
}

impl Repository {
    /// Creates a repository. One whose creation was interrupted is created again.
    pub fn init(location: &Location, password: &str) -> Result<Self> {
        Self::init_on(
            store::open(location)?,
            location.to_string(),
            &Credentials::password(password),
        )
    }

    /// Opens a repository.
    pub fn open(location: &Location, password: &str) -> Result<Self> {
        Self::open_on(
            store::open(location)?,
            location.to_string(),
            &Credentials::password(password),
        )
    }

    pub(crate) fn init_on(
        store: Arc<dyn Store>,
        name: String,
        credentials: &Credentials,
    ) -> Result<Self> {
        let backend = Arc::new(Backend::new(store, name));
        let list = |kind| backend.list(kind).map_err(|error| backend.explain(&error));
        for kind in [FileType::Config, FileType::Snapshot, FileType::Index, FileType::Pack] {
            if !list(kind)?.is_empty() {
                return Err(Error::Exists(backend.name.clone()));
            }
        }
        let orphans = list(FileType::Key)?;

        let mut options = ConfigOptions::default();
        options.set_datapack_size = PACK_SIZE.parse().ok();
        options.set_datapack_growfactor = Some(0);
        let create = || {
            // A key from an interrupted creation would accept the password, and then fail to decrypt the new config.
            orphans.iter().try_for_each(|key| backend.remove(FileType::Key, key, false))?;
            unopened(&backend)?.init(credentials, &KeyOptions::default(), &options)
        };
        let inner = create().map_err(|error| backend.explain(&error))?;
        Self::new(inner, &backend)
    }

    pub(crate) fn open_on(
        store: Arc<dyn Store>,
        name: String,
        credentials: &Credentials,
    ) -> Result<Self> {
        let backend = Arc::new(Backend::new(store, name));
        match unopened(&backend).and_then(|repository| repository.open(credentials)) {
            Ok(inner) => Self::new(inner, &backend),
            Err(error) if error.is_incorrect_password() => {
                Err(Error::Password(backend.name.clone()))
            }
            Err(_) if backend.list(FileType::Config).is_ok_and(|files| files.is_empty()) => {
                Err(Error::Missing(backend.name.clone()))
            }
            Err(error) => Err(backend.explain(&error)),
        }
    }

    fn new(inner: rustic_core::Repository<OpenStatus>, backend: &Backend) -> Result<Self> {
        let level = inner.config().zstd().map_err(|error| Error::library(&error))?;
        let files = Files {
            store: backend.store.clone(),
            name: backend.name.clone(),
            codec: Arc::new(Codec::new(&inner.key(), level)),
            cache: None,
            last_packs: Arc::default(),
        };
        Ok(Self { inner, files, transferred: Arc::default(), lock_notes: None })
    }

    /// Keeps encrypted copies of snapshots, indexes and trees below a directory, and spools there.
    /// Checks, prunes and repairs do not use them. Call it before [`Repository::lock`].
    pub fn use_cache(&mut self, directory: &Path) {
        self.files.cache = Cache::open(directory.join(self.inner.config().id.to_hex()));
    }

    /// Notes each lock in a local directory, so that this machine recognizes its locks after a reboot.
    /// Call it before [`Repository::lock`].
    pub fn note_locks_in(&mut self, directory: &Path) {
        self.lock_notes = LockNotes::open(directory);
    }

    /// Limits the average rates, in bytes a second. Call it before [`Repository::lock`].
    pub fn limit_bandwidth(&mut self, upload: Option<NonZeroU64>, download: Option<NonZeroU64>) {
        self.files.store = Arc::new(Throttled {
            inner: self.files.store.clone(),
            upload: upload.map(Pace::new),
            download: download.map(Pace::new),
        });
    }

    /// Returns the count of bytes that were read from or written to files, for progress reports.
    pub fn transferred(&self) -> Arc<AtomicU64> {
        self.transferred.clone()
    }

    /// Takes a lock, or fails at once with [`Error::Locked`].
    pub fn lock(&self, access: Access) -> Result<Lock> {
        Lock::acquire(self.files.clone(), access, self.lock_notes.clone())
    }

    /// Returns all snapshots, the oldest first. Fails if the file of one is damaged.
    pub fn snapshots(&self) -> Result<Vec<Snapshot>> {
        let listing = self.listing()?;
        match listing.unreadable.first() {
            Some(id) => Err(Error::Format(format!("the repository's snapshots/{id} is damaged"))),
            None => Ok(listing.snapshots),
        }
    }

    /// Returns the snapshots that can be read, and names the others.
    pub fn listing(&self) -> Result<Listing> {
        list_snapshots(&self.files)
    }

    /// Starts a snapshot. Files that are as in `parent` are not read again.
    pub fn writer<'a>(&'a self, lock: &'a Lock, parent: Option<&Snapshot>) -> Result<Writer<'a>> {
        Writer::new(self, lock, parent, Index::load(&self.files)?)
    }

    /// Loads the index, to read the files of a snapshot.
    pub fn reader(&self, snapshot: &Snapshot) -> Result<Reader<'_>> {
        Reader::new(self, snapshot)
    }
}

pub(crate) fn list_snapshots(files: &Files) -> Result<Listing> {
    let ids = Vec::from_iter(files.list(FileType::Snapshot)?.into_keys());
    let loaded = parallel::map(&ids, |id| files.read_json(FileType::Snapshot, id))?;

    let mut listing = Listing::default();
    for (id, file) in ids.into_iter().zip(loaded) {
        match file {
            Loaded::Intact(file) => {
                listing.snapshots.push(Snapshot(SnapshotFile { id: id.into(), ..file }));
            }
            // A listing takes no lock, so a prune may run meanwhile.
            Loaded::Missing => listing.vanished.push(id),
            Loaded::Damaged => listing.unreadable.push(id.to_hex().to_string()),
        }
    }
    listing.snapshots.sort_by_key(|snapshot| snapshot.0.time.timestamp());
    Ok(listing)
}

fn unopened(backend: &Arc<Backend>) -> RusticResult<rustic_core::Repository<()>> {
    let options = RepositoryOptions::default().no_cache(true);
    rustic_core::Repository::new(&options, &RepositoryBackends::new(backend.clone(), None))
}

impl Snapshot {
    /// Returns the ID, in hexadecimal.
    pub fn id(&self) -> String {
        self.0.id.to_hex().to_string()
    }

    /// Returns the first eight digits of the ID, as restic shows it.
    pub fn short_id(&self) -> String {
        self.id()[..8].to_owned()
    }

    /// Returns the time at which the backup began.
    pub fn time(&self) -> Timestamp {
        Timestamp::from_nanos(self.0.time.timestamp().as_nanosecond())
    }

    /// Returns the time at which the backup ended, if the program that took it has recorded that.
    pub fn end_time(&self) -> Option<Timestamp> {
        let end = &self.0.summary.as_ref()?.backup_end;
        Some(Timestamp::from_nanos(end.timestamp().as_nanosecond()))
    }

    /// Returns the ID that it had before a repair or a change of its tags, or else its own.
    pub fn original_id(&self) -> String {
        self.0.original.unwrap_or(self.0.id).to_hex().to_string()
    }

    /// Returns the name of the host that took it.
    pub fn host(&self) -> &str {
        &self.0.hostname
    }

    /// Returns the tags.
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        self.0.tags.iter().map(String::as_str)
    }

    /// Returns the size of its files.
    pub fn size_bytes(&self) -> u64 {
        self.0.summary.as_ref().map_or(0, |summary| summary.total_bytes_processed)
    }

    /// Returns the size of the packs that it added to the repository.
    pub fn added_bytes(&self) -> u64 {
        self.0.summary.as_ref().map_or(0, |summary| summary.data_added_packed)
    }
}

impl Retention {
    /// Returns the snapshots of `series` that the policy does not keep.
    pub fn expired(&self, series: Vec<Snapshot>) -> Result<Vec<Snapshot>> {
        if *self == Self::default() {
            return Ok(Vec::new());
        }
        let count = |count: Option<NonZeroU16>| count.map(|count| i32::from(count.get()));
        let mut options = KeepOptions::default();
        options.keep_last = count(self.last);
        options.keep_hourly = count(self.hourly);
        options.keep_daily = count(self.daily);
        options.keep_weekly = count(self.weekly);
        options.keep_monthly = count(self.monthly);
        options.keep_yearly = count(self.yearly);

        let files = series.into_iter().map(|snapshot| snapshot.0).collect();
        let verdicts =
            options.apply(files, &Zoned::now()).map_err(|error| Error::library(&error))?;
        let expired = verdicts.into_iter().filter(|verdict| !verdict.keep);
        Ok(expired.map(|verdict| Snapshot(verdict.snapshot)).collect())
    }
}
