//! Copying a process's output to the log and to clients, and their input to the process.

use crate::client::Mode;
use crate::protocol::Event;
use crate::server::{Server, log_error};
use crate::session::Key;
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

impl Server {
    /// Returns whether a client that is attached to this output has a full queue.
    pub(crate) fn is_backpressured(&self, key: &Key, lane: usize) -> bool {
        self.clients.iter().any(|client| {
            client.is_full()
                && matches!(&client.mode, Mode::Stream(streams) if &streams.session == key && streams.outputs[lane])
        })
    }

    /// Reads from an output once, and passes the bytes on. Returns whether there may be more.
    pub(crate) fn read_output(&mut self, index: usize, lane: usize) -> bool {
        let session = &mut self.sessions[index];
        let Some(fd) = session.outputs[lane].as_ref() else {
            return false;
        };

        // Only the container's own output is logged, so only that goes through the spool.
        let mut scratch = [0u8; 16 << 10];
        let outcome = match &session.key {
            None => self.spool.read(lane, fd.as_fd()),
            Some(_) => read_plain(fd, &mut scratch),
        };
        let bytes = match outcome {
            Ok(Some(bytes)) => bytes,
            Ok(None) => {
                session.outputs[lane] = None;
                return false;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
            Err(_) => {
                session.outputs[lane] = None;
                return false;
            }
        };

        for client in &mut self.clients {
            let stream = lane as u8 + 1;
            match &client.mode {
                Mode::Stream(streams)
                    if streams.session == session.key && streams.outputs[lane] =>
                {
                    client.send_output(stream, bytes);
                }
                _ => {}
            }
        }

        if session.key.is_none() {
            self.write_log(lane, false);
        }
        true
    }

    /// Logs a lane's complete lines, and with `all` an incomplete last line too.
    pub(crate) fn write_log(&mut self, lane: usize, all: bool) {
        let outcome = self.spool.log(lane, &mut self.log, all);
        self.note_log_failure(outcome);
    }

    /// Retries queued log messages; for the last time when the container is `done`.
    pub(crate) fn flush_outlet(&mut self, done: bool) {
        if let Some(outlet) = &mut self.log.outlet {
            let outcome = if done { outlet.close() } else { outlet.flush() };
            self.note_log_failure(outcome);
        }
    }

    fn note_log_failure(&mut self, outcome: io::Result<()>) {
        if let Err(error) = outcome {
            if !self.log_failed {
                log_error(&self.config.id, &format!("log: {error}"));
            }
            self.log_failed = true;
        }
    }

    /// Writes a session's queued stdin, and closes it at its end.
    pub(crate) fn write_input(&mut self, index: usize) {
        let session = &mut self.sessions[index];
        let Some(input) = &mut session.input else {
            return;
        };
        if !input.write() {
            return;
        }

        session.input = None;
        if session.key.is_none() {
            self.publish(Event::StdinClosed);
        }
    }
}

/// Reads once into `scratch`. Returns `None` at end-of-file, which a PTY master reports as `EIO`.
fn read_plain<'a>(fd: &OwnedFd, scratch: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
    loop {
        match rustix::io::read(fd, &mut *scratch) {
            Ok(0) | Err(Errno::IO) => return Ok(None),
            Ok(read) => return Ok(Some(&scratch[..read])),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
