//! A checkpoint in the making. Nothing of it is listed before its commit.

mod derived;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use isopod_app::{Author, Checkpoint, CheckpointReason};
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_mirror::Pass;
use isopod_mirror::snapshot::{Pieces, Snapshot};
use isopod_transaction::checkpoints::BASE_SUFFIX;
use serde::Serialize;

pub use self::derived::Derived;
use crate::stored::{
    self, DATA_FILE, HEADER_FILE, HOLDS_FILE, Header, PIECES, STATE_FILE, VERSION,
};
use crate::{Checkpoints, Error, ID_DIGITS, Item, OpenCheckpoint, Result, create_directory};

/// After a shorter pass, another would not shorten the pause.
const SHORT_PASS: Duration = Duration::from_millis(500);

/// A checkpoint in the making. Dropping it deletes it.
pub struct Draft {
    store: Checkpoints,
    id: String,
    application: String,
    directory: PathBuf,
    /// The application's newest checkpoint, from which it takes whatever has not changed.
    base: Option<OpenCheckpoint>,
    pieces: Pieces,
    data: Vec<(Item, Snapshot)>,
    /// The space that its passes have taken, with that of the pieces which later ones have replaced.
    written_bytes: AtomicU64,
    /// Whether the last pass was over data at rest, and has ended.
    is_instant: bool,
    is_committed: bool,
    /// The time at which [`Self::catch_up`] gives up.
    pub deadline: Option<Instant>,
    lock: File,
}

/// The images that the engine must not prune.
#[derive(Serialize)]
struct Holds<'a> {
    version: u32,
    images: BTreeSet<&'a str>,
}

impl Checkpoints {
    /// Begins a checkpoint of an application. That needs no lock of the application's.
    pub fn begin(&self, application: &str) -> Result<Draft> {
        self.enable()?;
        self.begin_on(application, self.open_base(application)?)
    }

    fn begin_on(&self, application: &str, base: Option<OpenCheckpoint>) -> Result<Draft> {
        let id = isopod_base::id::full()[..ID_DIGITS].to_owned();
        let directory = self.directory().join(&id);
        // Until it is locked, the directory looks like one that a crash has left.
        let _sweep = self.lock_out_sweeps()?;
        fs::create_dir(&directory).map_err(FileError::at("create", &directory))?;
        let lock = stored::lock(&directory, &id, File::try_lock_shared)?;
        create_directory(&directory.join(PIECES))?;

        Ok(Draft {
            store: self.clone(),
            id,
            application: application.to_owned(),
            pieces: Pieces::new(&directory.join(PIECES)),
            directory,
            base,
            data: Vec::new(),
            written_bytes: AtomicU64::new(0),
            is_instant: false,
            is_committed: false,
            deadline: None,
            lock,
        })
    }

    /// Erases the copies that [`Draft::keep_progress`] has stored, except the one with the ID `kept`.
    pub fn erase_bases(&self, application: &str, kept: Option<&str>) -> Result<()> {
        let mut bases = self.of_application(&format!("{application}{BASE_SUFFIX}"))?;
        bases.retain(|base| Some(&*base.id) != kept);
        bases.iter().try_for_each(|base| self.erase(&base.application, &base.id))
    }

    /// Opens an application's newest checkpoint, unless it is damaged: the next must not inherit that.
    fn open_base(&self, application: &str) -> Result<Option<OpenCheckpoint>> {
        let mut own = self.list()?.checkpoints;
        own.retain(|it| it.application.trim_end_matches(BASE_SUFFIX) == application);
        // It was read from a copy, so it does not show which of the live files have changed.
        own.retain(|it| it.reason != CheckpointReason::Replayed);
        let Some(newest) = own.pop() else { return Ok(None) };
        match self.open(&newest.application, &newest.id) {
            Ok(base) if base.data.iter().all(|(_, it)| it.is_whole(&base.pieces())) => {
                Ok(Some(base))
            }
            _ => {
                tracing::warn!(
                    id = newest.id,
                    "the last checkpoint is unusable, so all data is read"
                );
                Ok(None)
            }
        }
    }
}

impl Draft {
    /// Reads the data while it is in use, in at most `rounds` passes, so that the pause finds little.
    pub fn catch_up(&mut self, items: &[Item], rounds: u32) -> Result<()> {
        self.check_growth(items)?;
        for _ in 0..rounds {
            let began = Instant::now();
            self.pass(items, Pass::Live, self.deadline)?;
            self.prune()?;
            if began.elapsed() < SHORT_PASS {
                break;
            }
        }
        Ok(())
    }

    /// Reads what has changed since, from data that is at rest. Gives up at the `deadline`.
    pub fn freeze(&mut self, items: &[Item], deadline: Option<Instant>) -> Result<()> {
        self.pass(items, Pass::Final, deadline)?;
        self.is_instant = true;
        Ok(())
    }

    /// Fails if it would have to give way as soon as the data has grown by `bytes`, although it has the
    /// only copy of some writes.
    pub fn check_lasting(&self, bytes: u64) -> Result<()> {
        let used_bytes = self.store.used_bytes()? + self.written_bytes.load(Ordering::Relaxed);
        if self.store.would_last(used_bytes, bytes) { Ok(()) } else { Err(Error::NoRoom) }
    }

