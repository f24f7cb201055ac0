//! The reasons why a setting is not accepted, and why a login is refused.

use std::io;

/// A line of `sshd_config`, or an option in `authorized_keys`, that cannot be honoured.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingError {
    #[error("this is not supported")]
    Unsupported,
    #[error("too deep")]
    IncludeDepth,
    #[error("a quote is not closed")]
    UnclosedQuote,
    #[error("the value is missing")]
    MissingValue,
    #[error("expected one value")]
    SeveralValues,
    #[error("expected yes or no")]
    Boolean,
    #[error("expected a number")]
    Number,
    #[error("the value is not a number in range")]
    OutOfRange,
    #[error("{0} is not an IP address")]
    Address(String),
    #[error("{0} is not a network")]
    Network(String),
    #[error("{0} is not a time in h, m and s")]
    Duration(String),
    #[error("{0} is not YYYYMMDD[HHMM[SS]]")]
    ExpiryTime(String),
    #[error("{criterion} lacks its patterns")]
    MissingPatterns { criterion: String },
    #[error("the criterion {0} is not supported")]
    Criterion(String),
    #[error("the SFTP option {0} is not supported")]
    SftpOption(String),
    #[error("the option {0} is not supported, so the key is refused")]
    KeyOption(String),
}

/// The reason why a login is refused. It is logged, and never sent to the client.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("no such user")]
    UnknownUser,
    #[error("{path}")]
    AccountFile { path: &'static str, source: io::Error },
    /// A `Match` block that applies has a line that cannot be honoured.
    #[error("{keyword}")]
    Setting { keyword: String, source: SettingError },
    /// A keyword of `sshd_config` forbids the login.
    #[error("{keyword}")]
    Forbidden { keyword: &'static str },
    #[error("RevokedKeys cannot be read as a list of keys")]
    RevokedKeysUnreadable(#[source] io::Error),
    #[error("the key is not authorized")]
    KeyNotAuthorized,
    #[error("the account has no password, or is locked")]
    NoPassword,
    #[error("the account or its password has expired")]
    Expired,
    #[error("the password is wrong")]
    WrongPassword,
    #[error("the client has tried too many passwords")]
    TooManyAttempts,
}
