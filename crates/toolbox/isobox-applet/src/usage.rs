//! Usage texts, packed while the binary is compiled: as they are they would take twice the room.
//!
//! ```text
//! 0CCCCCCC                     the character itself
//! 10LLLDDD DDDDDDDD            3 + L characters that stood 1 + D before
//! 11LLLLLL DDDDDDDD DDDDDDDD   4 + L characters, likewise
//! ```

use crate::Applet;

/// An upper bound on the size of all texts together.
const ROOM: usize = 160 << 10;
/// The maximum number of positions with the same prefix that are searched for the longest match.
const PLACES: usize = 32;
/// The end of a chain of positions.
const NOWHERE: u32 = u32::MAX;

/// The texts of applets, one after the other, each ended by a zero byte.
pub struct Packed {
    bytes: [u8; ROOM],
    /// The number of bytes.
    pub length: usize,
}

impl Packed {
    /// Compresses the usage texts of `applets`.
    #[must_use]
    pub const fn new(applets: &[Applet]) -> Self {
        let (text, end) = join(applets);
        let mut packed = Self { bytes: [0; ROOM], length: 0 };

        // Hash chains: the last position of each three-byte prefix, and for each position the
        // previous one with that prefix.
        let mut last = [NOWHERE; 4096];
        let mut before = [NOWHERE; ROOM];

        let mut at = 0;
        while at < end {
            let (length, distance) = longest(&text, at, last[hash(&text, at)], &before);
            if length == 0 {
                packed.push(text[at]);
            } else if length <= 10 && distance < 1 << 11 {
                packed.push(0x80 | (length as u8 - 3) << 3 | (distance >> 8) as u8);
                packed.push(distance as u8);
            } else {
                packed.push(0xc0 | (length as u8 - 4));
                packed.push((distance >> 8) as u8);
                packed.push(distance as u8);
            }

            // Enter every position that was covered into its chain.
            let next = at + if length == 0 { 1 } else { length };
            while at < next {
                before[at] = last[hash(&text, at)];
                last[hash(&text, at)] = at as u32;
                at += 1;
            }
        }
        packed
    }

    const fn push(&mut self, byte: u8) {
        self.bytes[self.length] = byte;
        self.length += 1;
    }

    /// Returns the packed text as an array of exactly its size.
    #[must_use]
    pub const fn bytes<const LENGTH: usize>(&self) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        let mut at = 0;
        while at < LENGTH {
            bytes[at] = self.bytes[at];
            at += 1;
        }
        bytes
    }
}

/// Concatenates the texts, each followed by a zero byte. Returns the buffer and its used length.
const fn join(applets: &[Applet]) -> ([u8; ROOM], usize) {
    let mut text = [0; ROOM];
    let mut end = 0;
    let mut index = 0;
    while index < applets.len() {
        let usage = applets[index].usage.as_bytes();
        let mut at = 0;
        while at < usage.len() {
            assert!(usage[at] < 0x80, "usage texts are ASCII");
            text[end] = usage[at];
            end += 1;
            at += 1;
        }
        end += 1;
        index += 1;
    }
    (text, end)
}

const fn hash(text: &[u8; ROOM], at: usize) -> usize {
    (text[at] as usize ^ (text[at + 1] as usize) << 3 ^ (text[at + 2] as usize) << 6) & 4095
}

/// Finds the earlier match that saves most bytes at `at`. Returns its length, or 0 if there is
/// none, and its distance minus one.
const fn longest(
    text: &[u8; ROOM],
    at: usize,
    mut place: u32,
    before: &[u32; ROOM],
) -> (usize, usize) {
    let mut best = (0, 0);
    let mut saved = 0;
    let mut places = 0;
    while place != NOWHERE && places < PLACES {
        let from = place as usize;
        let mut length = 0;
        // A match further back is better only if it is longer, which one comparison can rule out.
        if text[at + best.0] == text[from + best.0] {
            while length < 67 && text[at + length] == text[from + length] {
                length += 1;
            }
        }

        let distance = at - from - 1;
        let cost = if length <= 10 && distance < 1 << 11 { 2 } else { 3 };
        if length >= 3 && distance < 1 << 16 && length > cost + saved {
            (best, saved) = ((length, distance), length - cost);
        }
        place = before[from];
        places += 1;
    }
    best
}

/// Decompresses the texts, and returns the one at `index`.
pub(crate) fn unpack(packed: &[u8], index: usize) -> String {
    let mut text = Vec::new();
    let mut bytes = packed.iter().map(|&byte| usize::from(byte));
    while let Some(first) = bytes.next() {
        let mut next = || bytes.next().unwrap_or_default();
        let (length, distance) = match first {
            0..0x80 => {
                text.push(first as u8);
                continue;
            }
            0x80..0xc0 => (3 + (first >> 3 & 7), (first & 7) << 8 | next()),
            _ => (4 + (first & 63), next() << 8 | next()),
        };
        for _ in 0..length {
            text.push(text[text.len() - 1 - distance]);
        }
    }

    let text = text.split(|&byte| byte == 0).nth(index).unwrap_or_default();
    String::from_utf8_lossy(text).into_owned()
}
