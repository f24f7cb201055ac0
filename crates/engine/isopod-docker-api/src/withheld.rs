//! The output that a quiet client receives only if the build fails.

use isopod_docker_types::JsonMessage;
use std::collections::VecDeque;

/// Bytes that are kept: of more, the end.
const KEPT_BYTES: usize = 4 << 20;

/// Messages that were not sent, each with its size in bytes.
#[derive(Default)]
pub(crate) struct Withheld {
    messages: VecDeque<(JsonMessage, usize)>,
    bytes: usize,
}

impl Withheld {
    pub(crate) fn keep(&mut self, message: JsonMessage, bytes: usize) {
        self.messages.push_back((message, bytes));
        self.bytes += bytes;
        while self.bytes > KEPT_BYTES
            && let Some((_, bytes)) = self.messages.pop_front()
        {
            self.bytes -= bytes;
        }
    }

    /// All that is kept, first things first.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = JsonMessage> {
        std::mem::take(self).messages.into_iter().map(|(message, _)| message)
    }
}
