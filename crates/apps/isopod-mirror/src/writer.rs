//! Makes a directory follow the steps of a walk. Nobody else may use that directory meanwhile.

use std::collections::HashSet;
use std::ffi::{CStr, CString, OsStr};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path};

use isopod_archive::{list, xattr};
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid};
use rustix::io::Errno;

use super::walk::{
    Attributes, DEPTH_MAX, Identity, Step, attributes_of, identity, kind, look, open_directory,
};

/// The destination of one pass.
pub(super) struct Writer {
    root: OwnedFd,
    /// The directories that are entered, each with the names that the source has shown in it.
    open: Vec<(OwnedFd, HashSet<CString>)>,
    /// The files with several names that already stand for a file of the source.
    taken: HashSet<Identity>,
    /// The number of differences so far.
    pub(super) changes: u64,
}

impl Writer {
    pub(super) fn new(root: OwnedFd) -> io::Result<Self> {
        let open = vec![(root.try_clone()?, HashSet::new())];
        Ok(Self { root, open, taken: HashSet::new(), changes: 0 })
    }

    /// Syncs the copy, and returns the number of differences.
    pub(super) fn finish(self) -> io::Result<u64> {
        if !self.open.is_empty() {
            return Err(io::Error::other("the source has ended inside a directory"));
        }
        fs::syncfs(&self.root)?;
        Ok(self.changes)
    }

    pub(super) fn step(&mut self, step: Step) -> io::Result<()> {
        match step {
            Step::Enter(name) => self.enter(&name),
            Step::Leave(attributes) => self.leave(&attributes),
            Step::Link { name, first } => self.link(&name, Path::new(OsStr::from_bytes(&first))),
            Step::Special { name, attributes, target } => self.special(&name, &attributes, &target),
        }
    }

    /// Opens a regular file. Also returns whether it is one that was there before.
    pub(super) fn open_file(&mut self, name: &CStr) -> io::Result<(File, bool)> {
        let is_kept = self.keep_or_remove(name, FileType::RegularFile, 0, c"")?;
        let flags = OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::RDWR | OFlags::CREATE;
        let file = fs::openat(self.directory()?, name, flags, Mode::RUSR | Mode::WUSR)?;
        Ok((file.into(), is_kept))
    }

    /// Gives a file other than a directory its attributes, once it has its content.
    pub(super) fn complete(&mut self, name: &CStr, attributes: &Attributes) -> io::Result<()> {
        if attributes.is_linked {
            let copy = look(self.directory()?, name)?;
            self.taken.extend(copy.as_ref().map(identity));
        }
        self.changes += u64::from(set_attributes(self.directory()?, name, attributes)?);
        Ok(())
    }

    fn enter(&mut self, name: &CStr) -> io::Result<()> {
        if self.open.len() > DEPTH_MAX {
            return Err(io::Error::other("it is nested too deeply"));
        }
        if !self.keep_or_remove(name, FileType::Directory, 0, c"")? {
            fs::mkdirat(self.directory()?, name, Mode::RWXU)?;
        }

        let below = open_directory(self.directory()?, name)?;
        self.open.push((below, HashSet::new()));
        Ok(())
    }

    fn leave(&mut self, attributes: &Attributes) -> io::Result<()> {
        let (directory, names) = self.open.pop().ok_or_else(past_the_root)?;
        for name in list(&directory)?.iter().filter(|name| !names.contains(*name)) {
            remove(&directory, name)?;
            self.changes += 1;
        }
        self.changes += u64::from(set_attributes(&directory, c".", attributes)?);
        Ok(())
    }

    fn link(&mut self, name: &CStr, first: &Path) -> io::Result<()> {
        self.note_name(name)?;

        // The path comes from another machine, and the copy is full of its symbolic links.
        let mut parent = self.root.try_clone()?;
        for component in first.parent().unwrap_or(first).components() {
            let Component::Normal(name) = component else { return Err(invalid_name()) };
            parent = open_directory(&parent, &CString::new(name.as_bytes())?)?;
        }
        let first = first.file_name().ok_or_else(invalid_name)?;
        let original = fs::statat(&parent, first, AtFlags::SYMLINK_NOFOLLOW)?;

        let directory = self.directory()?;
        if look(directory, name)?.is_none_or(|present| identity(&present) != identity(&original)) {
            remove(directory, name)?;
            fs::linkat(&parent, first, directory, name, AtFlags::empty())?;
            self.changes += 1;
        }
        Ok(())
    }

