//! The multiplexed stream in which the engine sends stdout and stderr. Sans-IO.

use bytes::{Buf, Bytes, BytesMut};

/// The largest frame that is accepted.
const FRAME_MAX: usize = 64 << 20;

/// A frame header that is not valid.
#[derive(Debug, thiserror::Error)]
#[error("the engine sent an invalid frame: stream {stream} with {length} bytes")]
pub struct FrameError {
    stream: u8,
    length: usize,
}

/// A demultiplexer for stdout and stderr.
#[derive(Debug, Default)]
pub struct Frames {
    buffer: BytesMut,
    /// Stream and bytes left of the frame that is being read.
    current: Option<(u8, usize)>,
}

impl Frames {
    /// Adds received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next piece of a stream: 1 is stdout, 2 stderr, 3 an error of the engine's.
    pub fn next_frame(&mut self) -> Result<Option<(u8, Bytes)>, FrameError> {
        loop {
            if let Some((stream, left)) = self.current {
                if left == 0 {
                    self.current = None;
                    continue;
                }
                if self.buffer.is_empty() {
                    return Ok(None);
                }
                let count = left.min(self.buffer.len());
                self.current = Some((stream, left - count));
                return Ok(Some((stream, self.buffer.split_to(count).freeze())));
            }
            if self.buffer.len() < 8 {
                return Ok(None);
            }
            let mut head = self.buffer.split_to(8);
            let stream = head.get_u8();
            head.advance(3);
            let length = head.get_u32() as usize;
            if stream > 3 || length > FRAME_MAX {
                return Err(FrameError { stream, length });
            }
            self.current = Some((stream, length));
        }
    }

    /// Whether the stream may end here.
    pub fn is_whole(&self) -> bool {
        self.buffer.is_empty() && self.current.is_none_or(|(_, left)| left == 0)
    }
}
