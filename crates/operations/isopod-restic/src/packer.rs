//! Gathers blobs into packs, uploads those, and then writes the index files that name them.
//!
//! While the packer is offline, full packs wait in a spool and no request is made.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use isopod_base::lock;
use rustic_core::FileType;

use crate::format::{BlobKind, Encoded, Handle, PackBuilder, PackRecord, hash};
use crate::lock::Guard;
use crate::spool::{Slot, Spool};
use crate::{Error, Result, index, parallel};

/// Each worker compresses and encrypts, and uploads the packs that it fills.
const WORKERS: usize = 3;
/// Small blobs go to the workers in batches, which saves a thread switch for each.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_BLOBS: usize = 512;
/// A backup that is killed later can build on the packs that are indexed.
const INDEX_INTERVAL: Duration = Duration::from_secs(300);

type Batch = Vec<(Handle, Vec<u8>)>;

/// Dropping it removes the packs that no index names, which gives a full disk some room.
pub(crate) struct Packer {
    shared: Arc<Shared>,
    batch: Batch,
    batch_bytes: usize,
    queue: Option<SyncSender<Batch>>,
    workers: Vec<JoinHandle<()>>,
}

struct Shared {
    guard: Guard,
    state: Mutex<State>,
    batch_done: Condvar,
}

#[derive(Default)]
struct State {
    data: PackBuilder,
    trees: PackBuilder,
    batches_in_flight: usize,
    /// Present while the packer is offline.
    spool: Option<Spool>,
    spooled: Vec<(PackRecord, Slot)>,
    has_overflowed: bool,
    /// The packs that are uploaded, and that no index can name yet.
    unindexed: Vec<PackRecord>,
    unindexed_since: Option<Instant>,
    uploaded_bytes: u64,
    has_failed: bool,
    /// The first failure of a worker, until it is reported.
    failure: Option<Error>,
}

impl Packer {
    pub(crate) fn new(guard: Guard) -> Self {
        let shared =
            Arc::new(Shared { guard, state: Mutex::default(), batch_done: Condvar::new() });
        let (queue, batches) = mpsc::sync_channel(1);
        let batches = Arc::new(Mutex::new(batches));

        let spawn = |_| {
            let shared = shared.clone();
            let batches = batches.clone();
            std::thread::spawn(move || shared.work(&batches))
        };
        let workers = (0..WORKERS).map(spawn).collect();
        Self { shared, batch: Vec::new(), batch_bytes: 0, queue: Some(queue), workers }
    }

    /// Queues a blob. A failure to store it is reported by a later call.
    pub(crate) fn add(&mut self, handle: Handle, content: Vec<u8>) -> Result<()> {
        self.batch_bytes += content.len();
        self.batch.push((handle, content));
        if self.batch_bytes < BATCH_BYTES && self.batch.len() < BATCH_BLOBS {
            return Ok(());
        }
        self.send_batch()
    }

    pub(crate) fn add_encoded(&self, blob: &Encoded) -> Result<()> {
        self.shared.check()?;
        self.shared.push(blob).inspect_err(|_| lock(&self.shared.state).has_failed = true)
    }

    /// Waits for the requests under way, and makes no more until [`Packer::go_online`].
    pub(crate) fn go_offline(&mut self) -> Result<()> {
        self.drain()?;
        lock(&self.shared.state).spool.get_or_insert_with(|| self.shared.guard.files().spool());
        Ok(())
    }

    /// Uploads the spooled packs. Returns whether the spool had room for all.
    pub(crate) fn go_online(&mut self) -> Result<bool> {
        self.drain()?;
        let mut state = lock(&self.shared.state);
        state.spool = None;
        let spooled = std::mem::take(&mut state.spooled);
        let has_overflowed = std::mem::take(&mut state.has_overflowed);
        drop(state);

        let uploaded = parallel::map_on(WORKERS, &spooled, |(record, slot)| {
            let content = slot.read(0..slot.len()).ok().filter(|it| hash(it) == record.id);
            let content = content.ok_or_else(|| {
                Error::Format("the local disk has damaged the spooled changes".into())
            })?;
            self.shared.upload(PackRecord { id: record.id, blobs: record.blobs.clone() }, content)
        });
        uploaded.inspect_err(|_| lock(&self.shared.state).has_failed = true)?;
        Ok(!has_overflowed)
    }

    /// Stores and indexes everything. Returns the size of all packs.
    pub(crate) fn finish(&mut self) -> Result<u64> {
        self.go_online()?;
        let mut state = lock(&self.shared.state);
        let open = [std::mem::take(&mut state.data), std::mem::take(&mut state.trees)];
        drop(state);

        for pack in open.into_iter().filter(|pack| !pack.is_empty()) {
            self.shared.seal(pack)?;
        }
        self.shared.write_index()?;
        Ok(lock(&self.shared.state).uploaded_bytes)
    }

