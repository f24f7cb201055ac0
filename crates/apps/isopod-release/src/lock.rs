//! The lock of an application, and the request to cancel its holder's release.
//!
//! Both are files in the run-time directory, so they work on a full disk. The kernel releases the
//! lock when its holder ends, however that happens.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isopod_app::{Author, Message};
use isopod_base::files::FileError;

use crate::client::Peer;
use crate::error::{Error, Result};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
pub(crate) const PAUSE_EXTENSION: &str = "paused";
/// A holder whose client has just left needs a moment to notice, and is not worth a message.
const QUIET_WAIT: Duration = Duration::from_millis(500);

/// The paths of one application.
pub(crate) struct LockFiles {
    lock: PathBuf,
    cancel: PathBuf,
    /// The list of the containers that a checkpoint has paused.
    pub(crate) pause: PathBuf,
}

impl LockFiles {
    pub(crate) fn new(run_directory: &Path, name: &str) -> Self {
        let path = |extension: &str| run_directory.join(format!("{name}.{extension}"));
        Self { lock: path("lock"), cancel: path("cancel"), pause: path(PAUSE_EXTENSION) }
    }

    /// Waits for the lock, for as long as `is_wanted` holds, and tells the client who has it.
    pub(crate) async fn acquire(
        &self,
        author: &Author,
        peer: &Peer<'_>,
        is_wanted: impl Fn() -> bool,
    ) -> Result<File> {
        let opened = OpenOptions::new().create(true).write(true).truncate(false).open(&self.lock);
        let mut file = opened.map_err(FileError::at("open", &self.lock))?;

        let began = Instant::now();
        let mut announced = None;
        loop {
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if !is_wanted() => return Err(Error::Abandoned),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => Err(FileError::at("lock", &self.lock)(error))?,
            }
            if began.elapsed() > QUIET_WAIT
                && let Some(holder) = self.holder().filter(|new| announced.as_ref() != Some(new))
            {
                tracing::debug!(
                    holder = holder.name,
                    command = holder.command,
                    "waiting for the lock"
                );
                peer.send(&Message::Waiting(holder.clone()));
                announced = Some(holder);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        // The name is a courtesy to those who wait, and the lock works without it.
        let name = serde_json::to_vec(author).unwrap_or_default();
        file.set_len(0).and_then(|()| file.write_all(&name)).ok();
        Ok(file)
    }

    /// Reports whether a command has the lock at this moment.
    pub(crate) fn is_held(&self) -> bool {
        File::open(&self.lock).is_ok_and(|file| file.try_lock().is_err())
    }

    fn holder(&self) -> Option<Author> {
        serde_json::from_slice(&std::fs::read(&self.lock).ok()?).ok()
    }

    /// Asks for the end of the release that a request has begun. A later release is not affected.
    pub(crate) fn cancel(&self, request_id: &str) -> Result<()> {
        let written = std::fs::write(&self.cancel, request_id);
        Ok(written.map_err(FileError::at("write", &self.cancel))?)
    }

    pub(crate) fn is_canceled(&self, request_id: &str) -> bool {
        std::fs::read_to_string(&self.cancel).is_ok_and(|text| text == request_id)
    }
}
