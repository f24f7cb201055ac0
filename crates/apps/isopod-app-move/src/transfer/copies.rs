//! The target's directories: it creates them, fills them from the source or a backup, or deletes them.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use isopod_base::files::{FileError, sync_directory};
use isopod_kube_client::Client;
use isopod_kube_types::Meta;
use isopod_kube_volumes::provisioned::{self, DATA};
use tokio::task::spawn_blocking;

use super::pipe::{self, Reader};
use super::record::{Transfer, Volume};
use super::{Error, Result};
use crate::mirror::{self, Pass, ensure_room, stream};
use crate::pair::exists;

/// The annotation of a volume whose class keeps it outside the usual directory.
const NODE_PATH: &str = "isopod.io/node-path";
/// The variables that the backup's timer gets, such as the credentials for S3.
const BACKUP_ENVIRONMENT: &str = "/etc/isopod/backup.env";
/// The file that marks a copy to which pods may have written. A restored snapshot can bring an
/// earlier phase of its transfer back, which must then neither overwrite nor delete it.
const GIVEN: &str = "given";

/// Creates an empty directory for each volume. One that is in the way is renamed.
///
/// `storage` is the provisioner's directory. `source` is a client of the source, unless that is lost.
pub(super) async fn prepare(
    storage: &Path,
    source: Option<&Client>,
    transfer: &mut Transfer,
) -> Result<()> {
    let Transfer { id, volumes, progress, target, .. } = transfer;
    for volume in volumes {
        let name = volume.object.name();
        if !name.starts_with("pvc-") || name.contains(['/', '.']) {
            return Err(Error::Refused(format!("{name:?} is no volume of the local provisioner")));
        }
        let parent = volume.object.annotation(NODE_PATH).map_or(storage, Path::new);
        let directory = parent.join(name);

        let aside = directory.with_extension(format!("before-{id}"));
        if exists(&directory)? && !exists(&aside)? {
            if let Some(source) = source
                && is_shared(source, &directory, id).await?
            {
                return Err(Error::Refused(format!("both nodes share {}", directory.display())));
            }
            std::fs::rename(&directory, &aside).map_err(FileError::at("rename", &directory))?;
        }
        if exists(&aside)? {
            progress
                .notes
                .insert(format!("An older copy on {target} is now in {}.", aside.display()));
        }

        create(&directory, volume.size_bytes).await?;
        volume.directory = Some(directory);
    }
    Ok(())
}

/// Reports whether both machines see the same directory, as on NFS. It would be the only copy.
pub(super) async fn is_shared(source: &Client, directory: &Path, id: &str) -> Result<bool> {
    let probe = directory.join(format!("probe-{id}"));
    std::fs::write(&probe, b"").map_err(FileError::at("create", &probe))?;
    let is_shared = pipe::exists(source, &probe).await;
    std::fs::remove_file(&probe).map_err(FileError::at("remove", &probe))?;
    is_shared
}

async fn create(directory: &Path, bytes: Option<u64>) -> Result<()> {
    let path = directory.to_owned();
    let created = spawn_blocking(move || provisioned::create(&path, bytes)).await?;
    Ok(created.map_err(FileError::at("create", directory))?)
}

/// Returns the directory that pods will mount. After a reboot its file system may need mounting.
async fn open(volume: &Volume) -> Result<PathBuf> {
    let directory = volume.directory.as_deref();
    let directory = directory.ok_or_else(|| Error::Refused("a volume has no directory".into()))?;
    if exists(&directory.join(GIVEN))? {
        let shown = directory.display();
        return Err(Error::Refused(format!("pods have used {shown}, so it is kept as it is")));
    }
    create(directory, volume.size_bytes).await?;
    Ok(directory.join(DATA))
}

/// Marks the copies that exist as given to their claims.
pub(super) fn mark_given(volumes: &[Volume]) -> Result<()> {
    for directory in volumes.iter().filter_map(|volume| volume.directory.as_deref()) {
        let mark = directory.join(GIVEN);
        if exists(directory)? && !exists(&mark)? {
            isopod_base::files::replace(&mark, b"", 0o600)?;
        }
    }
    Ok(())
}

/// Copies the volumes from the source. After a failure, the caller must change the session.
pub(super) async fn pull(
    source: &Client,
    session: &str,
    volumes: &[Volume],
    pass: Pass,
) -> Result<()> {
    for volume in volumes {
        let data = open(volume).await?;
        pull_directory(source, session, volume.source_path().as_ref(), &data, pass).await?;
    }
    Ok(())
}

