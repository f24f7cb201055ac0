//! The operations that each backend implements.

use std::path::PathBuf;

use crate::{BackendError, LockInfo};

/// A place that keeps the state of each workspace.
pub trait Storage: Send + Sync {
    /// Returns the stored bytes, if there are any.
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError>;

    /// Replaces the stored bytes atomically.
    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError>;

    /// Removes a workspace.
    fn delete(&self, workspace: &str) -> Result<(), BackendError>;

    /// Lists the workspaces; the default one may be left out.
    fn workspaces(&self) -> Result<Vec<String>, BackendError>;

    /// Takes the lock. Returns its holder if somebody else has it.
    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError>;

    /// Releases the lock if it has the identifier of `info`.
    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError>;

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
    fn check_not_misplaced(&self, _workspace: &str) -> Result<(), BackendError> {
        Ok(())
    }
}
