//! The thread for slow work: preallocating segments, writing checkpoints and deleting the segments
//! that they cover, and hashing the state for the corruption check.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError};

use isopod_base::chain;
use isopod_mvcc::{HashScan, Snapshot};

use crate::checkpoint::{self, Metadata};
use crate::disk::Disk;
use crate::log::Segments;
use crate::member::{Input, log_no_segment};
use crate::shared::Shared;
use crate::wire::HashOutcome;

/// Keys that are hashed under one lock of the state.
const HASHED_KEYS: usize = 1000;

/// Work for this thread.
pub(crate) enum Job {
    /// Lay out the log's next segment.
    Spare,
    /// Write a checkpoint.
    Checkpoint(Box<(Metadata, Snapshot)>),
    /// Work out a hash of the state.
    Hash(Box<Hashing>),
}

/// A hash that is being worked out.
pub(crate) struct Hashing {
    /// The member that wants it, and by which number it asked.
    pub(crate) asker: (u64, u64),
    pub(crate) scan: HashScan,
    /// [`Shared::replacements`] when the scan began: it is worth nothing in another state.
    pub(crate) replacements: u64,
}

pub(crate) struct DiskWorker {
    shared: Arc<Shared>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segments: Segments,
    member: SyncSender<Input>,
    /// Hash computations, which run while there is no other work.
    hashing: VecDeque<Hashing>,
}

impl DiskWorker {
    pub(crate) fn new(
        shared: Arc<Shared>,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        segments: Segments,
        member: SyncSender<Input>,
    ) -> Self {
        Self { shared, disk, dir, segments, member, hashing: VecDeque::new() }
    }

    /// Works until the others hang up.
    pub(crate) fn run(mut self, jobs: &Receiver<Job>) {
        loop {
            let job = match jobs.try_recv() {
                Err(TryRecvError::Empty) if self.is_hashing() => {
                    self.hash();
                    continue;
                }
                Err(TryRecvError::Empty) => jobs.recv().ok(),
                job => job.ok(),
            };
            let Some(job) = job else { return };
            self.carry_out(job);
        }
    }

    pub(crate) fn carry_out(&mut self, job: Job) {
        match job {
            Job::Spare => {
                let prepared = self.segments.prepare_spare().inspect_err(log_no_segment);
                self.tell(Input::SpareDone(prepared.is_ok()));
            }
            Job::Checkpoint(work) => {
                let (metadata, snapshot) = *work;
                let written =
                    checkpoint::write(self.disk.as_ref(), &self.dir, &metadata, &snapshot);
                match &written {
                    Ok(()) => self.cut_log(metadata.applied.0),
                    Err(error) => tracing::warn!("cannot write a checkpoint: {}", chain(error)),
                }
                self.tell(Input::CheckpointDone(written));
            }
            Job::Hash(hashing) => {
                // A member that asks again no longer waits for its first answer.
                self.hashing.retain(|other| other.asker.0 != hashing.asker.0);
                self.hashing.push_back(*hashing);
            }
        }
    }

    /// Deletes the segments that a checkpoint covers. One that stays is tried again with the next.
    fn cut_log(&self, index: u64) {
        tracing::debug!(index, "wrote a checkpoint");
        if let Err(error) = self.segments.cut(index) {
            tracing::warn!(
                "cannot delete an old segment of the write-ahead log: {}",
                chain(&error)
            );
        }
    }

    pub(crate) fn is_hashing(&self) -> bool {
        !self.hashing.is_empty()
    }

    /// Advances the first pending hash by one step.
    pub(crate) fn hash(&mut self) {
        let Some(mut hashing) = self.hashing.pop_front() else { return };
        let state = self.shared.read();
        let is_same = self.shared.replacements.load(Ordering::Relaxed) == hashing.replacements;
        let found = if is_same { state.hash_next(&mut hashing.scan, HASHED_KEYS) } else { None };
        drop(state);
        if is_same && found.is_none() {
            return self.hashing.push_front(hashing);
        }

        let (asker, number) = hashing.asker;
        let found = found.map_or(HashOutcome::Other, |hash| HashOutcome::Hash(hash.hash));
        self.tell(Input::Hashed(asker, number, found));
    }

    /// Reports to the member's loop, which is gone only when the store stops.
    fn tell(&self, input: Input) {
        let _ = self.member.send(input);
    }
}
