//! A repository that another process lends over a pair of streams, such as those of `ssh`.
//!
//! Each message is a line of JSON, which may announce bytes that follow it. The lender greets, and
//! then answers one request at a time. The borrower can read and add, but cannot delete or change
//! what was there.

use std::collections::BTreeSet;
use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use isopod_base::{Digest, lock};
use rustic_core::Credentials;
use rustic_core::repofile::MasterKey;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Store;
use crate::{Error, Repository, Result};

const VERSION: u32 = 1;
const MAX_LINE_BYTES: u64 = 64 << 10;
/// Far more than a pack, an index or the listing of a million packs.
const MAX_BODY_BYTES: u64 = 512 << 20;
const WRITABLE_DIRECTORIES: [&str; 4] = ["data", "index", "locks", "snapshots"];

/// The borrower's end of [`Repository::lend`].
#[derive(Clone)]
pub struct Relay {
    name: String,
    key: MasterKey,
    store: Arc<Borrowed>,
}

struct Borrowed(Mutex<Channel<Box<dyn BufRead + Send>, Box<dyn Write + Send>>>);

struct Channel<R, W> {
    input: R,
    output: W,
}

#[derive(Serialize, Deserialize)]
struct Greeting {
    version: u32,
    name: String,
    key: MasterKey,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Request {
    List {
        path: String,
    },
    Read {
        path: String,
        range: Option<Range<u64>>,
    },
    Write {
        path: String,
        length: u64,
    },
    Remove {
        path: String,
    },
    /// A message for the lender itself. It is sent only to one that has offered to answer.
    Ask {
        message: String,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Reply {
    Done { length: u64 },
    NotFound,
    Failed(String),
}

/// The lender's state.
struct Loan<'a> {
    store: &'a dyn Store,
    on_message: &'a dyn Fn(&str) -> io::Result<Vec<u8>>,
    /// The files that the borrower has created, and so may remove.
    created: BTreeSet<String>,
}

impl Repository {
    /// Sends the repository's key to a [`Relay`], and serves its requests until `input` ends.
    /// Returns the IDs of the snapshots that it has saved.
    pub fn lend(&self, input: impl BufRead, output: impl Write) -> io::Result<Vec<String>> {
        self.lend_and_answer(input, output, &|_| Err(ErrorKind::Unsupported.into()))
    }

    /// Like [`Repository::lend`], with a function that answers [`Relay::ask`].
    pub fn lend_and_answer(
        &self,
        input: impl BufRead,
        output: impl Write,
        on_message: &dyn Fn(&str) -> io::Result<Vec<u8>>,
    ) -> io::Result<Vec<String>> {
        let mut channel = Channel { input, output };
        let name = self.files.name.clone();
        channel.send(&Greeting { version: VERSION, name, key: self.inner.key() }, &[])?;

        let mut loan = Loan { store: &*self.files.store, on_message, created: BTreeSet::new() };
        let served = loan.serve(&mut channel);

        // The lock of a borrower that was killed would keep a prune out until it is stale.
        for path in loan.created.iter().filter(|path| path.starts_with("locks/")) {
            loan.store.remove(path).ok();
        }
        let ids = loan.created.iter().filter_map(|path| path.strip_prefix("snapshots/"));
        served.map(|()| ids.map(str::to_owned).collect())
    }
}

impl Loan<'_> {
    fn serve(&mut self, channel: &mut Channel<impl BufRead, impl Write>) -> io::Result<()> {
        while let Some(request) = channel.receive()? {
            let body = match request {
                Request::Write { length, .. } => channel.receive_body(length)?,
                _ => Bytes::new(),
            };
            match self.answer(request, body) {
                Ok(body) => channel.send(&Reply::Done { length: body.len() as u64 }, &[body])?,
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    channel.send(&Reply::NotFound, &[])?;
                }
                Err(error) => channel.send(&Reply::Failed(error.to_string()), &[])?,
            }
        }
        Ok(())
    }

    fn answer(&mut self, request: Request, body: Bytes) -> io::Result<Bytes> {
        if let Request::List { path }
        | Request::Read { path, .. }
        | Request::Write { path, .. }
        | Request::Remove { path } = &request
        {
            let is_plain =
                |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric());
            require(path.split('/').all(is_plain), "it is no file of a repository")?;
        }

