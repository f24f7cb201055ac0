//! One SFTP session, over the standard streams of a command.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use isopod_base::files::optional;
use isopod_base::lock;
use russh_sftp::client::error::Error as SftpError;
use russh_sftp::client::{Config, RawSftpSession};
use russh_sftp::extensions::{FSYNC, LIMITS};
use russh_sftp::protocol::{File, FileAttributes, OpenFlags, StatusCode};
use tokio::process::{Child, Command};
use tokio::runtime::Runtime;
use tokio_util::io::InspectReader;

use crate::parallel;
use crate::store::parents;

/// The time for which the server may send nothing. That allows for a login that asks for a passphrase.
const SILENCE_LIMIT: Duration = Duration::from_secs(300);
const GREETING: &str =
    "the server sent text in place of SFTP: make the account's shell print nothing at login";
/// The size of a read or a write that every server takes, and the one that OpenSSH's takes.
const DEFAULT_PIECE_BYTES: u64 = 32 << 10;
const MAX_PIECE_BYTES: u64 = 255 << 10;
/// The bytes of one file that are under way at a time. It is the window of an OpenSSH channel.
const WINDOW_BYTES: u64 = 2 << 20;
/// The number of directories that are read at a time.
const STREAMS: usize = 32;

pub(super) struct Connection {
    session: Arc<RawSftpSession>,
    abilities: Abilities,
    root: String,
    /// The directories below `data` that are known to exist.
    pack_directories: Mutex<HashSet<String>>,
    server: tokio::sync::Mutex<Child>,
    received_bytes: Arc<AtomicUsize>,
    is_lost: AtomicBool,
    runtime: Runtime,
}

/// The properties that a server announces.
struct Abilities {
    can_sync: bool,
    piece_bytes: u64,
}

impl Abilities {
    async fn negotiate(session: &RawSftpSession) -> Result<Self, SftpError> {
        let extensions = session.init().await?.extensions;
        let has = |name: &str| extensions.get(name).is_some_and(|version| version == "1");

        let mut piece_bytes = DEFAULT_PIECE_BYTES;
        if has(LIMITS) {
            // A limit of 0 is none.
            let limits = session.limits().await?;
            let limits = [limits.max_read_len, limits.max_write_len].into_iter();
            piece_bytes = limits.filter(|limit| *limit > 0).min().unwrap_or(piece_bytes);
        }
        Ok(Self { can_sync: has(FSYNC), piece_bytes: piece_bytes.min(MAX_PIECE_BYTES) })
    }
}

impl Connection {
    pub(super) fn open(mut command: Command, root: &str) -> io::Result<Self> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let received_bytes = Arc::new(AtomicUsize::new(0));

        let (session, abilities, server) = runtime.block_on(async {
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
            let mut server = command
                .spawn()
                .map_err(|error| io::Error::other(format!("cannot run ssh: {error}")))?;
            let output = server.stdout.take().expect("it is piped");
            let input = server.stdin.take().expect("it is piped");

            // The first byte of a packet's length is 0. That of a greeting would mean gigabytes.
            let (sender, first_byte) = tokio::sync::oneshot::channel();
            let mut sender = Some(sender);
            let received_bytes = received_bytes.clone();
            let output = InspectReader::new(output, move |bytes: &[u8]| {
                received_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
                if let Some(&byte) = bytes.first()
                    && let Some(sender) = sender.take()
                {
                    sender.send(byte).ok();
                }
            });

            let config =
                Config { request_timeout_secs: SILENCE_LIMIT.as_secs(), ..Config::default() };
            let session = RawSftpSession::new_with_config(tokio::io::join(output, input), config);
            let abilities = tokio::select! {
                abilities = Abilities::negotiate(&session) => abilities.map_err(convert)?,
                status = server.wait() => return Err(ended_at_login(status?)),
                Ok(1..) = first_byte => return Err(io::Error::other(GREETING)),
            };
            // On a slow link a request waits for those before it, so `run` limits only silence.
            session.set_timeout(u32::MAX.into());
            io::Result::Ok((session, abilities, server))
        })?;

        Ok(Self {
            session: session.into(),
            abilities,
            root: root.to_owned(),
            pack_directories: Mutex::default(),
            server: server.into(),
            received_bytes,
            is_lost: AtomicBool::new(false),
            runtime,
        })
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    /// Runs requests until they end, `ssh` ends, or the server falls silent.
    fn run<T>(&self, requests: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let result = self.runtime.block_on(async {
            tokio::select! {
                result = requests => result,
                status = async { self.server.lock().await.wait().await } => Err(ended(status?)),
                () = self.silence() => Err(lost("the server has stopped answering")),
            }
        });
        self.is_lost.fetch_or(result.as_ref().is_err_and(is_lost), Ordering::Relaxed);
        result
    }

    async fn silence(&self) {
        loop {
            let before = self.received_bytes.load(Ordering::Relaxed);
            tokio::time::sleep(SILENCE_LIMIT).await;
            if self.received_bytes.load(Ordering::Relaxed) == before {
                return;
            }
        }
    }

