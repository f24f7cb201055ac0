//! Pack files: blobs, then an encrypted header that lists them, then the header's length.
//!
//! A header entry is a type byte, the blob's length, its uncompressed length if it is compressed,
//! and its hash. Lengths have four bytes, little-endian.

use std::num::NonZeroU32;
use std::ops::Range;

use isopod_base::hex;
use rustic_core::Id;
use serde::{Deserialize, Serialize};

use super::cipher::OVERHEAD_BYTES;
use super::{BlobKind, Codec, Encoded, Handle, hash};

const TREE_BIT: u8 = 0b01;
const COMPRESSED_BIT: u8 = 0b10;
const LENGTH_BYTES: u64 = 4;
/// The size of the header entry of an uncompressed blob.
const ENTRY_BYTES: u64 = 1 + LENGTH_BYTES + 32;

/// restic's size.
const DATA_PACK_BYTES: usize = 16 << 20;
/// Smaller, because a reader of one tree fetches its whole pack.
const TREE_PACK_BYTES: usize = 4 << 20;
/// Keeps the index of a pack of tiny blobs small.
const MAX_BLOBS: usize = 40_000;

/// A blob's place in its pack, as an index file has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Blob {
    pub(crate) id: Id,
    #[serde(rename = "type")]
    pub(crate) kind: BlobKind,
    pub(crate) offset: u32,
    pub(crate) length: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) uncompressed_length: Option<NonZeroU32>,
}

/// A pack and its blobs, as an index file has them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PackRecord {
    pub(crate) id: Id,
    pub(crate) blobs: Vec<Blob>,
}

/// A pack in the making. Its blobs must be of one kind.
#[derive(Default)]
pub(crate) struct PackBuilder {
    content: Vec<u8>,
    blobs: Vec<Blob>,
}

impl Blob {
    /// The size of a pack without blobs.
    pub(crate) const EMPTY_PACK_BYTES: u64 = OVERHEAD_BYTES as u64 + LENGTH_BYTES;

    pub(crate) fn handle(&self) -> Handle {
        Handle { id: self.id, kind: self.kind }
    }

    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.offset)..u64::from(self.offset) + u64::from(self.length)
    }

    /// Returns its bytes in a piece of its pack that begins at `start`, if the piece has them all.
    pub(crate) fn bytes_in<'a>(&self, piece: &'a [u8], start: u64) -> Option<&'a [u8]> {
        let offset = u64::from(self.offset).checked_sub(start)? as usize;
        piece.get(offset..offset + self.length as usize)
    }

    /// Returns the size of its content.
    pub(crate) fn plain_bytes(&self) -> u64 {
        let stored = self.length.saturating_sub(OVERHEAD_BYTES);
        self.uncompressed_length.map_or(stored, NonZeroU32::get).into()
    }

    /// Returns its share of the pack's size, with its header entry.
    pub(crate) fn packed_bytes(&self) -> u64 {
        u64::from(self.length) + ENTRY_BYTES + self.uncompressed_length.map_or(0, |_| LENGTH_BYTES)
    }
}

impl Encoded {
    /// Returns a blob of one pack as it is, for another.
    pub(crate) fn of(blob: &Blob, stored: &[u8]) -> Self {
        let uncompressed_length = blob.uncompressed_length;
        Self { handle: blob.handle(), bytes: stored.to_vec(), uncompressed_length }
    }

    pub(crate) fn placed_at(&self, offset: u32) -> Blob {
        let Handle { id, kind } = self.handle;
        let length = self.bytes.len() as u32;
        Blob { id, kind, offset, length, uncompressed_length: self.uncompressed_length }
    }
}

impl PackBuilder {
    pub(crate) fn push(&mut self, blob: &Encoded) {
        self.blobs.push(blob.placed_at(self.content.len() as u32));
        self.content.extend_from_slice(&blob.bytes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blobs.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        let holds_trees = self.blobs.first().is_some_and(|blob| blob.kind == BlobKind::Tree);
        let target_bytes = if holds_trees { TREE_PACK_BYTES } else { DATA_PACK_BYTES };
        self.content.len() >= target_bytes || self.blobs.len() >= MAX_BLOBS
    }

    /// Appends the header, and returns the record and the file.
    pub(crate) fn finish(self, codec: &Codec) -> (PackRecord, Vec<u8>) {
        let Self { mut content, blobs } = self;
        let mut header = Vec::new();
        for blob in &blobs {
            let tree_bit = if blob.kind == BlobKind::Tree { TREE_BIT } else { 0 };
            header.push(tree_bit | blob.uncompressed_length.map_or(0, |_| COMPRESSED_BIT));
            header.extend(blob.length.to_le_bytes());
            header.extend(blob.uncompressed_length.iter().flat_map(|it| it.get().to_le_bytes()));
            header.extend(hex::decode(blob.id.to_hex().as_str()).expect("an ID is hexadecimal"));
        }

        let header = codec.cipher.encrypt(&header);
        content.extend_from_slice(&header);
        content.extend((header.len() as u32).to_le_bytes());
        content.shrink_to_fit();
        (PackRecord { id: hash(&content), blobs }, content)
    }
}

/// Returns the place of the header, given the end of a pack and its size.
pub(crate) fn header_range(tail: &[u8], pack_bytes: u64) -> Option<Range<u64>> {
    let length = u32::from_le_bytes(*tail.last_chunk()?);
    let end = pack_bytes.checked_sub(LENGTH_BYTES)?;
    Some(end.checked_sub(length.into())?..end)
}

/// Returns the blobs that an encrypted header lists, unless it is damaged.
pub(crate) fn parse_header(codec: &Codec, header: &[u8]) -> Option<Vec<Blob>> {
    fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
        let (head, tail) = rest.split_first_chunk()?;
        *rest = tail;
        Some(*head)
    }

    let header = codec.cipher.decrypt(header)?;
    let mut rest = &header[..];
    let mut blobs = Vec::new();
    let mut offset = 0;
    while let Some([bits]) = take(&mut rest) {
        if bits > TREE_BIT | COMPRESSED_BIT {
            return None;
        }
        let kind = if bits & TREE_BIT == 0 { BlobKind::Data } else { BlobKind::Tree };
        let length = u32::from_le_bytes(take(&mut rest)?);
        let uncompressed_length = match bits & COMPRESSED_BIT {
            0 => None,
            _ => Some(NonZeroU32::new(u32::from_le_bytes(take(&mut rest)?))?),
        };
        let id = Id::new(take(&mut rest)?);

        blobs.push(Blob { id, kind, offset, length, uncompressed_length });
        offset = offset.checked_add(length)?;
    }
    Some(blobs)
}
