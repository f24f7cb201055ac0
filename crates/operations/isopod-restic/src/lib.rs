//! restic repositories in a folder, on SFTP or on S3: locks, snapshots and file trees.
//!
//! `rustic_core` does the chunking, encryption, indexing and pruning. This crate adds the storage,
//! restic's locks, and snapshots that exist only if every file was read. It knows nothing of
//! containers. `crates/operations/DESIGN.md` gives the order of writes.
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
mod cipher;
mod compare;
mod error;
mod extract;
mod location;
mod lock;
mod node;
mod reader;
mod replace;
mod repository;
mod sizes;
mod source;
mod store;
#[cfg(test)]
mod tests;
mod walk;
mod writer;

pub use compare::Difference;
pub use error::Error;
pub use location::Location;
pub use lock::{Access, Lock};
pub use reader::Reader;
pub use replace::remove_stage;
pub use repository::{Repository, Retention, Snapshot};
pub use source::{Content, Opener, Part};
pub use store::Relay;
pub use writer::Writer;

type Result<T> = std::result::Result<T, Error>;
