//! Keeps containers from starting on data that `isopod restore` is exchanging.
//!
//! A container that mounted the old directory would go on writing to files that are about to be
//! deleted. `crates/operations/DESIGN.md` describes both sides of the protocol. It rests on `flock`,
//! so a hold ends with the process that took it, and outlasts a restart of the engine.

use std::fs::{File, TryLockError};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::background::blocking;
use crate::error::{Error, Result};
use crate::{MountKind, MountPoint};

/// Each start locks this directory shared, so that a restore can wait for those under way.
const GATE: &str = "volumes";
const HOLD_FILE: &str = "backup/hold.json";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const WAIT_LIMIT: Duration = Duration::from_secs(600);

/// The right to mount data, until it is dropped.
pub(super) struct Permit(File);

#[derive(Deserialize)]
struct Hold {
    version: u32,
    volumes: Vec<String>,
    /// Paths without symbolic links.
    paths: Vec<PathBuf>,
}

impl Drop for Permit {
    fn drop(&mut self) {
        // Closing is not enough: a child that has not called exec yet shares the descriptor.
        // If this fails, the lock still ends with the last copy of the descriptor.
        let _ = self.0.unlock();
    }
}

/// Waits until no restore holds any of the mounts.
pub(super) async fn permit(data_root: &Path, mounts: Vec<MountPoint>) -> Result<Option<Permit>> {
    if mounts.is_empty() {
        return Ok(None);
    }

    let began = Instant::now();
    let mut is_waiting = false;
    while began.elapsed() < WAIT_LIMIT {
        let data_root = data_root.to_owned();
        let mounts = mounts.clone();
        if let Some(permit) = blocking(move || try_permit(&data_root, &mounts)).await? {
            return Ok(Some(permit));
        }
        if !std::mem::replace(&mut is_waiting, true) {
            tracing::debug!("a restore holds the container's data; waiting for it");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Error::conflict("a restore is replacing the container's data; start it afterwards"))
}

fn try_permit(data_root: &Path, mounts: &[MountPoint]) -> Result<Option<Permit>> {
    let gate = data_root.join(GATE);
    let gate = File::open(&gate).map_err(Error::io(format_args!("open {}", gate.display())))?;
    // On a file system without locks, no restore can take a hold either.
    if matches!(gate.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return Ok(None);
    }
    let permit = Permit(gate);

    let Ok(file) = File::open(data_root.join(HOLD_FILE)) else { return Ok(Some(permit)) };
    if !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return Ok(Some(permit));
    }

    // A hold that is not understood covers everything.
    let is_held = match serde_json::from_reader(BufReader::new(file)) {
        Ok(hold @ Hold { version: 1, .. }) => mounts.iter().any(|mount| hold.covers(mount)),
        _ => true,
    };
    Ok((!is_held).then_some(permit))
}

impl Hold {
    fn covers(&self, mount: &MountPoint) -> bool {
        if mount.kind == MountKind::Volume && self.volumes.contains(&mount.name) {
            return true;
        }

        let source = Path::new(&mount.source);
        let source = source.canonicalize().unwrap_or_else(|_| source.to_owned());
        // A monitor that binds `/` uses no data in particular, and a tmpfs has no source.
        source.parent().is_some()
            && self.paths.iter().any(|path| source.starts_with(path) || path.starts_with(&source))
    }
}
