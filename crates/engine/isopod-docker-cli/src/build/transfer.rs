//! Answers the engine's requests for a context's files, in further parts of the build's body.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_base::Digest;
use isopod_client::{Payload, query};
use isopod_dockerfile::transfer::{self, Call, Entry, EntryKind, HEADER};
use tokio::sync::mpsc;

use super::inputs::{Inputs, Source};
use super::{bundle, listing};
use crate::session::Session;

const CHUNK_BYTES: usize = 128 << 10;

/// The thread that reads the files. It ends when this is dropped.
pub(super) struct Uploader {
    calls: mpsc::Sender<Call>,
    /// A line about each finished transfer, or the failure.
    pub(super) reports: mpsc::Receiver<Result<String>>,
    /// Keeps the body open after a failure, so that the engine's error does not hide the cause.
    body: Option<mpsc::Sender<io::Result<bytes::Bytes>>>,
}

impl Uploader {
    /// Passes a call on.
    pub(super) async fn answer(&mut self, call: Call) {
        if call == Call::End {
            self.body = None;
        }
        // If the thread has ended, its report says why.
        let _ = self.calls.send(call).await;
    }
}

/// Returns whether the files are local, and the engine can ask for them.
pub(super) async fn is_possible(session: &Session, inputs: &Inputs) -> bool {
    if !matches!(inputs.source, Source::Directory(_) | Source::Nothing) {
        return false;
    }
    let ping = session.client.stream(Method::GET, "/_ping", &[], Payload::Empty).await;
    // A proxy in front of the engine may allow builds and no pings.
    ping.is_ok_and(|ping| ping.headers().get(HEADER.0).is_some_and(|it| it == HEADER.1))
}

/// Returns the further parameters of the build's query, each after a `&`.
pub(super) fn parameters(inputs: &Inputs) -> Result<String> {
    let directory = match &inputs.source {
        Source::Directory(directory) => {
            directory.canonicalize().context("find the context's directory")?
        }
        _ => PathBuf::new(),
    };
    let host = rustix::system::uname();
    let key =
        Digest::sha256(&[host.nodename().to_bytes(), directory.as_os_str().as_bytes()].concat());

    let names = serde_json::to_string(&Vec::from_iter(inputs.contexts.keys()))?;
    Ok(query(&[("contextkey", key.hex()), ("clientcontexts", &names)]).replacen('?', "&", 1))
}

/// Returns the build's body, and the uploader that continues it.
pub(super) fn start(inputs: &Inputs) -> Result<(Payload, Uploader)> {
    let definition = bundle::pack_definition(inputs)?;
    let mut directories = BTreeMap::from_iter(
        inputs.contexts.clone().into_iter().map(|(name, path)| (Some(name), path)),
    );
    if let Source::Directory(directory) = &inputs.source {
        directories.insert(None, directory.clone());
    }

    let (body, pieces) = mpsc::channel(4);
    let (calls, received) = mpsc::channel(1);
    let (reporter, reports) = mpsc::channel(inputs.contexts.len() + 2);
    let mut server = Server {
        directories,
        dockerfile: inputs.dockerfile.clone(),
        out: BufWriter::with_capacity(CHUNK_BYTES, Chunks { body: body.clone(), bytes: 0 }),
    };
    std::thread::spawn(move || {
        if let Err(error) = server.serve(&definition, received, &reporter) {
            // If the engine has stopped reading, its response says why.
            if !server.out.get_ref().body.is_closed() {
                // Nobody receives reports once the build has ended.
                let _ = reporter.blocking_send(Err(error));
            }
        }
    });
    Ok((Payload::Stream(pieces), Uploader { calls, reports, body: Some(body) }))
}

struct Server {
    directories: BTreeMap<Option<String>, PathBuf>,
    dockerfile: Option<String>,
    out: BufWriter<Chunks>,
}

impl Server {
    fn serve(
        &mut self,
        definition: &[u8],
        mut calls: mpsc::Receiver<Call>,
        reporter: &mpsc::Sender<Result<String>>,
    ) -> Result<()> {
        self.out.write_all(definition)?;
        self.end_part()?;

        while let Some(Call::List(name, paths)) = calls.blocking_recv() {
            let sent_before = self.out.get_ref().bytes;
            let root = self.directories.get(&name).cloned();
            let entries = match &root {
                Some(root) => {
                    let dockerfile = self.dockerfile.as_deref().filter(|_| name.is_none());
                    listing::list(root, &bundle::ignore_list(root, dockerfile)?, &paths)?
                }
                // A Dockerfile from standard input has an empty context.
                None => Vec::new(),
            };
            self.out.write_all(&transfer::encode(&entries))?;
            self.end_part()?;

            let Some(Call::Fetch(positions)) = calls.blocking_recv() else { break };
            for &position in &positions {
                self.send_file(root.as_deref().unwrap_or(Path::new("")), entries.get(position))?;
            }
            self.end_part()?;

            let context = name.map_or("context".to_owned(), |name| format!("context {name}"));
            let bytes = self.out.get_ref().bytes - sent_before;
            let size = isopod_base::units::human_size(bytes);
            // Nobody receives reports once the build has ended.
            let _ = reporter.blocking_send(Ok(format!("transferring {context}: {size} done")));
        }
        Ok(())
    }

    fn send_file(&mut self, root: &Path, entry: Option<&Entry>) -> Result<()> {
        let Some(Entry { path, kind: EntryKind::File { size, .. }, .. }) = entry else {
            bail!("the engine asked for a file that was not listed");
        };
        let path = root.join(OsStr::from_bytes(path));

        // A file that has grown since it was listed is cut.
        let copied =
            File::open(&path).and_then(|file| io::copy(&mut file.take(*size), &mut self.out));
        if copied.with_context(|| format!("read {}", path.display()))? < *size {
            bail!("{} became shorter during the transfer", path.display());
        }
        Ok(())
    }

    fn end_part(&mut self) -> io::Result<()> {
        self.out.flush()?;
        self.out.get_mut().send(&[])
    }
}

/// Writes each buffer as a chunk: its length in 32 bits, and its bytes.
struct Chunks {
    body: mpsc::Sender<io::Result<bytes::Bytes>>,
    /// The bytes sent so far.
    bytes: u64,
}

impl Chunks {
    fn send(&mut self, data: &[u8]) -> io::Result<()> {
        let chunk = [&(data.len() as u32).to_le_bytes()[..], data].concat();
        self.bytes += chunk.len() as u64;
        self.body.blocking_send(Ok(chunk.into())).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Chunks {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(CHUNK_BYTES)];
        if !data.is_empty() {
            self.send(data)?;
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
