//! The logs of an application's removed containers.
//!
//! The engine and the node agent store them, and `compose logs --history` prints them. The items
//! are plumbing between isopod's crates.
//!
//! ```
//! let stored = b"isopod-log 1 web web-1\n2030-01-01T00:00:00Z stderr no database\n";
//! let lines = isopod_log_archive::parse(stored)?;
//! assert_eq!((lines[0].service, lines[0].text), ("web", &b"no database"[..]));
//! # Ok::<(), isopod_log_archive::UnknownFormat>(())
//! ```

mod archive;
mod format;

pub use archive::Archive;
pub use format::{Line, Log, Selection, UnknownFormat, parse};
