//! How a command ends when it does not succeed: exit statuses as etcdctl has them.

use std::fmt::Display;

/// Anything that has no status of its own.
pub(crate) const ERROR: i32 = 1;
/// No connection, or no login.
pub(crate) const BAD_CONNECTION: i32 = 2;
/// Standard input could not be parsed.
pub(crate) const INVALID_INPUT: i32 = 3;
/// A flag's value that is not supported.
pub(crate) const BAD_FEATURE: i32 = 4;
/// The server ended what was to go on.
pub(crate) const INTERRUPTED: i32 = 5;
/// Wrong arguments.
pub(crate) const BAD_ARGUMENTS: i32 = 128;

/// The failure of a command.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: i32,
    /// None if everything was said already.
    pub(crate) message: Option<String>,
}

impl Failure {
    pub(crate) fn new(status: i32, message: impl Display) -> Self {
        Self { status, message: Some(message.to_string()) }
    }

    /// Wrong arguments.
    pub(crate) fn arguments(message: impl Display) -> Self {
        Self::new(BAD_ARGUMENTS, message)
    }

    /// A failure that was printed already.
    pub(crate) fn silent(status: i32) -> Self {
        Self { status, message: None }
    }

    /// The same with another status.
    pub(crate) fn with_status(self, status: i32) -> Self {
        Self { status, ..self }
    }

    /// The same with words around its message: `{}` in `text` stands for it.
    pub(crate) fn within(self, text: &str) -> Self {
        let message = self.message.map(|message| text.replace("{}", &message));
        Self { message, ..self }
    }
}

impl From<isopod_etcd_client::Error> for Failure {
    fn from(error: isopod_etcd_client::Error) -> Self {
        match error.code() {
            // The server's words, without those of the library around them.
            Some(_) => Self::new(ERROR, error),
            None => Self::new(BAD_ARGUMENTS, isopod_base::chain(&error)),
        }
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        Self::new(ERROR, status.message())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::new(ERROR, error)
    }
}

impl From<isopod_etcd_snapshot::SnapshotError> for Failure {
    fn from(error: isopod_etcd_snapshot::SnapshotError) -> Self {
        Self::new(ERROR, isopod_base::chain(&error))
    }
}
