//! Files on their way from a client.
//!
//! The client first tells of all files, then sends the content of those that are asked for. Several
//! are asked for ahead, so that a context of many small files does not wait for each; what arrives
//! before its turn is kept, and that is little.

use crate::file::packet;
use crate::proto::session::Packet;
use crate::proto::session::packet::Kind;
use crate::{File, FileKind, SessionError};
use bytes::Bytes;
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use tokio::sync::mpsc;
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

/// Bytes and files that are asked for ahead; a file that is larger comes alone.
const AHEAD_BYTES: u64 = 4 << 20;
const AHEAD_FILES: usize = 64;

/// The limit on the whole file list: a few hundred thousand files.
const LIST_BYTES: usize = 256 << 20;

/// The size of a list entry, without its names.
const ENTRY_BYTES: usize = 128;

/// A client's stream of packets.
pub(crate) type Packets = Pin<Box<dyn Stream<Item = Result<Packet, Status>> + Send>>;

/// The files of a directory, one after the other.
pub struct Files {
    packets: Packets,
    requests: mpsc::Sender<Packet>,
    /// Files that were not taken yet, with their numbers.
    waiting: VecDeque<(u32, File)>,
    /// The number of those files that were requested or need no request.
    asked: usize,
    /// Bytes on their way.
    under_way: u64,
    arrived: HashMap<u32, Arrived>,
    /// The file whose content is read.
    current: Option<(u32, File)>,
}

/// Content that is there.
#[derive(Default)]
struct Arrived {
    pieces: VecDeque<Bytes>,
    /// Bytes that are still to come.
    left: u64,
    ended: bool,
}

impl std::fmt::Debug for Files {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Files").field("waiting", &self.waiting.len()).finish_non_exhaustive()
    }
}

impl Files {
    /// Takes the list of files in.
    pub(crate) async fn list(
        mut packets: Packets,
        requests: mpsc::Sender<Packet>,
    ) -> Result<Self, SessionError> {
        let mut waiting = VecDeque::new();
        let mut bytes = 0;
        loop {
            let packet = receive(&mut packets).await?;
            match (packet.kind(), packet.stat) {
                (Kind::Stat, Some(stat)) => {
                    bytes += stat.path.len() + stat.link.len() + ENTRY_BYTES;
                    if bytes > LIST_BYTES {
                        return Err(SessionError::Protocol(format!(
                            "more than {} files: exclude some with .dockerignore",
                            waiting.len()
                        )));
                    }
                    let number = u32::try_from(waiting.len()).expect("the list is limited");
                    waiting.push_back((number, File::read(stat)?));
                }
                (Kind::Stat, None) => break,
                (kind, _) => {
                    return Err(SessionError::Protocol(format!("{kind:?} within a list of files")));
                }
            }
        }
        Ok(Self {
            packets,
            requests,
            waiting,
            asked: 0,
            under_way: 0,
            arrived: HashMap::new(),
            current: None,
        })
    }

    /// Returns the files that [`Self::next`] has yet to give.
    pub fn listed(&self) -> impl Iterator<Item = &File> {
        self.waiting.iter().map(|(_, file)| file)
    }

    /// Skips all files but those at these ascending positions. Call it before [`Self::next`].
    pub fn keep_only(&mut self, positions: &[usize]) {
        self.waiting.retain(|(number, _)| positions.binary_search(&(*number as usize)).is_ok());
    }

    /// The next file. Directories come before what is in them.
    pub async fn next(&mut self) -> Result<Option<File>, SessionError> {
        while self.data().await?.is_some() {}
        self.ask().await?;
        let Some((number, file)) = self.waiting.pop_front() else {
            self.finish().await?;
            return Ok(None);
        };
        self.asked -= 1;
        if file.kind == FileKind::Regular {
            self.current = Some((number, file.clone()));
        }
        Ok(Some(file))
    }

    /// More of the last file's content: as many bytes in all as its size says.
    pub async fn data(&mut self) -> Result<Option<Bytes>, SessionError> {
        let Some((number, _)) = &self.current else { return Ok(None) };
        let number = *number;
        loop {
            let arrived = self.arrived.entry(number).or_default();
            if let Some(piece) = arrived.pieces.pop_front() {
                return Ok(Some(piece));
            }
            if arrived.ended {
                break;
            }
            let packet = receive(&mut self.packets).await?;
            self.take(packet)?;
        }
        let left = self.arrived.remove(&number).map_or(0, |arrived| arrived.left);
        let Some((_, file)) = self.current.take() else { return Ok(None) };
        self.under_way -= file.size;
        if left > 0 { Err(SessionError::Shrunk(file.path)) } else { Ok(None) }
    }

