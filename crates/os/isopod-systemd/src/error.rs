//! The reasons why a value, a key or a whole unit cannot be honoured.
//!
//! Each error describes its own level. A note for the user holds the whole chain.

use isopod_init_config::socket::MAX_ADDRESSES;

use crate::quadlet::QuadletError;
use crate::syntax::SyntaxError;

/// A malformed value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ValueError {
    #[error("a quote is not closed")]
    UnclosedQuote,
    #[error("the escaped bytes are not valid UTF-8")]
    NotUtf8,
    #[error("the program's name is missing")]
    MissingProgram,
    #[error("the prefix {0} is not supported")]
    CommandPrefix(char),
    #[error("the specifier %{0} is not supported")]
    Specifier(char),
    #[error("{0:?} is not yes or no")]
    Boolean(String),
    #[error("{0:?} is not a number")]
    Number(String),
    #[error("{0:?} is out of range")]
    OutOfRange(String),
    #[error("{0:?} is not a time span")]
    TimeSpan(String),
    #[error("{0} is too long")]
    TimeSpanTooLong(String),
    #[error("{0:?} is not a calendar event")]
    CalendarEvent(String),
}

/// An assignment that cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum KeyError {
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error("it is not supported")]
    UnsupportedKey,
    #[error("the value {0:?} is not supported")]
    UnsupportedValue(String),

    #[error("this host cannot test it")]
    UnknownCondition,
    #[error("the path is not absolute")]
    RelativeConditionPath,
    #[error("only one comparison is supported")]
    SeveralComparisons,
    #[error("only = and != are supported")]
    OsReleaseOperator,
    #[error("only a pattern, < and >= are supported")]
    KernelVersionOperator,
    #[error("{0} is not an operator")]
    Operator(String),

    #[error("{0} is not an absolute path")]
    RelativePath(String),
    #[error("{0} is not a capability")]
    Capability(String),

    #[error("no service is started per connection")]
    SocketAccept,
    #[error("it is not an octal mode")]
    SocketMode,
    #[error("it is not a port, an IP address with a port, or a path")]
    SocketAddress,
}

/// A unit file, Quadlet file or drop-in that cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error("there is no file {0}")]
    Missing(String),
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error("{file}")]
    DropIn { file: String, source: SyntaxError },
}

/// The reason why a unit does not run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnitError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Quadlet(#[from] QuadletError),
    #[error("{key}=")]
    Command { key: String, source: ValueError },
    /// A guard, or a key of `[Socket]`, cannot be applied.
    #[error("{key}={value} cannot be honoured")]
    Refused { key: String, value: String, source: KeyError },
    /// Without this setting, the unit would have more rights than its author gave it.
    #[error("{key}={value} cannot be honoured")]
    Essential { key: String, value: String },
    #[error("a service needs exactly one ExecStart=, unless it has Type=oneshot")]
    StartCommandCount,
    #[error("the timer has no event")]
    TimerWithoutEvent,
    #[error("What= is missing")]
    MissingMountSource,
    #[error("Where= is not an absolute path")]
    RelativeMountPoint,
    #[error("it needs 1 to {MAX_ADDRESSES} ListenStream= or ListenDatagram=")]
    ListenerCount,
    #[error("{service} opens its own sockets: {hint}")]
    SelfBinding { service: &'static str, hint: &'static str },
}
