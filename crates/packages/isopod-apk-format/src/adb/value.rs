//! ADB values: 32-bit words with 4 bits of type and 28 bits of number or offset.
//!
//! ```text
//! block:  compatible version u8, version u8, reserved u16, root word, values...
//! blob:   length (u8, u16 or u32), bytes
//! object: count of words including this one, words (slot 1 first)
//! ```

use std::cell::Cell;
use std::collections::HashMap;

use crate::Error;

const INT: u32 = 0x1;
const INT32: u32 = 0x2;
const INT64: u32 = 0x3;
const BLOB8: u32 = 0x8;
const BLOB16: u32 = 0x9;
const BLOB32: u32 = 0xa;
const ARRAY: u32 = 0xd;
const OBJECT: u32 = 0xe;
const PAYLOAD_MASK: u32 = 0x0fff_ffff;

/// Values are shared, so that a small block can describe a huge tree. Decoding may visit this many
/// bytes for each byte of the block.
const EXPANSION_LIMIT: usize = 64;

/// A value in a block. A value of the wrong type or out of bounds reads as absent.
#[derive(Debug, Clone, Copy)]
pub struct Value<'a> {
    block: &'a [u8],
    word: u32,
    budget: &'a Cell<usize>,
}

impl<'a> Value<'a> {
    /// Calls `decode` with the root of `block`.
    pub fn decode<T>(
        block: &[u8],
        decode: impl FnOnce(Value<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let [0, _, _, _, a, b, c, d, ..] = *block else {
            return Err(Error::invalid("unsupported ADB version"));
        };
        let limit = block.len() * EXPANSION_LIMIT;
        let budget = Cell::new(limit);
        let decoded =
            decode(Value { block, word: u32::from_le_bytes([a, b, c, d]), budget: &budget });
        match budget.get() {
            0 => Err(Error::TooLarge {
                what: "the decoded metadata".to_owned(),
                limit: limit as u64,
            }),
            _ => decoded,
        }
    }

    /// Returns whether the value is absent.
    #[must_use]
    pub fn is_null(self) -> bool {
        self.word == 0
    }

    /// Returns the number, or 0.
    #[must_use]
    pub fn number(self) -> u64 {
        match self.word >> 28 {
            INT => u64::from(self.word & PAYLOAD_MASK),
            INT32 => self.little_endian(0, 4),
            INT64 => self.little_endian(0, 8),
            _ => 0,
        }
    }

    /// Returns the bytes of a blob, or none.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        let width = match self.word >> 28 {
            BLOB8 => 1,
            BLOB16 => 2,
            BLOB32 => 4,
            _ => return &[],
        };
        self.at(width, self.little_endian(0, width) as usize)
    }

    /// Returns a blob as text.
    #[must_use]
    pub fn text(self) -> std::borrow::Cow<'a, str> {
        String::from_utf8_lossy(self.bytes())
    }

    /// Returns a slot of an object; the first is 1.
    #[must_use]
    pub fn slot(self, number: usize) -> Self {
        let word = if number < self.count() { self.little_endian(number * 4, 4) as u32 } else { 0 };
        Self { word, ..self }
    }

    /// Returns the items of an array.
    pub fn items(self) -> impl Iterator<Item = Self> {
        let words = self.at(4, self.count().saturating_sub(1).saturating_mul(4));
        words.as_chunks().0.iter().map(move |&word| Self { word: u32::from_le_bytes(word), ..self })
    }

    fn count(self) -> usize {
        if matches!(self.word >> 28, ARRAY | OBJECT) {
            self.little_endian(0, 4) as usize
        } else {
            0
        }
    }

    fn at(self, offset: usize, length: usize) -> &'a [u8] {
        let rest =
            self.block.get((self.word & PAYLOAD_MASK) as usize + offset..).unwrap_or_default();
        let bytes = rest.get(..length).unwrap_or_default();
        self.budget.set(self.budget.get().saturating_sub(bytes.len()));
        if self.budget.get() == 0 { &[] } else { bytes }
    }

    fn little_endian(self, offset: usize, width: usize) -> u64 {
        self.at(offset, width).iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte))
    }
}

/// A value that a [`Builder`] has written. The default is the absent value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Handle(u32);

/// Writes the values of a block, children first. Equal values are stored once.
#[derive(Debug)]
pub struct Builder {
    block: Vec<u8>,
    written: HashMap<(u32, Vec<u8>), Handle>,
}

impl Default for Builder {
    fn default() -> Self {
        Self { block: vec![0; 8], written: HashMap::new() }
    }
}

impl Builder {
    /// Writes a number.
    pub fn number(&mut self, number: u64) -> Handle {
        match u32::try_from(number) {
            Ok(small) if small <= PAYLOAD_MASK => Handle(INT << 28 | small),
            Ok(word) => self.put(INT32, 4, word.to_le_bytes().to_vec()),
            Err(_) => self.put(INT64, 4, number.to_le_bytes().to_vec()),
        }
    }

    /// Writes a number, or nothing for 0.
    pub fn nonzero(&mut self, number: u64) -> Handle {
        if number == 0 { Handle::default() } else { self.number(number) }
    }

    /// Writes a blob, or nothing if it is empty.
    pub fn bytes(&mut self, bytes: &[u8]) -> Handle {
        let (kind, width) = match bytes.len() {
            0 => return Handle::default(),
            1..=0xff => (BLOB8, 1),
            0x100..=0xffff => (BLOB16, 2),
            _ => (BLOB32, 4),
        };
        self.put(kind, width, [&bytes.len().to_le_bytes()[..width], bytes].concat())
    }

    /// Writes an object or an array, or nothing if all slots are absent.
    pub fn object(&mut self, slots: &[Handle]) -> Handle {
        let Some(last) = slots.iter().rposition(|slot| slot.0 != 0) else {
            return Handle::default();
        };
        let words =
            std::iter::once(last as u32 + 2).chain(slots[..=last].iter().map(|slot| slot.0));
        self.put(OBJECT, 4, words.flat_map(u32::to_le_bytes).collect())
    }

    /// Writes an array of the values that `write` makes of `items`.
    pub fn array<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Handle,
    ) -> Handle {
        let slots: Vec<_> = items.into_iter().map(|item| write(self, item)).collect();
        self.object(&slots)
    }

    /// Returns the block.
    pub fn finish(mut self, root: Handle) -> Result<Vec<u8>, Error> {
        if self.block.len() > PAYLOAD_MASK as usize {
            return Err(Error::TooLarge {
                what: "the metadata".to_owned(),
                limit: PAYLOAD_MASK.into(),
            });
        }
        self.block[4..8].copy_from_slice(&root.0.to_le_bytes());
        Ok(self.block)
    }

    fn put(&mut self, kind: u32, alignment: usize, bytes: Vec<u8>) -> Handle {
        *self.written.entry((kind, bytes)).or_insert_with_key(|(_, bytes)| {
            self.block.resize(self.block.len().next_multiple_of(alignment), 0);
            let offset = self.block.len() as u32;
            self.block.extend_from_slice(bytes);
            Handle(kind << 28 | offset & PAYLOAD_MASK)
        })
    }
}
