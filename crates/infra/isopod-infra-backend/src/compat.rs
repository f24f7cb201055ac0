//! The released interface of a backend. Other crates can implement it, so its errors are boxed.

use std::path::PathBuf;

use crate::{LockInfo, Storage};

/// The reason for which a backend failed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A place that keeps the state of each workspace.
pub trait Backend: Send + Sync {
    /// Returns the stored bytes, if there are any.
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, Failure>;

    /// Replaces the stored bytes atomically.
    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), Failure>;

    /// Removes a workspace.
    fn delete(&self, workspace: &str) -> Result<(), Failure>;

    /// Lists the workspaces; the default one may be left out.
    fn workspaces(&self) -> Result<Vec<String>, Failure>;

    /// Takes the lock. Returns its holder if somebody else has it.
    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, Failure>;

    /// Releases the lock if it has the identifier of `info`.
    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), Failure>;

    /// Returns the state file, if it is on this machine.
    fn local_path(&self, _workspace: &str) -> Option<PathBuf> {
        None
    }

    /// Names the place of a workspace's state, to which journals and saved plans are bound.
    /// It must differ between places, and stay the same when credentials or options change.
    fn location(&self, _workspace: &str) -> Option<String> {
        None
    }

    /// Fails if a workspace has no state, but an earlier release has left one in another place.
    fn check_not_misplaced(&self, _workspace: &str) -> Result<(), Failure> {
        Ok(())
    }
}

/// One of this crate's own backends.
pub(crate) struct BuiltIn(pub Box<dyn Storage>);

impl Backend for BuiltIn {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, Failure> {
        Ok(self.0.get(workspace)?)
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), Failure> {
        Ok(self.0.put(workspace, bytes)?)
    }

    fn delete(&self, workspace: &str) -> Result<(), Failure> {
        Ok(self.0.delete(workspace)?)
    }

    fn workspaces(&self) -> Result<Vec<String>, Failure> {
        Ok(self.0.workspaces()?)
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, Failure> {
        Ok(self.0.lock(workspace, info)?)
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), Failure> {
        Ok(self.0.unlock(workspace, info)?)
    }

    fn check_not_misplaced(&self, workspace: &str) -> Result<(), Failure> {
        Ok(self.0.check_not_misplaced(workspace)?)
    }

    fn local_path(&self, workspace: &str) -> Option<PathBuf> {
        self.0.local_path(workspace)
    }

    fn location(&self, workspace: &str) -> Option<String> {
        self.0.location(workspace)
    }
}
