//! Makes a directory equal to a client's listing.
//!
//! The listing is not trusted. Each entry's parent must be an earlier directory of it, and all that
//! is not kept is removed before anything is created. So no path leads through a symbolic link.

use isopod_dockerfile::transfer::{Entry, EntryKind};
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps};
use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// A listing that has been checked.
pub(super) struct Listing<'a> {
    entries: &'a [Entry],
    positions: HashMap<&'a [u8], usize>,
}

impl<'a> Listing<'a> {
    pub(super) fn check(entries: &'a [Entry]) -> io::Result<Self> {
        let mut positions = HashMap::with_capacity(entries.len());
        for (position, entry) in entries.iter().enumerate() {
            let kind_of = |path: &[u8]| positions.get(path).map(|&at: &usize| &entries[at].kind);
            let mut parts = entry.path.rsplitn(2, |byte| *byte == b'/');
            let name = parts.next().unwrap_or_default();
            let parent = parts.next();

            let fault = if matches!(name, b"" | b"." | b"..") || name.contains(&0) {
                "is no file name"
            } else if parent.is_some_and(|parent| kind_of(parent) != Some(&EntryKind::Directory)) {
                "is not in a directory of the context"
            } else if kind_of(&entry.path).is_some() {
                "is listed twice"
            } else if let EntryKind::HardLink(first) = &entry.kind
                && !matches!(kind_of(first), Some(EntryKind::File { .. }))
            {
                "is a hard link to no file of the context"
            } else {
                positions.insert(entry.path.as_slice(), position);
                continue;
            };
            return Err(io::Error::other(format!("{:?} {fault}", OsStr::from_bytes(&entry.path))));
        }
        Ok(Self { entries, positions })
    }

    /// Updates `root`. `is_current` says for each entry whether it is a file that `root` has, and
    /// `content` has that of all other files.
    pub(super) fn apply(
        &self,
        root: &Path,
        is_current: &[bool],
        mut content: impl Read,
    ) -> io::Result<()> {
        self.remove_outdated(root, is_current)?;

        let outdated = self.entries.iter().zip(is_current).filter(|(_, is_current)| !**is_current);
        for (entry, _) in outdated {
            create(root, entry, &mut content).map_err(|error| about(entry, error))?;
        }
        // The front end reports a failure of its last steps here.
        if content.read(&mut [0])? != 0 {
            return Err(io::Error::other("the client sent more than it listed"));
        }

        // Their times are set last, since each change inside moves them.
        for entry in self.entries.iter().filter(|entry| entry.kind == EntryKind::Directory) {
            set_attributes(&below(root, &entry.path), entry)
                .map_err(|error| about(entry, error))?;
        }
        Ok(())
    }

    fn remove_outdated(&self, root: &Path, is_current: &[bool]) -> io::Result<()> {
        let mut missing = is_current.iter().filter(|is_current| **is_current).count();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            for present in fs::read_dir(root.join(&directory))? {
                let present = present?;
                let path = directory.join(present.file_name());
                let position = self.positions.get(path.as_os_str().as_bytes()).copied();

                if !present.file_type()?.is_dir() {
                    if position.is_some_and(|at| is_current[at]) {
                        missing -= 1;
                    } else {
                        fs::remove_file(present.path())?;
                    }
                } else if position.is_some_and(|at| self.entries[at].kind == EntryKind::Directory) {
                    directories.push(path);
                } else {
                    fs::remove_dir_all(present.path())?;
                }
            }
        }

        if missing > 0 {
            return Err(io::Error::other("files were deleted from the engine's copy: build again"));
        }
        Ok(())
    }
}

fn create(root: &Path, entry: &Entry, content: &mut impl Read) -> io::Result<()> {
    let path = below(root, &entry.path);
    match &entry.kind {
        EntryKind::Directory => {
            return match fs::create_dir(path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                created => created,
            };
        }
        EntryKind::HardLink(first) => return fs::hard_link(below(root, first), path),
        EntryKind::File { size, .. } => {
            let mut file = io::BufWriter::with_capacity(64 << 10, File::create_new(&path)?);
            if io::copy(&mut content.take(*size), &mut file)? < *size {
                return Err(io::Error::other("the transfer ended too early"));
            }
            file.into_inner()?;
        }
        EntryKind::Symlink(target) => symlink(OsStr::from_bytes(target), &path)?,
        EntryKind::Fifo => rustix::fs::mknodat(CWD, &path, FileType::Fifo, Mode::empty(), 0)?,
    }
    set_attributes(&path, entry)
}

fn set_attributes(path: &Path, entry: &Entry) -> io::Result<()> {
    if !matches!(entry.kind, EntryKind::Symlink(_)) {
        fs::set_permissions(path, Permissions::from_mode(entry.mode & 0o7777))?;
    }

    let time = Timespec {
        tv_sec: entry.modified_ns.div_euclid(1_000_000_000),
        tv_nsec: entry.modified_ns.rem_euclid(1_000_000_000),
    };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn below(root: &Path, path: &[u8]) -> PathBuf {
    root.join(OsStr::from_bytes(path))
}

fn about(entry: &Entry, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", String::from_utf8_lossy(&entry.path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes entries of `directory/`, `link>target`, `name=first` and `file`, which has one byte.
    fn entries(text: &str) -> Vec<Entry> {
        let entry = |word: &str| {
            let (path, kind) =
                match (word.split_once('>'), word.split_once('='), word.strip_suffix('/')) {
                    (Some((path, target)), ..) => (path, EntryKind::Symlink(target.into())),
                    (_, Some((path, first)), _) => (path, EntryKind::HardLink(first.into())),
                    (.., Some(path)) => (path, EntryKind::Directory),
                    _ => (word, EntryKind::File { size: 1, version: None }),
                };
            Entry { path: path.into(), kind, mode: 0o755, modified_ns: 0 }
        };
        text.split(' ').map(entry).collect()
    }

    #[test]
    fn a_listing_stays_below_its_root() {
        for text in
            ["../a", "/a", "a/ a/../", "a/b", "a>/tmp a/b", "a a/b", "a a", "a=../b", "a>b c=a"]
        {
            assert!(Listing::check(&entries(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn files_change_their_types() {
        let directory = tempfile::tempdir().unwrap();
        let (root, outside) = (directory.path().join("root"), directory.path().join("outside"));
        for path in [&root, &outside] {
            fs::create_dir(path).unwrap();
        }
        let apply = |text: &str, is_current: &[bool], content: &str| {
            Listing::check(&entries(text)).unwrap().apply(&root, is_current, content.as_bytes())
        };
        let read = |path: &str| fs::read_to_string(root.join(path)).ok();

        apply("a>../outside b/ b/gone kept", &[false; 4], "12").unwrap();
        apply("a/ a/new b kept twin=kept", &[false, false, false, true, false], "34").unwrap();

        let contents = ["a/new", "b", "kept", "twin"].map(|path| read(path).unwrap());
        assert_eq!(contents, ["3", "4", "2", "2"]);
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        assert!(apply("x y", &[false; 2], "1").is_err());
        assert!(apply("x", &[false], "12").is_err());
    }
}
