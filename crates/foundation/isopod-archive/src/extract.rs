//! Turns archive entries into files below a [`Root`].
//!
//! The last component of a path is never followed: an existing file is replaced or kept.

use std::collections::{BTreeMap, HashSet};
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::rc::Rc;

use isopod_tar::{Entry, Kind};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, StatxAttributes, StatxFlags};
use rustix::io::Errno;

use crate::attributes::{Attributes, Target};
use crate::error::{Action, Error};
use crate::path::{has_dot_dot, split};
use crate::policy::{Existing, Parents, Policy, TypeConflict};
use crate::root::Root;
use crate::source::Source;
use crate::xattr;

/// Creates the files that entries describe.
pub struct Extractor {
    root: Root,
    policy: Policy,
    attributes: Attributes,
    /// Directories get their attributes at the end, so that they stay writable until then.
    directories: BTreeMap<Vec<u8>, PendingDirectory>,
    /// Delayed symbolic links, and hard links to those.
    delayed: Vec<Entry>,
    delayed_paths: HashSet<Vec<u8>>,
    has_replaced: bool,
}

struct PendingDirectory {
    entry: Entry,
    implicit: bool,
}

impl Extractor {
    /// Returns an extractor into `root`.
    #[must_use]
    pub fn new(root: Root, policy: Policy) -> Self {
        Self {
            root,
            policy,
            attributes: Attributes::new(policy),
            directories: BTreeMap::new(),
            delayed: Vec::new(),
            delayed_paths: HashSet::new(),
            has_replaced: false,
        }
    }

    /// Creates one file. The entry's path, and the target of a hard link, come from
    /// [`clean`](crate::path::clean) or [`normalize`](crate::path::normalize). Extraction can go
    /// on after any error but [`Action::Read`].
    pub fn entry(&mut self, entry: &Entry, data: &mut dyn Source) -> Result<(), Error> {
        if entry.path.is_empty() || entry.path == b"." {
            if entry.kind == Kind::Directory && !self.policy.keep_directories {
                self.delay_attributes(entry);
            }
            return Ok(());
        }
        let (directory, name) = split(&entry.path);
        let parent = self.parent(directory)?;
        match entry.kind {
            Kind::File => self.file(entry, &parent, name, data),
            Kind::Directory => self.directory(entry, &parent, name),
            Kind::Symlink => self.symlink(entry, &parent, name),
            Kind::HardLink => self.hard_link(entry, &parent, name),
            Kind::Char | Kind::Block | Kind::Fifo => self.node(entry, &parent, name),
            Kind::Other(flag) => {
                let cause = format!("unknown file type '{}'", char::from(flag).escape_default());
                Err(Error::at(&entry.path, Action::UnknownType(flag))(io::Error::other(cause)))
            }
        }
    }

    /// Creates delayed links and sets the attributes of directories. Returns the errors and the
    /// remaining warnings.
    #[must_use]
    pub fn finish(mut self) -> Vec<Error> {
        let mut errors = self.take_warnings();
        self.delayed_paths.clear();
        for entry in std::mem::take(&mut self.delayed) {
            errors.extend(self.delayed_link(&entry).err());
        }
        // The deepest first: without privilege, a directory may close when its mode is set.
        for (path, directory) in self.directories.iter().rev() {
            let applied = match self.root.open(path, OFlags::RDONLY | OFlags::DIRECTORY) {
                Ok(fd) => self.attributes.apply(&directory.entry, Target::Open(fd.as_fd())),
                // A later entry replaced it by way of a symbolic link.
                Err(Errno::NOENT) => Ok(()),
                Err(errno) => Err(Error::at(path, Action::SetMode)(errno)),
            };
            errors.extend(applied.err());
        }
        errors.append(&mut self.attributes.warnings);
        errors
    }

    /// Returns the directory `path`, which is created if the policy allows it.
    pub fn parent(&mut self, path: &[u8]) -> Result<Rc<OwnedFd>, Error> {
        match self.policy.parents {
            Parents::Refuse => {
                self.root.directory(path).map_err(Error::at(path, Action::OpenParent))
            }
            Parents::Create => {
                self.root.create_directories(path, 0o777 & !self.policy.umask, &mut |_| {})
            }
            Parents::Implicit => self.root.create_directories(path, 0o700, &mut |created| {
                let entry = Entry::plain(created, Kind::Directory, 0o755);
                self.directories
                    .insert(created.to_vec(), PendingDirectory { entry, implicit: true });
            }),
        }
    }

    /// Returns the root, for lookups of the caller's own.
    pub fn root(&mut self) -> &mut Root {
        &mut self.root
    }

    /// Returns the failures so far that left their files usable: extended attributes and devices.
    pub fn take_warnings(&mut self) -> Vec<Error> {
        std::mem::take(&mut self.attributes.warnings)
    }

    /// Returns, in order, the directories made under [`Parents::Implicit`] that no entry listed.
    pub fn implicit_directories(&self) -> impl Iterator<Item = &[u8]> {
        self.directories.iter().filter(|(_, pending)| pending.implicit).map(|(path, _)| &path[..])
    }

