//! The locks that let runners of different parts share a checkout.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::path::Path;

use anyhow::{Context, Result, bail};

use super::Part;

pub(super) struct Lock(File);

impl Lock {
    /// Reserves these parts for one run. Fails if another run has any of them.
    pub(super) fn take_parts(target: &Path, parts: &[Part]) -> Result<Vec<Self>> {
        fs::create_dir_all(target).with_context(|| format!("create {}", target.display()))?;
        // The peers share the long tests' links to programs, and `test-logs/` with the release's steps.
        let owner = |part: &Part| match part {
            Part::Peers | Part::Release => Part::Tests,
            other => *other,
        };
        let names = BTreeSet::from_iter(parts.iter().map(|part| owner(part).name()));
        names.iter().map(|name| Self::take(&target.join(format!("ledger-{name}.lock")))).collect()
    }

    /// Waits until no other run changes the ledger in this checkout. The lock is on the directory,
    /// because each change replaces the file.
    pub(super) fn wait_for_ledger(root: &Path) -> Result<Self> {
        let directory = File::open(root).with_context(|| format!("open {}", root.display()))?;
        directory.lock().with_context(|| format!("lock {}", root.display()))?;
        Ok(Self(directory))
    }

    fn take(path: &Path) -> Result<Self> {
        let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => {
                bail!("another run holds {}: wait for it, or stop it", path.display())
            }
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("lock {}", path.display()))
            }
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing alone does not unlock while a child that has yet to exec shares the file. If this
        // fails, the lock still ends with the last descriptor.
        self.0.unlock().ok();
    }
}
