//! The inverse of the Burrows-Wheeler transform.
//!
//! The text is a linked list through a table of up to 3.6 MB, so following it waits for the cache
//! at each byte. That is most of libbz2's time. Here the list is cut into segments at evenly spaced
//! entries of the table. Several lanes each follow a segment at once, so that their waits overlap,
//! and the segments are put in order afterwards.

const LANES: usize = 8;
/// The distance between the entries at which segments start, and so their average length.
const STRIDE: usize = 512;

/// The buffers, which are kept from block to block.
#[derive(Default)]
pub(super) struct Inverter {
    /// The byte that each lane met in each step.
    steps: Vec<[u8; LANES]>,
    segments: Vec<Segment>,
}

#[derive(Clone, Copy, Default)]
struct Segment {
    lane: usize,
    first_step: usize,
    end_step: usize,
    /// The index of the segment that follows in the text.
    next: usize,
}

impl Inverter {
    /// Replaces `text` by the text whose transform has the last column `column`, one byte a word,
    /// and which is that transform's row `origin`. `column` is overwritten.
    pub(super) fn invert(&mut self, column: &mut [u32], origin: usize, text: &mut Vec<u8>) {
        link(column);
        let first = column[origin] as usize >> 8;
        self.follow(column, first % STRIDE);

        // A text that repeats itself is a shorter cycle, which is then followed several times.
        text.resize(column.len(), 0);
        let mut rest = &mut text[..];
        let mut segment = self.segments[first / STRIDE];
        while !rest.is_empty() {
            let steps = &self.steps[segment.first_step..segment.end_step];
            let (part, after) = rest.split_at_mut(steps.len().min(rest.len()));
            for (byte, step) in part.iter_mut().zip(steps) {
                *byte = step[segment.lane];
            }
            rest = after;
            segment = self.segments[segment.next];
        }
    }

    /// Follows all segments, of which the first starts at `offset`. Each one ends, because the links
    /// are a permutation, whatever the input was.
    #[inline(never)]
    fn follow(&mut self, links: &[u32], offset: usize) {
        self.steps.clear();
        self.segments.clear();
        let count = (links.len() - offset).div_ceil(STRIDE);

        // Each lane's segment and its next entry.
        let mut lanes: [Option<(usize, usize)>; LANES] = [None; _];
        let mut finished = 0;
        while finished < count {
            let mut bytes = [0; LANES];
            for lane in 0..LANES {
                let Some((segment, entry)) = &mut lanes[lane] else {
                    let index = self.segments.len();
                    if index < count {
                        lanes[lane] = Some((index, index * STRIDE + offset));
                        let first_step = self.steps.len() + 1;
                        self.segments.push(Segment { lane, first_step, ..Segment::default() });
                    }
                    continue;
                };

                let link = links[*entry];
                bytes[lane] = link as u8;
                *entry = link as usize >> 8;
                if *entry % STRIDE == offset {
                    let segment = &mut self.segments[*segment];
                    segment.end_step = self.steps.len() + 1;
                    segment.next = *entry / STRIDE;
                    lanes[lane] = None;
                    finished += 1;
                }
            }
            self.steps.push(bytes);
        }
    }
}

/// Adds to each byte, in the upper 24 bits of its word, the index of the byte after it in the text.
#[inline(never)]
fn link(column: &mut [u32]) {
    let mut starts = [0_u32; 256];
    for word in column.iter() {
        starts[*word as u8 as usize] += 1;
    }
    let mut total = 0;
    for start in &mut starts {
        total += std::mem::replace(start, total);
    }

    for index in 0..column.len() {
        let start = &mut starts[column[index] as u8 as usize];
        column[*start as usize] |= (index as u32) << 8;
        *start += 1;
    }
}
