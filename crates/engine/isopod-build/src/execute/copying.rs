//! Copying files from one tree to another.

use super::mode;
use super::tree::{self, DEPTH, enter, names, stat_at};
use isopod_dockerfile::IgnoreList;
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, XattrFlags, chmodat,
    chownat, copy_file_range, fchmod, fchown, fgetxattr, flistxattr, fsetxattr, futimens, linkat,
    mkdirat, mknodat, openat, readlinkat, symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;
use std::collections::HashMap;
use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The kernel's limit for an extended attribute's value, and for the list of names (xattr(7)).
pub(super) const XATTR_BYTES_MAX: usize = 64 << 10;

/// Options for copying files.
pub(super) struct Copier<'a> {
    /// Owner of everything; the source's own if absent.
    pub(super) owner: Option<(u32, u32)>,
    /// Change of modes.
    pub(super) mode: Option<&'a str>,
    /// The excluded paths.
    pub(super) exclude: &'a IgnoreList,
}

/// Files with several names that were copied: a further name becomes one here, too.
struct Copied<'a> {
    /// The destination directory of the whole copy.
    base: BorrowedFd<'a>,
    /// The path below it, by device and inode of the source.
    paths: HashMap<(u64, u64), PathBuf>,
}

impl Copier<'_> {
    /// Copies what is in a directory into another.
    pub(super) fn contents(&self, from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
        self.level(from, to, "", 0, &mut Copied { base: to, paths: HashMap::new() })
    }

    fn level(
        &self,
        from: BorrowedFd<'_>,
        to: BorrowedFd<'_>,
        path: &str,
        depth: usize,
        copied: &mut Copied<'_>,
    ) -> io::Result<()> {
        if depth > DEPTH {
            return Err(io::Error::other(format!("{path}: deeper than {DEPTH} directories")));
        }
        for name in names(from)? {
            let below = format!("{path}{}", name.to_string_lossy());
            let Some(stat) = stat_at(from, &name)? else { continue };
            let excluded = self.exclude.excludes(&below);
            let skips_all = !tree::is_dir(&stat) || self.exclude.skips_all_below(&below);
            if excluded && skips_all {
                continue;
            }
            let named =
                |error: io::Error| io::Error::new(error.kind(), format!("{below}: {error}"));
            if tree::is_dir(&stat) {
                let inner = enter(from, &name).map_err(named)?;
                if excluded && !self.any_kept(inner.as_fd(), &format!("{below}/"), depth)? {
                    continue;
                }
                let directory = make_dir(to, &name).map_err(named)?;
                let below = format!("{below}/");
                self.level(inner.as_fd(), directory.as_fd(), &below, depth + 1, copied)?;
                // Also where it existed: only the destination itself keeps its owner and mode.
                self.attributes(&directory, inner.as_fd(), &stat).map_err(named)?;
            } else if stat.st_nlink > 1 && tree::kind(&stat) == FileType::RegularFile {
                let id = (stat.st_dev, stat.st_ino);
                clear(to, &name).map_err(named)?;
                // Where no more links are possible, it becomes a file of its own.
                let linked = copied.paths.get(&id).is_some_and(|first| {
                    linkat(copied.base, first, to, &name, AtFlags::empty()).is_ok()
                });
                if !linked {
                    self.one(from, &name, &stat, to, &name).map_err(named)?;
                    copied.paths.insert(id, Path::new(path).join(&name));
                }
            } else {
                self.one(from, &name, &stat, to, &name).map_err(named)?;
            }
        }
        Ok(())
    }

    /// Whether an excluded directory holds something that is kept.
    fn any_kept(&self, directory: BorrowedFd<'_>, path: &str, depth: usize) -> io::Result<bool> {
        if depth > DEPTH {
            return Ok(false);
        }
        for name in names(directory)? {
            let below = format!("{path}{}", name.to_string_lossy());
            if !self.exclude.excludes(&below) {
                return Ok(true);
            }
            let Some(stat) = stat_at(directory, &name)? else { continue };
            if tree::is_dir(&stat) {
                let inner = enter(directory, &name)?;
                if self.any_kept(inner.as_fd(), &format!("{below}/"), depth + 1)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Copies something that is no directory; links are copied as links.
    pub(super) fn one(
        &self,
        from: BorrowedFd<'_>,
        name: &OsStr,
        stat: &Stat,
        to: BorrowedFd<'_>,
        called: &OsStr,
    ) -> io::Result<()> {
        match tree::kind(stat) {
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
                let file = openat(from, name, flags, Mode::empty())?;
                return self.file(&file, stat, to, called);
            }
            FileType::Symlink => {
                clear(to, called)?;
                let target = readlinkat(from, name, Vec::new())?;
                symlinkat(&*target, to, called)?;
            }
            FileType::Socket => return Ok(()),
            kind => {
                clear(to, called)?;
                let mode = Mode::from_raw_mode(stat.st_mode & 0o7777);
                mknodat(to, called, kind, mode, stat.st_rdev)?;
                chmodat(to, called, self.mode_of(stat, false)?, AtFlags::empty())?;
            }
        }
        let (uid, gid) = self.owner_of(stat);
        chownat(to, called, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
        utimensat(to, called, &times(stat), AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(())
    }

    /// Copies a regular file that is open.
    pub(super) fn file(
        &self,
        file: &OwnedFd,
        stat: &Stat,
        to: BorrowedFd<'_>,
        called: &OsStr,
    ) -> io::Result<()> {
        clear(to, called)?;
        let flags =
            OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let target = openat(to, called, flags, Mode::from_raw_mode(0o600))?;
        copy_bytes(file, &target)?;
        self.attributes(&target, file.as_fd(), stat)
    }

    /// Gives a file or directory the attributes that it is to have.
    pub(super) fn attributes(
        &self,
        target: &OwnedFd,
        source: BorrowedFd<'_>,
        stat: &Stat,
    ) -> io::Result<()> {
        let (uid, gid) = self.owner_of(stat);
        fchown(target, Some(uid), Some(gid))?;
        fchmod(target, self.mode_of(stat, tree::is_dir(stat))?)?;
        copy_xattrs(source, target);
        futimens(target, &times(stat))?;
        Ok(())
    }

    fn owner_of(&self, stat: &Stat) -> (Uid, Gid) {
        let (uid, gid) = self.owner.unwrap_or((stat.st_uid, stat.st_gid));
        (Uid::from_raw(uid), Gid::from_raw(gid))
    }

    fn mode_of(&self, stat: &Stat, directory: bool) -> io::Result<Mode> {
        let own = stat.st_mode & 0o7777;
        let mode = match self.mode {
            Some(text) => mode::change(text, own, directory).map_err(io::Error::other)?,
            None => own,
        };
        Ok(Mode::from_raw_mode(mode))
    }
}

fn copy_bytes(from: &OwnedFd, to: &OwnedFd) -> io::Result<()> {
    loop {
        match copy_file_range(from, None, to, None, 1 << 30) {
            Ok(0) => return Ok(()),
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::XDEV | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => break,
            Err(error) => return Err(error.into()),
        }
    }
    // Both positions are where the copying stopped.
    let mut from = std::fs::File::from(from.try_clone()?);
    let mut to = std::fs::File::from(to.try_clone()?);
    io::copy(&mut from, &mut to).map(|_| ())
}

/// Returns the sorted names of the extended attributes that a copy keeps. A file whose attributes
/// cannot be listed, as on a file system without them, has none.
pub(super) fn kept_xattrs(file: BorrowedFd<'_>) -> Vec<Vec<u8>> {
    let mut list = vec![0u8; XATTR_BYTES_MAX];
    let Ok(length) = flistxattr(file, &mut list[..]) else { return Vec::new() };

    let mut kept = Vec::new();
    for name in list[..length].split(|byte| *byte == 0) {
        let is_users = name.starts_with(b"user.") && !name.starts_with(b"user.overlay.");
        if is_users || name == b"security.capability" {
            kept.push(name.to_vec());
        }
    }
    kept.sort();
    kept
}

/// Attributes that the file system does not take are left out.
fn copy_xattrs(from: BorrowedFd<'_>, to: &OwnedFd) {
    for name in kept_xattrs(from).iter().map(Vec::as_slice) {
        let mut value = vec![0u8; XATTR_BYTES_MAX];
        let copied = fgetxattr(from, name, &mut value[..])
            .and_then(|length| fsetxattr(to, name, &value[..length], XattrFlags::empty()));
        if let Err(error) = copied {
            let attribute = String::from_utf8_lossy(name);
            tracing::warn!(%attribute, %error, "a copied file loses an extended attribute");
        }
    }
}

/// Makes a directory, unless it is there already.
fn make_dir(parent: BorrowedFd<'_>, name: &OsStr) -> io::Result<OwnedFd> {
    let made = match mkdirat(parent, name, Mode::from_raw_mode(0o755)) {
        Ok(()) => true,
        Err(Errno::EXIST) => false,
        Err(error) => return Err(error.into()),
    };
    match enter(parent, name) {
        Err(error) if !made && is_link(parent, name) => {
            Err(io::Error::new(error.kind(), "cannot copy a directory over a symbolic link"))
        }
        Err(_) if !made => Err(io::Error::other("cannot copy a directory over a file")),
        other => other,
    }
}

fn is_link(parent: BorrowedFd<'_>, name: &OsStr) -> bool {
    stat_at(parent, name)
        .is_ok_and(|stat| stat.is_some_and(|stat| tree::kind(&stat) == FileType::Symlink))
}

/// Removes what a file is to replace.
fn clear(parent: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
    match unlinkat(parent, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR | Errno::PERM) => {
            Err(io::Error::other("cannot copy a file over a directory"))
        }
        Err(error) => Err(error.into()),
    }
}

fn times(stat: &Stat) -> Timestamps {
    let time = Timespec { tv_sec: stat.st_mtime, tv_nsec: stat.st_mtime_nsec as _ };
    Timestamps { last_access: time, last_modification: time }
}
