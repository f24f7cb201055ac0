//! Walks a file tree by descriptors and yields it as archive entries, sorted by name.

use std::collections::HashMap;
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use isopod_tar::{Entry, Kind, Writer};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Statx, StatxFlags, openat, readlinkat};
use rustix::io::Errno;

use crate::error::{Action, Error};
use crate::path::{join, split};
use crate::xattr;

/// Prefix of an OCI whiteout: the rest of the name is hidden in the layers below.
pub const WHITEOUT_PREFIX: &[u8] = b".wh.";
/// Name of the entry that hides everything that the layers below have in its directory.
pub const WHITEOUT_OPAQUE: &[u8] = b".wh..wh..opq";

/// Magic numbers of procfs and sysfs (`statfs(2)`), whose files have no true sizes.
const KERNEL_FILE_SYSTEMS: [rustix::fs::FsWord; 2] = [0x9fa0, 0x6265_6572];

/// Options for a [`Packer`].
#[derive(Debug, Clone, Copy, Default)]
pub struct PackOptions {
    /// Turn overlayfs' whiteout devices and opaque directories into OCI whiteouts.
    pub whiteouts: bool,
    /// Stay on the mount of the first entry: mounted directories are empty, mounted files absent.
    pub one_file_system: bool,
    /// Absolute paths in the archive that are left out.
    pub omit: &'static [&'static str],
    /// The extended attributes to include.
    pub xattrs: PackXattrs,
}

/// The extended attributes that a [`Packer`] includes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PackXattrs {
    /// `user.*` and file capabilities.
    #[default]
    User,
    /// File capabilities.
    Capabilities,
    /// None.
    None,
}

/// Receives each entry, with the open file if it has data.
pub type Visitor<'a> = dyn FnMut(Entry, Option<File>) -> io::Result<()> + 'a;

/// Returns a visitor that appends to a tar archive.
pub fn tar_visitor<W: Write>(
    writer: &mut Writer<W>,
) -> impl FnMut(Entry, Option<File>) -> io::Result<()> {
    |entry, file| match file {
        Some(mut file) => writer.copy(&entry, &mut file),
        None => writer.header(&entry),
    }
}

/// Yields files as entries. Sockets, and files that vanish meanwhile, are left out.
pub struct Packer<'a> {
    visit: &'a mut Visitor<'a>,
    options: PackOptions,
    /// First paths of the files that have several, by device and inode.
    links: HashMap<(u32, u32, u64), Vec<u8>>,
    mount_id: Option<u64>,
}

/// A directory on the way down.
struct Level {
    fd: OwnedFd,
    path: Vec<u8>,
    names: std::vec::IntoIter<CString>,
}

impl<'a> Packer<'a> {
    /// Returns a packer that passes entries to `visit`.
    pub fn new(options: PackOptions, visit: &'a mut Visitor<'a>) -> Self {
        Self { visit, options, links: HashMap::new(), mount_id: None }
    }

    /// Yields `name` in `parent`, which is not followed, and everything below it, as `path`.
    /// With an empty `path`, a directory itself is left out.
    pub fn tree(&mut self, parent: BorrowedFd<'_>, name: &CStr, path: &[u8]) -> Result<(), Error> {
        inspect(parent, name).map_err(Error::at(path, Action::Pack))?;
        match self.entry(parent, name, path)? {
            Some(directory) => self.contents(directory, path),
            None => Ok(()),
        }
    }

    /// Yields everything below `directory`, with paths below `path`.
    pub fn contents(&mut self, directory: OwnedFd, path: &[u8]) -> Result<(), Error> {
        let first = self.enter(directory, path).map_err(Error::at(path, Action::Pack))?;
        let mut stack = vec![first];
        while let Some(level) = stack.last_mut() {
            let Some(name) = level.names.next() else {
                stack.pop();
                continue;
            };
            let path = join(&level.path, name.to_bytes());
            if self.options.omit.iter().any(|omit| omit.trim_start_matches('/').as_bytes() == path)
            {
                continue;
            }
            if let Some(fd) = self.entry(level.fd.as_fd(), &name, &path)?
                && !is_kernel_file_system(&fd)
            {
                stack.push(self.enter(fd, &path).map_err(Error::at(&path, Action::Pack))?);
            }
        }
        Ok(())
    }

    /// Yields `name` in `parent` alone, as `path`. Returns a directory opened.
    pub fn entry(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &CStr,
        path: &[u8],
    ) -> Result<Option<OwnedFd>, Error> {
        match inspect(parent, name) {
            Err(Errno::NOENT) => Ok(None),
            stat => stat.map_err(Into::into).and_then(|stat| self.add(parent, name, path, &stat)),
        }
        .map_err(Error::at::<io::Error>(path, Action::Pack))
    }

    /// Yields the OCI whiteout that hides `path`.
    pub fn whiteout(&mut self, path: &[u8]) -> io::Result<()> {
        let (parent, name) = split(path);
        let path = join(parent, &[WHITEOUT_PREFIX, name].concat());
        (self.visit)(Entry::plain(&path, Kind::File, 0), None)
    }

