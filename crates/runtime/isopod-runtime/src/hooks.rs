//! Running OCI hooks.
//!
//! A hook gets the container's state on standard input. Its output is captured for the error.

use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use isopod_oci::runtime::{Hook, State};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::Signal;

use crate::error::{Error, Result};

/// The limit on the captured output of a hook, for each stream.
const OUTPUT_LIMIT: usize = 64 * 1024;

/// Runs the hooks of one list in order, and stops at the first failure.
pub(crate) fn run_all(name: &'static str, hooks: &[Hook], state: &State) -> Result<()> {
    if hooks.is_empty() {
        return Ok(());
    }

    let json = serde_json::to_vec(state).expect("maps with string keys only");
    for (index, hook) in hooks.iter().enumerate() {
        run(hook, &json).map_err(|reason| Error::Hook { hook: name, index, reason })?;
    }
    Ok(())
}

/// Runs every hook of a list, even after a failure, and returns the errors.
pub(crate) fn run_every(name: &'static str, hooks: &[Hook], state: &State) -> Vec<Error> {
    (0..hooks.len())
        .filter_map(|index| {
            run_all(name, &hooks[index..=index], state).err().map(|error| match error {
                Error::Hook { hook, reason, .. } => Error::Hook { hook, index, reason },
                other => other,
            })
        })
        .collect()
}

/// Runs one hook to its end or its timeout.
fn run(hook: &Hook, state: &[u8]) -> Result<(), String> {
    let mut command = Command::new(&hook.path);
    // As in `execv(3)`, `args` includes the program's own name.
    if let Some((arg0, rest)) = hook.args.split_first() {
        command.arg0(arg0).args(rest);
    }
    command.env_clear();
    for variable in &hook.env {
        if let Some((name, value)) = variable.split_once('=') {
            command.env(name, value);
        }
    }

    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("{}: {error}", hook.path))?;
    let deadline = hook
        .timeout
        .and_then(|seconds| u64::try_from(seconds).ok())
        .map(|seconds| Instant::now() + Duration::from_secs(seconds));

    let result = communicate(&mut child, state, deadline);
    match result {
        Ok((status, _)) if status.success() => Ok(()),
        Ok((status, output)) => Err(format!("{}: {}{output}", hook.path, describe(status))),
        Err(error) => {
            // These fail only if the hook has already exited or been reaped.
            let _ = child.kill();
            let _ = child.wait();
            Err(format!("{}: {error}", hook.path))
        }
    }
}

/// Writes the state to a hook and collects its output, until the hook exits.
///
/// This waits for the process and not for end-of-file, because a hook may leave a daemon behind
/// that holds the pipes open.
fn communicate(
    child: &mut Child,
    mut state: &[u8],
    deadline: Option<Instant>,
) -> Result<(ExitStatus, String), String> {
    let text = |error: rustix::io::Errno| error.to_string();
    let pid = rustix::process::Pid::from_child(child);
    let process =
        rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty()).map_err(text)?;

    let mut stdin = child.stdin.take();
    let mut outputs = [
        (child.stdout.take().map(|stream| Box::new(stream) as Box<dyn Output>), Vec::new()),
        (child.stderr.take().map(|stream| Box::new(stream) as Box<dyn Output>), Vec::new()),
    ];
    if let Some(stdin) = &stdin {
        rustix::io::ioctl_fionbio(stdin, true).map_err(text)?;
    }
    for stream in outputs.iter().filter_map(|(stream, _)| stream.as_ref()) {
        rustix::io::ioctl_fionbio(stream.as_fd(), true).map_err(text)?;
    }

    loop {
        let left = match deadline {
            Some(deadline) => Some(
                deadline
                    .checked_duration_since(Instant::now())
                    .ok_or("timed out and was killed")?,
            ),
            None => None,
        };
        let ended = {
            let mut fds = vec![PollFd::new(&process, PollFlags::IN)];
            fds.extend(stdin.as_ref().map(|fd| PollFd::new(fd, PollFlags::OUT)));
            for (stream, _) in &outputs {
                fds.extend(
                    stream
                        .as_ref()
                        .map(|pipe| PollFd::from_borrowed_fd(pipe.as_fd(), PollFlags::IN)),
                );
            }
            let timeout = left.map(|left| {
                Timespec::try_from(left).unwrap_or(Timespec { tv_sec: i64::MAX, tv_nsec: 0 })
            });
            match poll(&mut fds, timeout.as_ref()) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.to_string()),
            }
            !fds[0].revents().is_empty()
        };

        // Write as much of the state as the pipe takes, and close it after the last byte.
        if let Some(pipe) = &mut stdin {
            match pipe.write(state) {
                Ok(count) => state = &state[count..],
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                // A hook need not read its state.
                Err(_) => state = &[],
            }
        }
        if state.is_empty() {
            stdin = None;
        }

        for (stream, captured) in &mut outputs {
            drain(stream, captured);
        }

        if ended {
            let status = child.wait().map_err(|error| error.to_string())?;
            let trimmed = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
            let output =
                format!(", stdout: {}, stderr: {}", trimmed(&outputs[0].1), trimmed(&outputs[1].1));
            return Ok((status, output));
        }
    }
}

