//! A connection from the engine, which carries either requests and replies or attached streams.

use crate::protocol::{self, Message};
use crate::session::Key;
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

/// The number of bytes queued for a client at which reading from its container pauses.
const QUEUE_LIMIT_BYTES: usize = 1 << 20;

/// The time a client with a full queue may stall before it is disconnected.
const STALL_LIMIT: Duration = Duration::from_secs(60);

/// The most bytes read at once.
const READ_BYTES: usize = 16 << 10;

/// The size of a stream frame's header.
const HEADER_BYTES: usize = 8;

/// A connection's purpose.
#[derive(Debug)]
pub(crate) enum Mode {
    /// Requests and replies, and events if the client has subscribed.
    Control { subscribed: bool },
    /// The standard streams of a process.
    Stream(Streams),
}

/// The streams that a client is attached to.
#[derive(Clone, Debug)]
pub(crate) struct Streams {
    pub(crate) session: Key,
    pub(crate) stdin: bool,
    /// Whether stdout and stderr are attached, by lane.
    pub(crate) outputs: [bool; 2],
}

/// A non-blocking connection and its buffers.
#[derive(Debug)]
pub(crate) struct Client {
    socket: OwnedFd,
    pub(crate) mode: Mode,
    /// Bytes that were read, but not parsed yet.
    received: Vec<u8>,
    /// Bytes that wait to be sent.
    queue: VecDeque<u8>,
    /// File descriptors to pass with the next bytes.
    passing: Vec<OwnedFd>,
    /// The time since which the client has read nothing, while its queue is full or it is
    /// finishing.
    stalled: Option<Instant>,
    /// Nothing more will be queued: close when the queue is empty.
    finishing: bool,
    /// Whether the client has shut down its sending side. It may still read.
    half_closed: bool,
}

/// The state of a connection after a read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// The connection is open, and may have delivered bytes.
    Bytes,
    /// The peer has closed the connection or its sending side.
    End,
}

/// Input from an attached client.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// Bytes for stdin.
    Bytes(Vec<u8>),
    /// The end of stdin.
    End,
}

impl Client {
    pub(crate) fn new(socket: OwnedFd) -> Self {
        Self {
            socket,
            mode: Mode::Control { subscribed: false },
            received: Vec::new(),
            queue: VecDeque::new(),
            passing: Vec::new(),
            stalled: None,
            finishing: false,
            half_closed: false,
        }
    }

    pub(crate) fn socket(&self) -> &OwnedFd {
        &self.socket
    }

    /// Queues a message, and a file descriptor to pass with it.
    pub(crate) fn send(&mut self, message: &Message, fd: Option<OwnedFd>) {
        let mut bytes = Vec::new();
        protocol::encode(message, &mut bytes);
        self.queue.extend(bytes);
        self.passing.extend(fd);
        self.flush();
    }

    /// Queues a frame of the session's output.
    pub(crate) fn send_output(&mut self, stream: u8, bytes: &[u8]) {
        let was_empty = self.queue.is_empty();
        self.queue.extend(protocol::stream_header(stream, bytes.len()));
        self.queue.extend(bytes);

        // A queue that was not empty already waits for `POLLOUT`.
        if was_empty {
            self.flush();
        }
        if self.is_full() && self.stalled.is_none() {
            self.stalled = Some(Instant::now());
        }
    }

    /// Returns whether the queue is so long that reading from the session must pause.
    pub(crate) fn is_full(&self) -> bool {
        self.queue.len() > QUEUE_LIMIT_BYTES
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns the time at which the client is disconnected unless it reads something.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.stalled.map(|since| since + STALL_LIMIT)
    }

    /// Closes the connection once the queue has been sent.
    pub(crate) fn finish(&mut self) {
        self.finishing = true;
        if self.stalled.is_none() && self.has_output() {
            self.stalled = Some(Instant::now());
        }
    }

    /// Records that the peer will send nothing more.
    pub(crate) fn close_half(&mut self) {
        self.half_closed = true;
    }

    /// Closes the connection, and discards its queue.
    pub(crate) fn abandon(&mut self) {
        self.queue.clear();
        self.finishing = true;
    }

    /// Returns whether the connection can be dropped.
    pub(crate) fn is_finished(&self) -> bool {
        self.finishing && self.queue.is_empty()
    }

