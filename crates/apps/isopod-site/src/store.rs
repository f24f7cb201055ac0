//! Reads and changes the record. A single server keeps it in a file. In a cluster it is a Secret,
//! and the file is each server's copy, which is backed up and is used while the API is down.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Stored};
use crate::record::Record;
use crate::{CONFIG_DIRECTORY, RUN_DIRECTORY, backup_files, document};

const SECRET: &str = "isopod-site";

fn path() -> PathBuf {
    Path::new(CONFIG_DIRECTORY).join("site.json")
}

/// Returns whether the site has a record.
pub(crate) fn exists() -> Result<bool> {
    if path().try_exists()? {
        return Ok(true);
    }
    let Some(cluster) = Cluster::of_this_machine()? else { return Ok(false) };
    Ok(cluster.read::<Record>(SECRET)?.is_some())
}

/// Returns the record in this machine's file.
pub(crate) fn local() -> Result<Option<Record>> {
    document::read(&path())
}

/// Returns the record. While a cluster has none, this machine's file stands in for it.
pub(crate) fn read(cluster: Option<&Cluster>) -> Result<Stored<Record>> {
    match cluster.map(|cluster| cluster.read(SECRET)).transpose()?.flatten() {
        Some(stored) => Ok(stored),
        None => Ok(Stored { content: local()?.unwrap_or_default(), revision: None }),
    }
}

/// Changes the record, and brings this machine's files into line with it.
pub(crate) fn update(
    cluster: Option<&Cluster>,
    change: impl FnOnce(&mut Record) -> Result<()>,
) -> Result<Record> {
    let _lock = lock("record")?;
    let mut stored = read(cluster)?;
    let before = stored.content.clone();
    change(&mut stored.content)?;
    if stored.content.id.is_empty() {
        stored.content.id = isopod_base::id::full();
    }

    let is_secret_current = stored.revision.is_some() && stored.content == before;
    if !is_secret_current && let Some(cluster) = cluster {
        cluster.write(SECRET, &mut stored)?;
    }

    write_local(&stored.content)?;

    // Only a change of the backups on this machine overwrites a hand-written file that disagrees.
    // Otherwise the agent reports the disagreement, and starts no backup while it lasts.
    let directory = Path::new(CONFIG_DIRECTORY);
    let is_requested = stored.content.backups != before.backups;
    if let Some(backups) = &stored.content.backups
        && (is_requested || backup_files::check_agreement(directory, backups).is_ok())
    {
        backup_files::apply(directory, backups)?;
    }
    Ok(stored.content)
}

/// Replaces this machine's file. If that holds the record of another site, it is saved first.
fn write_local(record: &Record) -> Result<()> {
    // A copy that cannot be read is repaired from the cluster's.
    if let Ok(Some(former)) = local()
        && former.id != record.id
    {
        let aside = path().with_added_extension("before-cluster");
        document::write(&aside, &former)?;
        tracing::warn!(
            "the cluster's settings replace this server's, which are now in {}",
            aside.display()
        );
    }
    document::write(&path(), record)
}

/// Waits for one of this machine's locks, which lasts as long as the file is open.
pub(crate) fn lock(name: &str) -> Result<File> {
    let file = lock_file(name)?;
    file.lock().with_context(|| format!("cannot lock the site's {name}"))?;
    Ok(file)
}

/// Opens the file of a lock, without locking it.
pub(crate) fn lock_file(name: &str) -> Result<File> {
    let path = Path::new(RUN_DIRECTORY).join(format!("{name}.lock"));
    let mut options = File::options();
    options.append(true).create(true).mode(0o600);

    let opened = std::fs::create_dir_all(RUN_DIRECTORY).and_then(|()| options.open(&path));
    opened.with_context(|| format!("cannot open {}", path.display()))
}