    fn send_batch(&mut self) -> Result<()> {
        self.shared.check()?;
        self.batch_bytes = 0;
        lock(&self.shared.state).batches_in_flight += 1;

        let queue = self.queue.as_ref().expect("only `drop` closes the queue");
        queue.send(std::mem::take(&mut self.batch)).expect("the workers outlive the queue");
        Ok(())
    }

    fn drain(&mut self) -> Result<()> {
        self.send_batch()?;
        let state = lock(&self.shared.state);
        let idle = self.shared.batch_done.wait_while(state, |state| state.batches_in_flight > 0);
        drop(idle.unwrap_or_else(PoisonError::into_inner));
        self.shared.check()
    }
}

impl Drop for Packer {
    fn drop(&mut self) {
        lock(&self.shared.state).has_failed = true;
        self.queue = None;
        for worker in self.workers.drain(..) {
            // A worker's panic has already been printed.
            worker.join().ok();
        }

        // What stays behind is removed by the next prune.
        let unindexed = std::mem::take(&mut lock(&self.shared.state).unindexed);
        let remove = |pack: &PackRecord| self.shared.guard.remove(FileType::Pack, &pack.id);
        unindexed.iter().try_for_each(remove).ok();
    }
}

impl Shared {
    fn work(&self, batches: &Mutex<Receiver<Batch>>) {
        loop {
            let Ok(batch) = lock(batches).recv() else { return };
            let store = |(handle, content): &(Handle, Vec<u8>)| {
                self.push(&self.guard.files().codec.encode_blob(*handle, content)?)
            };
            let has_failed = lock(&self.state).has_failed;
            let result = if has_failed { Ok(()) } else { batch.iter().try_for_each(store) };

            let mut state = lock(&self.state);
            if let Err(error) = result {
                state.has_failed = true;
                state.failure.get_or_insert(error);
            }
            state.batches_in_flight -= 1;
            self.batch_done.notify_all();
        }
    }

    fn check(&self) -> Result<()> {
        let mut state = lock(&self.state);
        if !state.has_failed {
            return Ok(());
        }
        Err(state.failure.take().unwrap_or_else(|| Error::Format("an earlier step failed".into())))
    }

    fn push(&self, blob: &Encoded) -> Result<()> {
        let mut state = lock(&self.state);
        let pack = match blob.handle.kind {
            BlobKind::Data => &mut state.data,
            BlobKind::Tree => &mut state.trees,
        };
        pack.push(blob);
        let full = pack.is_full().then(|| std::mem::take(pack));
        drop(state);

        full.map_or(Ok(()), |pack| self.seal(pack))
    }

    fn seal(&self, pack: PackBuilder) -> Result<()> {
        let (record, content) = pack.finish(&self.guard.files().codec);
        let content = Bytes::from(content);

        let mut state = lock(&self.state);
        match state.spool.as_mut().map(|spool| spool.put(content.clone())) {
            Some(Ok(slot)) => {
                state.spooled.push((record, slot));
                return Ok(());
            }
            // A longer pause is better than a full disk, or no backup.
            Some(Err(_)) => state.has_overflowed = true,
            None => {}
        }
        drop(state);
        self.upload(record, content)
    }

    fn upload(&self, record: PackRecord, content: Bytes) -> Result<()> {
        self.guard.write(FileType::Pack, &record.id, content.clone())?;
        let holds_trees = record.blobs.iter().any(|blob| blob.kind == BlobKind::Tree);
        if let Some(cache) = self.guard.files().cache.as_ref().filter(|_| holds_trees) {
            cache.write(FileType::Pack, &record.id, &content);
        }

        let mut state = lock(&self.state);
        state.uploaded_bytes += content.len() as u64;
        state.unindexed.push(record);
        let blob_count: usize = state.unindexed.iter().map(|pack| pack.blobs.len()).sum();
        let age = state.unindexed_since.get_or_insert_with(Instant::now).elapsed();
        drop(state);

        if blob_count >= index::FULL_FILE_BLOBS || age >= INDEX_INTERVAL {
            self.write_index()?;
        }
        Ok(())
    }

    fn write_index(&self) -> Result<()> {
        // Even an index whose write fails may have arrived, so its packs must never be removed.
        let mut state = lock(&self.state);
        let packs = std::mem::take(&mut state.unindexed);
        state.unindexed_since = None;
        drop(state);

        index::write(&self.guard, &packs)
    }
}
