//! The write-ahead log: what Raft must not forget, in preallocated segments.
//!
//! One append is one frame, one write and one sync; whatever arrives meanwhile is gathered for
//! the next. Frames that need not be durable yet leave the sync to a later one. `DESIGN.md` draws
//! the bytes and lists the order of syncs. The log knows entries by index and term only, not what is
//! in them.

mod error;
mod frame;
mod mark;
mod recovery;
mod segment;
mod segments;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::eraftpb::{Entry, HardState};

use crate::disk::{Disk, DiskFile};
use crate::durations::Durations;
pub use error::LogError;
pub use recovery::Recovered;
use segment::Header;
use segments::Sealed;
pub use segments::Segments;

/// A sync that takes this long can cost the leader its term. etcd warns at the same time.
const SYNC_WARNING: Duration = Duration::from_secs(1);
/// A sync that takes this long delays writes noticeably.
const SYNC_SLOW: Duration = Duration::from_millis(100);

/// Sizes of a log's files.
#[derive(Debug, Clone, Copy)]
pub struct LogOptions {
    /// Size of a segment.
    pub segment_bytes: u64,
    /// Size of the very first one, which somebody waits for.
    pub first_segment_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20, first_segment_bytes: 2 << 20 }
    }
}

/// The disk latencies of a log.
#[derive(Debug, Default)]
pub(crate) struct Timings {
    /// Syncs of appends.
    pub(crate) syncs: Durations,
    /// Whole appends: a new segment where one is needed, the write, the sync.
    pub(crate) appends: Durations,
}

/// The open end of a log.
#[derive(Debug)]
pub struct Log {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: LogOptions,
    active: Active,
    /// The sealed segments and the spare.
    segments: Segments,
    /// Sequence number of the last frame.
    sequence: u64,
    /// The last frame that is durable. Those behind it are all in the active segment.
    synced: Synced,
    /// Whether the folder is marked as one whose log may have frames that are not durable.
    marked: bool,
    hard_state: HardState,
    last_index: u64,
    last_term: u64,
    buffer: Vec<u8>,
    broken: bool,
    /// Whether a frame follows the last one that holds anything, which proves that it was synced.
    proven: bool,
    timings: Arc<Timings>,
}

/// The segment that is written to.
#[derive(Debug)]
struct Active {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    number: u64,
    /// The offset of the next frame.
    end: u64,
    size_bytes: u64,
}

impl Active {
    /// The segment that `header` describes, which is durable.
    fn begin(segments: &Segments, header: &Header, size_bytes: u64) -> Result<Self, LogError> {
        let (file, path, size_bytes) = segments.begin(header, size_bytes)?;
        Ok(Self { file, path, number: header.number, end: segment::HEADER_BYTES, size_bytes })
    }
}

/// The position up to which a log is durable.
#[derive(Debug, Clone, Copy)]
struct Synced {
    sequence: u64,
    /// The frame's end offset in the active segment.
    end: u64,
}