pub(super) async fn pull_directory(
    source: &Client,
    session: &str,
    from: &Path,
    to: &Path,
    pass: Pass,
) -> Result<()> {
    let (source, session) = (source.clone(), session.to_owned());
    let (from, to) = (from.to_owned(), to.to_owned());
    let copy = move || {
        let make_pass = || stream::receive(&to, &mut Reader::new(&source, &session, &from, pass));
        mirror::copy(&from, pass, make_pass)
    };
    Ok(spawn_blocking(copy).await??)
}

/// Fills the volumes from their backups.
pub(super) async fn restore(volumes: &[Volume]) -> Result<()> {
    for volume in volumes {
        let Some(backup) = volume.backup.clone() else { continue };
        let data = open(volume).await?;
        let (path, bytes) = (volume.backup_path(), volume.backup_bytes);
        spawn_blocking(move || extract(&backup, &path, bytes, &data)).await??;
    }
    Ok(())
}

/// Restores a path of a backup as `data`, after deleting everything else in its parent.
pub(super) fn extract(backup: &str, path: &str, bytes: u64, data: &Path) -> Result<()> {
    let parent = data.parent().unwrap_or(data);
    for entry in std::fs::read_dir(parent).map_err(FileError::at("list", parent))? {
        let entry = entry.map_err(FileError::at("list", parent))?;
        if entry.file_name() != "lost+found" {
            let path = entry.path();
            std::fs::remove_dir_all(&path).map_err(FileError::at("remove", &path))?;
        }
    }

    // The store needs room on this disk too, and the quorum has no server to spare.
    ensure_room(parent, bytes).map_err(FileError::at("restore", data))?;

    // The command outlives a killed server, and must then not reach the directory that pods use.
    let staged = parent.join(format!("restore-{}", &isopod_base::id::full()[..12]));
    let mut command = backup_command();
    // A claim that a move has left behind is restored as what it is.
    command.args(["extract", "--old-copy", &format!("--backup={backup}"), "--", path]).arg(&staged);
    let output = command.output().map_err(FileError::at("restore", data))?;
    if !output.status.success() {
        let cause = String::from_utf8_lossy(&output.stderr);
        return Err(Error::Refused(format!("cannot restore {path}: {}", cause.trim())));
    }

    std::fs::rename(&staged, data).map_err(FileError::at("rename", &staged))?;
    Ok(sync_directory(parent)?)
}

/// Returns `isopod backup`, with the settings that its timer has.
pub fn backup_command() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").arg("backup").stdin(Stdio::null());

    // Most repositories need no variables, and the command fails by itself for one that does.
    let read = || {
        let bytes = std::fs::read(BACKUP_ENVIRONMENT)?;
        let text = isopod_base::text::decode_with_comments(&bytes)?;
        anyhow::Ok(isopod_environment_file::parse(text.as_bytes())?)
    };
    let entries = read().unwrap_or_else(|error| {
        if Path::new(BACKUP_ENVIRONMENT).exists() {
            tracing::warn!("cannot read {BACKUP_ENVIRONMENT}: {error}");
        }
        Vec::new()
    });
    for entry in entries {
        if let isopod_environment_file::Content::Assignment { name, value } = entry.content {
            command.env(name, value);
        }
    }
    command
}

/// Deletes the directories that [`prepare`] has created, unless pods may have used them.
pub(super) async fn discard(volumes: &[Volume]) -> Result<()> {
    for directory in volumes.iter().filter_map(|volume| volume.directory.as_deref()) {
        let may_be_given = exists(&directory.join(GIVEN)).unwrap_or_else(|error| {
            tracing::warn!("a copy is left in place: {}", isopod_base::chain(&error));
            true
        });
        if may_be_given {
            continue;
        }
        let path = directory.to_owned();
        spawn_blocking(move || provisioned::remove(&path))
            .await?
            .map_err(FileError::at("remove", directory))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_copy_whose_mark_cannot_be_read_is_kept() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("pvc-1");
        std::fs::create_dir(&directory).unwrap();
        // A link to itself cannot be read, even by root.
        std::os::unix::fs::symlink(GIVEN, directory.join(GIVEN)).unwrap();
        let volume = Volume {
            object: Default::default(),
            size_bytes: None,
            backup: None,
            backup_bytes: 0,
            directory: Some(directory.clone()),
        };

        discard(std::slice::from_ref(&volume)).await.unwrap();
        assert!(directory.exists());
        assert!(open(&volume).await.is_err());
    }
}
