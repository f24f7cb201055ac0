//! Undoes a block's Huffman coding, its runs of zeros and its move-to-front coding.
//!
//! A block has the set of the bytes in use, two to six Huffman tables, and a selector that names the
//! table of every 50 symbols. Symbols 0 and 1 are the digits of a run's length, the last symbol ends
//! the block, and any other is a position in the move-to-front list, plus one.

use std::io;

use super::bits::Bits;
use super::damaged;

const SYMBOLS_PER_SELECTOR: usize = 50;
const MAX_CODE_BITS: u32 = 20;
/// Codes of up to this length are found by one lookup.
const LOOKUP_BITS: u32 = 10;

/// Replaces `column` by the block's last column of the Burrows-Wheeler transform, which may have
/// `limit` bytes. Each byte gets a word, as [`super::bwt`] needs it.
pub(super) fn decode(bits: &mut Bits<'_>, limit: usize, column: &mut Vec<u32>) -> io::Result<()> {
    let (mut list, used) = bytes_in_use(bits)?;
    let table_count = bits.take(3)? as usize;
    if used == 0 || !(2..=6).contains(&table_count) {
        return Err(damaged());
    }
    let selectors = selectors(bits, table_count)?;
    let mut tables = Vec::new();
    for _ in 0..table_count {
        tables.push(Table::read(bits, used + 2)?);
    }

    column.resize(limit, 0);
    let words = &mut column[..];
    let mut length = 0;
    let mut digit_weight = 1;
    for selector in selectors {
        let table = &tables[usize::from(selector)];
        for _ in 0..SYMBOLS_PER_SELECTOR {
            let symbol = table.symbol(bits)?;
            if symbol > used {
                column.truncate(length);
                return Ok(());
            }

            // A run's length is in bijective base 2, with the lowest digit first.
            let count = if symbol < 2 { digit_weight << symbol } else { 1 };
            if count > limit - length {
                return Err(damaged());
            }
            if symbol < 2 {
                digit_weight *= 2;
            } else {
                digit_weight = 1;
                move_to_front(&mut list, symbol - 1);
            }
            let end = length + count;
            while length < end {
                words[length] = u32::from(list[0]);
                length += 1;
            }
        }
    }
    Err(damaged())
}

/// Reads a bitmap in two levels, and returns its bytes in order, with their number.
fn bytes_in_use(bits: &mut Bits<'_>) -> io::Result<([u8; 256], usize)> {
    let mut list = [0; 256];
    let mut used = 0;
    let rows = bits.take(16)?;
    for byte in 0..=u8::MAX {
        if rows & 0x8000 >> (byte / 16) != 0 && bits.take(1)? == 1 {
            list[used] = byte;
            used += 1;
        }
    }
    Ok((list, used))
}

/// Reads the selectors, which are positions in a move-to-front list, in unary.
fn selectors(bits: &mut Bits<'_>, table_count: usize) -> io::Result<Vec<u8>> {
    let mut list = std::array::from_fn(|table| table as u8);
    let mut selectors = Vec::new();
    for _ in 0..bits.take(15)? {
        let mut position = 0;
        while bits.take(1)? == 1 {
            position += 1;
            if position == table_count {
                return Err(damaged());
            }
        }
        move_to_front(&mut list, position);
        selectors.push(list[0]);
    }
    Ok(selectors)
}

#[inline(always)]
fn move_to_front(list: &mut [u8; 256], position: usize) {
    let byte = list[position];
    match list.first_chunk_mut() {
        // Most positions are small, and shifting one word is faster than a call of `memmove`.
        Some(head) if position < 8 => {
            let word = u64::from_le_bytes(*head);
            let moved = u64::MAX >> (56 - 8 * position);
            *head = (word & !moved | word << 8 & moved | u64::from(byte)).to_le_bytes();
        }
        _ => {
            list.copy_within(..position, 1);
            list[0] = byte;
        }
    }
}

/// A canonical Huffman code. One with too many or too few codes is not refused, since a block need
/// not use all of its tables. The checksum catches what it decodes wrongly.
struct Table {
    /// For each start of the input, the symbol and its code's length. Longer codes have length 0.
    lookup: [(u16, u8); 1 << LOOKUP_BITS],
    /// The symbols in the order of their codes.
    symbols: Vec<u16>,
    /// The number of codes of each length.
    counts: [u16; MAX_CODE_BITS as usize + 1],
}

impl Table {
    /// Reads the lengths of the codes, each as steps up or down from the one before.
    fn read(bits: &mut Bits<'_>, symbol_count: usize) -> io::Result<Self> {
        let mut lengths = Vec::new();
        let mut length = bits.take(5)?;
        while lengths.len() < symbol_count {
            if !(1..=MAX_CODE_BITS).contains(&length) {
                return Err(damaged());
            }
            match bits.take(1)? {
                0 => lengths.push(length),
                _ if bits.take(1)? == 0 => length += 1,
                _ => length -= 1,
            }
        }

        let mut table = Self { lookup: [(0, 0); _], symbols: Vec::new(), counts: [0; _] };
        let mut slots = table.lookup.iter_mut();
        for length in 1..=MAX_CODE_BITS {
            for (symbol, _) in (0..).zip(&lengths).filter(|(_, other)| **other == length) {
                table.symbols.push(symbol);
                table.counts[length as usize] += 1;
                for slot in slots.by_ref().take(1 << LOOKUP_BITS >> length) {
                    *slot = (symbol, length as u8);
                }
            }
        }
        Ok(table)
    }

    /// Reads one symbol. Looking ahead is safe, since at least 80 bits follow a block.
    #[inline(always)]
    fn symbol(&self, bits: &mut Bits<'_>) -> io::Result<usize> {
        let ahead = bits.peek(MAX_CODE_BITS)?;
        let (symbol, length) = match self.lookup[ahead as usize >> (MAX_CODE_BITS - LOOKUP_BITS)] {
            (_, 0) => self.search(ahead).ok_or_else(damaged)?,
            found => found,
        };
        bits.skip(length.into());
        Ok(symbol.into())
    }

    /// Returns the symbol whose code begins `ahead`, and that code's length.
    #[inline(never)]
    fn search(&self, ahead: u32) -> Option<(u16, u8)> {
        let mut first_code = 0;
        let mut first_index = 0;
        for length in 1..MAX_CODE_BITS + 1 {
            let count = u32::from(self.counts[length as usize]);
            let rank = (ahead >> (MAX_CODE_BITS - length)).wrapping_sub(first_code);
            if rank < count {
                return Some((self.symbols[(first_index + rank) as usize], length as u8));
            }
            first_code = (first_code + count) << 1;
            first_index += count;
        }
        None
    }
}
