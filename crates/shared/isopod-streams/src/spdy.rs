//! The server side of SPDY/3.1 as Kubernetes uses it: without flow control or server push.

use std::collections::HashMap;

use bytes::{Buf, BufMut, Bytes};
use flate2::Decompress;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;

use crate::spdy_headers::{self, EMPTY_BLOCK, Headers, ZLIB_HEADER};
use crate::stream::{Connection, Frame, Output, QUEUE_FRAMES, Stream, drive};

/// The first word of a control frame: the control bit, the version and the type.
const SYN_STREAM: u32 = 0x8003_0001;
const SYN_REPLY: u32 = 0x8003_0002;
const RST_STREAM: u32 = 0x8003_0003;
const PING: u32 = 0x8003_0006;
const HEADERS: u32 = 0x8003_0008;
const FLAG_FIN: u32 = 1 << 24;
const STREAMS_MAX: usize = 4096;

/// The streams that a client opens. The connection stays open while this or a stream exists.
pub(crate) struct Acceptor {
    opened: mpsc::Receiver<(Headers, Stream)>,
    _frames: mpsc::Sender<Frame>,
}

impl Acceptor {
    pub(crate) fn new(connection: Connection) -> Self {
        let (source, sink) = tokio::io::split(connection);
        let (frames, queued) = mpsc::channel(QUEUE_FRAMES);
        let (announce, opened) = mpsc::channel(QUEUE_FRAMES);
        tokio::spawn(drive(
            read(BufReader::new(source), frames.downgrade(), announce),
            write(sink, queued),
        ));
        Self { opened, _frames: frames }
    }

    pub(crate) async fn next(&mut self) -> Option<(Headers, Stream)> {
        self.opened.recv().await
    }
}

/// Reads frames until the client leaves or breaks the protocol.
async fn read(
    mut source: impl AsyncRead + Unpin,
    frames: mpsc::WeakSender<Frame>,
    announce: mpsc::Sender<(Headers, Stream)>,
) -> Option<()> {
    let mut zlib = Decompress::new(true);
    let mut inputs: HashMap<u32, mpsc::Sender<Bytes>> = HashMap::new();
    loop {
        let kind = source.read_u32().await.ok()?;
        let flags_and_length = source.read_u32().await.ok()?;
        let mut body = vec![0; (flags_and_length & 0x00ff_ffff) as usize];
        source.read_exact(&mut body).await.ok()?;
        let mut body = Bytes::from(body);
        let id = match kind {
            SYN_STREAM | RST_STREAM | PING | HEADERS => body.try_get_u32().ok()?,
            0x8000_0000.. => continue,
            id => id,
        };
        match (kind, frames.upgrade()) {
            (SYN_STREAM, Some(frames)) => {
                // The associated stream, the priority and the slot come first.
                let headers = spdy_headers::decode(&mut zlib, body.get(6..)?)?;
                inputs.retain(|_, input| !input.is_closed());
                if inputs.len() >= STREAMS_MAX {
                    return None;
                }
                let (sender, input) = mpsc::channel(QUEUE_FRAMES);
                inputs.insert(id, sender);
                frames.send(Frame::Reply(id)).await.ok()?;
                // If nobody accepts streams any more, the new one is dropped.
                let _ =
                    announce.send((headers, Stream { input, output: Output { id, frames } })).await;
            }
            (PING, Some(frames)) => frames.send(Frame::Ping(id)).await.ok()?,
            (HEADERS, _) => drop(spdy_headers::decode(&mut zlib, &body)?),
            (..0x8000_0000, _) if !body.is_empty() => {
                if let Some(input) = inputs.get(&id) {
                    // Data for a stream whose reader has gone is discarded.
                    let _ = input.send(body).await;
                }
            }
            _ => {}
        }
        if kind == RST_STREAM || flags_and_length & FLAG_FIN != 0 {
            inputs.remove(&id);
        }
    }
}

async fn write(
    mut sink: impl AsyncWrite + Unpin,
    mut queued: mpsc::Receiver<Frame>,
) -> std::io::Result<()> {
    let mut zlib_header = &ZLIB_HEADER[..];
    while let Some(frame) = queued.recv().await {
        let (kind, flags, body): (_, _, Bytes) = match frame {
            Frame::Data(id, data) => (id, 0, data),
            Frame::End(id) => (id, FLAG_FIN, Bytes::new()),
            Frame::Ping(id) => (PING, 0, id.to_be_bytes().to_vec().into()),
            Frame::Reply(id) => (
                SYN_REPLY,
                0,
                [&id.to_be_bytes()[..], std::mem::take(&mut zlib_header), &EMPTY_BLOCK]
                    .concat()
                    .into(),
            ),
        };
        let mut wire = Vec::with_capacity(8 + body.len());
        wire.put_u32(kind);
        wire.put_u32(flags | body.len() as u32);
        wire.put_slice(&body);
        sink.write_all(&wire).await?;
        sink.flush().await?;
    }
    sink.shutdown().await
}