    fn full(&self, path: &str) -> String {
        format!("{}/{path}", self.root.trim_end_matches('/'))
    }

    /// Returns the pieces of a range, one for each request.
    fn pieces(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> + use<> {
        let size = self.abilities.piece_bytes;
        let starts = range.clone().step_by(size as usize);
        starts.map(move |start| start..range.end.min(start.saturating_add(size)))
    }

    fn pieces_in_flight(&self) -> usize {
        (WINDOW_BYTES / self.abilities.piece_bytes) as usize
    }

    /// Closes a handle that was only read, so that the answer is not worth a round trip.
    fn close_later(&self, handle: String) {
        let session = self.session.clone();
        self.runtime.spawn(async move { session.close(handle).await.ok() });
    }

    async fn create_directory(&self, path: &str) -> io::Result<()> {
        // Version 3 of the protocol has no status for a directory that exists.
        let Err(error) = self.session.mkdir(path, FileAttributes::empty()).await else {
            return Ok(());
        };
        let status = self.session.stat(path).await.map(drop).map_err(convert);
        status.map_err(|later| if is_lost(&later) { later } else { convert(error) })
    }

    async fn read_directory(&self, path: &str) -> io::Result<Vec<File>> {
        let handle = self.session.opendir(self.full(path)).await.map_err(convert)?.handle;
        let mut entries = Vec::new();
        let result = loop {
            match self.session.readdir(&handle).await {
                Ok(batch) => entries.extend(batch.files),
                Err(error) if is_end(&error) => break Ok(()),
                // This must not pass for a directory that is missing, and so empty.
                Err(error @ SftpError::Status(_)) => {
                    break Err(io::Error::other(error.to_string()));
                }
                Err(error) => break Err(convert(error)),
            }
        };
        self.close_later(handle);

        entries.retain(|entry| entry.filename != "." && entry.filename != "..");
        result.map(|()| entries)
    }

    /// Reads the start of a piece, which is empty only at the end of the file.
    async fn read_some(&self, handle: &str, piece: Range<u64>) -> io::Result<Vec<u8>> {
        let length = (piece.end - piece.start) as u32;
        match self.session.read(handle, piece.start, length).await {
            Ok(answer) if answer.data.len() <= length as usize => Ok(answer.data),
            Ok(_) => Err(io::Error::other("the server sent more than it was asked for")),
            Err(error) if is_end(&error) => Ok(Vec::new()),
            Err(error) => Err(convert(error)),
        }
    }

    async fn read_piece(&self, handle: &str, piece: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = self.read_some(handle, piece.clone()).await?;
        while piece.start + (bytes.len() as u64) < piece.end {
            let more = self.read_some(handle, piece.start + bytes.len() as u64..piece.end).await?;
            if more.is_empty() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            bytes.extend(more);
        }
        Ok(bytes)
    }

    async fn download(&self, handle: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let (mut bytes, rest) = match range {
            Some(range) => (Vec::new(), range),
            None => {
                // Most files are small, and arrive together with their size.
                let head = self.read_some(handle, 0..self.abilities.piece_bytes);
                let (head, status) = tokio::join!(head, self.session.fstat(handle));
                let head = head?;
                let size = reported_size(&status.map_err(convert)?.attrs)?;
                let rest = head.len() as u64..size;
                (head, rest)
            }
        };

        let reads = self.pieces(rest).map(|piece| self.read_piece(handle, piece));
        let mut pieces = stream::iter(reads).buffered(self.pieces_in_flight());
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend(piece);
        }
        Ok(bytes)
    }

    async fn upload(&self, path: &str, content: &[u8]) -> io::Result<()> {
        let flags = OpenFlags::CREATE | OpenFlags::EXCLUDE | OpenFlags::WRITE;
        let attributes = FileAttributes { permissions: Some(0o600), ..FileAttributes::empty() };
        let handle = self.session.open(path, flags, attributes).await.map_err(convert)?.handle;

        let writes = self.pieces(0..content.len() as u64).map(|piece| {
            let bytes = content[piece.start as usize..piece.end as usize].to_vec();
            self.session.write(&handle, piece.start, bytes)
        });
        let writes = stream::iter(writes).buffered(self.pieces_in_flight());
        let mut result = writes.try_for_each(|_| std::future::ready(Ok(()))).await;
        if result.is_ok() && self.abilities.can_sync {
            result = self.session.fsync(&handle).await.map(drop);
        }

        // A server may report a failed write only now.
        let closed = self.session.close(&handle).await.map(drop);
        result.and(closed).map_err(|error| match &error {
            // Version 3 of the protocol has no status for a full disk.
            SftpError::Status(status) if status.status_code == StatusCode::Failure => {
                io::Error::other(format!("{error}; check the server's free space and quota"))
            }
            _ => convert(error),
        })
    }

    pub(super) fn create(&self) -> io::Result<()> {
        self.run(async {
            for directory in parents(&self.full("")) {
                self.create_directory(directory).await?;
            }
            Ok(())
        })
    }

