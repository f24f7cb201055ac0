//! Checkpoints: the state and the cluster's members at one entry of the log, in one file of
//! checksummed blocks. `DESIGN.md` draws the bytes and lists the order of syncs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;

use bytes::Bytes;
use isopod_mvcc::{Restore, RestoreError, Snapshot, State};
use raft::eraftpb::ConfState;

use crate::bytes_reader::Reader;
use crate::disk::{Disk, DiskFile, PORTION_BYTES};
use crate::membership::Membership;

const MAGIC: &[u8; 8] = b"isopckp3";
/// Length and checksum before each block.
const BLOCK_HEADER_BYTES: usize = 8;
/// The longest valid block. No record is larger than a request, so a longer block means damage.
const BLOCK_LIMIT_BYTES: u32 = 1 << 30;
const UNFINISHED: &str = "checkpoint.new";
/// Chunks that are read before the state takes them.
const CHUNKS_AHEAD: usize = 16;
/// The bits of the metadata's flags.
const FLAG_AUTO_LEAVE: u8 = 1;
const FLAG_WITNESS: u8 = 2;
const KNOWN_FLAGS: u8 = FLAG_AUTO_LEAVE | FLAG_WITNESS;

/// A checkpoint could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The file system refused.
    #[error("{action} {}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A block does not read back.
    #[error(
        "{} is damaged at byte {offset}: {reason}; restore this member from a snapshot or add it to the cluster again",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The offset of the damage.
        offset: u64,
        /// The inconsistency that was found.
        reason: &'static str,
    },
    /// The blocks are intact, but do not decode to a state.
    #[error("{} holds no state", path.display())]
    State {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: RestoreError,
    },
}

pub(crate) fn damaged(path: &Path, reason: &'static str) -> CheckpointError {
    CheckpointError::Damaged { path: path.to_path_buf(), offset: 0, reason }
}

pub(crate) fn io_error<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> CheckpointError + 'a {
    move |source| CheckpointError::Io { action, path: path.to_path_buf(), source }
}

/// A checkpoint's fields besides the state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Metadata {
    /// The member that wrote it.
    pub member_id: u64,
    /// Index and term of the last entry that it includes.
    pub applied: (u64, u64),
    /// The configuration of Raft at that entry.
    pub conf_state: ConfState,
    /// The members at that entry.
    pub membership: Membership,
    /// Whether it is a witness's checkpoint, whose state holds no data.
    pub witness: bool,
}

impl Metadata {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in [self.member_id, self.applied.0, self.applied.1] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        let conf = &self.conf_state;
        let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        bytes.push(flag(conf.auto_leave, FLAG_AUTO_LEAVE) | flag(self.witness, FLAG_WITNESS));
        for ids in [&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next] {
            let count = u32::try_from(ids.len()).expect("a cluster has few members");
            bytes.extend_from_slice(&count.to_le_bytes());
            ids.iter().for_each(|id| bytes.extend_from_slice(&id.to_le_bytes()));
        }
        self.membership.encode(&mut bytes);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let member_id = reader.u64()?;
        let applied = (reader.u64()?, reader.u64()?);
        let flags = reader.u8().filter(|flags| (*flags & !KNOWN_FLAGS) == 0)?;
        let auto_leave = flags & FLAG_AUTO_LEAVE != 0;
        let mut conf_state = ConfState { auto_leave, ..ConfState::default() };
        let mut ids = || {
            let count = reader.u32()?;
            (0..count).map(|_| reader.u64()).collect::<Option<Vec<_>>>()
        };
        conf_state.voters = ids()?;
        conf_state.learners = ids()?;
        conf_state.voters_outgoing = ids()?;
        conf_state.learners_next = ids()?;
        let membership = Membership::decode(&mut reader)?;
        let witness = flags & FLAG_WITNESS != 0;
        reader.is_empty().then_some(Self { member_id, applied, conf_state, membership, witness })
    }
}

fn path(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("checkpoint-{index:016x}"))
}

