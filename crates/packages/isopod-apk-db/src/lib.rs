//! An apk root: its database, repositories and crash-safe transactions. The files are apk-tools',
//! so that either program can manage one root in turn.
//!
//! ```no_run
//! use isopod_apk_db::{Database, Level, Options, Reporter, set_constraint};
//! use isopod_apk_solver::Request;
//!
//! struct Quiet;
//! impl Reporter for Quiet {
//!     fn report(&self, _level: Level, _text: &str) {}
//! }
//!
//! let mut database = Database::open(Options { write: true, ..Options::default() }, &Quiet)?;
//! let mut request = Request { world: database.world.clone(), ..Request::default() };
//! set_constraint(&mut request.world, "curl>8");
//! let changes = database.solve(&request)?;
//! database.commit(&request.world, &changes)?;
//! # Ok::<(), isopod_apk_db::Error>(())
//! ```

mod accounts;
mod audit;
mod cache;
mod credentials;
mod database;
mod directory;
mod error;
mod fetch;
mod file_tree;
mod history;
mod lock;
mod options;
mod protected;
mod repository;
mod sbom;
mod transaction;

pub use accounts::Accounts;
pub use audit::{AuditOptions, AuditScope, Finding};
pub use cache::Meter;
pub use database::{Database, read_keys, set_constraint};
pub use directory::Directory;
pub use error::Error;
pub use fetch::{download, in_parallel, local_path, printable};
pub use file_tree::FileTree;
pub use history::HistoryEntry;
pub use isopod_http::TlsSupport;
pub use lock::Lock;
pub use options::{CommitOptions, Level, Options, Reporter};
pub use repository::Repository;
pub use sbom::{distribution_id, spdx};
pub use transaction::{
    CHROOT_ARGUMENT, Chunks, Outcome, Verb, may_replace, record_of, run_in_chroot,
};

/// Returns `SOURCE_DATE_EPOCH`, if it is set to a number.
#[must_use]
pub fn source_date_epoch() -> Option<u64> {
    std::env::var("SOURCE_DATE_EPOCH").ok()?.parse().ok()
}

/// Returns the time to record, in seconds since 1970: `SOURCE_DATE_EPOCH`, or the present.
#[must_use]
pub fn now() -> u64 {
    source_date_epoch()
        .unwrap_or_else(|| isopod_base::times::Timestamp::now().seconds().max(0) as u64)
}
