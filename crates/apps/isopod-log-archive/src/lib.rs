//! The compressed logs of applications, and their search.
//!
//! The engine and the node agent store them. The site's server searches them, and `compose logs
//! --history` prints them. `crates/apps/isopod-timeline/DESIGN.md` has the layout and the promises.
//!
//! ```
//! let stored = b"isopod-log 1 web web-1\n2030-01-01T00:00:00Z stderr no database\n";
//! let lines = isopod_log_archive::parse(stored)?;
//! assert_eq!((lines[0].service, lines[0].text), ("web", &b"no database"[..]));
//! # Ok::<(), isopod_log_archive::UnknownFormat>(())
//! ```

mod archive;
mod backlog;
mod block;
mod budget;
mod filter;
mod format;
pub mod frames;
mod import;
mod mask;
mod search;
mod sieve;
#[cfg(test)]
mod tests;

pub use archive::{Archive, CUT_NOTICE, ENGINE_DIRECTORY};
pub use backlog::{Backlog, GAP_NOTICE};
pub use block::{Block, Source};
pub use budget::{budget_bytes, tidy};
pub use format::{Line, Selection, UnknownFormat, header, parse};
pub use import::Import;
pub use mask::Mask;
pub use search::{Match, Matches, Pattern, Query};