    /// Returns whether an existing file was removed.
    #[must_use]
    pub fn has_replaced(&self) -> bool {
        self.has_replaced
    }

    fn file(
        &mut self,
        entry: &Entry,
        parent: &OwnedFd,
        name: &[u8],
        data: &mut dyn Source,
    ) -> Result<(), Error> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mode = self.attributes.initial_mode(entry);
        let overwrite = self.policy.existing == Existing::Overwrite;
        let flags = flags | if overwrite { OFlags::TRUNC } else { OFlags::EXCL };
        let open = || match rustix::fs::openat(parent, name, flags, mode) {
            Err(Errno::LOOP) => Err(Errno::EXIST),
            other => other,
        };
        let Some(fd) = self.create(entry, parent, name, Action::Create, open)? else {
            return Ok(());
        };
        let file = File::from(fd);
        write_data(&file, entry, data)?;
        self.attributes.apply(entry, Target::Open(file.as_fd()))
    }

    fn directory(&mut self, entry: &Entry, parent: &OwnedFd, name: &[u8]) -> Result<(), Error> {
        let mkdir = || rustix::fs::mkdirat(parent, name, Mode::RWXU);
        match mkdir() {
            Err(Errno::EXIST) if self.is_directory(entry, parent, name) => {
                if self.policy.keep_directories {
                    return Ok(());
                }
            }
            Err(Errno::EXIST) => {
                if self.create(entry, parent, name, Action::Create, mkdir)?.is_none() {
                    return Ok(());
                }
            }
            other => other.map_err(Error::at(&entry.path, Action::Create))?,
        }
        self.delay_attributes(entry);
        Ok(())
    }

    fn is_directory(&mut self, entry: &Entry, parent: &OwnedFd, name: &[u8]) -> bool {
        match lstat(parent, name).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
            Ok(FileType::Directory) => true,
            Ok(FileType::Symlink) if self.policy.keep_directory_symlinks => {
                self.root.directory(&entry.path).is_ok()
            }
            _ => false,
        }
    }

    fn delay_attributes(&mut self, entry: &Entry) {
        let pending = PendingDirectory { entry: entry.clone(), implicit: false };
        self.directories.insert(entry.path.clone(), pending);
    }

    fn symlink(&mut self, entry: &Entry, parent: &OwnedFd, name: &[u8]) -> Result<(), Error> {
        if self.policy.delay_symlinks && (entry.link.starts_with(b"/") || has_dot_dot(&entry.link))
        {
            if lstat(parent, name).is_err() || self.make_way(entry, parent, name)? {
                self.delay_link(entry);
            }
            return Ok(());
        }
        let link = || rustix::fs::symlinkat(&entry.link[..], parent, name);
        match self.create(entry, parent, name, Action::Symlink(entry.link.clone()), link)? {
            Some(()) => self.attributes.apply(entry, Target::Named(parent.as_fd(), name)),
            None => Ok(()),
        }
    }

    fn hard_link(&mut self, entry: &Entry, parent: &OwnedFd, name: &[u8]) -> Result<(), Error> {
        if entry.link == entry.path {
            return Ok(());
        }
        if self.delayed_paths.contains(&entry.link) {
            self.delay_link(entry);
            return Ok(());
        }
        let action = Action::HardLink(entry.link.clone());
        let (directory, target) = split(&entry.link);
        let from =
            self.root.directory(directory).map_err(Error::at(&entry.path, action.clone()))?;
        let inode = |stat: Stat| (stat.st_dev, stat.st_ino);
        let link = || match rustix::fs::linkat(&from, target, parent, name, AtFlags::empty()) {
            // Both names may already be the same file, which must not be lost.
            Err(Errno::EXIST) if inode(lstat(&from, target)?) == inode(lstat(parent, name)?) => {
                Ok(())
            }
            other => other,
        };
        self.create(entry, parent, name, action, link).map(drop)
    }

    fn delay_link(&mut self, entry: &Entry) {
        self.delayed_paths.insert(entry.path.clone());
        self.delayed.push(entry.clone());
    }

    fn delayed_link(&mut self, entry: &Entry) -> Result<(), Error> {
        let (directory, name) = split(&entry.path);
        let parent = self.parent(directory)?;
        if entry.kind == Kind::HardLink {
            return self.hard_link(entry, &parent, name);
        }
        rustix::fs::symlinkat(&entry.link[..], &parent, name)
            .map_err(Error::at(&entry.path, Action::Symlink(entry.link.clone())))?;
        self.attributes.apply(entry, Target::Named(parent.as_fd(), name))
    }

    fn node(&mut self, entry: &Entry, parent: &OwnedFd, name: &[u8]) -> Result<(), Error> {
        let kind = match entry.kind {
            Kind::Char => FileType::CharacterDevice,
            Kind::Block => FileType::BlockDevice,
            _ => FileType::Fifo,
        };
        let device = rustix::fs::makedev(entry.device.0, entry.device.1);
        let mode = self.attributes.initial_mode(entry);
        let mknod = || rustix::fs::mknodat(parent, name, kind, mode, device);
        match self.create(entry, parent, name, Action::Create, mknod) {
            Ok(Some(())) => self.attributes.apply(entry, Target::Named(parent.as_fd(), name)),
            Err(error)
                if self.policy.skip_devices && kind != FileType::Fifo && error.is(Errno::PERM) =>
            {
                self.attributes.warnings.push(error);
                Ok(())
            }
            other => other.map(drop),
        }
    }

    /// Calls `make`, and again after making way if the name exists. `None` if the old file stays.
    fn create<T>(
        &mut self,
        entry: &Entry,
        parent: &OwnedFd,
        name: &[u8],
        action: Action,
        make: impl Fn() -> Result<T, Errno>,
    ) -> Result<Option<T>, Error> {
        match make() {
            Err(Errno::EXIST) if !self.make_way(entry, parent, name)? => return Ok(None),
            Err(Errno::EXIST) => make(),
            other => other,
        }
        .map(Some)
        .map_err(Error::at(&entry.path, action))
    }

    /// Applies the policy to an existing file; returns whether it is gone.
    fn make_way(&mut self, entry: &Entry, parent: &OwnedFd, name: &[u8]) -> Result<bool, Error> {
        let failed = || Error::at::<Errno>(&entry.path, Action::Replace);
        let stat = lstat(parent, name).map_err(failed())?;
        match self.policy.existing {
            Existing::Refuse => return Err(failed()(Errno::EXIST)),
            Existing::Skip => return Ok(false),
            Existing::KeepNewer if stat.st_mtime >= entry.mtime.0 => return Ok(false),
            _ => {}
        }
        let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        if self.policy.type_conflict == TypeConflict::Refuse
            && is_directory != (entry.kind == Kind::Directory)
        {
            let errno = if is_directory { Errno::ISDIR } else { Errno::NOTDIR };
            return Err(Error::at(&entry.path, Action::ChangeType)(errno));
        }
        // From another mount namespace the kernel would allow it, and the new file would be hidden
        // the next time that the mount is made.
        if is_mount_point(parent, name) {
            return Err(failed()(Errno::BUSY));
        }
        if is_directory {
            self.remove_directory(&entry.path, parent, name)?;
        } else {
            rustix::fs::unlinkat(parent, name, AtFlags::empty()).map_err(failed())?;
        }
        if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
            self.root.clear_cache();
        }
        self.has_replaced = true;
        Ok(true)
    }

    fn remove_directory(
        &mut self,
        path: &[u8],
        parent: &OwnedFd,
        name: &[u8],
    ) -> Result<(), Error> {
        match rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR) {
            Err(Errno::NOTEMPTY | Errno::EXIST) => {
                if self.policy.type_conflict != TypeConflict::ReplaceTree {
                    return Err(Error::at(path, Action::ChangeType)(Errno::ISDIR));
                }
                let name = CString::new(name).map_err(Error::at(path, Action::Replace))?;
                std::fs::remove_dir_all(OsStr::from_bytes(
                    xattr::path_at(parent, &name).to_bytes(),
                ))
                .map_err(Error::at(path, Action::Replace))?;
                let below = [path, b"/"].concat();
                self.directories.retain(|directory, _| !directory.starts_with(&below));
            }
            other => other.map_err(Error::at(path, Action::Replace))?,
        }
        self.directories.remove(path);
        Ok(())
    }
}

