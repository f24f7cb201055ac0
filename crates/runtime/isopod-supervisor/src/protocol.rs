//! The messages and frames between the engine and a supervisor, without IO.
//!
//! A connection carries frames of a little-endian `u32` length and that many bytes of JSON. The
//! engine sends a [`Request`], the supervisor one [`Reply`] to each, in order, and [`Event`]s in
//! between on a connection that subscribed. After an `Attached` reply the connection carries
//! *stream frames* in both directions instead: a header of eight bytes (stream, three zeros,
//! big-endian length), then the bytes. Stream 0 is stdin, 1 stdout, 2 stderr; a frame of stream 0
//! without bytes closes stdin.
//!
//! Both sides ignore unknown fields and refuse unknown requests. The version in [`State`] shows an
//! engine what an older supervisor can do.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Version of the protocol that this crate speaks.
pub const VERSION: u32 = 1;

/// The size of the largest message.
pub const MESSAGE_LIMIT_BYTES: usize = 1 << 20;

/// The size of the largest stream frame.
pub const STREAM_FRAME_LIMIT_BYTES: usize = 1 << 20;

/// A request from the engine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Starts the container. Answered by `Started`.
    ///
    /// The reply carries the PTY master or stdin's pipe, so that the engine can keep it open if the
    /// supervisor dies.
    Start,
    /// Subscribes to events. Answered by `State`, with the same descriptor as for `Start`.
    Subscribe,
    /// Attaches to the container or an exec session. Answered by `Attached`, after which the
    /// connection is a stream.
    Attach(Attach),
    /// Runs an additional process. Answered by `ExecStarted`, after which the connection is a
    /// stream unless the process is detached.
    Exec(Box<Exec>),
    /// Sets the size of a terminal. Answered by `Done`.
    Resize {
        /// The exec session; `None` is the container itself.
        exec: Option<String>,
        /// Rows.
        height: u16,
        /// Columns.
        width: u16,
    },
    /// Reopens the log file by its path. Answered by `Done`.
    ReopenLog,
}

/// The streams to attach.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Attach {
    /// The exec session; `None` is the container itself.
    pub exec: Option<String>,
    /// Stdin.
    pub stdin: bool,
    /// Stdout, or the terminal.
    pub stdout: bool,
    /// Stderr.
    pub stderr: bool,
}

/// An additional process to run in the container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Exec {
    /// Its id.
    pub id: String,
    /// The program to run, and its user.
    pub process: isopod_oci::runtime::Process,
    /// Attach its stdin (otherwise it reads from `/dev/null`).
    pub stdin: bool,
    /// Attach its stdout, or the terminal.
    pub stdout: bool,
    /// Attach its stderr.
    pub stderr: bool,
    /// Do not make the connection a stream.
    pub detach: bool,
}

/// A supervisor's reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The request succeeded.
    Done,
    /// The container runs.
    Started(Running),
    /// The current state.
    State(State),
    /// Streams are attached.
    Attached {
        /// The size of the log at that moment. Output up to there is not sent on the stream.
        log_bytes: u64,
    },
    /// The process runs.
    ExecStarted {
        /// Its PID on the host.
        pid: i32,
    },
    /// The request failed.
    Failed(Failure),
}

/// A process of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Running {
    /// Process id on the host.
    pub pid: i32,
    /// The process's start time in clock ticks since boot, which detects a reused PID.
    pub start_ticks: u64,
    /// The start time, in nanoseconds since 1970.
    pub started_at_ns: i64,
}

/// The state of a supervisor's container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Version of the protocol.
    pub version: u32,
    /// The container's process, once started.
    pub running: Option<Running>,
    /// The exit status.
    pub exited: Option<Exited>,
    /// Whether its stdin is open.
    pub stdin_open: bool,
    /// The ID and PID of each running exec session.
    pub execs: Vec<(String, i32)>,
    /// The ID and exit code of the last 64 exec sessions that exited.
    pub ended_execs: Vec<(String, i32)>,
}

/// The exit status of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exited {
    /// The exit code, or 128 plus the number of the signal that killed the process.
    pub exit_code: i32,
    /// The exit time, in nanoseconds since 1970.
    pub finished_at_ns: i64,
    /// Whether the OOM killer killed any of its processes.
    pub oom_killed: bool,
    /// Whether the exit code could not be determined.
    pub unknown: bool,
}

