//! File trees of containers as archives, and archives as file trees: by descriptors below a root
//! that no path, link or name of an archive leads out of.

mod pack;
mod unpack;

pub(crate) use pack::{Pack, pack, walk};
pub(crate) use unpack::{unpack, unpack_owned};

use rustix::fs::{
    AtFlags, Mode, OFlags, ResolveFlags, StatxAttributes, StatxFlags, mkdirat, statx,
};
use rustix::io::Errno;
use std::os::fd::{AsFd, OwnedFd};

/// Opens a path below `root` as the processes in it would, links included.
pub(crate) fn open(
    root: impl AsFd,
    path: &(impl AsRef<[u8]> + ?Sized),
    flags: OFlags,
) -> Result<OwnedFd, Errno> {
    let path = path.as_ref();
    let path = path.iter().position(|&byte| byte != b'/').map_or(&b"."[..], |at| &path[at..]);
    isopod_sys::rooted::open(root, path, flags, ResolveFlags::empty())
}

/// Whether something is mounted on a path; no server is asked.
pub(crate) fn is_mount_point(directory: impl AsFd, path: impl rustix::path::Arg) -> bool {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::STATX_DONT_SYNC;
    statx(directory, path, flags, StatxFlags::empty())
        .is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Makes a directory below `root` with those above it, unless something else is in the way.
pub(crate) fn make_directory(root: &OwnedFd, path: &str) -> Result<(), Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    let mut above = open(root, "/", flags)?;
    let mut so_far = String::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        so_far = format!("{so_far}/{part}");
        above = match open(root, &so_far, flags) {
            Err(Errno::NOENT) => {
                mkdirat(&above, part, Mode::from_raw_mode(0o755))?;
                open(root, &so_far, flags)?
            }
            found => found?,
        };
    }
    Ok(())
}