    /// Sends as much as the socket accepts. Returns `false` if the peer is gone.
    pub(crate) fn flush(&mut self) -> bool {
        while !self.queue.is_empty() {
            match self.send_some() {
                Ok(sent) => {
                    self.passing.clear();
                    self.queue.drain(..sent);
                    self.stalled = (self.is_full() || self.finishing).then(Instant::now);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return true,
                Err(_) => {
                    self.queue.clear();
                    self.finishing = true;
                    return false;
                }
            }
        }

        // Give back the memory of a burst.
        if self.queue.capacity() > QUEUE_LIMIT_BYTES / 16 {
            self.queue.shrink_to(0);
        }
        self.stalled = None;
        true
    }

    fn send_some(&self) -> rustix::io::Result<usize> {
        let (first, second) = self.queue.as_slices();
        let data = [IoSlice::new(first), IoSlice::new(second)];
        let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;

        let fds: Vec<_> = self.passing.iter().map(AsFd::as_fd).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(4))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !fds.is_empty() {
            control.push(SendAncillaryMessage::ScmRights(&fds));
        }

        rustix::net::sendmsg(&self.socket, &data, &mut control, flags)
    }

    /// Reads the available bytes into the buffer.
    pub(crate) fn receive(&mut self) -> Received {
        let start = self.received.len();
        self.received.resize(start + READ_BYTES, 0);
        let outcome = rustix::io::read(&self.socket, &mut self.received[start..]);
        let read = outcome.unwrap_or(0);
        self.received.truncate(start + read);

        match outcome {
            Ok(0) => Received::End,
            Ok(_) | Err(Errno::AGAIN | Errno::INTR) => Received::Bytes,
            Err(_) => Received::End,
        }
    }

    /// Returns the next request, if all of it has arrived.
    pub(crate) fn next_request(&mut self) -> io::Result<Option<protocol::Request>> {
        protocol::decode(&mut self.received)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Returns the next piece of stdin that has arrived, up to `room` bytes.
    pub(crate) fn next_input(&mut self, room: usize) -> io::Result<Option<Input>> {
        let Some(header) = self.received.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let Some((0, length)) = protocol::parse_stream_header(*header) else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        if length == 0 {
            self.received.drain(..HEADER_BYTES);
            return Ok(Some(Input::End));
        }

        let taken = length.min(self.received.len() - HEADER_BYTES).min(room);
        if taken == 0 {
            return Ok(None);
        }

        let bytes = self.received[HEADER_BYTES..HEADER_BYTES + taken].to_vec();
        self.received.drain(..HEADER_BYTES + taken);
        if taken < length {
            // Put a new header in front of the rest of the frame.
            let header = protocol::stream_header(0, length - taken);
            self.received.splice(..0, header);
        }
        Ok(Some(Input::Bytes(bytes)))
    }

    /// Returns whether to poll for input, given the `room` in the session's stdin queue.
    pub(crate) fn wants_to_read(&self, room: usize) -> bool {
        match &self.mode {
            _ if self.half_closed => false,
            Mode::Control { .. } => true,
            // Read a little even when stdin is full, to notice the end of the connection.
            Mode::Stream(_) => self.received.len() < READ_BYTES || room > 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

    fn pair() -> (Client, OwnedFd) {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let (ours, theirs) =
            socketpair(AddressFamily::UNIX, SocketType::STREAM, flags, None).expect("pair");
        (Client::new(ours), theirs)
    }

    #[test]
    fn stdin_is_taken_as_far_as_there_is_room() {
        let (mut client, peer) = pair();
        let mut wire = protocol::stream_header(0, 5).to_vec();
        wire.extend(b"hello");
        wire.extend(protocol::stream_header(0, 0));
        rustix::io::write(&peer, &wire).expect("writes");
        assert_eq!(client.receive(), Received::Bytes);
        let mut next = |room| client.next_input(room).expect("valid");
        assert_eq!(next(0), None);
        assert_eq!(next(2), Some(Input::Bytes(b"he".to_vec())));
        assert_eq!(next(10), Some(Input::Bytes(b"llo".to_vec())));
        assert_eq!(next(10), Some(Input::End));
        assert_eq!(next(10), None);
    }

    #[test]
    fn a_client_that_does_not_read_fills_up_and_drains() {
        let (mut client, peer) = pair();
        let chunk = [7u8; 16 << 10];
        let mut sent = 0;
        while !client.is_full() {
            client.send_output(1, &chunk);
            sent += 8 + chunk.len();
        }
        assert!(client.deadline().is_some());
        let mut taken = 0;
        let mut buffer = vec![0; 1 << 16];
        while taken < sent {
            taken += rustix::io::read(&peer, &mut buffer).expect("reads");
            assert!(client.flush());
        }
        assert!(!client.has_output() && client.deadline().is_none());
    }
}
