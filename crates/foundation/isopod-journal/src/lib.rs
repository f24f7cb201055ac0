//! A small durable map from text keys to bytes: what an engine must not forget.
//!
//! The map lives in memory; changes go to a preallocated, checksummed log, many callers to one
//! `fdatasync`, and a checkpoint replaces the log when it has grown. Meant for thousands of
//! records of a few kilobytes; not for bulk data. The bytes on the disk and the order of syncs
//! are drawn in `DESIGN.md`.
//!
//! ```
//! use isopod_journal::{Batch, Journal};
//!
//! # let dir = tempfile::tempdir()?;
//! let journal = Journal::open(dir.path())?;
//! journal.commit(Batch::new().put("image/debian", *b"sha256:1234"))?; // durable when it returns
//! assert_eq!(journal.get("image/debian").as_deref(), Some(&b"sha256:1234"[..]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod checkpoint;
mod error;
mod format;
mod frame;
mod log;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock};

pub use error::Error;
pub use frame::{Batch, KEY_LIMIT_BYTES, VALUE_LIMIT_BYTES};

use frame::{Op, Waiting};
use log::Log;

type Map = BTreeMap<String, Arc<[u8]>>;

/// The size below which a log is never replaced by a checkpoint.
const CHECKPOINT_AFTER_BYTES: u64 = 4 << 20;

/// A durable map; cheap to share behind an `Arc`, usable from many threads.
#[derive(Debug)]
pub struct Journal {
    dir: PathBuf,
    map: RwLock<Map>,
    queue: Mutex<Queue>,
    done: Condvar,
    /// Held for as long as the journal is open: one process at a time.
    _lock: File,
}

/// The state of the group commit. The first waiting caller leads: it writes for all others.
#[derive(Debug)]
struct Queue {
    /// The log, absent while a leader writes to it.
    log: Option<Log>,
    waiting: Vec<Waiting>,
    next_ticket: u64,
    /// Tickets below this one are decided.
    decided: u64,
    /// The errors of failed tickets, until their callers fetch them.
    failed: BTreeMap<u64, Error>,
    /// Set when the log's state on the disk is unknown.
    broken: Option<Error>,
}

impl Journal {
    /// Opens the journal in `dir`, making both when absent, and finishes what a crash left.
    ///
    /// Fails when another process has it open, when acknowledged data is damaged,
    /// or when a newer version wrote it ([`Error::is_newer_format`]).
    pub fn open(dir: &Path) -> Result<Self, Error> {
        fs::create_dir_all(dir).map_err(Error::io("create", dir))?;
        let lock = lock(dir)?;
        let (map, log) = recover(dir)?;
        Ok(Self {
            dir: dir.to_path_buf(),
            map: RwLock::new(map),
            queue: Mutex::new(Queue {
                log: Some(log),
                waiting: Vec::new(),
                next_ticket: 0,
                decided: 0,
                failed: BTreeMap::new(),
                broken: None,
            }),
            done: Condvar::new(),
            _lock: lock,
        })
    }

    /// The value under `key`, as of the last commit that returned.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Arc<[u8]>> {
        self.map.read().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    /// All keys that begin with `prefix`, in order, with their values.
    #[must_use]
    pub fn scan(&self, prefix: &str) -> Vec<(String, Arc<[u8]>)> {
        self.scan_where(prefix, |_| true)
    }

