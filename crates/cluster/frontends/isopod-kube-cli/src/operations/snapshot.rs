//! `isopod cluster snapshot save`, `list` and `delete`, which work through a running server.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use http::Method;
use isopod_base::units::human_size;
use isopod_command::output::{align, print_json, sanitize, stdout};
use isopod_command::{Operands, Parsed, text};
use isopod_kube_client::Client;
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_operations::snapshot::{self, Summary, check_name};
use serde_json::Value;

use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, connect, say, wants_json};
use crate::Action;

pub(super) static SAVE: Action = Action {
    names: &["snapshot save"],
    usage: "[OPTIONS]",
    summary: "Save a snapshot of the cluster on a server",
    details: "A snapshot holds every object, the CA and the cluster's keys, but no volumes. It is encrypted with the token in DATA-DIR/server/token: keep a copy of that token apart from the snapshots.",
    examples: &[
        ("snapshot save", "Save one on the server"),
        ("snapshot save --file backup.snapshot", "Also copy it to this machine"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        OUTPUT_FLAGS,
        &[
            text("file", 'f', "New file on this machine to copy the snapshot to"),
            text("name", ' ', "Start of the snapshot's name").default("on-demand"),
        ],
    ],
    operands: Operands::None,
    run: |(), flags| block_on(run_save(&flags)),
    ..Action::DEFAULT
};

pub(super) static LIST: Action = Action {
    names: &["snapshot list", "snapshot ls"],
    usage: "[OPTIONS]",
    summary: "List the snapshots of the server that answers",
    examples: &[
        ("snapshot list", "Ask the server"),
        ("snapshot list --dir /var/lib/isopod/cluster/server/snapshots", "Read a directory"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        OUTPUT_FLAGS,
        &[text("dir", ' ', "Directory to list, without a server")],
    ],
    operands: Operands::None,
    run: |(), flags| block_on(run_list(&flags)),
    ..Action::DEFAULT
};

pub(super) static DELETE: Action = Action {
    names: &["snapshot delete", "snapshot rm"],
    usage: "[OPTIONS] NAME...",
    summary: "Delete snapshots of the server that answers",
    examples: &[("snapshot delete on-demand-alpha-1790000000", "Delete one")],
    flags: &[CONNECTION_FLAGS],
    operands: Operands::AtLeast(1),
    run: |(), flags| block_on(run_delete(&flags)),
    ..Action::DEFAULT
};

/// Saves a snapshot on the server that answers.
pub(super) async fn save(client: &Client, prefix: &str) -> Result<Summary> {
    check_name(prefix)?;
    let saved =
        client.send(Method::POST, &format!("{PREFIX}snapshots/{prefix}"), &Value::Null).await;
    Ok(serde_json::from_value(saved.context("cannot save a snapshot")?)?)
}

async fn run_save(flags: &Parsed) -> Result<()> {
    let (is_json, client, file) =
        (wants_json(flags)?, connect(flags)?, flags.get("file").map(Path::new));
    if let Some(file) = file {
        ensure!(!file.exists(), "{} exists; choose another --file", file.display());
    }
    let saved = save(&client, flags.get("name").unwrap_or("on-demand")).await?;
    if let Some(file) = file {
        let copied = download(&client, &saved, file).await;
        copied.with_context(|| format!("cannot copy {} to {}", saved.name, file.display()))?;
    }
    if is_json {
        return Ok(print_json(&saved)?);
    }
    say(&format!(
        "Saved {} objects on {}, in {}",
        saved.objects,
        saved.server,
        saved.path.display()
    ))?;
    file.map(|file| say(&format!("Copied it to {}", file.display()))).transpose()?;
    say("A restore on another machine needs the token in this server's DATA-DIR/server/token.")
}

async fn download(client: &Client, saved: &Summary, path: &Path) -> Result<()> {
    let mut file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let copy = async {
        let mut offset = 0;
        while offset < saved.size_bytes {
            let route = format!("{PREFIX}snapshots/{}/{offset}", saved.name);
            let response =
                client.request(Method::POST, &route, Default::default(), Default::default());
            let part = response.await?.into_body().bytes().await?;
            ensure!(!part.is_empty(), "the server's file ends early");
            file.write_all(&part)?;
            offset += part.len() as u64;
        }
        Ok(file.sync_all()?)
    };
    copy.await.inspect_err(|_| drop(std::fs::remove_file(path)))
}

async fn run_list(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let all: Vec<Summary> = match flags.get("dir").map(Path::new) {
        Some(directory) => {
            ensure!(directory.is_dir(), "{} is not a directory", directory.display());
            snapshot::list(directory)?
        }
        None => {
            let route = format!("{PREFIX}snapshots");
            serde_json::from_value(connect(flags)?.send(Method::GET, &route, &Value::Null).await?)?
        }
    };
    if is_json {
        return Ok(print_json(&all)?);
    }
    let mut text = String::from("NAME\tCREATED\tOBJECTS\tSIZE\tSERVER\n");
    for Summary { name, created, objects, size_bytes, server, .. } in &all {
        let [name, created, server] = [name, created, server].map(|cell| sanitize(cell));
        text += &format!("{name}\t{created}\t{objects}\t{}\t{server}\n", human_size(*size_bytes));
    }
    Ok(stdout().write_all(align(&text).as_bytes())?)
}

async fn run_delete(flags: &Parsed) -> Result<()> {
    let client = connect(flags)?;
    for name in &flags.operands {
        check_name(name)?;
        client.send(Method::DELETE, &format!("{PREFIX}snapshots/{name}"), &Value::Null).await?;
        say(&format!("Deleted {name}"))?;
    }
    Ok(())
}
