//! Finds the records in a piece of a write-ahead log. It does no IO.
//!
//! The layouts are those of `xlog_internal.h`, `xlogrecord.h` and `xact.h` in PostgreSQL 13 to 18. Like
//! PostgreSQL, it takes the first invalid record for the end of the log.

use crc::{CRC_32_ISCSI, Crc, Table};
use isopod_base::times::Timestamp;

/// `XLOG_BLCKSZ`
pub(super) const PAGE_BYTES: u64 = 8192;
pub(super) static CRC_32C: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);

const SHORT_PAGE_HEADER_BYTES: u64 = 24;
const LONG_PAGE_HEADER_BYTES: u64 = 40;
const XLP_LONG_HEADER: u16 = 0x2;
const XLP_FIRST_IS_OVERWRITE_CONTRECORD: u16 = 0x8;

const RECORD_HEADER_BYTES: usize = 24;
const RECORD_CRC_OFFSET: usize = 20;
const RECORD_ALIGNMENT: u64 = 8;
const RM_XLOG_ID: u8 = 0;
const XLOG_SWITCH: u8 = 0x40;
const RM_XACT_ID: u8 = 1;
const XLOG_XACT_OPMASK: u8 = 0x70;
const XLOG_XACT_COMMIT: u8 = 0x00;
const XLOG_XACT_COMMIT_PREPARED: u8 = 0x30;
const XLR_BLOCK_ID_DATA_SHORT: u8 = 255;
const XLR_BLOCK_ID_DATA_LONG: u8 = 254;
const XLR_BLOCK_ID_ORIGIN: u8 = 253;
const XLR_BLOCK_ID_TOPLEVEL_XID: u8 = 252;
/// PostgreSQL counts microseconds from 2000-01-01.
pub(super) const POSTGRES_EPOCH_NS: i128 = 946_684_800 * 1_000_000_000;

/// Consecutive bytes of a log, with the headers of their pages.
pub(super) struct Window {
    /// The LSN of the first byte.
    pub(super) start: u64,
    pub(super) bytes: Vec<u8>,
    pub(super) segment_bytes: u64,
}

/// The place of a record. Two histories of a database reuse the same LSNs, so it has the checksum too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) start: u64,
    /// The LSN at which the next record, or the header of its page, begins.
    pub(super) end: u64,
    pub(super) crc: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Record {
    pub(super) position: Position,
    /// The start of the record before it.
    previous: u64,
    /// The time at which a transaction has committed, if the record is its commit.
    pub(super) commit_time: Option<Timestamp>,
}

impl Window {
    pub(super) fn end(&self) -> u64 {
        self.start.saturating_add(self.bytes.len() as u64)
    }

    /// Returns the whole and valid records from its start. The first must follow `previous`, if given.
    pub(super) fn records(&self, mut previous: Option<Position>) -> Vec<Record> {
        let mut records = Vec::new();
        while let Some(record) = self.record(previous.map_or(self.start, |it| it.end))
            && previous.is_none_or(|it| it.start == record.previous)
        {
            previous = Some(record.position);
            records.push(record);
        }
        records
    }

    fn record(&self, address: u64) -> Option<Record> {
        let (start, bytes, end) = self.assemble(address)?;
        let (header, body) = bytes.split_at_checked(RECORD_HEADER_BYTES)?;
        let crc = u32::from_ne_bytes(field(header, RECORD_CRC_OFFSET)?);
        let mut digest = CRC_32C.digest();
        digest.update(body);
        digest.update(&header[..RECORD_CRC_OFFSET]);
        if digest.finalize() != crc {
            return None;
        }

        let previous = u64::from_ne_bytes(field(header, 8)?);
        let [info, manager] = field(header, 16)?;
        let is_commit = manager == RM_XACT_ID
            && matches!(info & XLOG_XACT_OPMASK, XLOG_XACT_COMMIT | XLOG_XACT_COMMIT_PREPARED);
        let commit_time = if is_commit { Some(commit_time(body)?) } else { None };

        // After a switch, the rest of the segment stays unused.
        let is_switch = manager == RM_XLOG_ID && info & 0xf0 == XLOG_SWITCH;
        let alignment = if is_switch { self.segment_bytes } else { RECORD_ALIGNMENT };
        let end = end.checked_next_multiple_of(alignment)?;
        Some(Record { position: Position { start, end, crc }, previous, commit_time })
    }

    /// Joins the parts of the record at an address. Returns its start, its bytes and its end.
    fn assemble(&self, mut address: u64) -> Option<(u64, Vec<u8>, u64)> {
        let (mut start, mut bytes, mut length) = (address, Vec::new(), None);
        loop {
            if address.is_multiple_of(PAGE_BYTES) {
                let flags = page_flags(self.from(address)?, address)?;
                // A crash has cut the record short, and the log goes on with another.
                if flags & XLP_FIRST_IS_OVERWRITE_CONTRECORD != 0 {
                    bytes.clear();
                    length = None;
                }
                let is_long = flags & XLP_LONG_HEADER != 0;
                address += if is_long { LONG_PAGE_HEADER_BYTES } else { SHORT_PAGE_HEADER_BYTES };
            }

            let rest = self.from(address)?;
            if length.is_none() {
                start = address;
                length = Some(u32::from_ne_bytes(field(rest, 0)?) as usize);
            }
            let missing = length? - bytes.len();
            let count = missing.min((PAGE_BYTES - address % PAGE_BYTES) as usize);
            bytes.extend_from_slice(rest.get(..count)?);
            address = address.checked_add(count as u64)?;
            if count == missing {
                return Some((start, bytes, address));
            }
        }
    }

    fn from(&self, address: u64) -> Option<&[u8]> {
        self.bytes.get(usize::try_from(address.checked_sub(self.start)?).ok()?..)
    }
}

/// Returns the flags of a page, if it was written for this address. A recycled segment still has
/// its earlier pages, and a new one has zeros.
pub(super) fn page_flags(page: &[u8], address: u64) -> Option<u16> {
    let is_current = u64::from_ne_bytes(field(page, 8)?) == address;
    is_current.then_some(u16::from_ne_bytes(field(page, 2)?))
}

/// Returns the bytes of a number.
pub(super) fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// The time is the first field of a commit's main data, which ends the record.
fn commit_time(body: &[u8]) -> Option<Timestamp> {
    let mut offset = 0;
    let data_bytes = loop {
        match *body.get(offset)? {
            XLR_BLOCK_ID_ORIGIN => offset += 3,
            XLR_BLOCK_ID_TOPLEVEL_XID => offset += 5,
            XLR_BLOCK_ID_DATA_SHORT => break usize::from(*body.get(offset + 1)?),
            XLR_BLOCK_ID_DATA_LONG => break u32::from_ne_bytes(field(body, offset + 1)?) as usize,
            _ => return None,
        }
    };
    let micros = i64::from_ne_bytes(field(body, body.len().checked_sub(data_bytes)?)?);
    Some(Timestamp::from_nanos(POSTGRES_EPOCH_NS + i128::from(micros) * 1000))
}

/// Returns the number of valid records in the bytes from an LSN on. It is the fuzzer's entry point.
#[must_use]
pub fn count_records(start: u64, bytes: &[u8]) -> usize {
    Window { start, bytes: bytes.to_vec(), segment_bytes: 1 << 20 }.records(None).len()
}
