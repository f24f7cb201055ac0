//! The messages between the engine and a helper process.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Longest message.
pub(super) const MESSAGE_BYTES: usize = 64 << 10;

/// Most mounts of one step: what fits a message's descriptors.
pub(super) const MOUNTS: usize = 200;

/// A request to run a step. The root file system's mount and those of `mounts` go along as
/// descriptors, in order.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) id: String,
    pub(super) runtime_root: PathBuf,
    pub(super) systemd_cgroup: bool,
    /// Directory with the configuration, and for the mounts.
    pub(super) bundle: PathBuf,
    /// Paths within the mounts.
    pub(super) mounts: Vec<String>,
}

/// The step's result.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Exited(i32),
    /// The same, for a failure after the kernel has killed a process for lack of memory.
    OutOfMemory(i32),
    Failed(String),
}

/// The path of the mount with that number, relative to the bundle.
pub(super) fn place(number: usize) -> String {
    format!("mounts/{number}")
}
