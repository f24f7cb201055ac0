//! Reads a directory tree, depth first and in the order of names.
//!
//! Containers may change the tree meanwhile, and are not trusted. So every name is opened relative
//! to its directory, and no link is followed.

use std::collections::HashMap;
use std::ffi::{CStr, CString, OsStr};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use isopod_archive::{list, xattr};
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags, SeekFrom, Stat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// Each level holds two descriptors and a frame of the stack.
pub(super) const DEPTH_MAX: usize = 256;
/// More than the granularity of any file system's times.
const CLOCK_SLACK_S: i64 = 2;
const TMPFS_MAGIC: fs::FsWord = 0x0102_1994;

/// A file's device and inode.
pub(super) type Identity = (u64, u64);
/// A file's identity and `ctime`. Programs can set `mtime`, so that proves nothing.
pub(super) type Version = (Identity, (i64, i64));

/// The state of the source during a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pass {
    /// It may be written to, so the copy is not consistent.
    Live,
    /// It is at rest.
    Final,
}

/// Everything about a file but its name and content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attributes {
    /// `st_mode`, with the kind of file.
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    pub(super) device: u64,
    pub(super) mtime: (i64, i64),
    /// Whether it is no directory, and has several names.
    pub(super) is_linked: bool,
    pub(super) extended: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A step of a walk, other than a regular file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Step {
    /// The start of a directory. A walk begins inside the root.
    Enter(CString),
    /// The end of a directory.
    Leave(Attributes),
    /// A further name of the file at an earlier path.
    Link { name: CString, first: Vec<u8> },
    /// A symbolic link with its target, a device, a FIFO or a socket.
    Special { name: CString, attributes: Attributes, target: CString },
}

/// A regular file of the source.
pub(super) struct SourceFile<'a> {
    directory: &'a OwnedFd,
    pub(super) name: &'a CStr,
    pub(super) path: &'a Path,
    pub(super) attributes: Attributes,
    pub(super) version: Version,
    /// Whether any later write changes its version.
    pub(super) is_settled: bool,
}

/// The consumer of a walk.
pub(super) trait Visitor {
    fn step(&mut self, step: Step) -> io::Result<()>;
    fn file(&mut self, file: SourceFile<'_>) -> io::Result<()>;
}

struct Walk<'a> {
    root: &'a Path,
    visitor: &'a mut dyn Visitor,
    pass: Pass,
    settled_before_s: i64,
    /// The first path of each file that has several.
    first_names: HashMap<Identity, PathBuf>,
}

/// Shows a visitor everything below a directory.
pub(super) fn walk(root: &Path, pass: Pass, visitor: &mut dyn Visitor) -> Result<(), FileError> {
    let directory = open_root(root)?;
    let settled_before_s = settle(&directory, pass).map_err(FileError::at("sync", root))?;
    let attributes = attributes_of(&directory, c".").map_err(FileError::at("read", root))?.1;

    let mut walk = Walk { root, visitor, pass, settled_before_s, first_names: HashMap::new() };
    walk.directory(&directory, Path::new(""), attributes)
}

/// Shows a visitor one regular file, and no step.
pub(super) fn walk_file(
    path: &Path,
    pass: Pass,
    visitor: &mut dyn Visitor,
) -> Result<(), FileError> {
    let (directory, name) = open_parent(path)?;
    let settled_before_s = settle(&directory, pass).map_err(FileError::at("sync", path))?;

    let mut walk =
        Walk { root: path, visitor, pass, settled_before_s, first_names: HashMap::new() };
    walk.entry(&directory, &name, Path::new("")).map(drop).map_err(FileError::at("copy", path))
}

/// Returns the time before which a `ctime` proves that a file has not changed.
fn settle(directory: &OwnedFd, pass: Pass) -> io::Result<i64> {
    let settled_before_s = Timestamp::now().seconds() - CLOCK_SLACK_S;
    if pass == Pass::Final {
        return Ok(settled_before_s);
    }

    // A write through a shared mapping changes the times only if its page was clean. tmpfs never
    // cleans one.
    fs::syncfs(directory)?;
    Ok(if fs::fstatfs(directory)?.f_type == TMPFS_MAGIC { i64::MIN } else { settled_before_s })
}

