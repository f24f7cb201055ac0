//! Small file operations below an open directory.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use isopod_archive::{Resolve, Root};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// An open directory. Paths below it are resolved as if it were `/`.
#[derive(Debug)]
pub struct Directory(OwnedFd);

impl Directory {
    /// Opens a directory of the host.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(rustix::fs::open(path, DIRECTORY, Mode::empty())?))
    }

    /// Opens a subdirectory.
    pub fn child(&self, path: impl AsRef<Path>) -> io::Result<Self> {
        Ok(Self(isopod_sys::rooted::open(self, path.as_ref(), DIRECTORY, ResolveFlags::empty())?))
    }

    /// Opens a subdirectory, creating it and its parents if they are missing.
    pub fn create_child(&self, path: &str, mode: u32) -> io::Result<Self> {
        self.root()?
            .create_directories(path.as_bytes(), mode, &mut |_| {})
            .map_err(|error| error.source)?;
        self.child(path)
    }

    /// Returns the directory as the root of an extraction.
    pub fn root(&self) -> io::Result<Root> {
        Ok(Root::new(self.0.try_clone()?, Resolve::InRoot))
    }

    /// Opens a file for reading. A symbolic link that leads nowhere inside the directory is followed
    /// on the host, as apk-tools does and as set-ups that link keys into a root expect.
    pub fn open_file(&self, path: &str) -> io::Result<File> {
        let opened =
            match isopod_sys::rooted::open(self, path, OFlags::RDONLY, ResolveFlags::empty()) {
                Err(Errno::NOENT) => {
                    let (parent, name) = path.rsplit_once('/').unwrap_or((".", path));
                    rustix::fs::openat(
                        self.child(parent)?,
                        name,
                        OFlags::RDONLY | OFlags::CLOEXEC,
                        Mode::empty(),
                    )
                }
                other => other,
            };
        Ok(opened?.into())
    }

    /// Reads a file, or returns `None` if there is none.
    pub fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        match self.open_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => file?.read_to_end(&mut bytes).map(|_| Some(bytes)),
        }
    }

    /// Reads a text file; a missing one is empty.
    pub fn read_text(&self, path: &str) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.read(path)?.unwrap_or_default()).into_owned())
    }

    /// Returns whether there is an entry of this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        rustix::fs::statat(self, name, AtFlags::SYMLINK_NOFOLLOW).is_ok()
    }

    /// Returns the sorted names in the directory.
    pub fn names(&self) -> io::Result<Vec<String>> {
        Ok(isopod_archive::list(&self.0)?
            .iter()
            .map(|name| name.to_string_lossy().into_owned())
            .collect())
    }

    /// Creates a file in place of any that has the name.
    pub fn create(&self, name: &str, mode: u32) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        self.remove(name)?;
        let file = rustix::fs::openat(self, name, flags, Mode::from_raw_mode(mode))?;
        rustix::fs::fchmod(&file, Mode::from_raw_mode(mode))?;
        Ok(file.into())
    }

    /// Replaces a file atomically, and durably if `sync`.
    pub fn replace(&self, name: &str, bytes: &[u8], sync: bool) -> io::Result<()> {
        let temporary = format!(".{name}.new");
        let written = self.create(&temporary, 0o644).and_then(|mut file| {
            file.write_all(bytes)?;
            if sync { file.sync_all() } else { Ok(()) }
        });
        written
            .and_then(|()| self.rename(&temporary, self, name))
            .inspect_err(|_| drop(self.remove(&temporary)))?;
        if sync { Ok(rustix::fs::fsync(self)?) } else { Ok(()) }
    }

    /// Moves an entry.
    pub fn rename(&self, name: &str, to: &Self, new_name: &str) -> io::Result<()> {
        Ok(rustix::fs::renameat(self, name, to, new_name)?)
    }

    /// Removes a file or a tree, if it exists.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        match rustix::fs::unlinkat(self, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::ISDIR) => {
                let child = Self(rustix::fs::openat(
                    self,
                    name,
                    DIRECTORY | OFlags::NOFOLLOW,
                    Mode::empty(),
                )?);
                child.names()?.iter().try_for_each(|name| child.remove(name))?;
                Ok(rustix::fs::unlinkat(self, name, AtFlags::REMOVEDIR)?)
            }
            Err(errno) => Err(errno.into()),
        }
    }

    /// Returns the paths of the files in several subdirectories, in order. A name hides the same
    /// name in later directories.
    #[must_use]
    pub fn merged(&self, directories: &[&str]) -> Vec<(String, String)> {
        let mut files: Vec<(String, String)> = Vec::new();
        for directory in directories {
            for name in self.child(directory).and_then(|child| child.names()).unwrap_or_default() {
                if !name.starts_with('.') && files.iter().all(|(known, _)| *known != name) {
                    files.push((name.clone(), format!("{directory}/{name}")));
                }
            }
        }
        files
    }
}

impl AsFd for Directory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
