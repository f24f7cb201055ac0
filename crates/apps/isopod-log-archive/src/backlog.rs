//! The blocks of a container that wait for space on the disk.

use std::collections::VecDeque;
use std::io;

use isopod_base::times::Timestamp;

use crate::{Archive, Block, Mask};

/// The line that marks lost lines in an archive.
pub const GAP_NOTICE: &[u8] = b"[isopod: lines before this one are missing from the stored log]";
/// A full block has about 1 MiB.
pub(crate) const BLOCKS_MAX: usize = 16;

/// The newest blocks that an archive could not take.
pub struct Backlog {
    archive: Archive,
    mask: Mask,
    /// The notice that stands for the blocks which were dropped.
    gap: Option<Block>,
    blocks: VecDeque<Block>,
}

impl Backlog {
    /// Returns a backlog without blocks.
    #[must_use]
    pub fn new(archive: Archive, mask: Mask) -> Self {
        Self { archive, mask, gap: None, blocks: VecDeque::new() }
    }

    /// Adds a block. At the limit, the oldest gives way.
    pub fn push(&mut self, block: Block) {
        self.blocks.push_back(block);
        if self.blocks.len() > BLOCKS_MAX
            && let Some(dropped) = self.blocks.pop_front()
            && let Some(time) = dropped.last_time()
        {
            let mut gap = Block::new(dropped.source().clone());
            gap.push(time, true, GAP_NOTICE);
            self.gap = Some(gap);
        }
    }

    /// Stores the blocks.
    ///
    /// # Errors
    /// Fails if the archive still cannot take one.
    pub fn store(&self, now: Timestamp) -> io::Result<()> {
        let mut blocks = self.gap.iter().chain(&self.blocks);
        blocks.try_for_each(|block| self.archive.append(block, &self.mask, now))
    }
}