fn index(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("checkpoint-").filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

/// Writes a checkpoint durably and then removes older ones. The previous one stays valid until the
/// new one is complete.
pub fn write(
    disk: &dyn Disk,
    dir: &Path,
    metadata: &Metadata,
    snapshot: &Snapshot,
) -> Result<(), CheckpointError> {
    let unfinished = dir.join(UNFINISHED);
    let outcome = write_file(disk, &unfinished, metadata, snapshot);
    if let Err(error) = outcome {
        // The disk may be full, so the partial file is removed. If that fails, the next attempt
        // truncates the file.
        let _ = disk.remove(&unfinished);
        return Err(io_error("write", &unfinished)(error));
    }

    put_in_force(disk, dir, &unfinished, metadata.applied.0)?;
    remove_older(disk, dir, metadata.applied.0)
}

/// Gives a whole and durable file its name as the checkpoint at `index`.
pub(crate) fn put_in_force(
    disk: &dyn Disk,
    dir: &Path,
    unfinished: &Path,
    index: u64,
) -> Result<(), CheckpointError> {
    disk.rename(unfinished, &path(dir, index)).map_err(io_error("rename", unfinished))?;
    disk.sync_dir(dir).map_err(io_error("sync", dir))
}

fn remove_older(disk: &dyn Disk, dir: &Path, newest: u64) -> Result<(), CheckpointError> {
    for index in indexes(disk, dir)? {
        if index < newest {
            let path = path(dir, index);
            disk.remove(&path).map_err(io_error("remove", &path))?;
        }
    }
    Ok(())
}

fn write_file(
    disk: &dyn Disk,
    path: &Path,
    metadata: &Metadata,
    snapshot: &Snapshot,
) -> io::Result<()> {
    let mut writer = Writer::create(disk, path)?;
    writer.block(&metadata.encode())?;
    for chunk in snapshot.chunks() {
        writer.block(&chunk)?;
    }
    writer.finish()
}

/// A checkpoint's file that is being written.
pub(crate) struct Writer {
    file: Box<dyn DiskFile>,
    at: u64,
    buffer: Vec<u8>,
    blocks: u64,
}

impl Writer {
    pub(crate) fn create(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        Ok(Self { file: disk.create(path)?, at: 0, buffer: MAGIC.to_vec(), blocks: 0 })
    }

    /// Ends the file durably.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        // An empty block ends the file. Its checksum is that of the number of blocks before it.
        let blocks = self.blocks;
        self.buffer.extend_from_slice(&0_u32.to_le_bytes());
        self.buffer.extend_from_slice(&crc32fast::hash(&blocks.to_le_bytes()).to_le_bytes());
        self.flush()
    }

    pub(crate) fn block(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= BLOCK_LIMIT_BYTES);
        let length = length.ok_or_else(|| io::Error::other("a block of over 1 GiB"))?;
        self.buffer.extend_from_slice(&length.to_le_bytes());
        self.buffer.extend_from_slice(&crc32fast::hash(bytes).to_le_bytes());
        self.buffer.extend_from_slice(bytes);
        self.blocks += 1;

        if self.buffer.len() >= PORTION_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_at(&self.buffer, self.at)?;
        self.at += self.buffer.len() as u64;
        self.buffer.clear();
        self.file.sync()
    }
}

/// Reports whether `dir` holds a checkpoint, so that a member has begun there.
///
/// A directory that cannot be listed counts as holding one. The caller then opens it and reports the
/// error, and does not join or found a cluster over data that it could not see.
pub(crate) fn exists(disk: &dyn Disk, dir: &Path) -> bool {
    match disk.list(dir) {
        Ok(names) => names.iter().any(|name| index(name).is_some()),
        Err(error) => {
            !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        }
    }
}