/// A notification from a supervisor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// The container has exited. Its status is recorded, and it has been deleted.
    Exited(Exited),
    /// An exec session ended.
    ExecExited {
        /// Its id.
        id: String,
        /// Its exit code.
        exit_code: i32,
    },
    /// The container's stdin was closed.
    StdinClosed,
}

/// A message from a supervisor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    /// The answer to the oldest open request.
    Reply(Reply),
    /// An event, for subscribers.
    Event(Event),
}

/// The reason that a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The category of the failure, for the engine.
    pub kind: FailureKind,
    /// The message for the user.
    pub message: String,
}

impl Failure {
    pub(crate) fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn other(message: impl Into<String>) -> Self {
        Self::new(FailureKind::Other, message)
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(FailureKind::Invalid, message)
    }
}

/// Kinds of failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The executable does not exist.
    CommandNotFound,
    /// The executable cannot be executed.
    CommandNotExecutable,
    /// No such exec session.
    NotFound,
    /// The container does not run.
    NotRunning,
    /// The request is wrong.
    Invalid,
    /// Anything else.
    Other,
}

/// Appends a message with its length to `out`.
pub fn encode<T: Serialize>(message: &T, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    serde_json::to_writer(&mut *out, message).expect("messages are plain data");
    let length = u32::try_from(out.len() - start - 4).expect("messages are small");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// A message that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The length exceeds [`MESSAGE_LIMIT_BYTES`].
    #[error("a message of {0} bytes, more than {MESSAGE_LIMIT_BYTES}")]
    TooLong(usize),
    /// The JSON is not a known message.
    #[error("malformed message")]
    Malformed(#[source] serde_json::Error),
}

/// Removes the first message from `buffer`. Returns `None` until all of it has arrived.
pub fn decode<T: DeserializeOwned>(buffer: &mut Vec<u8>) -> Result<Option<T>, DecodeError> {
    let Some(header) = buffer.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = u32::from_le_bytes(*header) as usize;
    if length > MESSAGE_LIMIT_BYTES {
        return Err(DecodeError::TooLong(length));
    }
    let Some(body) = buffer.get(4..4 + length) else {
        return Ok(None);
    };

    // A malformed message is consumed too.
    let message = serde_json::from_slice(body).map_err(DecodeError::Malformed);
    buffer.drain(..4 + length);
    message.map(Some)
}

/// Returns the header of a stream frame.
#[must_use]
pub fn stream_header(stream: u8, length: usize) -> [u8; 8] {
    let length = u32::try_from(length).expect("frames are small").to_be_bytes();
    [stream, 0, 0, 0, length[0], length[1], length[2], length[3]]
}

/// Returns the stream and length in a frame's header, or `None` if the header is invalid.
#[must_use]
pub fn parse_stream_header(header: [u8; 8]) -> Option<(u8, usize)> {
    let length = u32::from_be_bytes([header[4], header[5], header[6], header[7]]) as usize;
    (header[0] <= 2 && header[1..4] == [0; 3] && length <= STREAM_FRAME_LIMIT_BYTES)
        .then_some((header[0], length))
}

/// Returns whether the descriptor that came with a reply is stdin's pipe, and not a PTY master.
pub fn is_pipe(input: impl std::os::fd::AsFd) -> bool {
    use rustix::fs::{FileType, fstat};
    fstat(input).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_arrive_in_pieces() {
        let mut wire = Vec::new();
        encode(&Message::Event(Event::StdinClosed), &mut wire);
        encode(&Message::Reply(Reply::ExecStarted { pid: 7 }), &mut wire);
        let mut buffer = Vec::new();
        let mut seen = Vec::new();
        for byte in wire {
            buffer.push(byte);
            while let Some(message) = decode::<Message>(&mut buffer).expect("valid") {
                seen.push(message);
            }
        }
        assert!(matches!(
            seen[..],
            [Message::Event(Event::StdinClosed), Message::Reply(Reply::ExecStarted { pid: 7 })]
        ));
        assert!(buffer.is_empty());
    }

    #[test]
    fn nonsense_is_refused() {
        let mut long = u32::MAX.to_le_bytes().to_vec();
        assert!(matches!(decode::<Request>(&mut long), Err(DecodeError::TooLong(_))));
        let mut other = b"\x02\0\0\0{}".to_vec();
        assert!(decode::<Request>(&mut other).is_err());
        assert_eq!(parse_stream_header(*b"HTTP/1.1"), None);
        assert_eq!(parse_stream_header(stream_header(2, 99)), Some((2, 99)));
    }
}
