//! The receiver of this runtime's messages, and the sender of its changes.
//!
//! An operation of the site's API runs [`within`] a console. Any other command has the standard
//! streams, and acts for this machine's user.

use std::io::{self, Write};
use std::sync::Arc;

use isopod_app_service::Requester;
use isopod_client::api::apps::{self, Author};
use isopod_command::output::{self, sanitize};

tokio::task_local! {
    static CONSOLE: Console;
}

/// The surroundings of an operation.
#[derive(Clone)]
pub struct Console {
    /// The sender, unless the operation only reads.
    pub requester: Option<Requester>,
    /// Receives each message.
    pub receiver: Arc<dyn Fn(Channel, String) + Send + Sync>,
}

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// Text for standard output, with its line feed.
    Output,
    /// Text for standard error, with its line feed.
    Notice,
    /// A problem that does not stop the operation.
    Warning,
}

/// A stream that sends each write as one message.
pub(crate) struct Writer(Channel);

/// Runs `work` with a console.
pub async fn within<T>(console: Console, work: impl Future<Output = T>) -> T {
    CONSOLE.scope(console, work).await
}

/// Sends a warning.
pub fn warn(message: impl std::fmt::Display) {
    let text = sanitize(&message.to_string());
    if CONSOLE.try_with(|console| (console.receiver)(Channel::Warning, text.clone())).is_err() {
        // A closed standard error must not end a release.
        writeln!(output::stderr(), "warning: {text}").ok();
    }
}

pub(crate) fn stdout() -> Writer {
    Writer(Channel::Output)
}

pub(crate) fn stderr() -> Writer {
    Writer(Channel::Notice)
}

/// Returns the sender of a command.
pub(crate) fn requester(command: &str) -> Requester {
    match CONSOLE.try_with(|console| console.requester.clone()) {
        // The operation knows whether its `up` is a promotion.
        Ok(Some(requester)) if command == "up" => requester,
        Ok(Some(Requester { id, author })) => {
            Requester { id, author: Author { command: command.to_owned(), ..author } }
        }
        Ok(None) | Err(_) => {
            Requester { id: isopod_base::id::full(), author: apps::author(command) }
        }
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = || String::from_utf8_lossy(bytes).into_owned();
        match (CONSOLE.try_with(|console| (console.receiver)(self.0, text())), self.0) {
            (Ok(()), _) => Ok(bytes.len()),
            (Err(_), Channel::Output) => output::stdout().write(bytes),
            (Err(_), Channel::Notice | Channel::Warning) => output::stderr().write(bytes),
        }
    }

    /// Formats first, so that a line is one message.
    fn write_fmt(&mut self, arguments: std::fmt::Arguments<'_>) -> io::Result<()> {
        self.write_all(arguments.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
