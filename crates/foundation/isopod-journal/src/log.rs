//! The log of one generation: frames in a preallocated file.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::Error;
use crate::error::is_disk_full;
use crate::format::refuse_newer;
use crate::frame::{self, Batch, HEADER_BYTES, Op, Unreadable};

const MAGIC: &[u8; 8] = b"isoplog1";
pub(crate) const PREFIX: &str = "log-";
/// The offset of the first frame, after the magic and the generation.
const START: u64 = 16;
/// The file grows by this many zeroed bytes.
const CHUNK_BYTES: u64 = 1 << 20;
/// The number of sequence numbers after a bad frame that the search for an intact frame accepts.
const SEARCH_WINDOW_FRAMES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Log {
    file: File,
    path: PathBuf,
    generation: u64,
    /// Sequence number of the last frame.
    sequence: u64,
    /// Sequence number of the last frame that is known to be on the disk.
    synced: u64,
    end: u64,
    capacity: u64,
    buffer: Vec<u8>,
    /// Whether bytes of an unfinished frame may follow the last whole one. No frame may be added then.
    is_torn: bool,
}

pub(crate) fn path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{generation:016x}"))
}

/// Checks that a log without a checkpoint has no frames, as after a crash while it was created.
pub(crate) fn check_unused(dir: &Path, generation: u64) -> Result<(), Error> {
    let path = path(dir, generation);
    let bytes = fs::read(&path).map_err(Error::io("read", &path))?;
    if bytes.iter().skip(START as usize).all(|byte| *byte == 0) {
        return Ok(());
    }
    refuse_newer(&path, &bytes, MAGIC)?;
    Err(Error::Damaged { path, offset: 0, reason: "its checkpoint is missing" })
}

impl Log {
    /// Makes the empty log of a new generation and waits until it is on the disk.
    pub(crate) fn create(dir: &Path, generation: u64, sequence: u64) -> Result<Self, Error> {
        let path = path(dir, generation);
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)
            .map_err(Error::io("create", &path))?;
        let mut head = [0; START as usize];
        head[..8].copy_from_slice(MAGIC);
        head[8..].copy_from_slice(&generation.to_le_bytes());
        file.write_all_at(&head, 0).map_err(Error::io("create", &path))?;
        let buffer = Vec::new();
        let mut log = Self {
            file,
            path,
            generation,
            sequence,
            synced: sequence,
            end: START,
            capacity: START,
            buffer,
            is_torn: false,
        };
        // This preallocates the first chunk, and syncs the header with it.
        log.extend(START + 1)?;
        Ok(log)
    }

    /// Reads the log, handing each frame's changes to `apply` in order.
    pub(crate) fn open(
        dir: &Path,
        generation: u64,
        sequence: u64,
        mut apply: impl FnMut(Vec<Op>),
    ) -> Result<Self, Error> {
        let path = path(dir, generation);
        let bytes = fs::read(&path).map_err(Error::io("read", &path))?;
        refuse_newer(&path, &bytes, MAGIC)?;
        let damaged = |offset, reason| Error::Damaged { path: path.clone(), offset, reason };
        if bytes.get(..8) != Some(MAGIC) || bytes.get(8..16) != Some(&generation.to_le_bytes()) {
            return Err(damaged(0, "not the log of this generation"));
        }

        let mut end = START as usize;
        // Only the checkpoint is known to be durable. The frames may be in the page cache alone.
        let synced = sequence;
        let mut sequence = sequence;
        while let Some(frame) = frame::decode(&bytes[end..]) {
            if frame.sequence != sequence + 1 {
                return Err(damaged(end as u64, "a frame is missing"));
            }
            apply(frame.ops.map_err(|unreadable| match unreadable {
                Unreadable::UnknownOperation(kind) => {
                    Error::newer(&path, format!("unknown operation {kind} at byte {end}"))
                }
                Unreadable::Malformed => damaged(end as u64, "a frame is malformed"),
            })?);
            sequence = frame.sequence;
            end += frame.len;
        }

        let is_torn = bytes[end..].iter().any(|byte| *byte != 0);
        if is_torn && was_bad_frame_synced(&bytes[end..], sequence) {
            return Err(damaged(end as u64, "a frame is bad and later ones are not"));
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(&path)
            .map_err(Error::io("open", &path))?;
        let capacity = bytes.len() as u64;
        let end = end as u64;
        let buffer = Vec::new();
        Ok(Self { file, path, generation, sequence, synced, end, capacity, buffer, is_torn })
    }

    /// Appends the batches as one frame; `durable` waits until it and all before it are on the disk.
    pub(crate) fn append<'a>(
        &mut self,
        durable: bool,
        batches: impl Iterator<Item = &'a Batch>,
    ) -> Result<(), Error> {
        let mut buffer = std::mem::take(&mut self.buffer);
        frame::encode(self.sequence + 1, self.synced, batches, &mut buffer);
        let outcome = self.write(&buffer, durable);
        // One large frame must not hold memory for ever.
        buffer.shrink_to(64 << 10);
        self.buffer = buffer;
        outcome
    }

    fn write(&mut self, frame: &[u8], durable: bool) -> Result<(), Error> {
        let end = self.end + frame.len() as u64;
        // A header's worth of zeros stays behind the last frame, to end the next reading.
        self.extend(end + HEADER_BYTES as u64)?;
        self.file.write_all_at(frame, self.end).map_err(|error| self.fail("write", error))?;
        if durable {
            self.file.sync_data().map_err(|error| self.fail("sync", error))?;
            self.synced = self.sequence + 1;
        }
        self.end = end;
        self.sequence += 1;
        Ok(())
    }

    /// Notes that a frame may be half written. A copy-on-write file system needs new blocks even to
    /// overwrite zeros, so a full disk can fail a write. A full disk is temporary and leaves the
    /// journal usable. Any other failure is [`Error::Unknown`], which stops it.
    fn fail(&mut self, action: &'static str, error: io::Error) -> Error {
        self.is_torn = true;
        if is_disk_full(&error) {
            Error::io(action, &self.path)(error)
        } else {
            Error::unknown(action, &self.path)(error)
        }
    }

    /// Zeroes the file up to at least `needed` bytes. On failure the space in use is untouched.
    fn extend(&mut self, needed: u64) -> Result<(), Error> {
        if needed <= self.capacity {
            return Ok(());
        }
        let target = needed.next_multiple_of(CHUNK_BYTES);
        let zeros = vec![0; CHUNK_BYTES as usize];
        let mut at = self.capacity;
        while at < target {
            let count = (target - at).min(CHUNK_BYTES);
            self.file
                .write_all_at(&zeros[..count as usize], at)
                .map_err(Error::io("extend", &self.path))?;
            at += count;
        }

        // The sync also flushes unsynced frames. If it fails, they may be lost although the next
        // one succeeds, and later frames would follow a hole.
        match self.file.sync_all() {
            Err(error) if self.synced < self.sequence => return Err(self.fail("sync", error)),
            result => result.map_err(Error::io("extend", &self.path))?,
        }
        self.capacity = target;
        Ok(())
    }

    pub(crate) fn is_torn(&self) -> bool {
        self.is_torn
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns the bytes of the file that are in use, up to the end of the last frame.
    pub(crate) fn used(&self) -> u64 {
        self.end
    }
}