    /// Lists a directory. An opaque one says so before its contents.
    fn enter(&mut self, fd: OwnedFd, path: &[u8]) -> io::Result<Level> {
        let names = list(&fd)?.into_iter();
        if self.options.whiteouts && xattr::is_opaque(&fd)? {
            (self.visit)(Entry::plain(&join(path, WHITEOUT_OPAQUE), Kind::File, 0), None)?;
        }
        Ok(Level { fd, path: path.to_vec(), names })
    }

    fn add(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &CStr,
        path: &[u8],
        stat: &Statx,
    ) -> io::Result<Option<OwnedFd>> {
        let Some(mut entry) = entry_of(stat, path) else {
            return Ok(None);
        };
        if self.options.whiteouts && entry.kind == Kind::Char && entry.device == (0, 0) {
            return self.whiteout(path).map(|()| None);
        }
        let mount_id = *self.mount_id.get_or_insert(stat.stx_mnt_id);
        let is_foreign = self.options.one_file_system && mount_id != stat.stx_mnt_id;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        if entry.kind == Kind::Directory {
            if !path.is_empty() {
                entry.xattrs = self.xattrs(parent, name, None)?;
                entry.path.extend((!path.ends_with(b"/")).then_some(b'/'));
                (self.visit)(entry, None)?;
            }
            let open = || openat(parent, name, flags | OFlags::DIRECTORY, Mode::empty());
            return Ok((!is_foreign).then(open).transpose()?);
        }
        if is_foreign {
            return Ok(None);
        }
        if stat.stx_nlink > 1 {
            let inode = (stat.stx_dev_major, stat.stx_dev_minor, stat.stx_ino);
            if let Some(first) = self.links.get(&inode) {
                let link = Entry { kind: Kind::HardLink, link: first.clone(), ..entry };
                return (self.visit)(link, None).map(|()| None);
            }
            self.links.insert(inode, path.to_vec());
        }
        let mut file = None;
        if entry.kind == Kind::File {
            (entry.size, entry.stored) = (stat.stx_size, stat.stx_size);
            file = Some(File::from(openat(parent, name, flags, Mode::empty())?));
        } else if entry.kind == Kind::Symlink {
            entry.link = readlinkat(parent, name, Vec::new())?.into_bytes();
        }
        entry.xattrs = self.xattrs(parent, name, file.as_ref())?;
        (self.visit)(entry, file).map(|()| None)
    }

    fn xattrs(
        &self,
        parent: BorrowedFd<'_>,
        name: &CStr,
        file: Option<&File>,
    ) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        const CAPABILITY: &CStr = c"security.capability";
        match (self.options.xattrs, file) {
            (PackXattrs::User, _) => xattr::archived(parent, name),
            (PackXattrs::Capabilities, Some(file)) => {
                let mut value = [0; 256];
                let length = rustix::fs::fgetxattr(file, CAPABILITY, &mut value).ok();
                Ok(Vec::from_iter(
                    length.map(|length| (CAPABILITY.to_bytes().to_vec(), value[..length].to_vec())),
                ))
            }
            _ => Ok(Vec::new()),
        }
    }
}

/// Returns the names in a directory, sorted, without `.` and `..`.
pub fn list(directory: &OwnedFd) -> io::Result<Vec<CString>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        match entry {
            Ok(entry) if entry.file_name() == c"." || entry.file_name() == c".." => {}
            Ok(entry) => names.push(entry.file_name().to_owned()),
            // The directory was removed meanwhile.
            Err(Errno::NOENT) => break,
            Err(errno) => return Err(errno.into()),
        }
    }
    names.sort_unstable();
    Ok(names)
}

fn is_kernel_file_system(directory: &OwnedFd) -> bool {
    rustix::fs::fstatfs(directory).is_ok_and(|stat| KERNEL_FILE_SYSTEMS.contains(&stat.f_type))
}

fn inspect(parent: BorrowedFd<'_>, name: &CStr) -> Result<Statx, Errno> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
    rustix::fs::statx(parent, name, flags, StatxFlags::BASIC_STATS | StatxFlags::MNT_ID)
}

/// Returns the entry of a file, without its size; `None` for a socket.
fn entry_of(stat: &Statx, path: &[u8]) -> Option<Entry> {
    let mode = u32::from(stat.stx_mode);
    let kind = match FileType::from_raw_mode(mode) {
        FileType::RegularFile => Kind::File,
        FileType::Directory => Kind::Directory,
        FileType::Symlink => Kind::Symlink,
        FileType::Fifo => Kind::Fifo,
        FileType::CharacterDevice => Kind::Char,
        FileType::BlockDevice => Kind::Block,
        _ => return None,
    };
    Some(Entry {
        uid: stat.stx_uid,
        gid: stat.stx_gid,
        mtime: (stat.stx_mtime.tv_sec, stat.stx_mtime.tv_nsec),
        device: (stat.stx_rdev_major, stat.stx_rdev_minor),
        ..Entry::plain(path, kind, mode & 0o7777)
    })
}