    pub(super) fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        let entries = optional(self.run(self.read_directory(directory)))?;
        self.collect_files(directory, entries.unwrap_or_default())
    }

    /// Returns the files among a directory's entries, and those below them. A directory that was
    /// just listed must exist, or its packs would pass for lost.
    fn collect_files(&self, directory: &str, entries: Vec<File>) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        let mut directories = Vec::new();
        for entry in entries {
            let path = format!("{directory}/{}", entry.filename);
            if entry.attrs.file_type().is_dir() {
                directories.push(path);
            } else {
                files.push((path, reported_size(&entry.attrs)?));
            }
        }
        lock(&self.pack_directories).extend(directories.iter().cloned());

        let below = parallel::map_on(STREAMS, &directories, |path| {
            let missing =
                || io::Error::other(format!("the server lists {path}, but does not find it"));
            let entries = optional(self.run(self.read_directory(path)))?.ok_or_else(missing)?;
            self.collect_files(path, entries)
        })?;
        files.extend(below.concat());
        Ok(files)
    }

    pub(super) fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        self.run(async {
            let opened =
                self.session.open(self.full(path), OpenFlags::READ, FileAttributes::empty());
            let handle = opened.await.map_err(convert)?.handle;
            let bytes = self.download(&handle, range).await;
            self.close_later(handle);
            bytes.map(Bytes::from)
        })
    }

    /// Uploads to the path `temporary`, and renames that.
    pub(super) fn write(&self, path: &str, temporary: &str, content: &[u8]) -> io::Result<()> {
        let temporary = self.full(temporary);
        let pack_directory = parents(path).nth(1);
        let new_directory =
            pack_directory.filter(|it| lock(&self.pack_directories).insert((*it).to_owned()));

        self.run(async {
            // This only saves requests. If it fails, the upload shows whether that matters.
            if let Some(directory) = new_directory {
                self.session.mkdir(self.full(directory), FileAttributes::empty()).await.ok();
            }
            let mut result = self.upload(&temporary, content).await;
            if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                for parent in parents(path) {
                    self.create_directory(&self.full(parent)).await?;
                }
                result = self.upload(&temporary, content).await;
            }

            if result.is_ok() {
                let renamed = self.session.rename(&temporary, self.full(path)).await;
                result = renamed.map(drop).map_err(convert);
            }
            if result.is_err() {
                // The upload's error is the one to report.
                self.session.remove(&temporary).await.ok();
            }
            result
        })
    }

    pub(super) fn remove(&self, path: &str) -> io::Result<()> {
        match self.run(async { self.session.remove(self.full(path)).await.map_err(convert) }) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map(drop),
        }
    }
}

/// A missing size is no 0: a lock of that size would be ignored, and a pack taken for damaged.
fn reported_size(attributes: &FileAttributes) -> io::Result<u64> {
    attributes.size.ok_or_else(|| io::Error::other("the server does not report sizes"))
}

fn is_end(error: &SftpError) -> bool {
    matches!(error, SftpError::Status(status) if status.status_code == StatusCode::Eof)
}

fn convert(error: SftpError) -> io::Error {
    match &error {
        SftpError::Status(status) if status.status_code == StatusCode::NoSuchFile => {
            ErrorKind::NotFound.into()
        }
        SftpError::Status(_) | SftpError::Limited(_) | SftpError::UnexpectedPacket => {
            io::Error::other(error.to_string())
        }
        SftpError::IO(_) | SftpError::Timeout | SftpError::UnexpectedBehavior(_) => {
            lost(error.to_string())
        }
    }
}

/// Returns whether an error means that the connection is lost, so that a new one may do better.
pub(super) fn is_lost(error: &io::Error) -> bool {
    error.kind() == ErrorKind::ConnectionAborted
}

fn lost(cause: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::ConnectionAborted, cause.into())
}

fn ended(status: std::process::ExitStatus) -> io::Error {
    lost(format!("ssh ended with {status}"))
}

fn ended_at_login(status: std::process::ExitStatus) -> io::Error {
    lost(format!(
        "{}; if the host is up, check that it accepts this account's SSH key (root's, on a \
         server), and is in its known_hosts",
        ended(status)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::SFTP_SERVER;

    #[test]
    fn a_shell_that_greets_is_named() {
        let mut server = Command::new("sh");
        server.args(["-c", "echo Welcome; exec sleep 600"]);
        assert_eq!(
            Connection::open(server, "/").err().map(|it| it.to_string()),
            Some(GREETING.into())
        );
    }

    #[test]
    fn a_listed_directory_that_is_not_found_is_not_empty() -> io::Result<()> {
        if !std::path::Path::new(SFTP_SERVER).exists() {
            isopod_testkit::skip("an SFTP listing", "needs OpenSSH's sftp-server");
            return Ok(());
        }
        let root = tempfile::tempdir()?;
        let server = Connection::open(Command::new(SFTP_SERVER), &root.path().to_string_lossy())?;
        assert_eq!(server.list("data")?, []);

        let mut directory = FileAttributes::empty();
        directory.set_dir(true);
        let listing = server.collect_files("data", vec![File::new("00", directory)]);
        assert_eq!(
            listing.expect_err("a contradiction").to_string(),
            "the server lists data/00, but does not find it"
        );
        Ok(())
    }
}
