//! File trees of containers as archives, and archives as file trees: by descriptors below a root
//! that no path, link or name of an archive leads out of.

mod copy;
mod pack;
mod unpack;

pub(crate) use copy::copy_up;
pub(crate) use isopod_archive::is_mount_point;
pub(crate) use pack::{Pack, pack, walk};
pub(crate) use unpack::{unpack, unpack_owned};

use crate::error::Result;
use rustix::fs::{Mode, OFlags, ResolveFlags, mkdirat, readlinkat};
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

/// Returns the absolute path that a path below `root` leads to; it need not exist. Unlike
/// `isopod_base::path::resolve`, this follows symbolic links, so `link/..` depends on the target.
pub(crate) fn resolve(root: &OwnedFd, path: &str) -> String {
    // As many as the kernel follows.
    let mut links_left = 40;
    let mut pending: Vec<String> = path.rsplit('/').map(str::to_owned).collect();
    let mut found: Vec<String> = Vec::new();
    while let Some(part) = pending.pop() {
        match part.as_str() {
            "" | "." => continue,
            ".." => drop(found.pop()),
            _ => found.push(part),
        }

        // Replace a link by its target, which is resolved before the rest of the path.
        let link = open(root, &found.join("/"), OFlags::PATH | OFlags::NOFOLLOW);
        if let Ok(target) = link.and_then(|link| readlinkat(link, c"", Vec::new()))
            && links_left > 0
        {
            links_left -= 1;
            let target = target.to_string_lossy();
            found.truncate(if target.starts_with('/') { 0 } else { found.len() - 1 });
            pending.extend(target.rsplit('/').map(str::to_owned));
        }
    }
    format!("/{}", found.join("/"))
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
