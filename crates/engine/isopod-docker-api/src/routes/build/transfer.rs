//! Serves the engine's requests for files from isopod's own command line.
//!
//! The calls go out among the progress messages, and each answer is one more part of the request's
//! body, which is still open.

use crate::body::{Gone, Output};
use bytes::{Buf, Bytes};
use isopod_docker_types::JsonMessage;
use isopod_dockerfile::transfer::{self, CALL_ID, Call, Entry, LISTING_BYTES};
use isopod_engine::{ByteStream, ContextTransfer};
use std::io;
use tokio::sync::mpsc;

/// A body of several parts. Each is a series of chunks with their lengths, and ends with an empty one.
pub(super) struct Parts {
    body: ByteStream,
    received: Bytes,
    /// The bytes that remain of the current chunk.
    left: usize,
}

impl Parts {
    pub(super) fn new(body: ByteStream) -> Self {
        Self { body, received: Bytes::new(), left: 0 }
    }

    /// Passes the next part on. It is read to its end even if nobody takes it.
    pub(super) async fn relay(&mut self, sender: mpsc::Sender<io::Result<Bytes>>) {
        while let Some(piece) = self.next().await.transpose() {
            let has_failed = piece.is_err();
            // The part must be read to its end even if nobody wants it.
            let _ = sender.send(piece).await;
            if has_failed {
                break;
            }
        }
    }

    async fn listing(&mut self) -> io::Result<Vec<Entry>> {
        let mut bytes = Vec::new();
        while let Some(piece) = self.next().await? {
            if bytes.len() + piece.len() > LISTING_BYTES {
                return Err(io::Error::other(
                    "it has too many files: exclude some with .dockerignore",
                ));
            }
            bytes.extend_from_slice(&piece);
        }
        transfer::decode(&bytes).ok_or_else(|| io::Error::other("the list of files is malformed"))
    }

    /// Returns more of the current part, or `None` once at its end.
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        if self.left == 0 {
            let mut length = [0; 4];
            for byte in &mut length {
                self.fill().await?;
                *byte = self.received.get_u8();
            }
            self.left = u32::from_le_bytes(length) as usize;
            if self.left == 0 {
                return Ok(None);
            }
        }

        self.fill().await?;
        let piece = self.received.split_to(self.left.min(self.received.len()));
        self.left -= piece.len();
        Ok(Some(piece))
    }

    async fn fill(&mut self) -> io::Result<()> {
        while self.received.is_empty() {
            self.received = self.body.recv().await.ok_or(io::ErrorKind::UnexpectedEof)??;
        }
        Ok(())
    }
}

/// Serves transfers until the engine needs no more.
pub(super) async fn serve(
    mut transfers: mpsc::Receiver<ContextTransfer>,
    mut parts: Parts,
    output: &Output,
) -> Result<(), Gone> {
    while let Some(ContextTransfer { name, paths, listing, needed, content }) =
        transfers.recv().await
    {
        send(output, &Call::List(name, paths)).await?;
        // The build may have been cancelled.
        let _ = listing.send(parts.listing().await);

        // Otherwise the engine has failed, and says why.
        if let Ok(needed) = needed.await {
            send(output, &Call::Fetch(needed)).await?;
            parts.relay(content).await;
        }
    }
    send(output, &Call::End).await
}

async fn send(output: &Output, call: &Call) -> Result<(), Gone> {
    let message =
        JsonMessage { id: CALL_ID.to_owned(), aux: Some(call.to_json()), ..JsonMessage::default() };
    output.send_line(&message).await
}
