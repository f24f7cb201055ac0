//! The `local` backend. It takes the same `fcntl` lock on the state file as OpenTofu.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::settings::Settings;
use crate::{BackendError, DEFAULT_WORKSPACE, LockInfo, Storage};

/// Closing any descriptor of a file drops its `fcntl` locks, so the locked one serves all reads.
struct Local {
    path: PathBuf,
    workspace_directory: PathBuf,
    locked: Mutex<Option<(PathBuf, File)>>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let path = settings.text("path", &[]).unwrap_or_else(|| "terraform.tfstate".into()).into();
    let workspace_directory =
        settings.text("workspace_dir", &[]).unwrap_or_else(|| "terraform.tfstate.d".into()).into();
    settings.done();
    Ok(Box::new(Local { path, workspace_directory, locked: Mutex::default() }))
}

/// Returns the path of a hidden file beside `path`.
pub(crate) fn beside(path: &Path, suffix: &str) -> PathBuf {
    path.with_file_name(format!(
        ".{}.{suffix}",
        path.file_name().unwrap_or_default().to_string_lossy()
    ))
}

pub(crate) fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Writes the backup of a state. It may be a link, a device such as `/dev/null`, or a mount point.
pub(crate) fn write_backup(path: &Path, bytes: &[u8]) -> Result<(), BackendError> {
    let replaceable = fs::symlink_metadata(path).map_or(true, |metadata| metadata.is_file());
    if replaceable {
        match isopod_base::files::replace_volatile(path, bytes, 0o600) {
            Err(error) if error.source.kind() == ErrorKind::ResourceBusy => {}
            outcome => return Ok(outcome?),
        }
    }
    let opened = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    let written = opened.and_then(|mut file| file.write_all(bytes));
    written.map_err(|error| BackendError::file(path, error))
}

fn overwrite(file: &File, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}

impl Local {
    fn configured_file(&self, workspace: &str) -> PathBuf {
        if workspace == DEFAULT_WORKSPACE {
            self.path.clone()
        } else {
            self.workspace_directory.join(workspace).join("terraform.tfstate")
        }
    }

    /// Follows a symbolic link, even a dangling one, which replacing the file would cut.
    fn file(&self, workspace: &str) -> PathBuf {
        let path = self.configured_file(workspace);
        match fs::read_link(&path) {
            Ok(target) => path.canonicalize().unwrap_or_else(|_| directory_of(&path).join(target)),
            Err(_) => path,
        }
    }

    fn locked(&self) -> MutexGuard<'_, Option<(PathBuf, File)>> {
        isopod_base::lock(&self.locked)
    }
}

impl Storage for Local {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let (path, mut bytes) = (self.file(workspace), Vec::new());
        let read = match self.locked().as_mut().filter(|(locked, _)| *locked == path) {
            Some((_, file)) => file.rewind().and_then(|()| file.read_to_end(&mut bytes)),
            None => File::open(&path).and_then(|mut file| file.read_to_end(&mut bytes)),
        };
        match read {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(BackendError::file(&path, error))
            }
            _ => Ok(Some(bytes).filter(|bytes| !bytes.is_empty())),
        }
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let path = self.file(workspace);
        fs::create_dir_all(directory_of(&path))?;
        let mut new =
            tempfile::Builder::new().prefix(".tfstate-").tempfile_in(directory_of(&path))?;
        if let Ok(old) = fs::metadata(&path) {
            new.as_file().set_permissions(old.permissions())?;
            // Only root may give a file away, and only root would otherwise lock its owner out.
            std::os::unix::fs::fchown(new.as_file(), Some(old.uid()), Some(old.gid())).ok();
        }
        new.write_all(bytes)?;
        new.as_file().sync_all()?;
        // The new file is locked before it takes the name, so the name is never without a lock.
        fcntl_lock(new.as_file(), FlockOperation::NonBlockingLockExclusive).ok();

        let mut locked = self.locked();
        let held = locked.as_mut().filter(|(locked, _)| *locked == path).map(|(_, file)| file);
        match (new.persist(&path), held) {
            (Ok(file), Some(held)) => *held = file,
            (Ok(_), None) => {}
            // A file that is a mount point cannot be replaced. Should the writing be cut short, the
            // synced temporary file still has the whole state.
            (Err(busy), held) if busy.error.kind() == ErrorKind::ResourceBusy => match held {
                Some(file) => overwrite(file, bytes)?,
                None => overwrite(&File::options().write(true).open(&path)?, bytes)?,
            },
            (Err(error), _) => return Err(BackendError::file(&path, error.error)),
        }
        Ok(File::open(directory_of(&path))?.sync_all()?)
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        Ok(fs::remove_dir_all(self.workspace_directory.join(workspace))?)
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let entries = fs::read_dir(&self.workspace_directory).into_iter().flatten().flatten();
        Ok(entries
            .filter(|entry| entry.path().is_dir())
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let path = self.file(workspace);
        fs::create_dir_all(directory_of(&path))?;
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)?;
        let taken = match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::AGAIN | Errno::ACCESS) => false,
            // The holder may have replaced the file since it was opened.
            other => {
                other?;
                fs::metadata(&path).ok().map(|named| named.ino()) == Some(file.metadata()?.ino())
            }
        };
        if !taken {
            return Ok(Some(LockInfo::parse(
                &fs::read(beside(&path, "lock.info")).unwrap_or_default(),
            )));
        }
        fs::write(
            beside(&path, "lock.info"),
            LockInfo { path: path.display().to_string(), ..info.clone() }.to_json(),
        )?;
        *self.locked() = Some((path, file));
        Ok(None)
    }

    fn unlock(&self, _: &str, _: &LockInfo) -> Result<(), BackendError> {
        let (path, file) = self.locked().take().ok_or(BackendError::Lock(
            "a local state cannot be unlocked by another process; the lock ends with the process \
             that holds it",
        ))?;
        // Closing `file` releases the lock. The removals only tidy up.
        fs::remove_file(beside(&path, "lock.info")).ok();
        if file.metadata()?.len() == 0 {
            fs::remove_file(&path).ok();
        }
        Ok(())
    }

    fn local_path(&self, workspace: &str) -> Option<PathBuf> {
        Some(self.file(workspace))
    }

    fn location(&self, workspace: &str) -> Option<String> {
        // The path is relative where it can be: a saved plan may be applied in another checkout.
        let path = self.file(workspace);
        let current = std::env::current_dir().unwrap_or_default();
        let parts = path.strip_prefix(current).unwrap_or(&path).components();
        let path: PathBuf = parts.filter(|part| *part != Component::CurDir).collect();
        Some(format!("local {}", path.display()))
    }
}
