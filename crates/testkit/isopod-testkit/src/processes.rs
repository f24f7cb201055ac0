//! Child processes with an end: a time limit, and a guard that kills by pid.

use std::io::{self, Read};
use std::os::fd::AsFd;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal};

/// A child that is killed and reaped when the guard is dropped.
#[derive(Debug)]
pub struct ProcessGuard(Child);

impl ProcessGuard {
    /// Starts `command`.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Self(child))
    }

    /// Guards a child that runs already.
    pub fn new(child: Child) -> Self {
        Self(child)
    }

    /// The child.
    pub fn child(&mut self) -> &mut Child {
        &mut self.0
    }

    /// The child's pid.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let raw = i32::try_from(self.id()).map_err(io::Error::other)?;
        let pid = Pid::from_raw(raw).ok_or_else(|| io::Error::other("a child has a pid"))?;
        Ok(rustix::process::kill_process(pid, signal)?)
    }
}

impl Drop for ProcessGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs commands under a time limit.
#[derive(Debug, Clone, Copy)]
pub struct Limited {
    limit: Duration,
}

/// After a child has ended, how long its output may stay open in the hands of others: a runtime
/// leaves a container behind that holds the same pipe, and that is no reason to wait for ever.
const LINGER: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };
/// At most this much output is kept of one stream.
const OUTPUT_LIMIT: usize = 16 << 20;

impl Limited {
    /// The limit that only catches a hang: [`crate::HANG`].
    pub const HANG: Self = Self { limit: crate::HANG };

    /// A limit in seconds.
    pub fn seconds(seconds: u64) -> Self {
        Self { limit: Duration::from_secs(seconds) }
    }

    /// Runs `command` to its end with its output captured and nothing on its input. When the
    /// limit passes, the child is killed and that is an error.
    pub fn output(&self, command: &mut Command) -> Result<Output> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let name = command.get_program().display().to_string();
        let mut guard = ProcessGuard::spawn(command)?;
        let has_ended = Arc::new(AtomicBool::new(false));
        let stdout = drain(guard.child().stdout.take().context("stdout is piped")?, &has_ended);
        let stderr = drain(guard.child().stderr.take().context("stderr is piped")?, &has_ended);

        let status = self.wait(&mut guard);
        drop(guard);
        has_ended.store(true, Ordering::SeqCst);

        let stdout = stdout.join().unwrap_or_default();
        let stderr = stderr.join().unwrap_or_default();
        let status = status.with_context(|| {
            format!("{name} (stderr so far: {:?})", String::from_utf8_lossy(&stderr))
        })?;
        Ok(Output { status, stdout, stderr })
    }

    /// Waits for a guarded child.
    pub fn wait(&self, guard: &mut ProcessGuard) -> Result<std::process::ExitStatus> {
        let deadline = Instant::now() + self.limit;
        let mut pause = Duration::from_micros(200);
        loop {
            if let Some(status) = guard.child().try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                bail!("did not end within {:?}", self.limit);
            }
            thread::sleep(pause);
            pause = (pause * 2).min(Duration::from_millis(10));
        }
    }

    /// Polls `condition` until it holds, or fails with `what` when the limit passes.
    pub fn until(&self, what: &str, mut condition: impl FnMut() -> bool) -> Result<()> {
        let mut pauses = crate::waits::pauses_within(self.limit);
        while !condition() {
            let Some(pause) = pauses.next() else { bail!("{what}: not within {:?}", self.limit) };
            thread::sleep(pause);
        }
        Ok(())
    }
}

/// Reads a pipe on a thread of its own, until it closes or stays silent after the child's end.
///
/// The reader itself judges the silence, so that it loses nothing however late it is scheduled.
fn drain(
    mut pipe: impl Read + AsFd + Send + 'static,
    has_ended: &Arc<AtomicBool>,
) -> thread::JoinHandle<Vec<u8>> {
    let has_ended = Arc::clone(has_ended);
    thread::spawn(move || {
        let mut all = Vec::new();
        let mut buffer = vec![0; 64 << 10];
        let mut end = None;
        // An orphan that writes for ever must not hold the caller either.
        while all.len() < OUTPUT_LIMIT && end.is_none_or(|at: Instant| at.elapsed() < crate::HANG) {
            if has_ended.load(Ordering::SeqCst) {
                end.get_or_insert_with(Instant::now);
            }
            let ready = poll(&mut [PollFd::new(&pipe, PollFlags::IN)], Some(&LINGER));
            match ready {
                Ok(0) if end.is_some() => break,
                Ok(0) | Err(_) => {}
                Ok(_) => match pipe.read(&mut buffer) {
                    Ok(read @ 1..) => all.extend(&buffer[..read]),
                    _ => break,
                },
            }
        }
        all
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_captured_and_limits_hold() {
        let output = Limited::HANG
            .output(Command::new("sh").args(["-c", "echo out; echo err >&2; exit 3"]))
            .expect("runs");
        assert_eq!(output.status.code(), Some(3));
        assert_eq!(output.stdout, b"out\n");
        assert_eq!(output.stderr, b"err\n");
        let limited = Limited { limit: Duration::from_millis(100) };
        let error = limited.output(Command::new("sleep").arg("60")).expect_err("too slow");
        assert!(format!("{error:#}").contains("did not end"), "{error:#}");
    }

    #[test]
    fn a_pipe_left_open_does_not_hold_the_caller() {
        let output = Limited::HANG
            .output(Command::new("sh").args(["-c", "sleep 3 & echo early"]))
            .expect("runs");
        assert_eq!(output.stdout, b"early\n");
    }

    #[test]
    fn a_dropped_guard_kills() {
        let guard = ProcessGuard::spawn(Command::new("sleep").arg("60")).expect("starts");
        let path = format!("/proc/{}", guard.id());
        assert!(std::path::Path::new(&path).exists());
        drop(guard);
        assert!(!std::path::Path::new(&path).exists());
    }
}
