//! The commands of `isopod cluster` that operate a whole cluster.

mod add;
pub(crate) mod certificate;
mod places;
pub(crate) mod proxy;
mod restore;
pub(crate) mod s3_flags;
pub(crate) mod secrets_encrypt;
pub(crate) mod service;
mod simulate;
mod snapshot;
mod status;
mod stop;
mod transfer;
mod upgrade;
pub(crate) mod volumes;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use anyhow::{Result, bail};
use isopod_command::output::{sanitize, stdout};
use isopod_command::{Flag, Group, Parsed, text};
use isopod_daemon::log;
use isopod_kube_client::{Client, Config};
use isopod_kube_operations::status::Members;

use crate::Action;

pub(crate) static COMMANDS: &[&Action] = &[
    &add::COMMAND,
    &certificate::ROTATE_CA,
    &certificate::STATUS,
    &proxy::AUTHORITY,
    &proxy::CERTIFICATE,
    &proxy::LIST,
    &proxy::LOGS,
    &proxy::MAINTENANCE,
    &proxy::RENEW,
    &restore::RECOVER,
    &restore::RESTORE,
    &secrets_encrypt::ROTATE_KEYS,
    &secrets_encrypt::STATUS,
    &simulate::COMMAND,
    &snapshot::DELETE,
    &snapshot::LIST,
    &snapshot::PRUNE,
    &snapshot::SAVE,
    &status::REMOVE,
    &status::STATUS,
    &stop::COMMAND,
    &transfer::DRAIN,
    &transfer::REPLACE,
    &upgrade::COMMAND,
    &volumes::LIST,
    &volumes::PROMOTE,
];

pub(crate) const SNAPSHOT_GROUP: Group =
    Group { name: "snapshot", summary: "Save, list, prune and delete snapshots of the cluster" };

const CONNECTION_FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig to use"),
    text(
        "kubeconfig",
        ' ',
        "Path of the kubeconfig (default: $KUBECONFIG, ~/.kube/config, or the local server's)",
    ),
];

const OUTPUT_FLAGS: &[Flag] = &[text("output", 'o', "Output format: text or json").default("text")];

/// Runs the internal command that supervises the trial of a new binary during an upgrade.
pub fn upgrade_trial_main(arguments: Vec<OsString>) -> i32 {
    log::to_stderr(log::LevelFilter::INFO, true);
    let trial = isopod_kube_operations::upgrade::run_trial(arguments.get(1..).unwrap_or_default());
    block_on(async { Ok(trial.await?) }).map_or_else(|error| crate::report(&error, 1), |()| 0)
}

fn connect(flags: &Parsed) -> Result<Client> {
    Ok(Client::new(&config(flags)?, "isopod-cluster")?)
}

fn config(flags: &Parsed) -> Result<Config> {
    Ok(Config::load(flags.get("kubeconfig").map(Path::new), flags.get("context"))?)
}

async fn members(client: &Client) -> Result<Members> {
    match Members::fetch(client).await {
        Err(error) if error.is_not_found() => {
            bail!("{} is not an isopod server, or its version is too old", client.server())
        }
        members => Ok(members?),
    }
}

/// Prints a line, which may hold text from other machines.
fn say(line: &str) -> Result<()> {
    Ok(writeln!(stdout(), "{}", sanitize(line))?)
}

fn block_on<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
