//! The changes to single files and directories. Each can be repeated after a crash.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use isopod_apk_format::installed::Acl;
use isopod_apk_format::{Checksum, Hasher};
use isopod_archive::path::split;
use isopod_archive::{
    Entry, Extractor, FromReader, Kind, PackOptions, PackXattrs, Packer, Policy, Resolve, Root,
};
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Stat, Uid, XattrFlags};
use rustix::io::Errno;

use crate::Directory;

/// The name under which a file is copied to another file system before it is renamed.
const TEMPORARY: &[u8] = b".apk.new";

/// The file tree of a root.
pub(crate) struct Tree {
    pub(crate) root: Root,
    /// Whether owners and privileged attributes can be set.
    is_privileged: bool,
}

impl Tree {
    pub(crate) fn new(root: &Directory) -> io::Result<Self> {
        Ok(Self { root: root.root()?, is_privileged: rustix::process::geteuid().is_root() })
    }

    pub(crate) fn stat(&mut self, path: &[u8]) -> Result<Stat, Errno> {
        let (parent, name) = split(path);
        rustix::fs::statat(self.root.directory(parent)?, name, AtFlags::SYMLINK_NOFOLLOW)
    }

    /// Returns the checksum of a file as the database has it, or `None` if there is no file.
    pub(crate) fn checksum(&mut self, path: &[u8], sha256: bool) -> io::Result<Option<Checksum>> {
        let kind = match self.stat(path) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            stat => FileType::from_raw_mode(stat?.st_mode),
        };
        let (parent, name) = split(path);
        let parent = self.root.directory(parent)?;
        let mut hasher = Hasher::new(sha256);
        match kind {
            FileType::Symlink => {
                hasher.update(rustix::fs::readlinkat(parent, name, Vec::new())?.as_bytes())
            }
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                io::copy(
                    &mut File::from(rustix::fs::openat(parent, name, flags, Mode::empty())?),
                    &mut hasher,
                )?;
            }
            _ => return Ok(Some(Checksum::default())),
        }
        Ok(Some(hasher.finish().short()))
    }

    /// Creates a directory and its parents; returns whether it is new.
    pub(crate) fn create_directory(&mut self, path: &[u8]) -> io::Result<bool> {
        let mut is_new = false;
        self.root
            .create_directories(path, 0o755, &mut |created| is_new = created == path)
            .map_err(|error| error.source)?;
        Ok(is_new)
    }

    pub(crate) fn set_directory_acl(&mut self, path: &[u8], acl: &Acl) -> io::Result<()> {
        let directory = self.root.open(path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        if self.is_privileged {
            rustix::fs::fchown(
                &directory,
                Some(Uid::from_raw(acl.uid)),
                Some(Gid::from_raw(acl.gid)),
            )?;
        }
        Ok(rustix::fs::fchmod(&directory, Mode::from_raw_mode(acl.mode))?)
    }

    /// Gives a staged file its owner and extended attributes; returns whether all of the latter
    /// could be set.
    pub(crate) fn set_attributes(
        &self,
        staged: &Directory,
        name: &str,
        entry: &Entry,
        acl: &Acl,
    ) -> io::Result<bool> {
        // A hard link shares the attributes of its target.
        if entry.kind == Kind::HardLink {
            return Ok(true);
        }
        if self.is_privileged && (acl.uid, acl.gid) != (0, 0) {
            let uid = Some(Uid::from_raw(acl.uid));
            let gid = Some(Gid::from_raw(acl.gid));
            rustix::fs::chownat(staged, name, uid, gid, AtFlags::SYMLINK_NOFOLLOW)?;
            // A change of owner clears the set-id bits.
            if entry.kind == Kind::File && acl.mode & 0o6000 != 0 {
                rustix::fs::chmodat(staged, name, Mode::from_raw_mode(acl.mode), AtFlags::empty())?;
            }
        }
        let mut complete = true;
        for (key, value) in
            entry.xattrs.iter().filter(|(key, _)| self.is_privileged || key.starts_with(b"user."))
        {
            complete &= entry.kind != Kind::File
                || rustix::fs::fsetxattr(
                    staged.open_file(name)?,
                    &key[..],
                    value,
                    XattrFlags::empty(),
                )
                .is_ok();
        }
        Ok(complete)
    }

    /// Moves a staged file to `path`, in place of any non-directory.
    pub(crate) fn move_in(
        &mut self,
        staged: &Directory,
        name: &str,
        path: &[u8],
        kind: Kind,
    ) -> io::Result<()> {
        let (parent, target) = split(path);
        let parent = self
            .root
            .create_directories(parent, 0o755, &mut |_| {})
            .map_err(|error| error.source)?;
        match rustix::fs::renameat(staged, name, &parent, target) {
            Err(Errno::XDEV) => {
                copy(staged, name, &parent, self.is_privileged)
                    .and_then(|()| Ok(rustix::fs::renameat(&parent, TEMPORARY, &parent, target)?))
                    .inspect_err(|_| {
                        // The first error is the one to report.
                        let _ = rustix::fs::unlinkat(&parent, TEMPORARY, AtFlags::empty());
                    })?;
                staged.remove(name)?;
            }
            other => other?,
        }
        if kind == Kind::Symlink {
            self.root.clear_cache();
        }
        Ok(())
    }

    /// Removes a non-directory, if there is one.
    pub(crate) fn remove_file(&mut self, path: &[u8]) -> io::Result<()> {
        match self.unlink(path, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT | Errno::NOTDIR | Errno::ISDIR) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Removes a directory if it is empty.
    pub(crate) fn remove_directory(&mut self, path: &[u8]) {
        if self.unlink(path, AtFlags::REMOVEDIR).is_ok() {
            self.root.clear_cache();
        }
    }

    fn unlink(&mut self, path: &[u8], flags: AtFlags) -> Result<(), Errno> {
        let (parent, name) = split(path);
        rustix::fs::unlinkat(self.root.directory(parent)?, name, flags)
    }
}

/// Copies a staged file with its attributes to [`TEMPORARY`] in `parent`.
fn copy(staged: &Directory, name: &str, parent: &OwnedFd, is_privileged: bool) -> io::Result<()> {
    let owner =
        if is_privileged { isopod_archive::Owner::Archive } else { isopod_archive::Owner::Process };
    let policy =
        Policy { owner, permissions: true, times: true, xattrs: true, ..Policy::default() };
    let mut extractor = Extractor::new(Root::new(parent.try_clone()?, Resolve::InRoot), policy);
    let mut visit = |entry: Entry, file: Option<File>| {
        match file {
            Some(mut file) => extractor.entry(&entry, &mut FromReader::new(&mut file)),
            None => extractor.entry(&entry, &mut &[][..]),
        }
        .map_err(|error| error.source)
    };
    let options = PackOptions { xattrs: PackXattrs::User, ..PackOptions::default() };
    let name = std::ffi::CString::new(name)?;
    Packer::new(options, &mut visit)
        .tree(staged.as_fd(), &name, TEMPORARY)
        .map_err(|error| error.source)
}