/// A hook's standard output or standard error.
trait Output: Read + AsFd {}
impl<T: Read + AsFd> Output for T {}

/// Reads the available output. Anything over the limit is discarded, so the hook never blocks.
fn drain(stream: &mut Option<Box<dyn Output>>, captured: &mut Vec<u8>) {
    let mut buffer = [0; 4096];
    while let Some(pipe) = stream {
        match pipe.read(&mut buffer) {
            Ok(0) => *stream = None,
            Ok(count) => {
                let room = OUTPUT_LIMIT.saturating_sub(captured.len());
                captured.extend_from_slice(&buffer[..count.min(room)]);
            }
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return,
            Err(_) => *stream = None,
        }
    }
}

fn describe(status: ExitStatus) -> String {
    match status.signal() {
        Some(signal) if signal == Signal::SYS.as_raw() => {
            format!("signal {signal} (bad system call: the seccomp filter forbids it)")
        }
        Some(signal) => format!("signal {signal}"),
        None => format!("exit status {}", status.code().unwrap_or(-1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, timeout: Option<i64>) -> Hook {
        Hook {
            path: "/bin/sh".into(),
            args: ["sh", "-c", script].map(str::to_owned).to_vec(),
            env: vec!["A=b".into()],
            timeout,
        }
    }

    #[test]
    fn the_state_is_on_stdin_and_the_environment_is_the_hooks_own() {
        assert_eq!(
            run(&shell("test \"$A\" = b && test -z \"$HOME\" && grep -q x", None), b"x"),
            Ok(())
        );
    }

    #[test]
    fn failures_tell_what_was_printed() {
        let error = run(&shell("echo out; echo err >&2; exit 3", None), b"").expect_err("fails");
        assert_eq!(error, "/bin/sh: exit status 3, stdout: out, stderr: err");
        assert!(run(&Hook { path: "/nonexistent".into(), ..Hook::default() }, b"").is_err());
    }

    #[test]
    fn time_is_limited() {
        let began = Instant::now();
        let error = run(&shell("exec sleep 60", Some(1)), b"").expect_err("is killed");
        assert!(error.contains("timed out"), "{error}");
        assert!(began.elapsed() < Duration::from_secs(30));
    }

    #[test]
    fn a_hook_may_ignore_its_input_and_print_a_lot() {
        let big = vec![b'x'; 1 << 20];
        assert_eq!(run(&shell("head -c 1000000 /dev/zero", None), &big), Ok(()));
        assert_eq!(run(&shell("sleep 60 & exit 0", None), b""), Ok(()));
    }
}