/// The newest checkpoint in `dir`, if there is one.
pub fn read_newest(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Option<(Metadata, State)>, CheckpointError> {
    let unfinished = dir.join(UNFINISHED);
    // A crash may have left an unfinished file. Usually there is none to remove, and a file that
    // cannot be removed is truncated by the next write.
    let _ = disk.remove(&unfinished);
    let Some(index) = indexes(disk, dir)?.into_iter().max() else { return Ok(None) };
    read(disk, &path(dir, index)).map(Some)
}

fn indexes(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, CheckpointError> {
    let names = disk.list(dir).map_err(io_error("list", dir))?;
    Ok(names.iter().filter_map(|name| index(name)).collect())
}

fn read(disk: &dyn Disk, path: &Path) -> Result<(Metadata, State), CheckpointError> {
    let file = disk.open(path).map_err(io_error("open", path))?;
    let size = file.size_bytes().map_err(io_error("read", path))?;
    let mut blocks = Blocks { file: file.as_ref(), path, size, at: 0, count: 0 };
    blocks.magic()?;

    let metadata_at = blocks.at;
    let metadata = blocks.next()?.and_then(|bytes| Metadata::decode(&bytes));
    let metadata =
        metadata.ok_or_else(|| blocks.damaged(metadata_at, "invalid checkpoint header"))?;

    let state_error = |source| CheckpointError::State { path: path.to_path_buf(), source };
    // The next chunks are read while the state takes one.
    let (sender, chunks) = sync_channel(CHUNKS_AHEAD);
    let restored = std::thread::scope(|scope| {
        scope.spawn(move || {
            // The receiver hangs up once it has found an error.
            while let Some(chunk) = blocks.next().transpose()
                && sender.send(chunk).is_ok()
            {}
        });
        let mut restore = Restore::default();
        for chunk in chunks {
            restore.push(chunk?).map_err(state_error)?;
        }
        restore.finish().map_err(state_error)
    });
    Ok((metadata, restored?))
}

struct Blocks<'a> {
    file: &'a dyn DiskFile,
    path: &'a Path,
    size: u64,
    at: u64,
    count: u64,
}

impl Blocks<'_> {
    fn damaged(&self, offset: u64, reason: &'static str) -> CheckpointError {
        CheckpointError::Damaged { path: self.path.to_path_buf(), offset, reason }
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], CheckpointError> {
        if self.size - self.at < N as u64 {
            return Err(self.damaged(self.at, "the file ends early"));
        }
        let mut bytes = [0; N];
        self.file.read_at(&mut bytes, self.at).map_err(io_error("read", self.path))?;
        self.at += N as u64;
        Ok(bytes)
    }

    fn magic(&mut self) -> Result<(), CheckpointError> {
        let magic = self.take::<8>()?;
        crate::format::refuse_newer(&magic, MAGIC).map_err(io_error("read", self.path))?;
        let whole = &magic == MAGIC;
        if whole { Ok(()) } else { Err(self.damaged(0, "not a checkpoint of this version")) }
    }

    /// The next block; none at the end.
    fn next(&mut self) -> Result<Option<Bytes>, CheckpointError> {
        let start = self.at;
        let header: [u8; BLOCK_HEADER_BYTES] = self.take()?;
        let [a, b, c, d, e, f, g, h] = header;
        let length = u32::from_le_bytes([a, b, c, d]);
        let crc = u32::from_le_bytes([e, f, g, h]);

        if length == 0 {
            let is_complete =
                crc == crc32fast::hash(&self.count.to_le_bytes()) && self.at == self.size;
            return if is_complete {
                Ok(None)
            } else {
                Err(self.damaged(start, "not all blocks are there"))
            };
        }

        if length > BLOCK_LIMIT_BYTES || u64::from(length) > self.size - self.at {
            return Err(self.damaged(start, "a block's length is wrong"));
        }

        let mut bytes = vec![0; length as usize];
        self.file.read_at(&mut bytes, self.at).map_err(io_error("read", self.path))?;
        if crc32fast::hash(&bytes) != crc {
            return Err(self.damaged(start, "a block's checksum is wrong"));
        }

        self.at += u64::from(length);
        self.count += 1;
        Ok(Some(bytes.into()))
    }
}
