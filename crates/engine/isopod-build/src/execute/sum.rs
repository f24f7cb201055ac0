//! Adds the files that a step reads to its cache key. Their times do not count, as with docker.

use super::copying::{XATTR_BYTES_MAX, kept_xattrs};
use super::key::Key;
use super::known_sums;
use super::source::Match;
use super::tree::{self, DEPTH, enter, names, stat_at};
use isopod_dockerfile::IgnoreList;
use rustix::fs::{FileType, Mode, OFlags, Stat, fgetxattr, openat, readlinkat};
use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::time::SystemTime;

/// The options of a checksum over files.
pub(super) struct Summing<'a> {
    /// Whether owners count. They do for a copy that preserves them.
    pub(super) owners: bool,
    /// The excluded paths.
    pub(super) exclude: &'a IgnoreList,
}

/// The part of each regular file that goes into a key.
#[derive(Clone, Copy)]
enum Pass {
    /// Its inode, size and change time, which need no read. The field is the current time.
    Versions(SystemTime),
    /// Its bytes and its extended attributes.
    Content,
}

impl Summing<'_> {
    /// Adds the matched files, and the trees below them, to a key.
    ///
    /// A first pass reads only metadata. If an earlier build has seen the same versions of all
    /// files, its key is reused. Otherwise a second pass reads their contents.
    pub(super) fn add(
        &self,
        key: &mut Key,
        root: BorrowedFd<'_>,
        found: &[Match],
    ) -> io::Result<()> {
        let mut versions = key.clone();
        // A remembered key replaces `key`, so both must have a portable digest, or neither.
        versions.number(key.portable().is_some().into());
        self.walk(&mut versions, Pass::Versions(SystemTime::now()), root, found)?;
        let versions = versions.finish();
        if let Some(known) = known_sums::get(&versions) {
            *key = known;
            return Ok(());
        }

        self.walk(key, Pass::Content, root, found)?;
        known_sums::insert(versions, key);
        Ok(())
    }

    fn walk(
        &self,
        key: &mut Key,
        pass: Pass,
        root: BorrowedFd<'_>,
        found: &[Match],
    ) -> io::Result<()> {
        key.number(found.len() as u64);
        for found in found {
            let fd = tree::open(root, &found.path, OFlags::PATH)
                .map_err(|errno| io::Error::other(format!("{}: {errno}", found.path)))?;
            let stat = rustix::fs::fstat(&fd)?;
            let name = found.path.rsplit('/').next().unwrap_or_default();
            key.text(&found.kept);
            if tree::is_dir(&stat) {
                let directory = tree::open(root, &found.path, OFlags::RDONLY | OFlags::DIRECTORY)?;
                self.add_metadata(key, OsStr::new(""), &stat);
                self.add_children(key, pass, directory.as_fd(), "", 0)?;
            } else {
                self.add_metadata(key, OsStr::new(name), &stat);
                if tree::kind(&stat) == FileType::RegularFile {
                    let flags = OFlags::RDONLY | OFlags::NONBLOCK;
                    add_file(key, pass, &stat, || Ok(tree::open(root, &found.path, flags)?))?;
                }
            }
        }
        Ok(())
    }

    fn add_metadata(&self, key: &mut Key, name: &OsStr, stat: &Stat) {
        key.bytes(name.as_bytes()).number(u64::from(stat.st_mode));
        if self.owners {
            key.number(u64::from(stat.st_uid)).number(u64::from(stat.st_gid));
        }
        if matches!(tree::kind(stat), FileType::CharacterDevice | FileType::BlockDevice) {
            key.number(stat.st_rdev);
        }
    }

    fn add_children(
        &self,
        key: &mut Key,
        pass: Pass,
        directory: BorrowedFd<'_>,
        path: &str,
        depth: usize,
    ) -> io::Result<()> {
        if depth > DEPTH {
            return Err(io::Error::other(format!("{path}: deeper than {DEPTH} directories")));
        }
        for name in names(directory)? {
            let below = format!("{path}{}", name.to_string_lossy());
            let Some(stat) = stat_at(directory, &name)? else { continue };
            let excluded = self.exclude.excludes(&below);
            // An excluded directory is still entered if a pattern may include a path below it.
            let skips_all = !tree::is_dir(&stat) || self.exclude.skips_all_below(&below);
            if excluded && skips_all {
                continue;
            }
            self.add_metadata(key, &name, &stat);
            match tree::kind(&stat) {
                FileType::Directory => {
                    let inner = enter(directory, &name)?;
                    self.add_children(key, pass, inner.as_fd(), &format!("{below}/"), depth + 1)?;
                    key.text("end");
                }
                FileType::Symlink => {
                    let link = readlinkat(directory, name.as_os_str(), Vec::new())?;
                    key.bytes(link.as_bytes());
                }
                FileType::RegularFile => {
                    let flags =
                        OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
                    let open = || Ok(openat(directory, name.as_os_str(), flags, Mode::empty())?);
                    add_file(key, pass, &stat, open)?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn add_file(
    key: &mut Key,
    pass: Pass,
    stat: &Stat,
    open: impl FnOnce() -> io::Result<OwnedFd>,
) -> io::Result<()> {
    match pass {
        Pass::Versions(now) => known_sums::add_version(key, stat, now),
        Pass::Content => {
            let file = open()?;
            add_xattrs(key, file.as_fd())?;
            add_content(key, file.into(), stat)?;
        }
    }
    Ok(())
}

/// Adds the extended attributes that a copy keeps, such as the capabilities from `setcap`. They
/// stay out of the portable digest, since two checkouts of one commit can differ in them.
fn add_xattrs(key: &mut Key, file: BorrowedFd<'_>) -> io::Result<()> {
    for name in kept_xattrs(file) {
        let mut value = vec![0u8; XATTR_BYTES_MAX];
        let length = fgetxattr(file, name.as_slice(), &mut value[..])?;

        let mut attribute = Key::new("xattr");
        attribute.bytes(&name).bytes(&value[..length]);
        key.local(&attribute.finish());
    }
    Ok(())
}

fn add_content(key: &mut Key, mut file: std::fs::File, stat: &Stat) -> io::Result<()> {
    use std::io::Read;
    key.number(stat.st_size as u64);
    let mut buffer = vec![0; 128 << 10];
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => _ = key.bytes(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extended_attribute_changes_the_key() {
        let directory = tempfile::tempdir().unwrap();
        let root = std::fs::File::open(directory.path()).unwrap();
        let file = std::fs::File::create(directory.path().join("server")).unwrap();
        let exclude = IgnoreList::default();
        let summing = Summing { owners: true, exclude: &exclude };
        let sum = || {
            let mut key = Key::new("test");
            summing.add(&mut key, root.as_fd(), &[Match::default()]).unwrap();
            key.finish()
        };

        let plain = sum();
        assert_eq!(sum(), plain);
        rustix::fs::fsetxattr(&file, "user.role", b"web", rustix::fs::XattrFlags::empty()).unwrap();
        assert_ne!(sum(), plain);
    }
}
