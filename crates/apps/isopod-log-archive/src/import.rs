//! The copy of an archive to another machine. A part is [`MAGIC`], a segment's day as an `i64` LE, and its bytes.

use std::collections::HashSet;
use std::io;

use isopod_base::times::Timestamp;

use crate::archive::read_if_present;
use crate::block::{Head, Stored};
use crate::{Archive, Mask, Query, Source, frames};

/// The start of a part. A node of isopod 0.3 answers each request for one with all its lines as text.
const MAGIC: &[u8] = b"isopod-segment 1\n";
/// The parts after which the budget is applied. The target's disk may be smaller than the source's.
const PARTS_PER_TIDY: usize = 16;

/// The addition of another archive's blocks. Those that are here already are passed over.
pub struct Import {
    archive: Archive,
    known: HashSet<(String, String, i64, i64)>,
    parts: usize,
}

impl Archive {
    /// Returns the parts for [`Import::add`], from the one with the index `first` on.
    ///
    /// # Errors
    /// Fails if a directory cannot be read.
    pub fn export(&self, first: usize) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
        let segments = self.segments(&Query::default())?.into_iter().skip(first);
        Ok(segments.map(|it| {
            Ok([MAGIC, &it.day.to_le_bytes()[..], &read_if_present(&it.path)?[..]].concat())
        }))
    }

    /// Begins an import.
    ///
    /// # Errors
    /// Fails if a segment cannot be read.
    pub fn import(self) -> io::Result<Import> {
        let mut known = HashSet::new();
        for segment in self.segments(&Query::default())? {
            let bytes = read_if_present(&segment.path)?;
            let blocks = frames::decode(&bytes).filter_map(Stored::decode);
            known.extend(blocks.map(|block| identity(&block.head)));
        }
        Ok(Import { archive: self, known, parts: 0 })
    }
}

impl Import {
    /// Stores a part. `complete` may change each block's origin, and gets the time of its first line.
    /// `mask` is for a node's lines, which were stored without one. A block is left out unless `can_mask`
    /// holds for the seconds of its earliest and its latest line.
    ///
    /// # Errors
    /// Fails if it is no part, or the disk is full.
    pub fn add(
        &mut self,
        part: &[u8],
        mask: Option<&Mask>,
        can_mask: impl Fn([i64; 2]) -> bool,
        complete: impl Fn(&mut Source, Timestamp),
    ) -> io::Result<()> {
        let part = part
            .strip_prefix(MAGIC)
            .ok_or_else(|| io::Error::other("another version of isopod has sent them"))?;
        let (day, bytes) = part.split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
        for mut block in frames::decode(bytes).filter_map(Stored::decode) {
            let began = Timestamp::from_nanos(block.head.earliest_ns.into());
            let ended = Timestamp::from_nanos(block.head.latest_ns.into());
            if can_mask([began, ended].map(Timestamp::seconds))
                && self.known.insert(identity(&block.head))
            {
                complete(&mut block.head.source, began);
                let service = &block.head.source.service;
                let payload = match mask {
                    Some(mask) => block.encode_masked(mask)?,
                    None => block.encode()?,
                };
                self.archive.append_payload(service, &payload, i64::from_le_bytes(*day))?;
            }
        }
        self.parts += 1;
        if self.parts.is_multiple_of(PARTS_PER_TIDY) { self.tidy() } else { Ok(()) }
    }

    /// Applies the limits of age and size.
    ///
    /// # Errors
    /// Fails if a segment cannot be deleted.
    pub fn finish(self) -> io::Result<()> {
        self.tidy()
    }

    fn tidy(&self) -> io::Result<()> {
        self.archive.directory.parent().map_or(Ok(()), crate::tidy)
    }
}

fn identity(head: &Head) -> (String, String, i64, i64) {
    (head.source.container.clone(), head.source.id.clone(), head.earliest_ns, head.last_ns)
}