    /// As [`Journal::scan`], for the values that `select` accepts. Commits wait while it runs.
    #[must_use]
    pub fn scan_where(
        &self,
        prefix: &str,
        select: impl Fn(&[u8]) -> bool,
    ) -> Vec<(String, Arc<[u8]>)> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        map.range(prefix.to_owned()..)
            .take_while(|(key, _)| key.starts_with(prefix))
            .filter(|(_, value)| select(value))
            .map(|(key, value)| (key.clone(), Arc::clone(value)))
            .collect()
    }

    /// Makes all changes of `batch` or none, durably: they survive a power cut once this returns.
    ///
    /// Callers on other threads share one sync. Batches are applied in the order of the calls.
    pub fn commit(&self, batch: Batch) -> Result<(), Error> {
        self.enqueue(batch, true)
    }

    /// As [`Journal::commit`], without waiting for the disk: the changes survive the end of this
    /// process, and a power cut once a later `commit` returned or the kernel wrote them by itself,
    /// which takes it half a minute. For changes that would be made again if they were lost.
    pub fn commit_unsynced(&self, batch: Batch) -> Result<(), Error> {
        self.enqueue(batch, false)
    }

    /// Queues a batch and waits for its outcome. The caller that finds the log free writes to it.
    fn enqueue(&self, batch: Batch, durable: bool) -> Result<(), Error> {
        batch.check()?;
        if batch.is_empty() {
            return Ok(());
        }
        let mut queue = self.lock_queue();
        if let Some(error) = &queue.broken {
            return Err(error.clone());
        }
        let ticket = queue.next_ticket;
        queue.next_ticket += 1;
        queue.waiting.push(Waiting { ticket, batch, durable });
        loop {
            if queue.decided > ticket {
                return queue.failed.remove(&ticket).map_or(Ok(()), Err);
            }
            queue = match queue.log.take() {
                Some(log) => self.lead(queue, log),
                None => self.done.wait(queue).unwrap_or_else(PoisonError::into_inner),
            };
        }
    }

    /// Writes everything that waits as one frame, and decides its tickets.
    fn lead<'a>(&'a self, mut queue: MutexGuard<'a, Queue>, mut log: Log) -> MutexGuard<'a, Queue> {
        let group = frame::take_group(&mut queue.waiting);
        drop(queue);

        let durable = group.iter().any(|caller| caller.durable);
        let outcome = self
            .renew_when_torn(&mut log)
            .and_then(|()| log.append(durable, group.iter().map(|caller| &caller.batch)));
        if outcome.is_ok() {
            let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
            for caller in &group {
                apply(&mut map, &caller.batch.ops);
            }
        }

        // Only a failure that leaves the disk's state unknown stops the journal. The next commit
        // repeats a checkpoint that has failed in any other way.
        let broken = match &outcome {
            Err(error @ Error::Unknown { .. }) => Some(error.clone()),
            _ => match self.renew_when_large(&mut log) {
                Err(error @ Error::Unknown { .. }) => Some(error),
                _ => None,
            },
        };

        let mut queue = self.lock_queue();
        if let Some(last) = group.last() {
            queue.decided = last.ticket + 1;
        }
        if let Err(error) = outcome {
            queue.failed.extend(group.iter().map(|caller| (caller.ticket, error.clone())));
        }
        if let Some(error) = broken {
            queue.refuse_all(&error);
        }
        queue.log = Some(log);
        self.done.notify_all();
        queue
    }

    /// Starts a new generation if the log may end in a partial frame, which nothing may follow.
    fn renew_when_torn(&self, log: &mut Log) -> Result<(), Error> {
        if log.is_torn() {
            let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
            *log = renew(&self.dir, log.generation() + 1, log.sequence(), &map)?;
        }
        Ok(())
    }

    /// Starts a new generation once the log is large, and twice the size of a checkpoint. The
    /// second condition keeps a large map from being rewritten after every few changes.
    fn renew_when_large(&self, log: &mut Log) -> Result<(), Error> {
        if log.used() < CHECKPOINT_AFTER_BYTES {
            return Ok(());
        }
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        if log.used() < checkpoint::size(&map) * 2 {
            return Ok(());
        }
        *log = renew(&self.dir, log.generation() + 1, log.sequence(), &map)?;
        Ok(())
    }

    fn lock_queue(&self) -> MutexGuard<'_, Queue> {
        isopod_base::lock(&self.queue)
    }
}

impl Queue {
    /// Fails every waiting caller, and those to come, with `error`.
    fn refuse_all(&mut self, error: &Error) {
        self.broken = Some(error.clone());
        for caller in self.waiting.drain(..) {
            self.failed.insert(caller.ticket, error.clone());
        }
        self.decided = self.next_ticket;
    }
}

fn apply(map: &mut Map, ops: &[Op]) {
    for op in ops {
        match op {
            Op::Put(key, value) => {
                map.insert(key.clone(), Arc::clone(value));
            }
            Op::Delete(key) => {
                map.remove(key);
            }
        }
    }
}

fn lock(dir: &Path) -> Result<File, Error> {
    let path = dir.join("lock");
    let file = File::create(&path).map_err(Error::io("create", &path))?;
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(Error::InUse { dir: dir.to_path_buf() }),
        Err(error) => Err(Error::io("lock", &path)(io::Error::from(error))),
    }
}

/// Reads the newest generation, and removes all others.
fn recover(dir: &Path) -> Result<(Map, Log), Error> {
    let newest = checkpoint::newest(dir)?;
    for generation in checkpoint::generations(dir, log::PREFIX)? {
        // A log is created before its checkpoint, so a crash can leave an empty log without one.
        let lacks_checkpoint = newest.is_none_or(|newest| generation > newest);
        if lacks_checkpoint {
            log::check_unused(dir, generation)?;
        }
    }
    let Some(generation) = newest else {
        let map = Map::new();
        let log = renew(dir, 1, 0, &map)?;
        return Ok((map, log));
    };
    let (mut map, last_sequence) = checkpoint::read(dir, generation)?;
    let mut log = Log::open(dir, generation, last_sequence, |ops| apply(&mut map, &ops))?;
    if log.is_torn() {
        match renew(dir, generation + 1, log.sequence(), &map) {
            Ok(renewed) => log = renewed,
            // The records can be read meanwhile, and each commit tries again.
            Err(error) if error.is_disk_full() => {}
            Err(error) => return Err(error),
        }
    }
    checkpoint::remove_others(dir, log.generation())?;
    Ok((map, log))
}

/// Starts a new generation from `map`; the steps and their order are those of `DESIGN.md`.
fn renew(dir: &Path, generation: u64, sequence: u64, map: &Map) -> Result<Log, Error> {
    let log = Log::create(dir, generation, sequence)?;
    checkpoint::write(dir, generation, sequence, map)?;
    // The new generation is in force, so its log must be returned even if old files cannot be
    // removed. The next `open` removes them.
    checkpoint::remove_others(dir, generation).ok();
    Ok(log)
}
