//! `isopod cluster snapshot save`, `list`, `prune` and `delete`.

use std::collections::BTreeSet;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use http::Method;
use isopod_base::units::human_size;
use isopod_command::output::{align, print_json, sanitize, stdout, wants_json};
use isopod_command::{Operands, Parsed, text, typed};
use isopod_kube_client::Client;
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_operations::snapshot::{self, Summary, check_name, s3};
use serde::Serialize;
use serde_json::Value;

use super::places::{self, NO_S3, Place};
use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, connect, s3_flags, say};
use crate::Action;

const DEFAULT_NAME: &str = "on-demand";
const DEFAULT_RETENTION: i64 = 5;

pub(super) static SAVE: Action = Action {
    names: &["snapshot save"],
    summary: "Save a snapshot of the cluster on a server",
    details: "A snapshot holds every object, the CA and the cluster's keys, but no volumes. It is encrypted with the token in DATA-DIR/server/token: keep a copy of that token apart from the snapshots. A server with --etcd-s3 also uploads it.",
    examples: &[
        ("snapshot save", "Save one on the server"),
        ("snapshot save --file backup.snapshot", "Also copy it to this machine"),
        ("snapshot save --etcd-s3-bucket backups", "Also upload it from this machine"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        OUTPUT_FLAGS,
        s3_flags::BUCKET,
        &[
            s3_flags::SECRET,
            text("file", 'f', "New file on this machine to copy the snapshot to"),
            text("name", ' ', "Start of the snapshot's name").default(DEFAULT_NAME),
        ],
    ],
    run: |(), flags| block_on(run_save(&flags)),
    ..Action::DEFAULT
};

pub(super) static LIST: Action = Action {
    names: &["snapshot list", "snapshot ls"],
    summary: "List the snapshots of the server that answers, and those in S3",
    examples: &[
        ("snapshot list", "Ask the server"),
        ("snapshot list --dir /var/lib/isopod/cluster/server/snapshots", "Read a directory"),
        ("snapshot list --etcd-s3-bucket backups", "Read a bucket, without a server"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        OUTPUT_FLAGS,
        s3_flags::BUCKET,
        &[s3_flags::SECRET, text("dir", ' ', "Directory to list, without a server")],
    ],
    run: |(), flags| block_on(run_list(&flags)),
    ..Action::DEFAULT
};

pub(super) static DELETE: Action = Action {
    names: &["snapshot delete", "snapshot rm"],
    usage: "[OPTIONS] NAME...",
    summary: "Delete snapshots of the server that answers, and in S3",
    examples: &[("snapshot delete on-demand-alpha-1790000000", "Delete one")],
    flags: &[CONNECTION_FLAGS, s3_flags::BUCKET, &[s3_flags::SECRET]],
    operands: Operands::AtLeast(1),
    run: |(), flags| block_on(run_delete(&flags)),
    ..Action::DEFAULT
};

pub(super) static PRUNE: Action = Action {
    names: &["snapshot prune"],
    summary: "Delete all but the newest snapshots that have a name",
    details: "It counts each server's snapshots apart, on the disk of the server that answers and in S3.",
    examples: &[("snapshot prune --snapshot-retention 2", "Keep two that were saved on demand")],
    flags: &[
        CONNECTION_FLAGS,
        s3_flags::BUCKET,
        &[
            s3_flags::SECRET,
            s3_flags::RETENTION,
            text("name", ' ', "Start of the snapshots' names").default(DEFAULT_NAME),
            typed("snapshot-retention", ' ', "uint", "Snapshots to keep; 0 keeps all").default("5"),
        ],
    ],
    run: |(), flags| block_on(run_prune(&flags)),
    ..Action::DEFAULT
};

/// The output of `snapshot save -o json`.
#[derive(Serialize)]
struct Saved {
    #[serde(flatten)]
    snapshot: Summary,
    /// The copy's location.
    #[serde(skip_serializing_if = "Option::is_none")]
    s3: Option<PathBuf>,
}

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
    let bucket = Place::bucket(flags).await?;
    let saved = save(&client, flags.get("name").unwrap_or(DEFAULT_NAME)).await?;
    if let Some(file) = file {
        let copied = download(&client, &saved, file).await;
        copied.with_context(|| format!("cannot copy {} to {}", saved.name, file.display()))?;
    }
    let uploaded = upload(&client, &saved, bucket).await;
    let s3 = uploaded.with_context(|| format!("{} is on the server, but not in S3", saved.name))?;
    if is_json {
        return Ok(print_json(&Saved { snapshot: saved, s3 })?);
    }
    say(&format!(
        "Saved {} objects on {}, in {}",
        saved.objects,
        saved.server,
        saved.path.display()
    ))?;
    file.map(|file| say(&format!("Copied it to {}", file.display()))).transpose()?;
    s3.map(|path| say(&format!("Uploaded it to {}", path.display()))).transpose()?;
    say("A restore on another machine needs the token in this server's DATA-DIR/server/token.")
}

/// Copies a snapshot to a bucket, and returns its location there, unless there is no bucket.
async fn upload(
    client: &Client,
    saved: &Summary,
    bucket: Option<Place>,
) -> Result<Option<PathBuf>> {
    let copy = match bucket {
        None | Some(Place::Disk(_)) => None,
        Some(Place::ServerBucket { is_required, .. }) => {
            let route = format!("{}/{}", s3::ROUTE, saved.name);
            let copy = places::send(client, Method::POST, &route).await?;
            ensure!(copy.is_some() || !is_required, NO_S3);
            copy
        }
        Some(Place::Bucket(settings)) => {
            let mut file = Vec::new();
            read(client, saved, &mut file).await?;
            Some(settings.upload_bytes(saved, file).await?)
        }
    };
    Ok(copy.map(|copy: Summary| copy.path))
}

async fn read(client: &Client, saved: &Summary, out: &mut impl Write) -> Result<()> {
    let mut offset = 0;
    while offset < saved.size_bytes {
        let route = format!("{PREFIX}snapshots/{}/{offset}", saved.name);
        let response = client.request(Method::POST, &route, Default::default(), Default::default());
        let part = response.await?.into_body().bytes().await?;
        ensure!(!part.is_empty(), "the server's file ends early");
        out.write_all(&part)?;
        offset += part.len() as u64;
    }
    Ok(())
}

async fn download(client: &Client, saved: &Summary, path: &Path) -> Result<()> {
    let mut file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let copy = async {
        read(client, saved, &mut file).await?;
        Ok(file.sync_all()?)
    };
    copy.await.inspect_err(|_| drop(std::fs::remove_file(path)))
}

async fn run_list(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    if let Some(directory) = flags.get("dir").map(Path::new) {
        let uses_s3 =
            s3_flags::of_command(flags)?.is_some() || s3_flags::switch(flags) == Some(true);
        ensure!(!uses_s3, "--dir excludes the flags for S3");
        ensure!(directory.is_dir(), "{} is not a directory", directory.display());
        return print(&snapshot::list(directory)?, is_json);
    }

    let mut all = Vec::new();
    for place in Place::select(flags).await? {
        match place.list().await {
            Ok(snapshots) => all.extend(snapshots),
            Err(error) if all.is_empty() => return Err(error),
            // Those on the disk matter most when S3 is down.
            Err(error) => return print(&all, is_json).and(Err(error)),
        }
    }
    print(&all, is_json)
}

fn print(all: &[Summary], is_json: bool) -> Result<()> {
    if is_json {
        return Ok(print_json(&all)?);
    }
    let mut text = String::from("NAME\tCREATED\tOBJECTS\tSIZE\tSERVER\tLOCATION\n");
    for Summary { name, created, objects, size_bytes, server, path } in all {
        let location = path.parent().unwrap_or(path).display().to_string();
        let [name, created, server, location] =
            [name, created, server, &location].map(|cell| sanitize(cell));
        let size = human_size(*size_bytes);
        text += &format!("{name}\t{created}\t{objects}\t{size}\t{server}\t{location}\n");
    }
    Ok(stdout().write_all(align(&text).as_bytes())?)
}

async fn run_delete(flags: &Parsed) -> Result<()> {
    let places = Place::select(flags).await?;
    for name in &flags.operands {
        check_name(name)?;
        let mut was_found = false;
        for place in &places {
            was_found |= place.delete(name).await?;
        }
        ensure!(was_found, "there is no snapshot {name}");
        say(&format!("Deleted {name}"))?;
    }
    Ok(())
}

async fn run_prune(flags: &Parsed) -> Result<()> {
    let prefix = flags.get("name").unwrap_or(DEFAULT_NAME);
    check_name(prefix)?;
    let on_disk = flags.int("snapshot-retention").unwrap_or(DEFAULT_RETENTION) as usize;
    let in_s3 = s3_flags::retention(flags)?.unwrap_or(on_disk);

    for place in Place::select(flags).await? {
        let retention = if matches!(place, Place::Disk(_)) { on_disk } else { in_s3 };
        let all = place.list().await?;
        let servers = BTreeSet::from_iter(all.iter().map(|snapshot| &snapshot.server));
        for old in servers.iter().flat_map(|it| snapshot::surplus(&all, prefix, it, retention)) {
            place.delete(&old.name).await?;
            say(&format!("Deleted {}", old.path.display()))?;
        }
    }
    Ok(())
}
