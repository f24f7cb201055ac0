//! `journal`: prints the messages that are sent to journald's socket, so that they reach a log file.

use std::fs;
use std::io::Write;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_init_config::journal::{JOURNAL_SOCKET, fields};

const MAX_MESSAGE_BYTES: usize = 256 << 10;

/// Prints one line for each message, forever.
pub(crate) fn run() -> Result<()> {
    Path::new(JOURNAL_SOCKET).parent().map(fs::create_dir_all).transpose()?;
    // If an earlier run's socket stays, binding reports it.
    fs::remove_file(JOURNAL_SOCKET).ok();
    let socket = UnixDatagram::bind(JOURNAL_SOCKET).context(JOURNAL_SOCKET)?;

    let mut buffer = vec![0; MAX_MESSAGE_BYTES];
    loop {
        let length = socket.recv(&mut buffer)?;
        let field = |name: &str| {
            let field = fields(&buffer[..length]).find(|(other, _)| *other == name.as_bytes());
            // A container must not forge lines, or control the reader's terminal.
            field.map(|(_, value)| String::from_utf8_lossy(value).replace(char::is_control, " "))
        };
        let Some(message) = field("MESSAGE") else { continue };
        let sender = field("CONTAINER_NAME").or_else(|| field("SYSLOG_IDENTIFIER"));
        writeln!(std::io::stdout(), "{}: {message}", sender.unwrap_or_default())?;
    }
}
