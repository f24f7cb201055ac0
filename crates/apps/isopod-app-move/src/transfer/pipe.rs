//! Carries a mirror's stream from one server to another, in the replies to a series of requests.

use std::collections::HashMap;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http::Method;
use isopod_base::{chain, lock};
use isopod_kube_client::Client;
use isopod_kube_operations::routes::{PREFIX, Refusal, Request, decode, encode, refusal};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Result;
use crate::mirror::Pass;
use crate::mirror::stream::{self, Baseline};

const READ: &str = "transfer/read";
const EXISTS: &str = "transfer/exists";
const CHUNK_BYTES: usize = 2 << 20;
/// The chunks that the source reads ahead.
const QUEUE_LENGTH: usize = 4;
/// The time after which a reply is empty, because the source has found no difference yet.
const REPLY_PATIENCE: Duration = Duration::from_secs(5);
/// The time after which a source gives up a pass that nobody reads.
const READER_PATIENCE: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
struct ReadRequest {
    /// The target begins a new session after any failure, since the source's baselines then no
    /// longer describe its copies.
    session: String,
    path: PathBuf,
    pass: Pass,
    /// Counts the requests of a pass. Zero begins one.
    sequence: u64,
}

/// The routes by which a server sends its volumes.
#[derive(Default)]
pub struct Source {
    session: tokio::sync::Mutex<Session>,
}

#[derive(Default)]
struct Session {
    id: String,
    baselines: Arc<Mutex<HashMap<PathBuf, Baseline>>>,
    /// The running pass: its next sequence number, and its output.
    pass: Option<(u64, mpsc::Receiver<Bytes>)>,
}

impl Source {
    /// Answers a request, unless no route matches it.
    pub async fn respond(
        &self,
        request: Request<'_>,
    ) -> Option<std::result::Result<Bytes, Refusal>> {
        if request.method != "POST" || ![READ, EXISTS].contains(&request.path) {
            return None;
        }
        // The caller names any path, so a role for non-resource URLs must not be enough.
        if !request.is_master {
            return Some(Err(refusal(403, format!("{} is no server", request.user))));
        }

        Some(match request.path {
            EXISTS => decode(request.body).and_then(|path: PathBuf| answer_exists(&path)),
            _ => match decode(request.body) {
                Ok(read) => self.read(read).await,
                Err(refusal) => Err(refusal),
            },
        })
    }

    async fn read(&self, request: ReadRequest) -> std::result::Result<Bytes, Refusal> {
        let mut session = self.session.lock().await;
        let is_own = session.id == request.session;
        if request.sequence == 0 {
            if !is_own {
                *session = Session { id: request.session.clone(), ..Session::default() };
            }
            session.pass = Some((0, begin(&request, Arc::clone(&session.baselines))));
        } else if !is_own {
            return Err(interrupted());
        }

        let pass = session.pass.as_mut().filter(|(next, _)| *next == request.sequence);
        let (next, chunks) = pass.ok_or_else(interrupted)?;
        *next += 1;
        match timeout(REPLY_PATIENCE, chunks.recv()).await {
            Ok(chunk) => chunk.ok_or_else(interrupted),
            Err(_) => Ok(Bytes::new()),
        }
    }
}

/// The target copies no directory that is reported missing, so an error must not read as `false`.
fn answer_exists(path: &Path) -> std::result::Result<Bytes, Refusal> {
    let exists = crate::pair::exists(path);
    encode(&exists.map_err(|error| refusal(500, format!("cannot {}", chain(&error))))?)
}

/// Starts the thread of a pass, and returns its output.
fn begin(
    request: &ReadRequest,
    baselines: Arc<Mutex<HashMap<PathBuf, Baseline>>>,
) -> mpsc::Receiver<Bytes> {
    let (sender, chunks) = mpsc::channel(QUEUE_LENGTH);
    let (path, pass) = (request.path.clone(), request.pass);
    let sink = Sink { runtime: Handle::current(), sender };

    tokio::task::spawn_blocking(move || {
        let mut output = BufWriter::with_capacity(CHUNK_BYTES, sink);
        let baseline = lock(&baselines).remove(&path).unwrap_or_default();
        let sent = stream::send(&path, pass, baseline, &mut output);

        // The next pass can begin as soon as the target has the end of this one.
        let kept = sent.map(|baseline| lock(&baselines).insert(path, baseline));
        let failure = kept.err().map(|error| format!("cannot {}", chain(&error)));
        if let Err(error) = stream::send_end(failure, &mut output) {
            tracing::debug!("a pass over a volume was abandoned: {error}");
        }
    });
    chunks
}

fn interrupted() -> Refusal {
    refusal(409, "the copy was interrupted at the source".into())
}

struct Sink {
    runtime: Handle,
    sender: mpsc::Sender<Bytes>,
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let send = self.sender.send_timeout(Bytes::copy_from_slice(bytes), READER_PATIENCE);
        self.runtime.block_on(send).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// One pass over a directory of another server. It must be read on a blocking thread.
pub(super) struct Reader {
    runtime: Handle,
    source: Client,
    request: ReadRequest,
    chunk: Bytes,
}

impl Reader {
    pub(super) fn new(source: &Client, session: &str, path: &Path, pass: Pass) -> Self {
        Self {
            runtime: Handle::current(),
            source: source.clone(),
            request: ReadRequest { session: session.into(), path: path.into(), pass, sequence: 0 },
            chunk: Bytes::new(),
        }
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let body = serde_json::to_vec(&self.request)?;
            let reply = self.runtime.block_on(post(&self.source, READ, body));
            self.chunk = reply.map_err(|error| io::Error::other(chain(&error).to_string()))?.into();
            self.request.sequence += 1;
        }

        let count = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// Reports whether a path exists on another server.
pub(super) async fn exists(source: &Client, path: &Path) -> Result<bool> {
    let body = serde_json::to_vec(path).map_err(isopod_kube_client::Error::from)?;
    Ok(post(source, EXISTS, body).await? != b"false")
}

async fn post(source: &Client, route: &str, body: Vec<u8>) -> Result<Vec<u8>> {
    let path = format!("{PREFIX}{route}");
    let response = source.request(Method::POST, &path, Default::default(), body.into()).await?;
    Ok(response.into_body().bytes().await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_path_is_not_reported_as_missing() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("file"), "").unwrap();
        std::os::unix::fs::symlink("loop", root.path().join("loop")).unwrap();

        for (name, expected) in [
            ("file", Ok("true")),
            ("file/.", Ok("false")),
            ("missing", Ok("false")),
            ("loop", Err(500)),
        ] {
            let answer = answer_exists(&root.path().join(name)).map_err(|refusal| refusal.code);
            assert_eq!(answer, expected.map(Bytes::from), "{name}");
        }
    }
}
