//! A state that another member sends, because this one lacks too much of the log.
//!
//! It is written as a checkpoint and put together in memory while it arrives; this member goes on
//! meanwhile. Only when it is whole and durable does consensus hear of it. What came before a
//! connection broke is kept for a while: the sender goes on behind it.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use bytes::Bytes;
use isopod_base::lock;
use isopod_mvcc::{Restore, State};

use crate::checkpoint::{self, CheckpointError, Metadata, Writer};
use crate::disk::Disk;
use crate::member::Input;
use crate::network::StateId;
use crate::shared::Shared;
use crate::witness::without_data;

/// The name of the file until it is in force.
const UNFINISHED: &str = "checkpoint.received";
/// The timeout for the rest of a state after its first part.
const PATIENCE: Duration = Duration::from_secs(60);

/// A state that is arriving. Dropping it before its end keeps what came.
pub struct Incoming {
    from: u64,
    id: StateId,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    member: SyncSender<Input>,
    begun: Option<Begun>,
    /// None once the state is handed over.
    turn: Option<Turn>,
}

struct Begun {
    term: u64,
    metadata: Metadata,
    writer: Writer,
    restore: Restore,
    /// Blocks that came so far.
    blocks: u64,
}

/// The first part of a state.
pub(crate) struct Part {
    from: u64,
    id: StateId,
    begun: Begun,
    since: Duration,
}

/// Held by the one state that may arrive at a time.
struct Turn(Arc<Shared>);

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.receiving.store(false, Ordering::Release);
    }
}

/// A state that is whole and on the disk.
pub(crate) struct Received {
    pub(crate) from: u64,
    /// The sender's term.
    pub(crate) term: u64,
    pub(crate) metadata: Metadata,
    pub(crate) state: State,
    pub(crate) path: PathBuf,
    _turn: Turn,
}

impl Shared {
    /// Drops the first part of a state whose rest does not come.
    pub(crate) fn drop_old_part(&self) {
        let now = self.clock.now();
        let mut part = lock(&self.part);
        part.take_if(|part| now.saturating_sub(part.since) > PATIENCE);
    }
}

impl Begun {
    fn take(&mut self, block: Bytes, path: &Path) -> Result<(), CheckpointError> {
        self.writer.block(&block).map_err(checkpoint::io_error("write", path))?;
        let state = |source| CheckpointError::State { path: path.to_path_buf(), source };
        self.restore.push(block).map_err(state)
    }
}

impl Incoming {
    /// None while another state arrives.
    pub(crate) fn begin(
        from: u64,
        id: StateId,
        shared: Arc<Shared>,
        disk: Arc<dyn Disk>,
        dir: &Path,
        member: SyncSender<Input>,
    ) -> Option<Self> {
        if shared.receiving.swap(true, Ordering::AcqRel) {
            return None;
        }

        let part = lock(&shared.part).take();
        let begun = part.filter(|part| (part.from, part.id) == (from, id)).map(|part| part.begun);
        let turn = Some(Turn(shared));
        Some(Self { from, id, disk, path: dir.join(UNFINISHED), member, begun, turn })
    }

    /// The number of the sender's blocks already received: it resumes after them.
    #[must_use]
    pub fn blocks(&self) -> u64 {
        self.begun.as_ref().map_or(0, |begun| begun.blocks)
    }

    /// Takes the next of the sender's blocks. After an error, the transfer starts again.
    pub fn push(&mut self, block: Bytes) -> Result<(), CheckpointError> {
        let mut begun = match self.begun.take() {
            None => self.first(&block)?,
            // A sender that does not know yet that this member is a witness sends the data all the
            // same.
            Some(begun) if begun.metadata.witness => begun,
            Some(mut begun) => {
                begun.take(block, &self.path)?;
                begun
            }
        };

        begun.blocks += 1;
        self.begun = Some(begun);
        Ok(())
    }

    fn first(&self, block: &[u8]) -> Result<Begun, CheckpointError> {
        let (term, mut metadata) = head(block)
            .ok_or_else(|| checkpoint::damaged(&self.path, "invalid snapshot header"))?;

        let shared = self.turn.as_ref().map(|turn| &turn.0);
        metadata.member_id = shared.map_or(0, |shared| shared.member_id);
        metadata.witness = shared.is_some_and(|shared| shared.trust.is_witness());

        let io = |source| checkpoint::io_error("write", &self.path)(source);
        let mut writer = Writer::create(self.disk.as_ref(), &self.path).map_err(io)?;
        writer.block(&metadata.encode()).map_err(io)?;

        let mut begun = Begun { term, metadata, writer, restore: Restore::new(), blocks: 0 };
        if begun.metadata.witness {
            let nothing = without_data(begun.metadata.applied).snapshot();
            nothing.chunks().try_for_each(|chunk| begun.take(chunk, &self.path))?;
        }
        Ok(begun)
    }

    /// The sender's last block was taken: hands the state over.
    pub fn finish(mut self) -> Result<(), CheckpointError> {
        let path = self.path.clone();
        let (Some(begun), Some(turn)) = (self.begun.take(), self.turn.take()) else {
            return Err(checkpoint::damaged(&path, "no state came"));
        };

        let Begun { term, metadata, writer, restore, .. } = begun;
        let state = |source| CheckpointError::State { path: path.clone(), source };
        let state = restore.finish().map_err(state)?;
        writer.finish().map_err(checkpoint::io_error("write", &path))?;

        let received = Received { from: self.from, term, metadata, state, path, _turn: turn };
        // A member that is gone needs no state.
        let _ = self.member.send(Input::Install(Box::new(received)));
        Ok(())
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if let (Some(begun), Some(Turn(shared))) = (self.begun.take(), &self.turn) {
            let part = Part { from: self.from, id: self.id, begun, since: shared.clock.now() };
            *lock(&shared.part) = Some(part);
        }
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").field("from", &self.from).finish_non_exhaustive()
    }
}

fn head(block: &[u8]) -> Option<(u64, Metadata)> {
    let (term, metadata) = block.split_first_chunk()?;
    Some((u64::from_le_bytes(*term), Metadata::decode(metadata)?))
}
