//! The errors of applets, which are printed as `applet: subject: cause`.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io;
use std::os::unix::ffi::OsStrExt;

/// The result of an applet's functions.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure that ends an applet, or that it reports with [`crate::Context::report`] before it
/// continues.
///
/// It is one pointer wide: the thousands of places that hand an error on would take several times
/// the code with the reason itself.
#[derive(Debug)]
pub struct Error(Box<Reason>);

/// The cause of an [`Error`].
#[derive(Debug, thiserror::Error)]
pub enum Reason {
    /// A wrong command line: the message (if any) and then the usage text.
    #[error("{0}")]
    Usage(String),
    /// An operation on a file failed.
    #[error("{}: {}", path.display(), errno_text(source))]
    Path {
        /// The file, or a phrase such as `can't open 'x'`.
        path: OsString,
        /// The kernel's error.
        source: io::Error,
    },
    /// Standard output cannot be written.
    #[error("write error: {}", errno_text(.0))]
    Output(io::Error),
    /// Reading failed; [`Error::on`] adds the name.
    #[error("read error: {}", errno_text(.0))]
    Read(io::Error),
    /// Any other failure, as a message.
    #[error("{0}")]
    Message(String),
    /// Any other failure, as a message that need not be UTF-8.
    #[error("{}", String::from_utf8_lossy(.0))]
    Bytes(Vec<u8>),
    /// A message and the exit status that goes with it.
    #[error("{0}")]
    Status(String, u8),
    /// An exit status alone; any message has been printed already.
    #[error("exit status {0}")]
    Silent(u8),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}

impl From<Reason> for Error {
    #[cold]
    fn from(reason: Reason) -> Self {
        Self(Box::new(reason))
    }
}

impl Error {
    /// Creates the error of an operation on a file: `x: No such file or directory`.
    pub fn path(path: impl AsRef<OsStr>, source: impl Into<io::Error>) -> Self {
        Self::at(path.as_ref().to_owned(), source.into())
    }

    /// Like [`Error::path`], with a phrase before the quoted name: `can't stat 'x'`.
    pub fn doing(phrase: &str, path: impl AsRef<OsStr>, source: impl Into<io::Error>) -> Self {
        Self::at(quoted(phrase, path.as_ref()), source.into())
    }

    fn at(path: OsString, source: io::Error) -> Self {
        Reason::Path { path, source }.into()
    }

    /// Creates a message from a phrase and a quoted name: `omitting directory 'x'`.
    pub fn about(phrase: &str, path: impl AsRef<OsStr>) -> Self {
        Self::bytes(quoted(phrase, path.as_ref()).into_encoded_bytes())
    }

    /// Adds the file's name to a read error. Other errors are returned unchanged.
    #[must_use]
    pub fn on(self, name: &OsStr) -> Self {
        match *self.0 {
            // Malformed data on standard input needs no name.
            Reason::Read(source) if name == "-" && source.raw_os_error().is_none() => {
                Self::message(source.to_string())
            }
            Reason::Read(source) => Self::path(name, source),
            other => other.into(),
        }
    }

    /// Adds the name of the file that took the place of standard output to a write error. Other
    /// errors are returned unchanged.
    #[must_use]
    pub fn writing(self, name: &OsStr) -> Self {
        match *self.0 {
            Reason::Output(source) => Self::path(name, source),
            other => other.into(),
        }
    }

    /// Creates the error of a failed write to standard output.
    pub fn output(source: io::Error) -> Self {
        Reason::Output(source).into()
    }

    /// Creates the error of a failed read, which [`Error::on`] can name later.
    pub fn read(source: io::Error) -> Self {
        Reason::Read(source).into()
    }

    /// Creates an error from a message.
    pub fn message(text: impl Into<String>) -> Self {
        Reason::Message(text.into()).into()
    }

    /// Creates an error from a message that need not be UTF-8.
    #[must_use]
    pub fn bytes(text: Vec<u8>) -> Self {
        Reason::Bytes(text).into()
    }

    /// Creates an error from a message and an exit status.
    pub fn status(text: impl Into<String>, status: u8) -> Self {
        Reason::Status(text.into(), status).into()
    }

    /// Creates an error that exits with `status` and prints nothing.
    #[must_use]
    pub fn silent(status: u8) -> Self {
        Reason::Silent(status).into()
    }

    /// Creates a usage error, which prints `text` and then the usage text.
    pub fn usage(text: impl Into<String>) -> Self {
        Reason::Usage(text.into()).into()
    }

    /// Returns the cause.
    #[must_use]
    pub fn reason(&self) -> &Reason {
        &self.0
    }

    /// Returns the cause by value.
    #[must_use]
    pub fn into_reason(self) -> Reason {
        *self.0
    }

    /// Returns the kernel's error, if an operation on a file failed.
    #[must_use]
    pub fn of_file(&self) -> Option<&io::Error> {
        match self.reason() {
            Reason::Path { source, .. } => Some(source),
            _ => None,
        }
    }

    /// Whether an operation on a file failed because there is none of that name.
    #[must_use]
    pub fn is_missing_file(&self) -> bool {
        self.of_file().is_some_and(|source| source.kind() == io::ErrorKind::NotFound)
    }

    /// Returns the message. Unlike `Display`, it keeps the bytes of names that are not UTF-8.
    #[must_use]
    pub fn text(&self) -> Vec<u8> {
        match self.reason() {
            Reason::Path { path, source } => {
                let mut text = path.as_bytes().to_vec();
                text.extend_from_slice(b": ");
                text.extend_from_slice(errno_text(source).as_bytes());
                text
            }
            Reason::Bytes(text) => text.clone(),
            other => other.to_string().into_bytes(),
        }
    }
}

fn quoted(phrase: &str, path: &OsStr) -> OsString {
    let mut text = OsString::from(phrase);
    text.push(" '");
    text.push(path);
    text.push("'");
    text
}

/// Returns the C library's text for an error, without Rust's `(os error 2)`.
#[must_use]
pub fn errno_text(error: &io::Error) -> String {
    let mut text = error.to_string();
    if error.raw_os_error().is_some()
        && let Some(end) = text.rfind(" (os error")
    {
        text.truncate(end);
    }
    text
}
