//! The tests' fixtures: sandboxes, real peers, virtual machines and fault injection.
//!
//! Nothing here is part of the product. Every helper cleans up after itself when it is dropped,
//! and touches only what it made.
//!
//! ```no_run
//! use isopod_testkit::{Limited, NetworkSandbox, peer, skip};
//!
//! let Some(registry) = peer("docker-registry") else {
//!     skip("registry", "docker-registry is not installed");
//!     return Ok(());
//! };
//! let network = NetworkSandbox::new()?;
//! let output = Limited::HANG.output(network.command(registry).arg("--version"))?;
//! assert!(output.status.success());
//! # Ok::<(), anyhow::Error>(())
//! ```

mod busybox;
pub mod harness;
pub mod http;
mod leaks;
pub mod link;
pub mod mock;
mod peers;
mod processes;
mod product;
pub mod register;
mod registry;
mod sandbox;
mod skips;
pub mod suite;
pub mod vm;
mod waits;

pub use busybox::{BusyboxMissing, busybox_rootfs};
pub use leaks::{Leaks, Snapshot, descendant_pids, remove_cgroups};
pub use peers::{is_root, kubectl, peer, peer_version};
pub use processes::{Limited, ProcessGuard};
pub use product::{init, isobox, isopod, small_client};
pub use registry::Registry;
pub use sandbox::{MountSandbox, NetworkSandbox};
pub use skips::skip;
pub use tempfile::TempDir;
pub use waits::{HANG, eventually, pauses};

use std::path::PathBuf;

use serde_json::Value;

/// The program that the environment names in `variable`, which is how the tests of a change run what
/// is released; otherwise the one that was `built` with them.
#[must_use]
pub fn program(variable: &str, built: &str) -> PathBuf {
    std::env::var_os(variable).map_or_else(|| built.into(), PathBuf::from)
}

/// A directory for one test, removed when dropped; its name begins with `isopod-`.
pub fn temp_dir(purpose: &str) -> std::io::Result<TempDir> {
    tempfile::Builder::new().prefix(&format!("isopod-{purpose}-")).tempdir()
}

/// Asserts that a record which was read from the JSON `stored` has kept each of its values. It may
/// have further fields.
#[track_caller]
pub fn assert_keeps(stored: &str, read: &Value) {
    fn keeps(stored: &Value, read: &Value) -> bool {
        match (stored, read) {
            (Value::Object(old), _) => old.iter().all(|(name, old)| keeps(old, &read[name])),
            (Value::Array(old), _) => old.iter().enumerate().all(|(at, old)| keeps(old, &read[at])),
            _ => stored == read,
        }
    }
    assert!(
        keeps(&stored.parse().expect("the sample is JSON"), read),
        "{stored}\nwas read as\n{read}"
    );
}
