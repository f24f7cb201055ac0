//! A repository on an SFTP server, reached through the user's own `ssh`, with its settings and keys.
//! If the connection breaks, a new one continues with the files that were under way.

mod connection;

use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use isopod_base::lock;
use isopod_http::{Retries, RetryPolicy, Setback};
use tokio::process::Command;

use self::connection::{Connection, is_lost};
use super::{Store, temporary_name};

/// The owner that the kernel shows for a file of an unmapped ID.
const OVERFLOW_UID: u32 = 65534;

pub(crate) struct Sftp {
    command: Box<dyn Fn() -> Command + Send + Sync>,
    root: String,
    connection: Mutex<Arc<Connection>>,
    retry: RetryPolicy,
}

/// Returns the options for an `ssh` that carries a repository.
pub fn ssh_options() -> Vec<OsString> {
    let keepalive = ["-o", "ServerAliveInterval=30", "-o", "ServerAliveCountMax=4"];
    let mut options = Vec::from(keepalive.map(OsString::from));

    // In a user namespace root's files seem to belong to nobody, and ssh refuses to run if the
    // system's configuration includes such a file. Naming the user's own skips the system's.
    let includes = std::fs::read_dir("/etc/ssh/ssh_config.d").into_iter().flatten().flatten();
    if includes.flat_map(|entry| entry.metadata()).any(|file| file.uid() == OVERFLOW_UID) {
        let own = std::env::home_dir().map(|home| home.join(".ssh/config"));
        let own = own.filter(|file| file.exists()).unwrap_or_else(|| "/dev/null".into());
        options.extend(["-F".into(), own.into()]);
    }
    options
}

/// Returns the command whose standard streams are the server's SFTP subsystem.
pub(super) fn ssh(destination: &str, port: Option<u16>) -> Command {
    let mut command = Command::new("ssh");
    command.args(ssh_options()).arg("-s");
    if let Some(port) = port {
        command.args(["-p", &port.to_string()]);
    }
    command.args(["--", destination, "sftp"]);
    command
}

impl Sftp {
    /// Logs in, once: a server that has never answered is reported at once.
    pub(crate) fn connect(
        command: impl Fn() -> Command + Send + Sync + 'static,
        root: &str,
        retry: RetryPolicy,
    ) -> io::Result<Self> {
        let connection = Mutex::new(Arc::new(Connection::open(command(), root)?));
        Ok(Self { command: Box::new(command), root: root.to_owned(), connection, retry })
    }

    /// Runs an operation, and again on a new connection if the old one is lost.
    fn attempt<T>(&self, mut operation: impl FnMut(&Connection) -> io::Result<T>) -> io::Result<T> {
        let mut retries = Retries::new(&self.retry);
        loop {
            match self.connection().and_then(|connection| operation(&connection)) {
                Err(error) if is_lost(&error) => {
                    std::thread::sleep(retries.next_wait(Setback::Failure).ok_or(error)?);
                }
                result => return result,
            }
        }
    }

    fn connection(&self) -> io::Result<Arc<Connection>> {
        let mut current = lock(&self.connection);
        if current.is_lost() {
            *current = Arc::new(Connection::open((self.command)(), &self.root)?);
        }
        Ok(current.clone())
    }
}

impl Store for Sftp {
    fn create(&self) -> io::Result<()> {
        self.attempt(Connection::create)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        self.attempt(|connection| connection.list(directory))
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        self.attempt(|connection| connection.read(path, range.clone()))
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        let content = match content {
            [whole] => whole.clone(),
            pieces => pieces.concat().into(),
        };

        // Each attempt has its own temporary file, since the server may still act on the last one's.
        let mut abandoned: Option<String> = None;
        let written = self.attempt(|connection| {
            abandoned.iter().try_for_each(|temporary| connection.remove(temporary))?;
            connection.write(path, abandoned.insert(temporary_name(path)), &content)
        });

        // The server refuses to overwrite, also when a renaming is repeated after a lost answer.
        let is_stored = || self.read(path, None).is_ok_and(|stored| stored == content);
        written.or_else(|error| if !is_lost(&error) && is_stored() { Ok(()) } else { Err(error) })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.attempt(|connection| connection.remove(path))
    }
}
