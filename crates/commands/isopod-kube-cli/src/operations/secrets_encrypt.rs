//! `isopod cluster secrets-encrypt status` and `rotate-keys`, which are named as in k3s.

use std::io::Write;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::output::{align, print_json, sanitize, stdout, wants_json};
use isopod_command::{Group, Parsed};
use isopod_kube_client::Client;
use isopod_kube_operations::rotation::secrets::{KeyStatus, Progress, ROUTE};
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_storage::KeyStage;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, connect, say};
use crate::Action;

pub(crate) const GROUP: Group =
    Group { name: "secrets-encrypt", summary: "Show and rotate the key that encrypts Secrets" };

pub(super) static STATUS: Action = Action {
    names: &["secrets-encrypt status"],
    summary: "Show the stage of the rotation, and each server's keys",
    flags: &[CONNECTION_FLAGS, OUTPUT_FLAGS],
    run: |(), flags| block_on(status(&flags)),
    ..Action::DEFAULT
};

pub(super) static ROTATE_KEYS: Action = Action {
    names: &["secrets-encrypt rotate-keys"],
    summary: "Encrypt all Secrets with a new key, and delete the old one",
    details: "It saves a snapshot first. No server restarts, but all must be up. After an interruption, run it again. Earlier snapshots hold the earlier key, and stay restorable.",
    flags: &[CONNECTION_FLAGS],
    run: |(), flags| block_on(rotate(&flags)),
    ..Action::DEFAULT
};

async fn status(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let status: KeyStatus = send(&connect(flags)?, Method::GET, "").await?;
    if is_json {
        return Ok(print_json(&status)?);
    }

    let stage = serde_json::to_value(status.stage)?;
    say("Encryption Status: Enabled")?;
    say(&format!("Current Rotation Stage: {}", stage.as_str().unwrap_or("start")))?;
    say(&format!("Active Key: {} (AES-256-GCM)", status.active_key))?;
    let mut table = String::from("\nSERVER\tKEYS\n");
    for server in &status.servers {
        let keys = if server.keys.is_empty() { "unknown".into() } else { server.keys.join(", ") };
        table += &format!("{}\t{}\n", sanitize(&server.name), sanitize(&keys));
    }
    stdout().write_all(align(&table).as_bytes())?;
    for problem in status.servers.iter().filter_map(|server| server.problem.as_ref()) {
        say(&format!("Problem: {problem}"))?;
    }
    Ok(())
}

async fn rotate(flags: &Parsed) -> Result<()> {
    let client = connect(flags)?;
    save_before_rotation(&client).await.context("cannot rotate the key")?;
    let first = send(&client, Method::POST, "/begin").await;
    let mut progress: Progress = first.context("cannot rotate the key")?;
    say(&format!("Every server has the new key, {}.", progress.active_key))?;

    let mut reencrypted = progress.reencrypted;
    while progress.stage != KeyStage::ReencryptFinished {
        let step = send(&client, Method::POST, "/continue").await;
        progress = step.context("the rotation has paused, and goes on when you run this again")?;
        reencrypted += progress.reencrypted;
    }
    say(&format!("Encrypted {reencrypted} Secrets again, and deleted the old key."))
}

/// Saves the key that is about to be deleted. Backups of an external datastore need it.
async fn save_before_rotation(client: &Client) -> Result<()> {
    let status: KeyStatus = send(client, Method::GET, "").await?;
    if let Some(problem) = status.servers.into_iter().find_map(|server| server.problem) {
        bail!(problem);
    }
    if status.stage.is_some_and(|stage| stage != KeyStage::ReencryptFinished) {
        return Ok(());
    }

    let saved = super::snapshot::save(client, "before-rotation").await?;
    say(&format!("Saved the snapshot {}, which holds the old key.", saved.name))
}

async fn send<T: DeserializeOwned>(client: &Client, method: Method, path: &str) -> Result<T> {
    match client.send(method, &format!("{PREFIX}{ROUTE}{path}"), &Value::Null).await {
        Err(error) if error.is_not_found() => {
            bail!("{} is not an isopod server, or its version is too old", client.server())
        }
        answer => Ok(serde_json::from_value(answer?)?),
    }
}
