//! MD5 (RFC 1321), for `md5sum`.
//!
//! Each step needs the result of the one before, so the speed is the length of that chain. LLVM adds
//! constants last, which makes the chain of the `md-5` crate a quarter longer. Here the constants are
//! hidden from it, and are added while the previous step is still running.

use std::hint::black_box;

/// The integer part of `2^32 * abs(sin(step + 1))`.
#[rustfmt::skip]
static SINES: [u32; 64] = [
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
];

/// The state of a hash.
pub(crate) struct Md5 {
    state: [u32; 4],
    /// The start of the next block.
    pending: Vec<u8>,
    length: u64,
}

impl Md5 {
    pub(crate) fn new() -> Self {
        let state = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
        Self { state, pending: Vec::new(), length: 0 }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.length = self.length.wrapping_add(bytes.len() as u64);
        let missing = self.pending.len().next_multiple_of(64) - self.pending.len();
        let (head, rest) = bytes.split_at(missing.min(bytes.len()));
        self.pending.extend_from_slice(head);
        if let Some(block) = self.pending.first_chunk() {
            compress(&mut self.state, &[*block]);
            self.pending.clear();
        }

        let (blocks, tail) = rest.as_chunks();
        compress(&mut self.state, blocks);
        self.pending.extend_from_slice(tail);
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        let bits = self.length.wrapping_mul(8);
        self.update(&[0x80]);
        self.update(&[0; 64][..(120 - self.pending.len()) % 64]);
        self.update(&bits.to_le_bytes());
        self.state.map(u32::to_le_bytes).concat()
    }
}

#[inline(never)]
fn compress(state: &mut [u32; 4], blocks: &[[u8; 64]]) {
    let sines = black_box(&SINES);
    for block in blocks {
        let words = block.as_chunks().0;
        let [mut a, mut b, mut c, mut d] = *state;

        // `$early` is the part of the round's function that does not need `b`, and `$late` the rest.
        macro_rules! round {
            ($first:literal, $word:expr, $shifts:expr, $early:expr, $late:expr) => {
                round!($first, $word, $shifts, $early, $late, 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15)
            };
            ($first:literal, $word:expr, $shifts:expr, $early:expr, $late:expr, $($step:literal)*) => {$(
                let word = u32::from_le_bytes(words[$word($step) % 16]);
                let sum = a.wrapping_add(word).wrapping_add(sines[$first + $step]);
                let sum = sum.wrapping_add($early).wrapping_add($late);
                (a, b, c, d) = (d, sum.rotate_left($shifts[$step % 4]).wrapping_add(b), b, c);
            )*};
        }
        round!(0, |step: usize| step, [7, 12, 17, 22], 0, d ^ (b & (c ^ d)));
        round!(16, |step: usize| 5 * step + 1, [5, 9, 14, 20], c & !d, b & d);
        round!(32, |step: usize| 3 * step + 5, [4, 11, 16, 23], 0, c ^ d ^ b);
        round!(48, |step: usize| 7 * step, [6, 10, 15, 21], 0, c ^ (b | !d));

        for (total, part) in state.iter_mut().zip([a, b, c, d]) {
            *total = total.wrapping_add(part);
        }
    }
}
