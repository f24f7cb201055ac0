//! Passes the parent's log level to its worker, which cannot read the file of `isopod log-level`.
//!
//! The worker's standard output is a socket, on which the parent writes one byte for each level.
//! Both run the same executable, so the bytes need no version.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream as BlockingStream;

use isopod_daemon::log::{self, Level, LevelFilter};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// A level's byte is its position here.
const LEVELS: [LevelFilter; 6] = [
    LevelFilter::OFF,
    LevelFilter::ERROR,
    LevelFilter::WARN,
    LevelFilter::INFO,
    LevelFilter::DEBUG,
    LevelFilter::TRACE,
];

/// The worker's logger, and the socket that its levels come from.
pub(crate) struct Follower {
    level: Level,
    parent: BlockingStream,
}

/// Starts the task that sends this process's levels, and returns the worker's end of its socket.
pub(crate) fn publish() -> io::Result<OwnedFd> {
    let (mut own, other) = BlockingStream::pair()?;
    let mut levels = log::watch_levels();
    own.write_all(&[encode(levels.borrow_and_update().effective())])?;

    own.set_nonblocking(true)?;
    let mut worker = UnixStream::from_std(own)?;
    tokio::spawn(async move {
        loop {
            tokio::select! {
                Ok(()) = levels.changed() => {}
                // The worker writes nothing, so this is its end.
                _ = worker.read_u8() => return,
            }
            let byte = encode(levels.borrow_and_update().effective());
            if worker.write_u8(byte).await.is_err() {
                return;
            }
        }
    });
    Ok(other.into())
}

impl Follower {
    /// Starts the log at the parent's present level.
    pub(crate) fn start_log() -> io::Result<Self> {
        let mut parent = BlockingStream::from(io::stdout().as_fd().try_clone_to_owned()?);
        let mut first = [0];
        parent.read_exact(&mut first)?;

        parent.set_nonblocking(true)?;
        Ok(Self { level: log::to_stderr(decode(first[0]), false), parent })
    }

    /// Applies each further level. Once the parent has gone, the last one stays.
    pub(crate) async fn run(self) {
        let mut parent = match UnixStream::from_std(self.parent) {
            Ok(parent) => parent,
            Err(error) => return tracing::warn!(%error, "a worker's log level cannot change"),
        };
        while let Ok(byte) = parent.read_u8().await {
            self.level.set(decode(byte));
        }
    }
}

fn encode(level: LevelFilter) -> u8 {
    LEVELS.iter().position(|&known| known == level).expect("the table has all levels") as u8
}

fn decode(byte: u8) -> LevelFilter {
    LEVELS.get(usize::from(byte)).copied().unwrap_or(LevelFilter::INFO)
}
