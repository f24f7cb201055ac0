//! yescrypt, the default of Debian and Fedora, in the one flavour that libxcrypt generates.
//!
//! It is scrypt (RFC 7914) with another mixing function, pwxform, and with writes to the large
//! table while that is read. The names are those of Openwall's specification.

use sha2::{Digest, Sha256};

use super::{DIGITS, put_digits};

/// The start of a setting: read-write mode, 6 rounds, 4 lanes of 2 words, and S-boxes of 12 KiB.
const PREFIX: &str = "$y$j";
/// The table of libxcrypt's highest cost.
const MAX_TABLE_BYTES: usize = 1 << 30;
/// The 64-bit words in each of the three S-boxes.
const SBOX_WORDS: usize = 512;
const PWX_ROUNDS: usize = 6;

/// 64 bytes, with the words in the order in which SIMD code holds Salsa20's state.
type Block = [u32; 16];

/// Returns the hash, or `None` if the setting is malformed or has other parameters.
pub(super) fn crypt(password: &[u8], setting: &str) -> Option<String> {
    let (costs, rest) = setting.strip_prefix(PREFIX)?.split_once('$')?;
    let salt_text = rest.split('$').next()?;
    let salt = decode(salt_text)?;

    // Digits from 48 on start longer numbers, which no cost within the limit needs.
    let &[log_n, r] = costs.as_bytes() else { return None };
    let cost = |digit| value_of(digit).filter(|value| *value < 48).map(|value| value as usize + 1);
    let n = 1_usize.checked_shl(cost(log_n)? as u32).filter(|n| *n >= 4)?;
    let r = cost(r)?;
    if n.checked_mul(128 * r)? > MAX_TABLE_BYTES {
        return None;
    }

    // A costly hash starts with a cheap one, so that the password leaves memory early.
    let key = if n >= 0x100 && n * r >= 0x2_0000 {
        derive(b"yescrypt", &derive(b"yescrypt-prehash", password, &salt, n >> 6, r), &salt, n, r)
    } else {
        derive(b"yescrypt", password, &salt, n, r)
    };
    let stored_key = Sha256::digest(hmac(&key, &[b"Client Key"]));

    let mut text = format!("{PREFIX}{costs}${salt_text}$");
    for group in stored_key.chunks(3) {
        let value = group.iter().rev().fold(0, |value, byte| value << 8 | u32::from(*byte));
        put_digits(&mut text, value, group.len() + 1);
    }
    Some(text)
}

fn value_of(digit: u8) -> Option<u32> {
    DIGITS.iter().position(|other| *other == digit).map(|value| value as u32)
}

/// Decodes groups of four digits to three bytes, the lowest bits first.
fn decode(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for group in text.as_bytes().chunks(4) {
        let value =
            group.iter().rev().try_fold(0, |all, digit| Some(all << 6 | value_of(*digit)?))?;
        let count = group.len() - 1;
        if count == 0 || value >> (8 * count) != 0 {
            return None;
        }
        bytes.extend(&value.to_le_bytes()[..count]);
    }
    Some(bytes)
}

/// HMAC-SHA256 with a key of at most 64 bytes.
fn hmac(key: &[u8], message: &[&[u8]]) -> [u8; 32] {
    let pad = |fill: u8| -> [u8; 64] { std::array::from_fn(|at| key.get(at).unwrap_or(&0) ^ fill) };
    let mut inner = Sha256::new_with_prefix(pad(0x36));
    message.iter().for_each(|part| inner.update(part));
    Sha256::new_with_prefix(pad(0x5c)).chain_update(inner.finalize()).finalize().into()
}

/// One block of PBKDF2 with one iteration. `index` starts at 1.
fn pbkdf2(key: &[u8], salt: &[u8], index: usize) -> [u8; 32] {
    hmac(key, &[salt, &(index as u32).to_be_bytes()])
}

fn derive(label: &[u8], password: &[u8], salt: &[u8], n: usize, r: usize) -> [u8; 32] {
    let key = hmac(label, &[password]);
    let bytes: Vec<u8> = (1..=4 * r).flat_map(|index| pbkdf2(&key, salt, index)).collect();
    let mut x: Vec<Block> = bytes.as_chunks().0.iter().map(shuffle).collect();

    let mut pwxform = Pwxform::new(&mut x[..2]);
    let key = hmac(&unshuffle(&x[2 * r - 1]), &[&bytes[..32]]);

    // The first pass fills the table, and mixes in entries from its latest part.
    let mut table: Vec<Block> = Vec::with_capacity(n * x.len());
    let entry = |index: usize| index * 2 * r..(index + 1) * 2 * r;
    for index in 0..n {
        table.extend(&x);
        if index > 1 {
            let window = 1 << index.ilog2();
            let earlier = (integerify(&x) & (window - 1)) + index - window;
            xor_all(&mut x, &table[entry(earlier)]);
        }
        pwxform.mix(&mut x);
    }

    // The second pass reads and rewrites a third as many entries.
    for _ in 0..n.div_ceil(3).next_multiple_of(2) {
        let chosen = &mut table[entry(integerify(&x) & (n - 1))];
        xor_all(&mut x, chosen);
        chosen.copy_from_slice(&x);
        pwxform.mix(&mut x);
    }

    pbkdf2(&key, &x.iter().flat_map(unshuffle).collect::<Vec<_>>(), 1)
}

