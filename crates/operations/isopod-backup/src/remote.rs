//! `--remote`: runs a backup or a restore on another machine, and lends it the repository.
//!
//! `ssh` starts `isopod backup relay`. Its standard input carries one line with the command, and
//! both streams then belong to the repository. All messages go to standard error.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_restic::{Relay, Repository};
use serde::{Deserialize, Serialize};

use crate::output::note;
use crate::rendezvous::Party;
use crate::restore::application::order::Order;
use crate::save::{DeclaredBind, JointBackup};

pub(crate) const RELAY_COMMAND: &str = "relay";
const MAX_COMMAND_BYTES: u64 = 1 << 20;
const LAST_MESSAGES_TIME: Duration = Duration::from_secs(2);
/// The status with which `ssh` reports a failure of its own.
const SSH_FAILURE_CODE: i32 = 255;

/// The machine that has started this command with `--remote`.
#[derive(Clone)]
pub(crate) struct Starter {
    pub(crate) relay: Relay,
    /// The cluster that it is a server of, and whose claims it checks after all backups.
    pub(crate) cluster_id: Option<String>,
    pub(crate) joint: Option<JointBackup>,
    pub(crate) order: Option<Order>,
    pub(crate) binds: Vec<DeclaredBind>,
    pub(crate) verifies_own: bool,
}

/// The first line on the connection.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Invocation {
    pub(crate) words: Vec<String>,
    pub(crate) cluster_id: Option<String>,
    /// An earlier isopod ignores this field, and its manifest then lacks the `joint_id`.
    pub(crate) joint: Option<JointBackup>,
    pub(crate) order: Option<Order>,
    #[serde(default)]
    pub(crate) binds: Vec<DeclaredBind>,
    /// `--verify-own`. It is not among the `words`, because an earlier isopod would refuse an unknown flag.
    #[serde(default)]
    pub(crate) verifies_own: bool,
}

/// The end of a command on another machine.
pub(crate) struct Outcome {
    /// The IDs of the backups that it has saved. If a backup is incomplete, `result` is an error too.
    pub(crate) saved: Vec<String>,
    pub(crate) result: Result<()>,
}

/// Runs `isopod` on an SSH destination. With a party, other machines run at the same time, so each
/// line of the messages starts with the destination.
pub(crate) fn run(
    destination: &str,
    invocation: &Invocation,
    repository: &Repository,
    party: Option<&Party>,
) -> Outcome {
    let mut saved = Vec::new();
    let result = lend(destination, invocation, repository, party, &mut saved);
    Outcome { saved, result: result.with_context(|| destination.to_owned()) }
}

fn lend(
    destination: &str,
    invocation: &Invocation,
    repository: &Repository,
    party: Option<&Party>,
    saved: &mut Vec<String>,
) -> Result<()> {
    let line = serde_json::to_string(invocation)?;
    let mut ssh = Command::new("ssh")
        .arg("-T")
        .args(isopod_restic::ssh_options())
        .args(["--", destination, "isopod", "backup", RELAY_COMMAND])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(if party.is_some() { Stdio::piped() } else { Stdio::inherit() })
        .spawn()
        .context("cannot run ssh")?;
    let mut replies = ssh.stdin.take().expect("it is piped");
    let requests = BufReader::new(ssh.stdout.take().expect("it is piped"));

    let messages = ssh.stderr.take().map(|stream| forward(destination.to_owned(), stream));

    // Both pipes close when the loan ends, which ends the other side too.
    let lent = writeln!(replies, "{line}").and_then(|()| match party {
        Some(party) => repository.lend_and_answer(requests, replies, &|it| party.answer(it)),
        None => repository.lend(requests, replies),
    });
    if let Some(party) = party {
        party.leave();
    }
    let status = ssh.wait()?;
    // The master process of a shared connection may keep the stream open for ever.
    if let Some(ended) = messages {
        ended.recv_timeout(LAST_MESSAGES_TIME).ok();
    }

    match lent {
        Ok(ids) => *saved = ids,
        Err(error) => {
            // If the other side has failed, its status below explains a broken pipe. It does not
            // explain a violation of the protocol.
            let is_protocol_error = error.kind() == std::io::ErrorKind::InvalidData;
            if is_protocol_error || status.success() {
                return Err(error.into());
            }
        }
    }

    if status.code() == Some(SSH_FAILURE_CODE) {
        bail!("the connection failed; `ssh {destination} isopod version` must work");
    }
    ensure!(status.success(), "isopod ended there with {status}; its messages are above");
    Ok(())
}

/// Prints a machine's messages after its name. The channel closes at their end.
fn forward(destination: String, stream: impl Read + Send + 'static) -> mpsc::Receiver<()> {
    let (running, ended) = mpsc::channel();
    std::thread::spawn(move || {
        for line in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
            note(format!("{destination}: {}", String::from_utf8_lossy(&line).trim_end()));
        }
        drop(running);
    });
    ended
}

/// Takes over the standard input and output. Returns the command's words.
pub(crate) fn accept() -> Result<(Vec<String>, Starter)> {
    let mut input = BufReader::new(File::from(std::io::stdin().as_fd().try_clone_to_owned()?));
    let output = File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
    rustix::stdio::dup2_stdout(std::io::stderr())?;

    let mut line = String::new();
    (&mut input).take(MAX_COMMAND_BYTES).read_line(&mut line)?;
    let Invocation { words, cluster_id, joint, order, binds, verifies_own } =
        serde_json::from_str(&line)
            .with_context(|| format!("{RELAY_COMMAND} is internal to --remote"))?;
    Ok((
        words,
        Starter {
            relay: Relay::connect(input, output)?,
            cluster_id,
            joint,
            order,
            binds,
            verifies_own,
        },
    ))
}