impl Log {
    /// Opens the log in `dir`, or begins one there.
    ///
    /// `applied` is index and term of the checkpoint that the caller has (zeros without one): what
    /// the log holds up to there is not returned. A torn last frame, which was never acknowledged,
    /// is dropped; anything else that does not read back is an error naming file and offset.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LogOptions,
        applied: (u64, u64),
    ) -> Result<Recovered, LogError> {
        recovery::open(disk, dir, options, applied)
    }

    /// Appends entries, the hard state when it changed, and waits until both are durable.
    ///
    /// Entries follow each other; what the log holds from the first one's index on is replaced.
    /// On [`LogError::NoSpace`] and [`LogError::Io`] the log is as it was before.
    pub fn append(
        &mut self,
        hard_state: Option<&HardState>,
        entries: &[Entry],
    ) -> Result<(), LogError> {
        self.append_frame(hard_state, entries, true)
    }

    /// Like [`Log::append`], without waiting for the disk. The entries outlive this process, and
    /// are durable after the next synced append or [`Log::sync`].
    pub fn append_unsynced(
        &mut self,
        hard_state: Option<&HardState>,
        entries: &[Entry],
    ) -> Result<(), LogError> {
        // Without the mark, recovery could not know that a power cut may have cost frames. So if it
        // cannot be set, the frame is synced.
        self.marked = self.marked || mark::set(self.disk.as_ref(), &self.dir).is_ok();
        self.append_frame(hard_state, entries, !self.marked)
    }

    fn append_frame(
        &mut self,
        hard_state: Option<&HardState>,
        entries: &[Entry],
        sync: bool,
    ) -> Result<(), LogError> {
        let mut frame = self.frame();
        if let Some(state) = hard_state {
            frame.hard_state(state);
        }
        if !entries.is_empty() {
            frame.entries(entries);
        }
        self.write(frame, sync)?;
        self.proven = false;

        if let Some(state) = hard_state {
            self.hard_state = state.clone();
        }
        if let Some(last) = entries.last() {
            (self.last_index, self.last_term) = (last.index, last.term);
        }
        Ok(())
    }

    /// Empties the log: it goes on behind `index` and `term`, which a durable checkpoint holds.
    pub fn restart(
        &mut self,
        hard_state: &HardState,
        index: u64,
        term: u64,
    ) -> Result<(), LogError> {
        let mut frame = self.frame();
        frame.hard_state(hard_state);
        frame.restart(index, term);
        self.write(frame, true)?;
        self.proven = false;

        self.hard_state = hard_state.clone();
        (self.last_index, self.last_term) = (index, term);
        Ok(())
    }

    /// Writes an empty frame unless one ends the log already.
    ///
    /// A damaged last frame could not be told from one that was being written when power failed:
    /// with another behind it, it can. For when nothing else is to do. What was appended unsynced
    /// stays so.
    pub fn seal(&mut self) -> Result<(), LogError> {
        if self.proven || self.sequence == 0 || self.unsynced_bytes() > 0 {
            return Ok(());
        }
        let frame = self.frame();
        self.write(frame, true)?;
        self.proven = true;
        Ok(())
    }

    /// Waits until all is durable that was appended.
    pub fn sync(&mut self) -> Result<(), LogError> {
        if self.unsynced_bytes() == 0 {
            return Ok(());
        }
        if self.broken {
            return Err(LogError::Broken { path: self.active.path.clone() });
        }
        self.sync_active().inspect_err(|_| self.broken = true)?;
        self.synced = Synced { sequence: self.sequence, end: self.active.end };
        Ok(())
    }

    /// Syncs, and removes the mark of unsynced frames, so that the next open expects a complete
    /// log.
    pub fn settle(&mut self) -> Result<(), LogError> {
        self.sync()?;
        if self.marked {
            mark::clear(self.disk.as_ref(), &self.dir)
                .map_err(LogError::io("unmark", &self.dir))?;
            self.marked = false;
        }
        Ok(())
    }

    /// Bytes that are not durable yet.
    #[must_use]
    pub fn unsynced_bytes(&self) -> u64 {
        self.active.end - self.synced.end
    }

    /// Bytes that can be appended for certain: the file system has laid them out already.
    #[must_use]
    pub fn room_bytes(&self) -> u64 {
        let spare = self.segments.spare_bytes().saturating_sub(segment::HEADER_BYTES);
        spare.max(self.active.size_bytes - self.active.end)
    }

    /// Bytes that [`Log::append`] needs for these entries, at most.
    #[must_use]
    pub fn needed_bytes(entries: &[Entry]) -> u64 {
        let most = frame::HEADER_BYTES + 9 + 25 + frame::ALIGN_BYTES;
        (most + frame::entries_size_bytes(entries)) as u64
    }

    /// Bytes of the segments in use.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.active.end + self.segments.sealed_bytes()
    }

    /// The handle by which segments are laid out ahead of need, and given back.
    #[must_use]
    pub fn segments(&self) -> Segments {
        self.segments.clone()
    }

    /// The disk latencies, updated as the log is written.
    pub(crate) fn timings(&self) -> Arc<Timings> {
        Arc::clone(&self.timings)
    }

    /// Sequence number of the last frame.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The last hard state appended.
    #[must_use]
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// Begins the next frame.
    fn frame(&mut self) -> frame::Builder {
        let mut frame = frame::Builder::new(std::mem::take(&mut self.buffer));
        if self.unsynced_bytes() > 0 {
            frame.synced(self.synced.sequence);
        }
        frame
    }

    fn write(&mut self, frame: frame::Builder, sync: bool) -> Result<(), LogError> {
        if self.broken {
            return Err(LogError::Broken { path: self.active.path.clone() });
        }

        let began = Instant::now();
        if self.active.size_bytes - self.active.end < frame.size_bytes() as u64 {
            self.rotate(frame.size_bytes() as u64)?;
        }

        // After a failed write or sync, nobody knows what the file holds, so the log takes no more.
        let frame = frame.finish(self.active.number, self.sequence + 1);
        let outcome = (self.active.file.write_at(&frame, self.active.end))
            .map_err(LogError::unknown("write to", &self.active.path))
            .and_then(|()| if sync { self.sync_active() } else { Ok(()) });
        self.broken = outcome.is_err();
        outcome?;

        self.active.end += frame.len() as u64;
        self.sequence += 1;
        if sync {
            self.timings.appends.add(began.elapsed());
            self.synced = Synced { sequence: self.sequence, end: self.active.end };
        }

        self.buffer = frame;
        // One large frame must not hold memory for ever.
        self.buffer.shrink_to(256 << 10);
        Ok(())
    }

    fn sync_active(&self) -> Result<(), LogError> {
        let began = Instant::now();
        let synced = self.active.file.sync();
        let took = began.elapsed();
        self.timings.syncs.add(took);

        if took >= SYNC_WARNING {
            tracing::warn!(?took, path = %self.active.path.display(), "the disk is too slow: slow fdatasync");
        } else if took >= SYNC_SLOW {
            tracing::debug!(?took, path = %self.active.path.display(), "slow fdatasync");
        }
        synced.map_err(LogError::unknown("sync", &self.active.path))
    }

    /// Begins the next segment, with room for a frame of `needed_bytes`.
    fn rotate(&mut self, needed_bytes: u64) -> Result<(), LogError> {
        self.sync()?;

        let header = Header {
            number: self.active.number + 1,
            first_sequence: self.sequence + 1,
            hard_state: self.hard_state.clone(),
            last_index: self.last_index,
            last_term: self.last_term,
        };
        let size_bytes = self.options.segment_bytes.max(segment::HEADER_BYTES + needed_bytes);
        let next = Active::begin(&self.segments, &header, size_bytes)
            .inspect_err(|error| self.broken = matches!(error, LogError::Unknown { .. }))?;

        let full = std::mem::replace(&mut self.active, next);
        self.synced.end = self.active.end;
        self.segments.seal(Sealed {
            number: full.number,
            size_bytes: full.size_bytes,
            last_index: self.last_index,
        });
        Ok(())
    }
}
