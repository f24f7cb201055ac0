//! A repository on an SFTP server, reached through the user's own `ssh`, with its settings and keys.

use std::ffi::OsString;
use std::io::{self, ErrorKind, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::process::Stdio;

use bytes::Bytes;
use russh_sftp::client::error::Error as SftpError;
use russh_sftp::client::{Config, SftpSession};
use russh_sftp::protocol::{FileAttributes, OpenFlags, StatusCode};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::runtime::Runtime;

use super::{Store, parents, temporary_name};
use crate::parallel;

/// The longest wait for one answer. The first includes the login, which may ask for a passphrase.
const TIMEOUT_SECONDS: u64 = 300;
/// The longest transfer of one file, which ends a write that the server never acknowledges.
const TRANSFER_LIMIT: std::time::Duration = std::time::Duration::from_secs(1200);
/// The owner that the kernel shows for a file of an unmapped ID.
const OVERFLOW_UID: u32 = 65534;
/// The client waits for each answer, so a range is read in pieces of this size, side by side.
const PIECE_BYTES: u64 = 4 << 20;
/// The number of pieces or directories that are read at a time.
const STREAMS: usize = 16;

pub(crate) struct Sftp {
    session: SftpSession,
    root: String,
    server: tokio::sync::Mutex<Child>,
    runtime: Runtime,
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
    pub(crate) fn connect(mut command: Command, root: &str) -> io::Result<Self> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;

        let (session, server) = runtime.block_on(async {
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
            let mut server = command
                .spawn()
                .map_err(|error| io::Error::other(format!("cannot run ssh: {error}")))?;
            let output = server.stdout.take().expect("it is piped");
            let input = server.stdin.take().expect("it is piped");

            let config = Config { request_timeout_secs: TIMEOUT_SECONDS, ..Config::default() };
            let session = tokio::select! {
                session = SftpSession::new_with_config(tokio::io::join(output, input), config) => {
                    session.map_err(convert)?
                }
                status = server.wait() => return Err(ended(status?)),
            };
            io::Result::Ok((session, server))
        })?;

        Ok(Self { session, root: root.to_owned(), server: server.into(), runtime })
    }

    /// Runs requests until they end, `ssh` ends, or the time is up.
    fn run<T>(&self, requests: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(async {
            tokio::select! {
                result = tokio::time::timeout(TRANSFER_LIMIT, requests) => result?,
                status = async { self.server.lock().await.wait().await } => Err(ended(status?)),
            }
        })
    }

    fn full(&self, path: &str) -> String {
        format!("{}/{path}", self.root.trim_end_matches('/'))
    }

    async fn create_directory(&self, path: &str) -> io::Result<()> {
        // Version 3 of the protocol has no status for a directory that exists.
        let Err(error) = self.session.create_dir(path).await else { return Ok(()) };
        match self.session.try_exists(path).await {
            Ok(true) => Ok(()),
            _ => Err(convert(error)),
        }
    }

    async fn download(&self, path: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut file = self.session.open(self.full(path)).await.map_err(convert)?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.seek(SeekFrom::Start(range.start)).await?;
        file.read_exact(&mut bytes).await?;
        file.close().await?;
        Ok(bytes)
    }

    async fn upload(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        let flags = OpenFlags::CREATE | OpenFlags::EXCLUDE | OpenFlags::WRITE;
        let attributes = FileAttributes { permissions: Some(0o600), ..FileAttributes::empty() };
        let opened = self.session.open_with_flags_and_attributes(path, flags, attributes).await;

        let mut file = opened.map_err(convert)?;
        for piece in content {
            file.write_all(piece).await?;
        }
        file.flush().await?;
        file.sync_all().await.map_err(convert)?;
        file.close().await
    }
}

impl Store for Sftp {
    fn create(&self) -> io::Result<()> {
        self.run(async {
            for directory in parents(&self.full("")) {
                self.create_directory(directory).await?;
            }
            Ok(())
        })
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        let listing = async { self.session.read_dir(self.full(directory)).await.map_err(convert) };
        let entries = match self.run(listing) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };

        let mut files = Vec::new();
        let mut directories = Vec::new();
        for entry in entries {
            let path = format!("{directory}/{}", entry.file_name());
            if entry.file_type().is_dir() {
                directories.push(path);
            } else {
                files.push((path, entry.metadata().len()));
            }
        }

        files.extend(parallel::map_on(STREAMS, &directories, |path| self.list(path))?.concat());
        Ok(files)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        let range = match range {
            Some(range) => range,
            None => {
                let stat = async { self.session.metadata(self.full(path)).await.map_err(convert) };
                0..self.run(stat)?.len()
            }
        };

        let starts = Vec::from_iter(range.clone().step_by(PIECE_BYTES as usize));
        let pieces = parallel::map_on(STREAMS, &starts, |start| {
            self.run(self.download(path, *start..range.end.min(start + PIECE_BYTES)))
        })?;
        Ok(pieces.concat().into())
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        let temporary = self.full(&temporary_name(path));
        self.run(async {
            let mut result = self.upload(&temporary, content).await;
            if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                for parent in parents(path) {
                    self.create_directory(&self.full(parent)).await?;
                }
                result = self.upload(&temporary, content).await;
            }

            if result.is_ok() {
                result = self.session.rename(&temporary, self.full(path)).await.map_err(convert);
            }
            if result.is_err() {
                self.session.remove_file(&temporary).await.ok();
            }
            result
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        match self.run(async { self.session.remove_file(self.full(path)).await.map_err(convert) }) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn convert(error: SftpError) -> io::Error {
    match &error {
        SftpError::Status(status) if status.status_code == StatusCode::NoSuchFile => {
            ErrorKind::NotFound.into()
        }
        _ => io::Error::other(error.to_string()),
    }
}

fn ended(status: std::process::ExitStatus) -> io::Error {
    io::Error::other(format!("ssh ended with {status}"))
}
