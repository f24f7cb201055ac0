//! Shell wildcards, as systemd's conditions and network files use them.

use isopod_base::wildcard::{Flags, fnmatch};

/// Matches `*`, `?` and `[a-z]` as fnmatch(3) does. A backslash is an ordinary character, since
/// unit names have them.
#[must_use]
pub fn matches(pattern: &str, text: &str) -> bool {
    fnmatch(pattern.as_bytes(), text.as_bytes(), Flags { no_escape: true, ..Flags::default() })
}
