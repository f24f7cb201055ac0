//! The source's connection to the target, and the messages on it.
//!
//! The target sends [`GREETING`], and then answers each [`Order`] with a `Result`. Each is a line of
//! JSON. A mirror's stream follows `Receive`, and precedes the answer to `Send`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Child;

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_app_move::mirror::Pass;
use isopod_app_move::mirror::stream::{self, Baseline};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::access::Login;
use super::record::Files;

/// A login script may print anything before it. The number is the protocol's version.
pub(super) const GREETING: &str = "isopod-move 1\n";
pub(super) const LINE_MAX_BYTES: u64 = 64 << 20;
/// The lines of a login script that are skipped.
pub(super) const PREAMBLE_LINES_MAX: usize = 1000;
const BUFFER_BYTES: usize = 1 << 20;

/// A step on the target. Each can be repeated. A transfer is named as in the target's own record.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Fails unless the containers are as the client has left them, and the disks have this room.
    Check {
        sizes_bytes: BTreeMap<String, u64>,
    },
    /// Sets aside what is in the directories.
    MakeRoom,
    /// Applies a pass, and answers with the number of differences.
    Receive {
        transfer: String,
    },
    /// Starts the containers, and waits until they are healthy and the proxy serves their routes.
    Start {
        broken_urls: BTreeSet<String>,
    },
    /// Makes the target the application's place, and answers with lines for the user.
    Commit,
    /// Adds the timeline and the logs, which follow, to the target's.
    ReceivePast,
    /// Answers with the transfers whose writers are all up.
    Inspect,
    /// Removes the containers.
    Withdraw,
    /// Answers with the space that a directory takes.
    Measure {
        transfer: String,
    },
    Send {
        transfer: String,
    },
    /// Deletes the copies but those to `keep`, and answers with the places of these.
    Discard {
        keep: BTreeSet<String>,
    },
    /// Removes the source's key.
    Revoke,
}

/// A login to the target. After any error it must be dropped.
pub(super) struct Peer {
    ssh: Child,
    /// The messages of `ssh`.
    errors: std::fs::File,
    input: BufReader<UnixStream>,
    output: BufWriter<UnixStream>,
    /// The files that this connection has sent, by transfer.
    baselines: BTreeMap<String, Baseline>,
}

impl Peer {
    pub(super) fn connect(login: &Login, files: &Files) -> Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let errors = tempfile::tempfile_in("/run")?;
        let ssh = (login.command(files))
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(errors.try_clone()?)
            .spawn()
            .context("cannot run ssh: install OpenSSH's client")?;
        let mut peer = Self {
            ssh,
            errors,
            input: BufReader::with_capacity(BUFFER_BYTES, ours.try_clone()?),
            output: BufWriter::with_capacity(BUFFER_BYTES, ours),
            baselines: BTreeMap::new(),
        };

        for _ in 0..PREAMBLE_LINES_MAX {
            if peer.line()?.ends_with(GREETING.as_bytes()) {
                return Ok(peer);
            }
        }
        bail!("the target does not answer as isopod does")
    }

    pub(super) fn call<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        // If that fails, the missing answer says why.
        write_line(&mut self.output, order).ok();
        self.answer()
    }

    /// Sends a pass over a directory, and returns the number of differences that it has removed.
    pub(super) fn push(&mut self, transfer: &str, directory: &Path, pass: Pass) -> Result<u64> {
        write_line(&mut self.output, &Order::Receive { transfer: transfer.to_owned() }).ok();
        let baseline = self.baselines.remove(transfer).unwrap_or_default();
        let sent = stream::send(directory, pass, baseline, &mut self.output);

        // The answer names the cause, on whichever side it lies.
        let failure = sent.as_ref().err().map(|error| isopod_base::chain(error).to_string());
        stream::send_end(failure, &mut self.output).ok();
        let differences = self.answer()?;
        self.baselines.insert(transfer.to_owned(), sent?);
        Ok(differences)
    }

    /// Sends a project's timeline and logs.
    pub(super) fn push_past(&mut self, data_root: &Path, project: &str) -> Result<()> {
        write_line(&mut self.output, &Order::ReceivePast)?;
        isopod_timeline::transfer::send(data_root, project, &mut self.output)?;
        self.answer()
    }

    /// Makes a directory equal to the target's, which is at rest.
    pub(super) fn pull(&mut self, transfer: &str, directory: &Path) -> Result<()> {
        write_line(&mut self.output, &Order::Send { transfer: transfer.to_owned() })?;
        stream::receive(directory, &mut self.input)?;
        self.answer()
    }

    fn answer<T: DeserializeOwned>(&mut self) -> Result<T> {
        let answer: Result<T, String> = serde_json::from_slice(&self.line()?)?;
        answer.map_err(|cause| anyhow!("on the target: {cause}"))
    }

    fn line(&mut self) -> Result<Vec<u8>> {
        if let Ok(Some(line)) = read_line(&mut self.input) {
            return Ok(line);
        }

        self.end();
        let mut message = String::new();
        self.errors.rewind()?;
        (&self.errors).take(4096).read_to_string(&mut message)?;
        let cause = message.lines().last().unwrap_or("the connection was lost");
        Err(anyhow!("the target does not answer: {}", cause.trim()))
    }

    fn end(&mut self) {
        // Either fails only if the process has ended already.
        self.ssh.kill().ok();
        self.ssh.wait().ok();
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.end();
    }
}

/// Returns `None` at the end of the input.
pub(super) fn read_line(input: &mut impl BufRead) -> Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    input.take(LINE_MAX_BYTES).read_until(b'\n', &mut line)?;
    ensure!(line.is_empty() || line.ends_with(b"\n"), "a message is too long or cut short");
    Ok((!line.is_empty()).then_some(line))
}

pub(super) fn write_line(output: &mut impl Write, message: &impl Serialize) -> Result<()> {
    serde_json::to_writer(&mut *output, message)?;
    output.write_all(b"\n")?;
    Ok(output.flush()?)
}

/// Writes the result of a request.
pub(super) fn write_answer(output: &mut impl Write, result: Result<impl Serialize>) -> Result<()> {
    write_line(output, &result.map_err(|error| format!("{error:#}")))
}
