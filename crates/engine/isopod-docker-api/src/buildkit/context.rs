//! Contexts on their way: the client's files as the archive with several trees that the engine
//! takes in.

use super::report::Report;
use bytes::Bytes;
use isopod_buildkit::proto::control::Vertex;
use isopod_buildkit::{File, FileKind, Files, SessionError};
use isopod_tar::{BLOCK, Entry, Kind, Writer};
use std::io;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The interval between progress reports to the client about its files.
const TOLD: Duration = Duration::from_millis(200);

/// The reason for abandoning an archive.
#[derive(Debug)]
pub(super) enum Stop {
    /// The engine does not want it any more.
    Refused,
    /// The client does not send it.
    Client(SessionError),
}

impl From<SessionError> for Stop {
    fn from(error: SessionError) -> Self {
        Self::Client(error)
    }
}

/// An archive that the engine reads while it is made.
#[derive(Debug)]
pub(super) struct Archive(pub(super) mpsc::Sender<io::Result<Bytes>>);

impl Archive {
    /// Adds a file that is here.
    pub(super) async fn text(&self, path: &str, text: &str) -> Result<(), Stop> {
        let mut bytes = Vec::new();
        let written = Writer::new(&mut bytes).file(path, 0, text.as_bytes());
        written.expect("the format has words for a plain file");
        self.send(bytes).await
    }

    /// Adds all files of a directory, below another.
    pub(super) async fn tree(
        &self,
        below: &str,
        mut files: Files,
        report: Report<'_>,
        step: &Vertex,
    ) -> Result<(), Stop> {
        let mut told = Instant::now();
        let mut bytes = 0;
        let what = format!("transferring {below}:");
        while let Some(file) = files.next().await? {
            let Some(entry) = entry(below, &file) else { continue };
            let mut header = Vec::new();
            let written = Writer::new(&mut header).header(&entry);
            written.expect("the format has words for every file");
            self.send(header).await?;
            while let Some(piece) = files.data().await? {
                bytes += piece.len() as u64;
                self.send(piece).await?;
                if told.elapsed() > TOLD {
                    report.count(step, &what, bytes, false).await;
                    told = Instant::now();
                }
            }
            let block = BLOCK as u64;
            let padding = usize::try_from(file.size.next_multiple_of(block) - file.size);
            self.send(vec![0u8; padding.expect("less than a block")]).await?;
        }
        report.count(step, &what, bytes, true).await;
        Ok(())
    }

    /// Ends it, well or not.
    pub(super) async fn end(&self, outcome: Result<(), Stop>) {
        match outcome {
            Ok(()) => drop(self.send(vec![0u8; 2 * BLOCK]).await),
            Err(Stop::Refused) => {}
            Err(Stop::Client(error)) => drop(self.0.send(Err(io::Error::other(error))).await),
        }
    }

    async fn send(&self, bytes: impl Into<Bytes>) -> Result<(), Stop> {
        let bytes = bytes.into();
        if bytes.is_empty() {
            return Ok(());
        }
        self.0.send(Ok(bytes)).await.map_err(|_| Stop::Refused)
    }
}

/// A file's header. Everything in a context belongs to root.
fn entry(below: &str, file: &File) -> Option<Entry> {
    let path = format!("{below}/{}", file.path);
    let (kind, link) = match &file.kind {
        FileKind::Regular => (Kind::File, String::new()),
        FileKind::HardLink(first) => (Kind::HardLink, format!("{below}/{first}")),
        FileKind::Symlink(target) => (Kind::Symlink, target.clone()),
        FileKind::Directory => (Kind::Directory, String::new()),
        FileKind::Pipe => (Kind::Fifo, String::new()),
        FileKind::Special => return None,
    };
    let nanos = file.modified.rem_euclid(1_000_000_000);
    let nanos = u32::try_from(nanos).expect("less than a second");
    Some(Entry {
        link: link.into_bytes(),
        size: file.size,
        stored: file.size,
        mtime: (file.modified.div_euclid(1_000_000_000), nanos),
        ..Entry::plain(path.as_bytes(), kind, file.mode)
    })
}