/// Returns whether a later frame proves that the bad one at the start of `bytes` had been synced.
/// Then it is damaged data, not a write that a crash has torn. `sequence` is the number of the last
/// good frame, so the bad frame is `sequence + 1`.
fn was_bad_frame_synced(bytes: &[u8], sequence: u64) -> bool {
    // The bad frame may have lost its length, so every offset is a candidate; the sequence
    // number is compared first, which keeps this a scan and not a checksum at every byte.
    let expected = sequence + 2..sequence + 2 + SEARCH_WINDOW_FRAMES;
    (1..bytes.len().saturating_sub(HEADER_BYTES)).any(|at| {
        // Bytes 8 to 16 of a frame's header are its sequence number.
        let number = bytes[at + 8..at + 16].try_into().map_or(0, u64::from_le_bytes);
        expected.contains(&number)
            && frame::decode(&bytes[at..]).is_some_and(|frame| frame.synced > sequence)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Journal;

    #[test]
    fn commits_go_on_after_a_full_disk_has_failed_a_write() {
        let dir = tempfile::tempdir().expect("directory");
        let journal = Journal::open(dir.path()).expect("opens");
        let put = |key: &str| journal.commit(Batch::new().put(key, *b"value"));
        put("before").expect("commits");

        let full = File::options().write(true).open("/dev/full").expect("opens");
        journal.lock_queue().log.as_mut().expect("idle").file = full;
        let error = put("refused").expect_err("the disk is full");
        assert!(error.is_disk_full(), "{error}");
        put("after").expect("a new generation takes it");
        drop(journal);

        let reopened = Journal::open(dir.path()).expect("opens");
        let keys = Vec::from_iter(reopened.scan("").into_iter().map(|(key, _)| key));
        assert_eq!(keys, ["after", "before"]);
    }

    #[test]
    fn a_failed_sync_of_earlier_frames_is_fatal_while_extending_too() {
        let dir = tempfile::tempdir().expect("directory");
        let mut log = Log::create(dir.path(), 1, 0).expect("a log");
        log.write(b"frame", false).expect("writes");

        // This device takes writes, and refuses a sync.
        log.file = File::options().write(true).open("/dev/null").expect("opens");
        let error = log.extend(log.capacity + 1).expect_err("the sync fails");
        assert!(matches!(error, Error::Unknown { .. }), "{error}");
    }
}
