//! The runtime's errors.

use std::io;
use std::path::PathBuf;

use isopod_oci::runtime::Status;

/// Result of this crate's operations.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The category of an [`Error`], for callers that map it to exit codes or statuses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// No such container.
    NotFound,
    /// The id is taken.
    AlreadyExists,
    /// An argument or the configuration is wrong.
    Invalid,
    /// The container is not in a state that allows the operation.
    WrongState,
    /// The container has no process to act on.
    NotRunning,
    /// The program does not exist. Shells report this as 127.
    CommandNotFound,
    /// The program cannot be executed. Shells report this as 126.
    CommandNotExecutable,
    /// The kernel or this build lacks a requested feature.
    Unsupported,
    /// A hook failed.
    Hook,
    /// A system call or a safety check failed.
    System,
}

/// A failed operation.
///
/// The messages about a container's status are runc's, because callers match on them.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No container of that id.
    #[error("container does not exist")]
    NotFound {
        /// The id.
        id: String,
    },
    /// The id is taken.
    #[error("container with given ID already exists")]
    AlreadyExists {
        /// The id.
        id: String,
    },
    /// The id is empty or holds characters that are not allowed.
    #[error("invalid container ID format: {id:?}: {reason}")]
    InvalidId {
        /// The id.
        id: String,
        /// The reason for the refusal.
        reason: &'static str,
    },
    /// `config.json` cannot be used.
    #[error("invalid configuration: {field}: {reason}")]
    InvalidConfig {
        /// Path of the field, such as `linux.namespaces[2].path`.
        field: String,
        /// The fault, and the expected input.
        reason: String,
    },
    /// `config.json` or the state cannot be parsed.
    #[error("parse {}", path.display())]
    Parse {
        /// The file.
        path: PathBuf,
        /// The parse error, with its location.
        #[source]
        source: isopod_oci::ParseError,
    },
    /// The kernel or this build lacks a requested feature.
    #[error("{field}: {reason}")]
    Unsupported {
        /// The field that asked for it.
        field: String,
        /// The reason that it is unsupported.
        reason: String,
    },
    /// The container to start is already running.
    #[error("cannot start an already running container")]
    AlreadyRunning,
    /// The container to start has stopped.
    #[error("cannot start a container that has stopped")]
    Stopped,
    /// An operation needs a running process.
    #[error("container not running")]
    NotRunning {
        /// The id.
        id: String,
    },
    /// The container to delete has not stopped, and `force` was not given.
    #[error("cannot delete container {id} that is not stopped: {status}")]
    NotStopped {
        /// The id.
        id: String,
        /// The lifecycle status.
        status: Status,
    },
    /// Exec in a stopped container.
    #[error("cannot exec in a stopped container")]
    ExecStopped,
    /// Exec in a paused container.
    #[error("cannot exec in a paused container (use --ignore-paused to override)")]
    ExecPaused,
    /// The container to resume is not paused.
    #[error("container not paused")]
    NotPaused,
    /// The caller has several threads, so it is not safe to run Rust code in a clone of it.
    #[error("{operation} needs a single-threaded process")]
    Threads {
        /// The requested operation.
        operation: &'static str,
    },
    /// The child reported that its setup or its exec failed.
    #[error("{text}")]
    Init {
        /// The whole chain of causes.
        text: String,
        /// The category of the failure.
        kind: ErrorKind,
    },
    /// The child exited during its setup without reporting an error.
    #[error("container init exited prematurely: {how}")]
    InitDied {
        /// Exit status or signal.
        how: String,
    },
    /// A hook failed.
    #[error("error running {hook} hook #{index}: {reason}")]
    Hook {
        /// Name of the list.
        hook: &'static str,
        /// Position in the list, from 0.
        index: usize,
        /// The hook's failure, with its output.
        reason: String,
    },
    /// An operation on the container's cgroups failed.
    #[error("cgroups")]
    Cgroup(#[source] isopod_cgroups::Error),
    /// The seccomp profile cannot be compiled.
    #[error("seccomp profile")]
    Seccomp(#[source] isopod_seccomp::Error),
    /// An operation on a file failed.
    #[error("{action} {}", path.display())]
    File {
        /// The operation, such as `open`.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A system call failed on something other than a file.
    #[error("{what}")]
    System {
        /// The operation and its object.
        what: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A safety check failed, such as that `/proc` is a procfs.
    #[error("{what} is not safe to use: {reason}")]
    Unsafe {
        /// The object.
        what: String,
        /// The cause that was found.
        reason: String,
    },
}

impl Error {
    /// Returns the category of this failure.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound { .. } => ErrorKind::NotFound,
            Self::AlreadyExists { .. } => ErrorKind::AlreadyExists,
            Self::InvalidId { .. }
            | Self::InvalidConfig { .. }
            | Self::Parse { .. }
            | Self::Seccomp(_)
            | Self::Threads { .. } => ErrorKind::Invalid,
            Self::Unsupported { .. } => ErrorKind::Unsupported,
            Self::AlreadyRunning
            | Self::Stopped
            | Self::NotStopped { .. }
            | Self::ExecStopped
            | Self::ExecPaused
            | Self::NotPaused => ErrorKind::WrongState,
            Self::NotRunning { .. } => ErrorKind::NotRunning,
            Self::Init { kind, .. } => *kind,
            Self::Hook { .. } => ErrorKind::Hook,
            Self::InitDied { .. }
            | Self::Cgroup(_)
            | Self::File { .. }
            | Self::System { .. }
            | Self::Unsafe { .. } => ErrorKind::System,
        }
    }

    /// Returns a `map_err` adapter for an operation on a file.
    pub(crate) fn file<E: Into<io::Error>>(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(E) -> Self {
        move |source| Self::File { action, path: path.into(), source: source.into() }
    }

    /// Returns a `map_err` adapter for any other system call.
    pub(crate) fn system<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        move |source| Self::System { what: what.into(), source: source.into() }
    }

    /// Returns the error for an invalid field of the configuration.
    pub(crate) fn config(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::InvalidConfig { field: field.into(), reason: reason.into() }
    }

    /// Returns the error for a field that this host or build cannot honour.
    pub(crate) fn unsupported(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Unsupported { field: field.into(), reason: reason.into() }
    }
}

impl From<isopod_cgroups::Error> for Error {
    fn from(source: isopod_cgroups::Error) -> Self {
        Self::Cgroup(source)
    }
}
