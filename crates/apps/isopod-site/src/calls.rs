//! The requests that a client sends to a server of the site, over the standard streams of
//! `isopod site-call`. Secrets thus appear on no command line.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{Read, Write};
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context, Result, anyhow, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, to_value};

use crate::channel::Channel;
use crate::record::{Access, Backups, Record};
use crate::recovery::Role;
pub use crate::repository::Need;
use crate::upgrade::Upgrade;
use crate::{operations, recovery, rehearsal, remotes, repository, upgrade};

/// The internal command that answers one call.
pub const PART: &str = "site-call";
/// A login script may print anything, so the reply carries a mark.
const REPLY_MARK: &str = "isopod-site-reply ";
const MESSAGE_BYTES_MAX: u64 = 4 << 20;

/// A request. A server refuses one that it does not know.
#[derive(Serialize, Deserialize)]
pub enum Call {
    /// Returns a [`Survey`].
    Survey,
    /// Returns whether the cluster serves the site's domains, and not the engine.
    UsesIngress,
    /// Tests and stores the backups' settings. Returns the failures of the other servers' tests.
    SetBackups {
        /// The revision that the change is based on.
        base: Option<String>,
        /// The new settings.
        backups: Backups,
    },
    /// Tests and stores the SSH destinations that this server backs up with itself.
    SetRemotes(Vec<String>),
    /// Sends a test message to a channel, and then stores it under a name.
    AddChannel(String, Channel),
    /// Removes a channel.
    RemoveChannel(String),
    /// Sends a test message to a stored channel.
    TestChannel(String),
    /// Restores a lost server on this one, with the user's arguments for `isopod restore`.
    Recover(Access, Vec<String>),
    /// The same, but the server stays cut off from the outside.
    Rehearse(Access, Vec<String>),
    /// Ends a rehearsal. Returns whether there was one.
    TakeOver,
    /// Installs the staged release. Returns the names of the cluster's other machines.
    Upgrade(Upgrade),
    /// Tests a repository with this process's environment.
    TestRepository(Access, Need),
}

/// A site's settings.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Survey {
    /// The record.
    pub record: Record,
    /// The backups of a hand-written `backup.yaml`, if the record has none.
    pub manual_backups: Option<Backups>,
    /// The `keep-*` keys of `backup.yaml`, which need not name a repository.
    #[serde(default)]
    pub retention: BTreeMap<String, serde_json::Value>,
    /// The age limits of a hand-written `backup.yaml`.
    #[serde(default)]
    pub manual_ages: BTreeMap<String, serde_json::Value>,
    /// The SSH destinations that this server backs up with itself.
    #[serde(default)]
    pub remotes: Vec<String>,
}

/// The process has ended without a reply.
#[derive(Debug, thiserror::Error)]
#[error("the command on the server has ended with {0}")]
pub struct NoReply(pub ExitStatus);

/// Starts a command that runs [`PART`], and makes a call. Progress arrives on standard error.
pub fn exchange<T: DeserializeOwned>(mut command: Command, call: &Call) -> Result<T> {
    let request = serde_json::to_vec(call)?;
    let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child =
        started.with_context(|| format!("cannot run {}", command.get_program().display()))?;
    // The exit status explains a closed pipe.
    child.stdin.take().expect("it is piped").write_all(&request).ok();

    let mut output = Vec::new();
    let read =
        child.stdout.take().expect("it is piped").take(MESSAGE_BYTES_MAX).read_to_end(&mut output);
    let status = child.wait()?;
    read?;

    let output = String::from_utf8_lossy(&output);
    let reply = output.lines().find_map(|line| line.strip_prefix(REPLY_MARK));
    let reply: Result<T, String> = serde_json::from_str(reply.ok_or(NoReply(status))?)
        .context("the server's reply is not understood; use the same version of isopod on both")?;
    reply.map_err(|message| anyhow!(message))
}

/// Makes a call on this machine.
pub fn call_here<T: DeserializeOwned>(call: Call) -> Result<T> {
    Ok(serde_json::from_value(answer(call)?)?)
}

/// Runs [`PART`].
pub fn main(_: Vec<OsString>) -> i32 {
    let call = serde_json::from_reader(std::io::stdin().take(MESSAGE_BYTES_MAX))
        .context("the server does not understand the request; see `isopod site upgrade`");
    let reply = call.and_then(answer).map_err(|error| format!("{error:#}"));

    let reply = serde_json::to_string(&reply).expect("it is JSON or a text");
    i32::from(writeln!(std::io::stdout(), "\n{REPLY_MARK}{reply}").is_err())
}

fn answer(call: Call) -> Result<Value> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "a site's settings belong to root: use sudo, or name a server with --host ssh://USER@HOST"
    );
    Ok(match call {
        Call::Survey => to_value(operations::survey()?),
        Call::UsesIngress => to_value(operations::uses_ingress()?),
        Call::SetBackups { base, backups } => to_value(operations::set_backups(base, backups)?),
        Call::SetRemotes(list) => to_value(remotes::set(&list)?),
        Call::AddChannel(name, channel) => to_value(operations::add_channel(name, channel)?),
        Call::RemoveChannel(name) => to_value(operations::remove_channel(&name)?),
        Call::TestChannel(name) => to_value(operations::test_channel(&name)?),
        Call::Recover(access, arguments) => {
            to_value(recovery::recover(access, &arguments, Role::Production)?)
        }
        Call::Rehearse(access, arguments) => {
            to_value(recovery::recover(access, &arguments, Role::Rehearsal)?)
        }
        Call::TakeOver => to_value(rehearsal::end()?),
        Call::Upgrade(request) => to_value(upgrade::run(request)?),
        Call::TestRepository(access, need) => to_value(repository::test_here(access, need)?),
    }?)
}
