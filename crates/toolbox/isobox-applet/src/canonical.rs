//! Canonical paths: absolute, and without symlinks, `.` and `..`.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use rustix::fs::{AtFlags, FileType};
use rustix::io::Errno;

use crate::Context;

/// The most symlinks that one lookup follows, as in Linux (`MAXSYMLINKS`).
pub(crate) const SYMLINKS_MAX: u32 = 40;

/// The part of a path that must exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// All of it.
    All,
    /// All but the last part.
    Parent,
    /// Nothing.
    Nothing,
}

/// Returns the absolute form of `path`. Symlinks are resolved if `follow` is set.
///
/// Unlike `isopod_base::path::clean`, this looks at the disk, so `link/..` is the parent of the
/// link's target.
pub fn resolve(
    cx: &Context<'_>,
    path: &OsStr,
    need: Need,
    follow: bool,
) -> Result<OsString, Errno> {
    if path.is_empty() {
        return Err(Errno::NOENT);
    }

    let mut todo: VecDeque<Vec<u8>> = parts(path.as_bytes());
    let mut resolved = if path.as_bytes().starts_with(b"/") {
        b"/".to_vec()
    } else {
        // The context has only a descriptor of its directory, so ask the kernel for its path.
        let current = rustix::fs::openat(
            cx.dir,
            ".",
            rustix::fs::OFlags::PATH | rustix::fs::OFlags::CLOEXEC,
            rustix::fs::Mode::empty(),
        )?;
        let link = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&current));
        match rustix::fs::readlinkat(rustix::fs::CWD, link, Vec::new()) {
            Ok(name) => name.into_bytes(),

            // Before /proc is mounted, only the process's own directory is known.
            Err(_) => rustix::process::getcwd(Vec::new())?.into_bytes(),
        }
    };

    let slash_at_end = path.as_bytes().ends_with(b"/");
    let mut links = 0;
    let mut missing = false;
    while let Some(part) = todo.pop_front() {
        if part == b"." {
            continue;
        }
        if part == b".." {
            let end = memchr::memrchr(b'/', &resolved).unwrap_or(0);
            resolved.truncate(end.max(1));
            continue;
        }

        let parent = resolved.len();
        if !resolved.ends_with(b"/") {
            resolved.push(b'/');
        }
        resolved.extend_from_slice(&part);
        // Nothing exists below a missing component, so the rest is resolved by its text alone.
        if missing {
            continue;
        }

        let status = rustix::fs::statat(
            rustix::fs::CWD,
            OsStr::from_bytes(&resolved),
            AtFlags::SYMLINK_NOFOLLOW,
        );
        let kind = match status {
            Ok(status) => FileType::from_raw_mode(status.st_mode),
            Err(errno) => {
                let last = todo.iter().all(|part| part == b".");
                let allowed = match need {
                    Need::All => false,
                    Need::Parent => errno == Errno::NOENT && last,
                    Need::Nothing => true,
                };
                if !allowed {
                    return Err(errno);
                }
                missing = true;
                continue;
            }
        };

        if kind.is_symlink() && follow {
            links += 1;
            if links > SYMLINKS_MAX {
                return Err(Errno::LOOP);
            }

            // The link's target takes its place, and is resolved before the remaining components.
            let target =
                rustix::fs::readlinkat(rustix::fs::CWD, OsStr::from_bytes(&resolved), Vec::new())?
                    .into_bytes();
            resolved.truncate(parent);
            if target.starts_with(b"/") {
                resolved = b"/".to_vec();
            }
            for part in parts(&target).into_iter().rev() {
                todo.push_front(part);
            }
        } else if !kind.is_dir()
            && !kind.is_symlink()
            && need != Need::Nothing
            && (!todo.is_empty() || slash_at_end)
        {
            return Err(Errno::NOTDIR);
        }
    }
    Ok(OsString::from_vec(resolved))
}

/// Splits a path into its components.
fn parts(path: &[u8]) -> VecDeque<Vec<u8>> {
    path.split(|&byte| byte == b'/').filter(|part| !part.is_empty()).map(<[u8]>::to_vec).collect()
}