    /// Asks for files ahead.
    async fn ask(&mut self) -> Result<(), SessionError> {
        while let Some((number, file)) = self.waiting.get(self.asked) {
            if file.kind == FileKind::Regular {
                let fits = self.under_way + file.size <= AHEAD_BYTES;
                if self.asked > 0 && (!fits || self.asked >= AHEAD_FILES) {
                    break;
                }
                self.arrived.insert(*number, Arrived { left: file.size, ..Arrived::default() });
                self.under_way += file.size;
                let request = Packet { id: *number, ..packet(Kind::Request) };
                // A client that is gone says so when the next packet is received.
                let _ = self.requests.send(request).await;
            }
            self.asked += 1;
        }
        Ok(())
    }

    /// Puts content where it belongs. A file that grew meanwhile is cut.
    fn take(&mut self, packet: Packet) -> Result<(), SessionError> {
        if packet.kind() != Kind::Data {
            let kind = packet.kind();
            return Err(SessionError::Protocol(format!("{kind:?} instead of content")));
        }
        let Some(arrived) = self.arrived.get_mut(&packet.id).filter(|file| !file.ended) else {
            return Err(SessionError::Protocol(format!("file {}, unasked", packet.id)));
        };
        let mut data = packet.data;
        if data.is_empty() {
            arrived.ended = true;
            return Ok(());
        }
        data.truncate(usize::try_from(arrived.left).unwrap_or(usize::MAX));
        arrived.left -= data.len() as u64;
        if !data.is_empty() {
            arrived.pieces.push_back(data);
        }
        Ok(())
    }

    /// Tells the client that it may end, and lets it.
    async fn finish(&mut self) -> Result<(), SessionError> {
        if self.requests.send(packet(Kind::Finish)).await.is_ok() {
            while self.packets.next().await.transpose()?.is_some_and(|p| p.kind() != Kind::Finish) {
            }
        }
        Ok(())
    }
}

async fn receive(packets: &mut Packets) -> Result<Packet, SessionError> {
    let packet = packets.next().await.transpose()?;
    let packet = packet.ok_or_else(|| SessionError::Protocol("too few files".into()))?;
    if packet.kind() == Kind::Error {
        return Err(SessionError::Sender(String::from_utf8_lossy(&packet.data).into_owned()));
    }
    Ok(packet)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::session::Stat;

    fn stat(path: &str, size: i64) -> Packet {
        let stat = Stat { path: path.into(), mode: 0o644, size, ..Stat::default() };
        Packet { stat: Some(stat), ..packet(Kind::Stat) }
    }

    fn data(id: u32, data: &str) -> Packet {
        Packet { id, data: Bytes::copy_from_slice(data.as_bytes()), ..packet(Kind::Data) }
    }

    /// All files with their content, from a client that sends this whatever it is asked.
    async fn fetch(packets: Vec<Packet>) -> Result<Vec<(String, String)>, SessionError> {
        let packets = tokio_stream::iter(packets.into_iter().map(Ok));
        let (requests, mut asked) = mpsc::channel(1);
        tokio::spawn(async move { while asked.recv().await.is_some() {} });
        let mut files = Files::list(Box::pin(packets), requests).await?;
        let mut fetched = Vec::new();
        while let Some(file) = files.next().await? {
            let mut content = String::new();
            while let Some(piece) = files.data().await? {
                content.push_str(std::str::from_utf8(&piece).expect("text"));
            }
            fetched.push((file.path, content));
        }
        Ok(fetched)
    }

    #[tokio::test]
    async fn content_is_put_together() {
        let list = [stat("a", 3), stat("b", 4), stat("empty", 0), packet(Kind::Stat)];
        let content = [
            data(1, "bb"),
            data(0, "aaa"),
            data(1, "bb grown"),
            data(2, ""),
            data(0, ""),
            data(1, ""),
        ];
        let packets = list.into_iter().chain(content).chain([packet(Kind::Finish)]).collect();
        let fetched = fetch(packets).await.expect("all is well");
        let expected = [("a", "aaa"), ("b", "bbbb"), ("empty", "")];
        assert_eq!(fetched, expected.map(|(path, text)| (path.to_owned(), text.to_owned())));
    }

    #[tokio::test]
    async fn hostile_clients_are_refused() {
        let end = || packet(Kind::Stat);
        for (why, packets) in [
            ("..", vec![stat("../a", 1), end()]),
            ("/etc/passwd", vec![stat("/etc/passwd", 1), end()]),
            ("size", vec![stat("a", -1), end()]),
            ("too few", vec![stat("a", 1)]),
            ("too few", vec![stat("a", 1), end(), data(0, "a")]),
            ("within a list", vec![stat("a", 1), data(0, "a")]),
            ("unasked", vec![stat("a", 1), end(), data(7, "a")]),
            ("unasked", vec![stat("a", 1), stat("b", 1), end(), data(1, ""), data(1, "b")]),
            ("instead of content", vec![stat("a", 1), end(), stat("b", 1)]),
            ("shorter", vec![stat("a", 3), end(), data(0, "a"), data(0, "")]),
            ("gives up", vec![Packet { data: "gives up".into(), ..packet(Kind::Error) }]),
        ] {
            let error = fetch(packets).await.expect_err(why).to_string();
            assert!(error.contains(why), "{why}: {error}");
        }
    }
}
