//! Walking directories by descriptor, so that swapping a directory for a symlink cannot lead a walk
//! elsewhere.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;

use rustix::fs::{Dir, FileType, Mode, OFlags, openat};
use rustix::io::Errno;

/// An entry of a directory. The type is unknown on some file systems.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The file name.
    pub name: OsString,
    /// The file type.
    pub kind: FileType,
    /// The inode number.
    pub inode: u64,
}

/// Fails with `ENAMETOOLONG` if the stack has no room for another level of a recursive walk.
pub fn check_depth() -> Result<(), Errno> {
    if crate::stack::is_low() { Err(Errno::NAMETOOLONG) } else { Ok(()) }
}

/// Opens a directory after [`check_depth`]; a link in its place is an error unless `follow`.
pub fn open(parent: BorrowedFd<'_>, name: &OsStr, follow: bool) -> Result<OwnedFd, Errno> {
    check_depth()?;
    let mut flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC | OFlags::NONBLOCK;
    if !follow {
        flags |= OFlags::NOFOLLOW;
    }
    openat(parent, name, flags, Mode::empty())
}

/// Returns a directory's entries except `.` and `..`, in the file system's order.
pub fn entries(directory: impl AsFd) -> Result<Vec<Entry>, Errno> {
    let mut listed = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_bytes();
        if name != b"." && name != b".." {
            listed.push(Entry {
                name: OsString::from_vec(name.to_vec()),
                kind: entry.file_type(),
                inode: entry.ino(),
            });
        }
    }
    Ok(listed)
}

/// Appends `name` to `path`, with a slash unless `path` ends in one.
#[must_use]
pub fn join(path: &OsStr, name: &OsStr) -> OsString {
    let mut joined = path.to_owned();
    if !joined.as_encoded_bytes().ends_with(b"/") {
        joined.push("/");
    }
    joined.push(name);
    joined
}

/// Returns the last component of a path, or the path itself if it has none.
#[must_use]
pub fn last_part(path: &OsStr) -> &OsStr {
    std::path::Path::new(path).file_name().unwrap_or(path)
}

/// Raises the limit on open files to its maximum, because a walk holds one descriptor for each
/// level.
pub fn allow_deep_trees() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    // Without the higher limit, only a very deep tree fails, and that is reported then.
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum }).ok();
}
