//! Failures of extraction and packing. Each concerns one entry.

use std::fmt;
use std::io;

/// One entry could not be extracted or packed.
#[derive(Debug, thiserror::Error)]
#[error("{}: {action}", String::from_utf8_lossy(path))]
pub struct Error {
    /// The entry's path, or that of the parent directory for [`Action::OpenParent`].
    pub path: Vec<u8>,
    /// The step that failed.
    pub action: Action,
    /// The cause.
    #[source]
    pub source: io::Error,
}

/// A step of extraction or packing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Reading the entry's data. Unlike all others, this failure ends the archive.
    Read,
    /// Opening or creating a parent directory.
    OpenParent,
    /// Creating the file, directory or device.
    Create,
    /// Writing the file's data.
    Write,
    /// Removing the existing file.
    Replace,
    /// Replacing a directory with a non-directory (`EISDIR`) or the reverse (`ENOTDIR`).
    ChangeType,
    /// Creating a symbolic link to this target.
    Symlink(Vec<u8>),
    /// Creating a hard link to this target.
    HardLink(Vec<u8>),
    /// Setting the owner.
    SetOwner,
    /// Setting the mode.
    SetMode,
    /// Setting the times.
    SetTimes,
    /// Setting the extended attribute of this name.
    SetXattr(Vec<u8>),
    /// Creating an entry with this unknown tar type flag.
    UnknownType(u8),
    /// Reading a file and adding it to the archive.
    Pack,
}

impl Error {
    /// Returns the conversion of a cause into an error about `path`.
    pub(crate) fn at<E: Into<io::Error>>(path: &[u8], action: Action) -> impl FnOnce(E) -> Self {
        move |source| Self { path: path.to_vec(), action, source: source.into() }
    }

    /// Returns whether the cause is this error number.
    #[must_use]
    pub fn is(&self, errno: rustix::io::Errno) -> bool {
        self.source.raw_os_error() == Some(errno.raw_os_error())
    }

    /// Returns Docker's message for a failed [`Action::ChangeType`].
    #[must_use]
    pub fn type_conflict(&self) -> Option<&'static str> {
        (self.action == Action::ChangeType).then(|| match self.is(rustix::io::Errno::ISDIR) {
            true => "cannot overwrite directory with non-directory",
            false => "cannot overwrite non-directory with directory",
        })
    }
}

impl Action {
    /// Returns the step as a verb phrase, without its argument.
    #[must_use]
    pub fn verb(&self) -> &'static str {
        match self {
            Self::Read => "read the archive",
            Self::OpenParent => "open the parent directory",
            Self::Create | Self::UnknownType(_) => "create",
            Self::Write => "write",
            Self::Replace | Self::ChangeType => "replace",
            Self::Symlink(_) => "create the symbolic link",
            Self::HardLink(_) => "create the hard link",
            Self::SetOwner => "change owner",
            Self::SetMode => "change mode",
            Self::SetTimes => "set times",
            Self::SetXattr(_) => "set the extended attribute",
            Self::Pack => "archive",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.verb())?;
        match self {
            Self::Symlink(target) | Self::HardLink(target) => {
                write!(f, " to {}", String::from_utf8_lossy(target))
            }
            Self::SetXattr(name) => write!(f, " {}", String::from_utf8_lossy(name)),
            _ => Ok(()),
        }
    }
}
