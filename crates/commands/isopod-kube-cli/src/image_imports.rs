//! k3s's `agent/images` folder: its archives are loaded, and the images in its lists are pulled.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_client::{JsonLines, Payload};
use isopod_command::Parsed;
use serde::Deserialize;
use tokio::time::sleep;

use crate::agent;

const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// The wait before a file that failed is tried again unchanged.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);
const ARCHIVE_SUFFIXES: [&str; 9] =
    [".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz", ".tar.zst", ".tzst", ".tar.xz", ".txz"];

/// A state of a file.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Version {
    path: PathBuf,
    size_bytes: u64,
    modified: SystemTime,
}

/// A line of the engine's answer to a load.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Progress {
    stream: String,
    error: String,
}

/// Imports each file at the start, and whenever it changes.
pub(crate) async fn maintain(flags: &Parsed, data: &Path) -> Infallible {
    let directory = data.join("agent/images");
    // The time of the failure, for each version that has been tried.
    let mut tried: HashMap<Version, Option<Instant>> = HashMap::new();
    let mut previous = scan(&directory);
    loop {
        let present = scan(&directory);
        tried.retain(|version, failed_at| {
            present.contains(version) && failed_at.is_none_or(|it| it.elapsed() < RETRY_INTERVAL)
        });

        // A file that differs from the last scan may still be being copied.
        let mut due =
            Vec::from_iter(present.intersection(&previous).filter(|it| !tried.contains_key(*it)));
        due.sort_by(|a, b| a.path.cmp(&b.path));
        for version in due {
            let outcome = import(flags, &version.path).await;
            if let Err(error) = &outcome {
                tracing::error!("cannot import {}: {error:#}", version.path.display());
            }
            tried.insert(version.clone(), outcome.is_err().then(Instant::now));
        }

        previous = present;
        sleep(SCAN_INTERVAL).await;
    }
}

/// Lists the files. Hidden ones are k3s's cache, or the unfinished copies of rsync.
fn scan(directory: &Path) -> HashSet<Version> {
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries.flatten(),
        Err(error) => {
            if error.kind() != ErrorKind::NotFound {
                tracing::warn!(%error, "cannot look for images in {}", directory.display());
            }
            return HashSet::new();
        }
    };
    let visible = entries.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let version = |path: PathBuf| {
        let metadata = std::fs::metadata(&path).ok().filter(|it| it.is_file())?;
        Some(Version { size_bytes: metadata.len(), modified: metadata.modified().ok()?, path })
    };
    visible.filter_map(|entry| version(entry.path())).collect()
}

async fn import(flags: &Parsed, path: &Path) -> Result<()> {
    let name = path.to_string_lossy();
    if name.ends_with(".txt") {
        return pull_listed(flags, path).await;
    }
    if !ARCHIVE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
        tracing::warn!(
            "ignoring {name}: expected .tar, .tar.gz, .tar.bz2, .tar.xz, .tar.zst or .txt"
        );
        return Ok(());
    }
    if flags.given("container-runtime-endpoint") {
        tracing::warn!("ignoring {name}: load it with the tool of --container-runtime-endpoint");
        return Ok(());
    }
    load(path).await
}

async fn pull_listed(flags: &Parsed, list: &Path) -> Result<()> {
    let options = agent::options(flags)?;
    let text = isopod_base::text::read(list)?;
    let names =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));

    let mut failures = Vec::new();
    for name in names {
        match isopod_kube_agent::pull_unless_present(&options, name).await {
            Ok(()) => tracing::info!(image = name, "the listed image is on the node"),
            Err(status) => failures.push(format!("{name}: {}", status.message())),
        }
    }
    if !failures.is_empty() {
        bail!("{}", failures.join("; "));
    }
    Ok(())
}

async fn load(archive: &Path) -> Result<()> {
    // The node starts the engine.
    let engine = isopod_client::Client::new(agent::engine_endpoint()?, false, None);
    while engine.call(Method::GET, "/_ping", Payload::Empty).await.is_err() {
        sleep(SCAN_INTERVAL / 10).await;
    }

    let body = Payload::read_from(File::open(archive)?);
    let response = engine.stream(Method::POST, "/images/load?quiet=1", &[], body).await?;
    let mut lines = JsonLines::new(response.into_body());
    while let Some(line) = lines.next().await? {
        let progress: Progress = serde_json::from_str(line.get()).context("the engine's answer")?;
        if !progress.error.is_empty() {
            bail!("{}", progress.error);
        }
        if !progress.stream.trim().is_empty() {
            tracing::info!(archive = %archive.display(), "{}", progress.stream.trim());
        }
    }
    Ok(())
}
