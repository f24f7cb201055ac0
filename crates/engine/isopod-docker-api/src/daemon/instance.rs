//! The lock that keeps a second engine out of a data directory, and the engine's pid file.

use crate::daemon::error::DaemonError;
use rustix::fs::{FlockOperation, flock};
use std::fs::{DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The timeout for another engine to release the lock.
const LOCK_LIMIT: Duration = Duration::from_secs(3);
const LOCK_POLL: Duration = Duration::from_millis(5);

/// The lock on a data directory. The kernel releases it however the process ends.
#[derive(Debug)]
pub(crate) struct Instance {
    _lock: File,
}

impl Instance {
    /// Takes the lock, making the directory if it is missing.
    pub(crate) fn lock(data_root: &Path) -> Result<Self, DaemonError> {
        DirBuilder::new().recursive(true).mode(0o710).create(data_root).map_err(|source| {
            DaemonError::Io {
                path: data_root.to_owned(),
                action: "create the data directory",
                source,
            }
        })?;
        let path = data_root.join("engine.lock");
        let fail = |action| {
            let path = path.clone();
            move |source| DaemonError::Io { path, action, source }
        };
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(fail("open the lock file"))?;
        match lock_when_free(&file) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut pid = String::new();
                // The PID only adds detail to the error.
                let _ = file.take(32).read_to_string(&mut pid);
                return Err(DaemonError::InUse {
                    path: data_root.to_owned(),
                    pid: pid.trim().to_owned(),
                });
            }
            Err(errno) => return Err(fail("lock it")(errno.into())),
        }

        // The PID only serves another engine's error message, so a failed write is not fatal.
        let note = format!("{}\n", std::process::id());
        let written = file.write_all_at(note.as_bytes(), 0);
        let length = if written.is_ok() { note.len() } else { 0 };
        if let Err(error) = written.and(file.set_len(length as u64)) {
            tracing::warn!(path = %path.display(), %error, "failed to write the PID into the lock file");
        }
        Ok(Self { _lock: file })
    }
}

/// The pid file, removed when dropped.
#[derive(Debug)]
pub(crate) struct PidFile {
    path: PathBuf,
}

impl PidFile {
    /// Writes the pid file. A full disk is not an error, because the engine must run to free space.
    pub(crate) fn write(path: &Path) -> Result<Self, DaemonError> {
        let fail = |action| move |source| DaemonError::Io { path: path.to_owned(), action, source };
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            std::fs::create_dir_all(parent).map_err(fail("create its directory"))?;
        }
        match std::fs::write(path, std::process::id().to_string()) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                tracing::warn!(path = %path.display(), %error, "failed to write the pid file");
            }
            written => written.map_err(fail("write the pid file"))?,
        }
        Ok(Self { path: path.to_owned() })
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // The next engine overwrites a file that stays.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Locks `file`. A killed engine may still be exiting, and a child that it has forked holds the
/// lock until execve(2).
fn lock_when_free(file: &File) -> rustix::io::Result<()> {
    let deadline = Instant::now() + LOCK_LIMIT;
    loop {
        match flock(file, FlockOperation::NonBlockingLockExclusive) {
            Err(rustix::io::Errno::WOULDBLOCK) if Instant::now() < deadline => {
                std::thread::sleep(LOCK_POLL);
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_engine_is_refused_with_the_first_ones_pid() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let first = Instance::lock(directory.path()).expect("free");
        let error = Instance::lock(directory.path()).expect_err("taken").to_string();
        assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
        drop(first);
        Instance::lock(directory.path()).expect("free again");
    }
}
