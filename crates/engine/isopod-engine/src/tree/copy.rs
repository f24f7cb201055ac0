//! Copies a directory of one tree into a volume.

use super::Pack;
use crate::PutArchive;
use crate::error::{Error, Result};
use rustix::fs::{Mode, OFlags, fstat};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

/// Copies what a tree has at `path` into the empty directory `into`, which also gets the owner
/// and mode of the original.
pub(crate) fn copy_up(root: &OwnedFd, path: &str, into: &OwnedFd) -> Result<()> {
    let Ok(source) = super::open(root, path, OFlags::RDONLY | OFlags::DIRECTORY) else {
        // The image has nothing there.
        return Ok(());
    };

    let failed = |error: io::Error| {
        Error::internal(format_args!("copy {path} to the volume")).because(error)
    };
    let stat = fstat(&source).map_err(|error| failed(error.into()))?;

    // One thread packs the tree into a pipe, and this one unpacks it.
    let (mut reader, mut writer) = io::pipe().map_err(failed)?;
    std::thread::scope(|scope| {
        let packing = scope.spawn(move || {
            let what = Pack { parent: source.as_fd(), name: c".", called: "", one_mount: true };
            let outcome = super::pack(&what, &mut writer);
            drop(writer);
            outcome
        });

        let options = PutArchive { copy_owners: true, ..PutArchive::default() };
        let unpacked = super::unpack(into.as_fd(), "", &mut reader, options);
        drop(reader);
        let packed = packing.join().map_err(|_| Error::internal("a worker thread failed"))?;
        unpacked.map_err(|source| {
            Error::internal(format_args!("copy {path} to the volume")).because(source)
        })?;
        packed.map_err(failed)
    })?;

    let owner = (rustix::fs::Uid::from_raw(stat.st_uid), rustix::fs::Gid::from_raw(stat.st_gid));
    rustix::fs::fchown(into, Some(owner.0), Some(owner.1)).map_err(|error| failed(error.into()))?;
    rustix::fs::fchmod(into, Mode::from_raw_mode(stat.st_mode & 0o7777))
        .map_err(|error| failed(error.into()))
}
