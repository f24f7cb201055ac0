//! Shell patterns, as in triggers, protected paths and queries.

use isopod_base::wildcard::{Flags, fnmatch};

/// Returns whether `text` matches `pattern`, with `*`, `?`, `[...]` and `\` as in `fnmatch(3)`.
#[must_use]
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    fnmatch(pattern, text, Flags::default())
}

/// Like [`matches()`], but no wildcard matches a slash.
#[must_use]
pub fn matches_path(pattern: &[u8], path: &[u8]) -> bool {
    fnmatch(pattern, path, Flags { path: true, ..Flags::default() })
}
