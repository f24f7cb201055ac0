//! Serves the engine's requests for files from the directories of a BuildKit client.

use super::dockerfile::ignore_patterns;
use super::report::Report;
use bytes::Bytes;
use isopod_buildkit::proto::control::Vertex;
use isopod_buildkit::{File, FileKind, Files, Selection, Session};
use isopod_dockerfile::transfer::{Entry, EntryKind};
use isopod_engine::ContextTransfer;
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The interval between progress reports to the client about its files.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

const PROGRESS: &str = "transferring context:";

/// A client's directories.
#[derive(Debug)]
pub(super) struct Directories {
    /// Each context's session and directory, by the context's name.
    pub(super) contexts: BTreeMap<Option<String>, (Session, Selection)>,
    pub(super) transfers: mpsc::Receiver<ContextTransfer>,
}

impl Directories {
    /// Serves transfers until the engine needs no more.
    pub(super) async fn serve(&mut self, report: Report<'_>) {
        while let Some(transfer) = self.transfers.recv().await {
            let step = match &transfer.name {
                None => report.begin("[internal] load build context").await,
                Some(name) => report.begin(&format!("[context {name}] load from client")).await,
            };
            let failure = self.transfer(transfer, report, &step).await;
            report.end(step, failure.as_deref()).await;
        }
    }

    /// Returns the text of a failure, which the engine has been given too.
    async fn transfer(
        &self,
        transfer: ContextTransfer,
        report: Report<'_>,
        step: &Vertex,
    ) -> Option<String> {
        let ContextTransfer { name, paths, listing, needed, content } = transfer;
        let mut files = match self.list(&name, &paths).await {
            Ok(files) => files,
            Err(error) => {
                let text = error.to_string();
                // The build may have ended; the caller gets the error too.
                let _ = listing.send(Err(error));
                return Some(text);
            }
        };

        let listed = files.listed().enumerate().filter_map(|(at, file)| Some((at, entry(file)?)));
        let (positions, entries): (Vec<usize>, Vec<Entry>) = listed.unzip();
        listing.send(Ok(entries)).ok()?;
        let needed = needed.await.ok()?;
        files.keep_only(&Vec::from_iter(needed.into_iter().map(|at| positions[at])));

        let error = relay(files, &content, report, step).await.err()?;
        let text = error.to_string();
        // The build may have ended; the caller gets the error too.
        let _ = content.send(Err(error)).await;
        Some(text)
    }

    async fn list(&self, name: &Option<String>, paths: &[String]) -> io::Result<Files> {
        let (session, selection) = self.contexts.get(name).ok_or(io::ErrorKind::NotFound)?;
        let mut selection = selection.clone();
        selection.follow = follow_paths(paths);
        if name.is_some() {
            selection.exclude = ignore_patterns(session, &selection.directory).await?;
        }
        session.files(&selection).await.map_err(io::Error::other)
    }
}

/// Passes the files' content on.
async fn relay(
    mut files: Files,
    content: &mpsc::Sender<io::Result<Bytes>>,
    report: Report<'_>,
    step: &Vertex,
) -> io::Result<()> {
    let mut reported_at = Instant::now();
    let mut bytes = 0;
    while files.next().await.map_err(io::Error::other)?.is_some() {
        while let Some(piece) = files.data().await.map_err(io::Error::other)? {
            bytes += piece.len() as u64;
            if content.send(Ok(piece)).await.is_err() {
                // The engine has failed, and says why.
                return Ok(());
            }
            if reported_at.elapsed() > REPORT_INTERVAL {
                report.count(step, PROGRESS, bytes, false).await;
                reported_at = Instant::now();
            }
        }
    }
    report.count(step, PROGRESS, bytes, true).await;
    Ok(())
}

/// Returns the patterns to ask for. None means all files.
fn follow_paths(paths: &[String]) -> Vec<String> {
    // Docker 20.10's client reads `**` as one level, so the whole directory above it is asked for.
    let shallow = |path: &String| {
        let parts = path.split('/').take_while(|part| *part != "**");
        follow_path(&Vec::from_iter(parts).join("/"))
    };
    let patterns = Vec::from_iter(paths.iter().map(shallow));
    if patterns.iter().any(String::is_empty) { Vec::new() } else { patterns }
}

/// Returns a pattern for which the client lists at least what `COPY` finds for `path`. The client
/// reads it like a line of `.dockerignore`: it trims it, and a leading `!` negates it.
fn follow_path(path: &str) -> String {
    let last = path.chars().count().saturating_sub(1);
    let safe = |(at, character): (usize, char)| {
        let is_trimmed = character.is_whitespace() && (at == 0 || at == last);
        if is_trimmed || (at == 0 && character == '!') { '?' } else { character }
    };
    path.chars().enumerate().map(safe).collect()
}

/// Converts a file, unless it is a device or a socket.
fn entry(file: &File) -> Option<Entry> {
    let kind = match &file.kind {
        FileKind::Regular => {
            // The protocol has only the size and the time to tell a change by. A time in whole
            // seconds was most likely set by a tool, and stays when the content changes.
            let is_precise = file.modified % 1_000_000_000 != 0;
            EntryKind::File {
                size: file.size,
                version: is_precise.then_some(file.modified.cast_unsigned()),
            }
        }
        FileKind::HardLink(first) => EntryKind::HardLink(first.clone().into()),
        FileKind::Symlink(target) => EntryKind::Symlink(target.clone().into()),
        FileKind::Directory => EntryKind::Directory,
        FileKind::Pipe => EntryKind::Fifo,
        FileKind::Special => return None,
    };
    Some(Entry {
        path: file.path.clone().into(),
        kind,
        mode: file.mode,
        modified_ns: file.modified,
    })
}