        match request {
            Request::Ask { message } => (self.on_message)(&message).map(Bytes::from),
            Request::List { path } => Ok(serde_json::to_vec(&self.store.list(&path)?)?.into()),
            Request::Read { path, range } => {
                let length = range.as_ref().map_or(Some(0), |it| it.end.checked_sub(it.start));
                require(length.is_some_and(|it| it <= MAX_BODY_BYTES), "the range is invalid")?;
                self.store.read(&path, range)
            }
            Request::Write { path, .. } => self.write(path, body).map(|()| Bytes::new()),
            Request::Remove { path } => {
                require(self.created.contains(&path), "another machine wrote it")?;
                self.store.remove(&path)?;
                self.created.remove(&path);
                Ok(Bytes::new())
            }
        }
    }

    fn write(&mut self, path: String, body: Bytes) -> io::Result<()> {
        let directory = path.split('/').next().unwrap_or_default();
        require(WRITABLE_DIRECTORIES.contains(&directory), "only backups can be added")?;
        let suffix = format!("/{}", Digest::sha256(&body).hex());
        require(path.ends_with(&suffix), "its name is not the hash of its content")?;

        // Writing a file again must not earn the right to remove it.
        match self.store.read(&path, Some(0..1)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            existing => return existing.map(drop),
        }
        self.store.write(&path, &[body])?;
        self.created.insert(path);
        Ok(())
    }
}

fn require(condition: bool, reason: &str) -> io::Result<()> {
    if condition { Ok(()) } else { Err(io::Error::other(format!("refused: {reason}"))) }
}

impl Relay {
    /// Reads the lender's greeting.
    pub fn connect(
        input: impl BufRead + Send + 'static,
        output: impl Write + Send + 'static,
    ) -> Result<Self> {
        let input: Box<dyn BufRead + Send> = Box::new(input);
        let output: Box<dyn Write + Send> = Box::new(output);
        let mut channel = Channel { input, output };

        let greeting = channel.receive().and_then(|greeting| greeting.ok_or_else(closed));
        let Greeting { version, name, key } = greeting.map_err(|source| Error::Storage {
            action: "connect to",
            place: "the other machine's repository".into(),
            source,
        })?;
        if version > VERSION {
            return Err(Error::Format("the other machine has a newer isopod; upgrade".into()));
        }
        Ok(Self { name, key, store: Arc::new(Borrowed(Mutex::new(channel))) })
    }

    /// Returns the repository's address, as the lender knows it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends the lender a short message, and returns its answer. Other requests wait meanwhile.
    pub fn ask(&self, message: String) -> io::Result<Vec<u8>> {
        self.store.call(&Request::Ask { message }, &[]).map(Vec::from)
    }

    /// Opens the repository.
    pub fn open(&self) -> Result<Repository> {
        let credentials = Credentials::Masterkey(self.key.clone());
        Repository::open_on(self.store.clone(), self.name.clone(), &credentials)
    }
}

impl Borrowed {
    fn call(&self, request: &Request, body: &[Bytes]) -> io::Result<Bytes> {
        let mut channel = lock(&self.0);
        channel.send(request, body)?;
        match channel.receive()?.ok_or_else(closed)? {
            Reply::Done { length } => channel.receive_body(length),
            Reply::NotFound => Err(ErrorKind::NotFound.into()),
            Reply::Failed(message) => Err(io::Error::other(message)),
        }
    }
}

impl Store for Borrowed {
    fn create(&self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        Ok(serde_json::from_slice(&self.call(&Request::List { path: directory.into() }, &[])?)?)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        self.call(&Request::Read { path: path.into(), range }, &[])
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        let length = content.iter().map(|piece| piece.len() as u64).sum();
        self.call(&Request::Write { path: path.into(), length }, content).map(drop)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.call(&Request::Remove { path: path.into() }, &[]).map(drop)
    }
}

impl<R: BufRead, W: Write> Channel<R, W> {
    fn send(&mut self, message: &impl Serialize, body: &[Bytes]) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.output.write_all(&line)?;
        body.iter().try_for_each(|piece| self.output.write_all(piece))?;
        self.output.flush()
    }

    /// Returns `None` at the end of the input.
    fn receive<T: DeserializeOwned>(&mut self) -> io::Result<Option<T>> {
        let mut line = Vec::new();
        if (&mut self.input).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        // The line is not quoted, because it may hold the key.
        let invalid = |_| {
            let advice = "the other end sent something else than a message; a login that runs a \
                          command must print nothing";
            io::Error::new(ErrorKind::InvalidData, advice)
        };
        serde_json::from_slice(&line).map(Some).map_err(invalid)
    }

    fn receive_body(&mut self, length: u64) -> io::Result<Bytes> {
        require(length <= MAX_BODY_BYTES, "the message is too long")?;
        let mut body = vec![0; length as usize];
        self.input.read_exact(&mut body)?;
        Ok(body.into())
    }
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the other machine has closed the connection")
}
