//! Makes one directory equal to another, in passes that get shorter.
//!
//! `walk` reads the source and `writer` changes the destination. [`Mirror`] joins the two on one
//! machine, [`stream`] across a network, and [`snapshot`] across time.
//!
//! ```
//! use isopod_mirror::{Mirror, Pass};
//!
//! let (source, copy) = (tempfile::tempdir()?, tempfile::tempdir()?);
//! std::fs::write(source.path().join("rows"), "orders")?;
//! Mirror::new(source.path().into(), copy.path().into()).copy(Pass::Final)?;
//! assert!(copy.path().join("rows").exists());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

mod local;
pub mod snapshot;
pub mod stream;
#[cfg(test)]
mod tests;
mod walk;
mod writer;

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use isopod_archive::list;
use isopod_base::files::FileError;
use isopod_base::units::human_size;
pub use local::Mirror;
use rustix::fs::FileType;
pub use walk::Pass;
use walk::{DEPTH_MAX, kind, look, open_directory, open_root};

const BLOCK_BYTES: usize = 256 << 10;
/// The space that a copy must leave free, since applications may be writing to the same disk.
const RESERVE_BYTES: u64 = 256 << 20;

/// Copies `source` by a function that makes one pass, and returns the differences that it has removed.
///
/// While the source is written to, the second pass finds what changed during the first, which may
/// have taken hours. At rest it compares both sides, and must find nothing.
pub fn copy<E: From<FileError>>(
    source: &Path,
    pass: Pass,
    mut make_pass: impl FnMut() -> Result<u64, E>,
) -> Result<(), E> {
    make_pass()?;
    let differences = make_pass()?;
    if pass == Pass::Final && differences > 0 {
        let cause = io::Error::other("something still writes to it");
        return Err(FileError::at("copy", source)(cause).into());
    }
    Ok(())
}

/// Estimates the space that a directory takes on its disk.
///
/// The tree may be in use, so unreadable entries are left out. The copy reports real errors.
pub fn used_bytes(path: &Path) -> Result<u64, FileError> {
    fn measure(directory: &OwnedFd, depth: usize) -> u64 {
        let mut total = 0;
        for name in list(directory).unwrap_or_default() {
            let Ok(Some(stat)) = look(directory, &name) else { continue };
            total += u64::try_from(stat.st_blocks).unwrap_or(0) * 512;
            if kind(&stat) == FileType::Directory && depth < DEPTH_MAX {
                total += open_directory(directory, &name).map_or(0, |it| measure(&it, depth + 1));
            }
        }
        total
    }
    Ok(measure(&open_root(path)?, 0))
}

/// Fails unless the disk of a path can take that many bytes, and keeps a reserve.
pub fn ensure_room(path: &Path, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(path)?;
    let free = disk.f_bavail * disk.f_frsize;
    let needed = bytes + RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 20);
    if needed <= free {
        return Ok(());
    }

    let (needed, free, path) = (human_size(needed), human_size(free), path.display());
    let message = format!("the copy needs {needed} in {path}, which has {free} free");
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}