fn shuffle(bytes: &[u8; 64]) -> Block {
    std::array::from_fn(|at| u32::from_le_bytes(bytes.as_chunks().0[at * 5 % 16]))
}

fn unshuffle(block: &Block) -> [u8; 64] {
    let mut bytes = [0; 64];
    for (at, word) in block.iter().enumerate() {
        bytes.as_chunks_mut().0[at * 5 % 16] = word.to_le_bytes();
    }
    bytes
}

fn integerify(x: &[Block]) -> usize {
    x[x.len() - 1][0] as usize
}

fn xor(block: &mut Block, other: &Block) {
    block.iter_mut().zip(other).for_each(|(word, other)| *word ^= other);
}

fn xor_all(x: &mut [Block], other: &[Block]) {
    x.iter_mut().zip(other).for_each(|(block, other)| xor(block, other));
}

fn salsa20(block: &mut Block, rounds: usize) {
    /// The quarter rounds of the columns, then those of the rows.
    const QUARTERS: [[usize; 4]; 8] = [
        [0, 4, 8, 12],
        [5, 9, 13, 1],
        [10, 14, 2, 6],
        [15, 3, 7, 11],
        [0, 1, 2, 3],
        [5, 6, 7, 4],
        [10, 11, 8, 9],
        [15, 12, 13, 14],
    ];

    let mut x = [0_u32; 16];
    for (at, word) in block.iter().enumerate() {
        x[at * 5 % 16] = *word;
    }
    for &[a, b, c, d] in QUARTERS.iter().cycle().take(4 * rounds) {
        x[b] ^= x[a].wrapping_add(x[d]).rotate_left(7);
        x[c] ^= x[b].wrapping_add(x[a]).rotate_left(9);
        x[d] ^= x[c].wrapping_add(x[b]).rotate_left(13);
        x[a] ^= x[d].wrapping_add(x[c]).rotate_left(18);
    }
    for (at, word) in block.iter_mut().enumerate() {
        *word = word.wrapping_add(x[at * 5 % 16]);
    }
}

/// The S-boxes. Two are read while the third is written, and they take turns.
struct Pwxform {
    words: Vec<u64>,
    /// The starts of S0, S1 and S2.
    boxes: [usize; 3],
    next_write: usize,
}

impl Pwxform {
    /// Fills the boxes by scrypt's first pass over two blocks, which it leaves changed.
    fn new(x: &mut [Block]) -> Self {
        let mut words = Vec::new();
        while words.len() < 3 * SBOX_WORDS {
            words.extend(x.as_flattened().as_chunks().0.iter().map(join));
            for at in 0..2 {
                let other = x[1 - at];
                xor(&mut x[at], &other);
                salsa20(&mut x[at], 8);
            }
        }
        Self { words, boxes: [2 * SBOX_WORDS, SBOX_WORDS, 0], next_write: 0 }
    }

    fn mix(&mut self, x: &mut [Block]) {
        let last = x.len() - 1;
        let mut previous = x[last];
        for block in x.iter_mut() {
            xor(block, &previous);
            self.transform(block);
            previous = *block;
        }
        salsa20(&mut x[last], 2);
    }

    fn transform(&mut self, block: &mut Block) {
        let [s0, s1, s2] = self.boxes;
        // Bits 4 to 11 of a word choose a pair of entries.
        let place = |word: u32| (word as usize & 0xff0) / 8;
        for round in 0..PWX_ROUNDS {
            for lane in block.as_chunks_mut::<4>().0 {
                let added = s0 + place(lane[0]);
                let xored = s1 + place(lane[1]);
                for (at, pair) in lane.as_chunks_mut::<2>().0.iter_mut().enumerate() {
                    let product = u64::from(pair[0]) * u64::from(pair[1]);
                    let value =
                        product.wrapping_add(self.words[added + at]) ^ self.words[xored + at];
                    *pair = [value as u32, (value >> 32) as u32];
                    if round != 0 && round != PWX_ROUNDS - 1 {
                        self.words[s2 + self.next_write] = value;
                        self.next_write += 1;
                    }
                }
            }
        }
        self.boxes = [s2, s0, s1];
        self.next_write %= SBOX_WORDS;
    }
}

fn join([low, high]: &[u32; 2]) -> u64 {
    u64::from(*high) << 32 | u64::from(*low)
}