/// Returns whether something is mounted on `path`, without asking a file server.
pub fn is_mount_point(directory: impl AsFd, path: impl rustix::path::Arg) -> bool {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::STATX_DONT_SYNC;
    rustix::fs::statx(directory, path, flags, StatxFlags::empty())
        .is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

fn write_data(mut file: &File, entry: &Entry, data: &mut dyn Source) -> Result<(), Error> {
    let failed = |action| Error::at::<io::Error>(&entry.path, action);
    let Some(pieces) = &entry.sparse else {
        loop {
            match data.chunk(u64::MAX).map_err(failed(Action::Read))? {
                [] => return Ok(()),
                chunk => file.write_all(chunk).map_err(failed(Action::Write))?,
            }
        }
    };
    for piece in pieces {
        let mut done = 0;
        while done < piece.length {
            let chunk = data.chunk(piece.length - done).map_err(failed(Action::Read))?;
            if chunk.is_empty() {
                return Err(failed(Action::Read)(io::ErrorKind::UnexpectedEof.into()));
            }
            file.write_all_at(chunk, piece.offset + done).map_err(failed(Action::Write))?;
            done += chunk.len() as u64;
        }
    }
    file.set_len(entry.size).map_err(failed(Action::Write))
}

fn lstat(parent: &OwnedFd, name: &[u8]) -> Result<Stat, Errno> {
    rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)
}