    fn special(&mut self, name: &CStr, attributes: &Attributes, target: &CStr) -> io::Result<()> {
        let Attributes { device, .. } = *attributes;
        if !self.keep_or_remove(name, attributes.kind(), device, target)? {
            match attributes.kind() {
                FileType::Symlink => fs::symlinkat(target, self.directory()?, name)?,
                other => fs::mknodat(self.directory()?, name, other, Mode::empty(), device)?,
            }
        }
        self.complete(name, attributes)
    }

    /// Reports whether the file of a name can be made equal in place, and removes it otherwise.
    fn keep_or_remove(
        &mut self,
        name: &CStr,
        wanted: FileType,
        device: u64,
        target: &CStr,
    ) -> io::Result<bool> {
        self.note_name(name)?;
        let Some(present) = look(self.directory()?, name)? else {
            self.changes += 1;
            return Ok(false);
        };

        let is_alike = match kind(&present) {
            other if other != wanted => false,
            FileType::Directory => return Ok(true),
            FileType::Symlink => *fs::readlinkat(self.directory()?, name, Vec::new())? == *target,
            _ => present.st_rdev == device,
        };
        // Two names of one file cannot stand for two files of the source.
        let is_free = !self.taken.contains(&identity(&present));
        if is_alike && is_free {
            self.taken.extend((present.st_nlink > 1).then(|| identity(&present)));
            return Ok(true);
        }

        remove(self.directory()?, name)?;
        self.changes += 1;
        Ok(false)
    }

    fn note_name(&mut self, name: &CStr) -> io::Result<()> {
        if matches!(name.to_bytes(), b"" | b"." | b"..") || name.to_bytes().contains(&b'/') {
            return Err(invalid_name());
        }
        self.open.last_mut().ok_or_else(past_the_root)?.1.insert(name.into());
        Ok(())
    }

    fn directory(&self) -> io::Result<&OwnedFd> {
        Ok(&self.open.last().ok_or_else(past_the_root)?.0)
    }
}

/// Sets the owner, mode, extended attributes and time. Returns whether any of them differed.
fn set_attributes(directory: &OwnedFd, name: &CStr, wanted: &Attributes) -> io::Result<bool> {
    let mut present = attributes_of(directory, name)?.1;
    present.is_linked = wanted.is_linked;
    if present == *wanted {
        return Ok(false);
    }

    if present.owner != wanted.owner {
        let (user, group) = (Uid::from_raw(wanted.owner.0), Gid::from_raw(wanted.owner.1));
        fs::chownat(directory, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW)?;
        // A new owner clears the set-ID bits and the capabilities.
        present = attributes_of(directory, name)?.1;
    }
    if present.mode != wanted.mode && present.kind() != FileType::Symlink {
        fs::chmodat(directory, name, Mode::from_raw_mode(wanted.mode), AtFlags::empty())?;
    }

    for (key, _) in present.extended.iter().filter(|pair| !wanted.extended.contains(pair)) {
        fs::lremovexattr(xattr::path_at(directory, name), key.as_slice())?;
    }
    for (key, value) in wanted.extended.iter().filter(|pair| !present.extended.contains(pair)) {
        if !xattr::set(directory, name, key, value)? {
            let key = String::from_utf8_lossy(key);
            return Err(io::Error::other(format!("the disk cannot store the attribute {key}")));
        }
    }

    let time = Timespec { tv_sec: wanted.mtime.0, tv_nsec: wanted.mtime.1 };
    let times = Timestamps { last_access: time, last_modification: time };
    fs::utimensat(directory, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(true)
}

fn remove(directory: &OwnedFd, name: &CStr) -> io::Result<()> {
    match fs::unlinkat(directory, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR) => {
            let path = xattr::path_at(directory, name);
            std::fs::remove_dir_all(OsStr::from_bytes(path.to_bytes()))
        }
        Err(error) => Err(error.into()),
    }
}

fn invalid_name() -> io::Error {
    io::Error::other("the source has sent an invalid name")
}

fn past_the_root() -> io::Error {
    io::Error::other("the source has gone on after its end")
}
