//! Runs a child process with a time limit, and collects its output.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::process::{Output, Stdio};
use std::time::Duration;

use http::StatusCode;
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::reply::Failure;

/// The two ways to run a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunMode {
    /// The process is killed when its request is dropped or times out.
    Attached,
    /// The process outlives the dashboard. It may pull images, wait for health checks or copy data.
    Detached,
}

impl RunMode {
    fn timeout(self) -> Duration {
        match self {
            Self::Attached => Duration::from_secs(60),
            Self::Detached => Duration::from_secs(6 * 60 * 60),
        }
    }
}

/// Runs a command to its end. `name` stands for it in an error.
pub(crate) async fn execute(
    name: &str,
    command: &mut Command,
    input: &str,
    mode: RunMode,
) -> Result<Output, Failure> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // A restore or a deployment never gets SIGKILL, which would leave it no time to clean up.
    command.kill_on_drop(mode == RunMode::Attached);
    let failed = |error: io::Error| {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, format!("cannot run {name}: {error}"))
    };
    let files = match mode {
        RunMode::Attached => None,
        RunMode::Detached => Some(detach(command).map_err(failed)?),
    };
    let mut child = command.spawn().map_err(failed)?;

    let stdin = child.stdin.take();
    // A command that ends without reading its input says why on its standard error.
    let feed = async { stdin?.write_all(input.as_bytes()).await.ok() };
    let work = async { tokio::join!(feed, child.wait_with_output()).1 };
    let timeout = mode.timeout();
    let output = tokio::time::timeout(timeout, work).await.map_err(|_| {
        Failure::new(StatusCode::GATEWAY_TIMEOUT, format!("{name} took more than {timeout:?}"))
    })?;

    let mut output = output.map_err(failed)?;
    if let Some([stdout, stderr]) = files {
        output.stdout = read_from_start(stdout).map_err(failed)?;
        output.stderr = read_from_start(stderr).map_err(failed)?;
    }
    Ok(output)
}

/// Lets a command outlive the dashboard and its terminal. Returns the files that get its standard
/// output and error, because a pipe would break.
fn detach(command: &mut Command) -> io::Result<[File; 2]> {
    let create = || memfd_create("output", MemfdFlags::CLOEXEC).map(File::from);
    let (stdout, stderr) = (create()?, create()?);
    command.stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);

    // Ctrl-C reaches only the terminal's foreground process group. In any other group, ssh would be
    // suspended if it asked for a passphrase there.
    command.process_group(0).env("SSH_ASKPASS_REQUIRE", "force");
    Ok([stdout, stderr])
}

fn read_from_start(mut file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_command_has_its_own_process_group_and_no_pipe() {
        // The fifth field of stat is the process group.
        let script = r#"read -r pid _ _ _ group _ </proc/self/stat
            [ "$pid" = "$group" ] && [ -f /proc/self/fd/1 ] && cat && echo done >&2"#;
        let mut command = Command::new("sh");
        command.args(["-c", script]);

        let output =
            execute("sh", &mut command, "input", RunMode::Detached).await.expect("sh runs");
        assert_eq!(output.stdout, b"input");
        assert_eq!(output.stderr, b"done\n");
    }
}
