//! restic repositories in a folder, on SFTP, S3 or a REST server: locks, snapshots and file trees.
//!
//! This crate writes and reads packs, indexes and locks, and prunes and repairs. `rustic_core`
//! supplies the keys, the types of trees and snapshots, and the retention rules. Nothing here knows
//! of containers. `crates/operations/DESIGN.md` gives the order of writes.
//!
//! ```no_run
//! use isopod_restic::{Access, Content, Part, Repository};
//!
//! let repository = Repository::open(&"/backups".parse()?, "password")?;
//! let lock = repository.lock(Access::Shared)?;
//! let mut writer = repository.writer(&lock, None)?;
//! writer.add(vec![Part::new("/etc", Content::Files("/etc".into()))])?;
//! let snapshot = writer.commit("host", &["nightly".into()])?;
//! repository.reader(&snapshot)?.restore("/etc".as_ref(), "/tmp/etc".as_ref())?;
//! # Ok::<(), isopod_restic::Error>(())
//! ```

mod backend;
mod blobs;
mod cache;
mod error;
mod files;
mod format;
mod index;
mod local;
mod location;
mod lock;
mod lock_notes;
mod maintenance;
mod packer;
mod parallel;
mod read;
mod repository;
mod spool;
mod store;
#[cfg(test)]
mod tests;
mod trees;
mod write;

pub use error::Error;
pub use location::{Location, Variables};
pub use lock::{Access, Lock};
pub use maintenance::{Damage, DamagedSnapshot};
pub use read::{Difference, Entry, Reader, Stage, keep_previous, remove_stage, stage_of};
pub use repository::{Listing, Repository, Retention, Snapshot};
pub use store::Relay;
pub use store::ssh_options;
pub use write::{Content, Opener, Part, PauseEstimate, Report, Section, Writer};

type Result<T> = std::result::Result<T, Error>;