    /// Reports whether all data has to be read, since the application has no usable checkpoint.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.base.is_none()
    }

    /// Returns the newest checkpoint, if the last pass has found exactly its data.
    #[must_use]
    pub fn equal_base(&self) -> Option<&Checkpoint> {
        let base = self.base.as_ref().filter(|base| base.application == self.application)?;
        if base.data.len() != self.data.len() {
            return None;
        }
        let mut pairs = base.data.iter().zip(&self.data);
        pairs.all(|(old, new)| old.0 == new.0 && old.1.is_same(&new.1)).then_some(base)
    }

    /// Stores the checkpoint durably, with the application's `state` and the `images` that this needs.
    /// Returns the `description` with its ID, its application and its size.
    ///
    /// # Panics
    /// The last pass was no [`Self::freeze`].
    pub fn commit(
        self,
        description: Checkpoint,
        state: &impl Serialize,
        images: BTreeSet<&str>,
    ) -> Result<Checkpoint> {
        assert!(self.is_instant, "a checkpoint is of one instant");
        let application = self.application.clone();
        self.finish(Checkpoint { application, ..description }, state, images)
    }

    /// Stores what it has copied as the base of later drafts, if that is at least `bytes_min`. Returns
    /// the draft to go on with, whose failure then wastes none of that.
    pub fn keep_progress(self, bytes_min: u64) -> Result<Self> {
        if self.written_bytes.load(Ordering::Relaxed) < bytes_min {
            return Ok(self);
        }
        let (store, application) = (self.store.clone(), self.application.clone());
        let description = Checkpoint {
            application: format!("{application}{BASE_SUFFIX}"),
            author: Author { time: Timestamp::now().rfc3339_nanos(), ..Author::default() },
            ..Checkpoint::default()
        };
        self.finish(description, &(), BTreeSet::new())?;
        store.begin(&application)
    }

    fn finish(
        mut self,
        description: Checkpoint,
        state: &impl Serialize,
        images: BTreeSet<&str>,
    ) -> Result<Checkpoint> {
        self.prune()?;
        let mut usage_bytes = BTreeMap::new();
        for (_, snapshot) in &self.data {
            snapshot.add_usage(&mut usage_bytes);
            if let Some(base) = &self.base {
                self.pieces.inherit(snapshot, &base.pieces())?;
            }
        }

        stored::write(&self.directory.join(DATA_FILE), &self.data)?;
        stored::write(&self.directory.join(STATE_FILE), state)?;
        stored::write(&self.directory.join(HOLDS_FILE), &Holds { version: 1, images })?;
        // The descriptor is older than the pieces, so this also reports a write that has failed since.
        let synced = rustix::fs::syncfs(&self.lock).map_err(io::Error::from);
        synced.map_err(FileError::at("sync", &self.directory))?;

        let checkpoint = Checkpoint {
            id: self.id.clone(),
            size_bytes: self.data.iter().map(|(_, snapshot)| snapshot.size_bytes()).sum(),
            ..description
        };
        let header = Header { version: VERSION, checkpoint, usage_bytes };
        stored::write(&self.directory.join(HEADER_FILE), &header)?;
        self.is_committed = true;

        // A base that stays costs only space, and gives way first.
        self.base = None;
        if let Err(error) = self.store.erase_bases(&self.application, Some(&self.id)) {
            tracing::debug!("an earlier base stays: {}", isopod_base::chain(&error));
        }
        Ok(header.checkpoint)
    }

    fn pass(&mut self, items: &[Item], pass: Pass, deadline: Option<Instant>) -> Result<()> {
        self.is_instant = false;
        let stored_bytes = self.store.used_bytes()?;
        let gate = |bytes: u64| {
            if deadline.is_some_and(|deadline| Instant::now() > deadline) {
                return Err(ErrorKind::TimedOut.into());
            }
            let draft_bytes = self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
            // Erasing takes time, which a pause does not have.
            let may_erase = pass == Pass::Live || deadline.is_none();
            let has_room = bytes == 0
                || self.store.has_room(stored_bytes + draft_bytes, bytes)
                || (may_erase && self.store.make_room(draft_bytes, bytes));
            if has_room { Ok(()) } else { Err(ErrorKind::StorageFull.into()) }
        };

        let mut data = Vec::new();
        for item in items {
            let empty = Snapshot::default();
            let known = self.known(item).unwrap_or(&empty);
            let snapshot = known.update(&item.path, pass, &self.pieces, &gate);
            data.push((item.clone(), snapshot.map_err(classify)?));
        }
        self.data = data;
        Ok(())
    }

    /// Returns the latest snapshot of an item's path.
    fn known(&self, item: &Item) -> Option<&Snapshot> {
        let mut all = self.data.iter().chain(self.base.iter().flat_map(|base| &base.data));
        all.find(|(known, _)| known.path == item.path).map(|(_, snapshot)| snapshot)
    }

    /// Fails at once if the data has grown by more than can fit. The pass would find that only after it
    /// has displaced other checkpoints.
    fn check_growth(&self, items: &[Item]) -> Result<()> {
        if self.pieces.has_reflinks() {
            return Ok(());
        }
        let mut bytes = 0;
        for item in items.iter().filter(|item| item.path.is_dir()) {
            let mut known = BTreeMap::new();
            if let Some(snapshot) = self.known(item) {
                snapshot.add_usage(&mut known);
            }
            bytes += isopod_mirror::used_bytes(&item.path)?.saturating_sub(known.values().sum());
        }
        if bytes == 0 || self.store.could_make_room(bytes) { Ok(()) } else { Err(Error::NoRoom) }
    }

    fn prune(&self) -> Result<()> {
        Ok(self.pieces.prune(self.data.iter().map(|(_, snapshot)| snapshot))?)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_committed {
            // The header is there if only its last sync has failed. The next sweep deletes what stays.
            fs::remove_file(self.directory.join(HEADER_FILE)).ok();
            fs::remove_dir_all(&self.directory).ok();
        }
    }
}

fn classify(error: FileError) -> Error {
    match error.source.kind() {
        ErrorKind::StorageFull => Error::NoRoom,
        ErrorKind::TimedOut if error.source.raw_os_error().is_none() => Error::TooSlow,
        _ => error.into(),
    }
}