impl Walk<'_> {
    fn directory(
        &mut self,
        directory: &OwnedFd,
        path: &Path,
        attributes: Attributes,
    ) -> Result<(), FileError> {
        let root = self.root;
        let failed = |path: &Path, error| FileError::at("copy", &root.join(path))(error);
        if path.components().count() >= DEPTH_MAX {
            return Err(failed(path, io::Error::other("it is nested too deeply")));
        }

        for name in list(directory).map_err(|error| failed(path, error))? {
            let path = path.join(OsStr::from_bytes(name.to_bytes()));
            match self.entry(directory, &name, &path) {
                Ok(Some((below, attributes))) => self.directory(&below, &path, attributes)?,
                Ok(None) => {}
                // The name has vanished, or now is another kind of file. The next pass sees that.
                Err(error) if self.pass == Pass::Live && is_race(&error) => {}
                Err(error) => return Err(failed(&path, error)),
            }
        }
        self.visitor.step(Step::Leave(attributes)).map_err(|error| failed(path, error))
    }

    /// Returns the directory that the visitor has entered, if the name is one.
    fn entry(
        &mut self,
        directory: &OwnedFd,
        name: &CStr,
        path: &Path,
    ) -> io::Result<Option<(OwnedFd, Attributes)>> {
        let (stat, attributes) = attributes_of(directory, name)?;
        let is_linked = attributes.is_linked;
        if let Some(first) = self.first_names.get(&identity(&stat)).filter(|_| is_linked) {
            let first = first.as_os_str().as_bytes().to_vec();
            return self.visitor.step(Step::Link { name: name.into(), first }).map(|()| None);
        }

        match attributes.kind() {
            FileType::Directory => {
                let below = open_directory(directory, name)?;
                self.visitor.step(Step::Enter(name.into()))?;
                return Ok(Some((below, attributes)));
            }
            FileType::RegularFile => {
                let version = version(&stat);
                let is_settled = stat.st_ctime < self.settled_before_s;
                let file = SourceFile { directory, name, path, attributes, version, is_settled };
                self.visitor.file(file)?;
            }
            kind => {
                let target = match kind {
                    FileType::Symlink => fs::readlinkat(directory, name, Vec::new())?,
                    _ => CString::default(),
                };
                self.visitor.step(Step::Special { name: name.into(), attributes, target })?;
            }
        }

        if is_linked {
            self.first_names.insert(identity(&stat), path.to_owned());
        }
        Ok(None)
    }
}

impl Attributes {
    pub(super) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }
}

impl SourceFile<'_> {
    pub(super) fn open(&self) -> io::Result<File> {
        // Opening a device has effects, so the name is pinned before its kind is trusted.
        let flags = OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::PATH;
        let pinned = fs::openat(self.directory, self.name, flags, Mode::empty())?;
        let now = fs::fstat(&pinned)?;
        if kind(&now) != FileType::RegularFile || identity(&now) != self.version.0 {
            return Err(Errno::NOENT.into());
        }
        File::open(format!("/proc/self/fd/{}", pinned.as_raw_fd()))
    }
}

pub(super) fn attributes_of(directory: &OwnedFd, name: &CStr) -> io::Result<(Stat, Attributes)> {
    let stat = fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;

    // The host's policy gives each place its own label.
    let mut extended = xattr::all(directory, name)?;
    extended.retain(|(key, _)| key != b"security.selinux");
    extended.sort();

    let attributes = Attributes {
        mode: stat.st_mode,
        owner: (stat.st_uid, stat.st_gid),
        device: stat.st_rdev,
        mtime: (stat.st_mtime, stat.st_mtime_nsec.try_into().unwrap_or(0)),
        is_linked: stat.st_nlink > 1 && kind(&stat) != FileType::Directory,
        extended,
    };
    Ok((stat, attributes))
}

/// Returns the first offset from `offset` on that is not in a hole, or else `length`.
pub(super) fn next_data(file: &File, offset: u64, length: u64) -> u64 {
    match fs::seek(file, SeekFrom::Data(offset)) {
        Err(Errno::NXIO) => length,
        found => found.unwrap_or(offset),
    }
}

fn is_race(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(errno, Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::INVAL))
}

pub(super) fn open_root(path: &Path) -> Result<OwnedFd, FileError> {
    let opened = fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    opened.map_err(|errno| FileError::at("open", path)(errno.into()))
}

/// Returns a file's directory, and its name there.
pub(super) fn open_parent(path: &Path) -> Result<(OwnedFd, CString), FileError> {
    let name = path.file_name().and_then(|name| CString::new(name.as_bytes()).ok());
    let invalid = || FileError::at("open", path)(io::ErrorKind::InvalidFilename.into());
    let (parent, name) = path.parent().zip(name).ok_or_else(invalid)?;
    Ok((open_root(parent)?, name))
}

pub(super) fn open_directory(parent: &OwnedFd, name: &CStr) -> rustix::io::Result<OwnedFd> {
    fs::openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

pub(super) fn look(directory: &OwnedFd, name: &CStr) -> rustix::io::Result<Option<Stat>> {
    match fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => Ok(None),
        found => found.map(Some),
    }
}

pub(super) fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

pub(super) fn identity(stat: &Stat) -> Identity {
    (stat.st_dev, stat.st_ino)
}

pub(super) fn version(stat: &Stat) -> Version {
    (identity(stat), (stat.st_ctime, stat.st_ctime_nsec.try_into().unwrap_or(0)))
}
