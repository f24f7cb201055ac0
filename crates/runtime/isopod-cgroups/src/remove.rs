//! Removing groups, whatever state they are in.

use std::path::PathBuf;
use std::time::Duration;

use isopod_base::Backoff;
use rustix::io::Errno;

use crate::error::{Error, Result};
use crate::group::Group;
use crate::processes;

/// The first wait between attempts. It doubles each time, so ten attempts take one second.
const FIRST_WAIT: Duration = Duration::from_millis(1);
const TRIES: u32 = 10;

/// Removes a group and its descendants. It retries, because a killed process leaves its group a
/// moment after it has disappeared.
pub(crate) fn tree(group: &Group) -> Result<()> {
    // The common case is an empty group without children.
    match rustix::fs::rmdir(group.path()) {
        Ok(()) | Err(Errno::NOENT) => return Ok(()),
        // A read-only mount returns `EROFS` even for a group that does not exist.
        Err(Errno::ROFS) if !group.exists() => return Ok(()),
        Err(_) => {}
    }

    // Killed processes in a frozen v1 group cannot exit. If thawing fails, so does `rmdir` below.
    for file in ["freezer.state", "cgroup.freeze"] {
        if group.has(file) {
            let thawed = if file == "freezer.state" { "THAWED" } else { "0" };
            let _ = group.write(file, thawed);
        }
    }

    for below in processes::children(group) {
        tree(&below)?;
    }

    let mut backoff = Backoff::without_jitter(FIRST_WAIT, Duration::MAX);
    for _ in 0..TRIES {
        match rustix::fs::rmdir(group.path()) {
            Ok(()) | Err(Errno::NOENT) => return Ok(()),
            Err(Errno::BUSY) => std::thread::sleep(backoff.next_wait()),
            Err(Errno::INTR) => {}
            Err(errno) => return Err(failed(group, errno)),
        }
    }
    Err(failed(group, Errno::BUSY))
}

/// Removes the directories of a failed creation, children first.
pub(crate) fn undo(made: &[PathBuf]) {
    for path in made.iter().rev() {
        // Another container may have started to use a parent.
        let _ = rustix::fs::rmdir(path);
    }
}

fn failed(group: &Group, errno: Errno) -> Error {
    Error::Remove { path: group.path().to_owned(), source: errno.into() }
}
