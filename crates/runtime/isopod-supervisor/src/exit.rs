//! Handling the exit of the container and of exec sessions.

use crate::client::Mode;
use crate::config::file;
use crate::protocol::{Event, Exited};
use crate::server::{Server, log_error};
use crate::session::Key;
use crate::stdio;
use isopod_base::times::Timestamp;
use std::path::Path;
use std::time::{Duration, Instant};

/// The number of ended exec sessions retained.
const ENDED_EXECS: usize = 64;

/// The time for which an exec's background processes may write after it has exited, as in dockerd.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);

/// Reads before a pipe is closed: more than a full one needs, but finite if a writer keeps going.
const LAST_READS: usize = 1024;

/// Exit code of a container whose program the kernel refused to execute.
const NOT_EXECUTABLE: i32 = 126;

impl Server {
    /// Handles the exit of a session's process.
    pub(crate) fn end_session(&mut self, index: usize) {
        // An earlier event of the same poll may have ended it already.
        if self.sessions.get(index).is_none_or(|session| session.process.is_none()) {
            return;
        }
        if index == 0 {
            self.end_container();
            return;
        }

        let exit_code = self.reap(index).unwrap_or(255);
        self.sessions[index].drain_deadline = Some(Instant::now() + DRAIN_LIMIT);

        let id = self.sessions[index].key.clone().unwrap_or_default();
        self.ended_execs.push((id.clone(), exit_code));
        if self.ended_execs.len() > ENDED_EXECS {
            self.ended_execs.remove(0);
        }

        self.publish(Event::ExecExited { id, exit_code });
    }

    /// Ends the streams of exited execs whose output has reached its end or its deadline.
    pub(crate) fn close_drained_execs(&mut self) {
        for index in 1..self.sessions.len() {
            let session = &self.sessions[index];
            let Some(deadline) = session.drain_deadline else { continue };
            if session.is_over() || self.exited.is_some() || deadline <= Instant::now() {
                let key = session.key.clone();
                self.sessions[index].drain_deadline = None;
                self.close_outputs(index);
                self.finish_streams(&key);
            }
        }
    }

    /// Returns the exit code of a session's process, and closes its stdin.
    fn reap(&mut self, index: usize) -> Option<i32> {
        self.sessions[index].input = None;
        self.sessions[index].process.take().and_then(|process| process.exit_code())
    }

    /// Reads the output that is still in a session's pipes, then closes them.
    fn close_outputs(&mut self, index: usize) {
        for lane in 0..2 {
            for _ in 0..LAST_READS {
                if !self.read_output(index, lane) {
                    break;
                }
            }
            self.sessions[index].outputs[lane] = None;
        }
    }

    /// Handles the exit of the container's init process.
    ///
    /// The order is a promise to the engine: by the time a client hears of the exit, the log is
    /// complete, the status is on disk and the container has been deleted.
    pub(crate) fn end_container(&mut self) {
        let exit_code = self.reap(0).or(self.exec_failed.then_some(NOT_EXECUTABLE));

        // Log all remaining output, including a last line without a line feed.
        self.close_outputs(0);
        self.sessions[0].terminal = None;
        for lane in 0..2 {
            self.write_log(lane, true);
        }
        self.flush_outlet(true);

        // Record the status. The OOM count must be read while the cgroups exist.
        let oom_killed = self.container.as_ref().is_some_and(|container| container.oom_kills() > 0);
        let exited = Exited {
            exit_code: exit_code.unwrap_or(255),
            finished_at_ns: now_ns(),
            oom_killed,
            unknown: exit_code.is_none(),
        };

        let bytes = serde_json::to_vec(&exited).expect("plain data");
        let write = if self.config.removed_at_end {
            isopod_base::files::replace_volatile
        } else {
            isopod_base::files::replace
        };
        if let Err(error) = write(Path::new(file::EXITED), &bytes, 0o600) {
            log_error(&self.config.id, &error.to_string());
        }

        if let Some(container) = &self.container
            && let Err(failure) = container.delete()
        {
            log_error(&self.config.id, &failure.message);
        }
        stdio::remove_fifos();

        self.exited = Some(exited.clone());
        self.end_leftover_execs();
        self.finish_streams(&None);
        self.publish(Event::Exited(exited));

        self.done = true;
        for client in &mut self.clients {
            client.finish();
        }
    }

    /// Ends the exec sessions that have not been reaped yet.
    pub(crate) fn end_leftover_execs(&mut self) {
        for index in (1..self.sessions.len()).rev() {
            if self.sessions[index].process.is_some() {
                self.end_session(index);
            }
        }
        self.close_drained_execs();
    }

    /// Closes the connections attached to a session, once their queues have been sent.
    pub(crate) fn finish_streams(&mut self, key: &Key) {
        for client in &mut self.clients {
            if matches!(&client.mode, Mode::Stream(streams) if &streams.session == key) {
                client.finish();
            }
        }
    }
}

/// Returns the current time in nanoseconds since the Unix epoch.
pub(crate) fn now_ns() -> i64 {
    i64::try_from(Timestamp::now().nanos()).unwrap_or(i64::MAX)
}
