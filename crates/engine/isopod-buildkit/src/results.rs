//! Sends a build's result to the client: an archive, or the files of a directory.

use crate::file::packet;
use crate::proto::common::Piece;
use crate::proto::session::packet::Kind;
use crate::proto::session::{Packet, Stat};
use crate::session::Session;
use crate::{Caller, File, FileKind, MESSAGE_BYTES, SessionError};
use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

/// The call that takes results in. Its messages depend on what the client does with them.
const TAKE: &str = "/moby.filesync.v1.FileSend/DiffCopy";

/// The metadata key that tells a client which of its outputs a transfer is for.
const OUTPUT: &str = "buildkit-attachable-exporter-id";

/// Messages that wait to be sent.
const WAITING: usize = 16;

impl Session {
    /// Sends an archive to one of the outputs that the client asked for, counted from 0. Gives the
    /// number of bytes.
    pub async fn send_archive(
        &self,
        output: usize,
        mut archive: impl Stream<Item = io::Result<Bytes>> + Unpin,
    ) -> Result<u64, SessionError> {
        let (sender, pieces) = mpsc::channel(WAITING);
        let taken = async {
            let mut answers = self.take::<Piece>(output, ReceiverStream::new(pieces)).await?;
            while answers.message().await?.is_some() {}
            Ok(())
        };
        let sent = async move {
            let mut bytes = 0;
            while let Some(piece) = archive.next().await {
                let data =
                    piece.map_err(|error| SessionError::Unread("the archive".into(), error))?;
                bytes += data.len() as u64;
                if sender.send(Piece { data }).await.is_err() {
                    // The answer says why.
                    break;
                }
            }
            Ok(bytes)
        };
        tokio::try_join!(taken, sent).map(|((), bytes)| bytes)
    }

    /// Sends the files of a directory to one of the client's outputs: directories before what is in
    /// them, names in the order of their bytes. `read` gives the content of a file by its place in
    /// the list. Gives the number of bytes.
    pub async fn send_files<C>(
        &self,
        output: usize,
        files: Vec<File>,
        mut read: impl FnMut(&File) -> C,
    ) -> Result<u64, SessionError>
    where
        C: Stream<Item = io::Result<Bytes>> + Unpin,
    {
        let files: Arc<[File]> = files.into();
        let list = Arc::clone(&files);
        let listing = (0..list.len()).map(move |place| Packet {
            stat: Some(Stat::from(&list[place])),
            ..packet(Kind::Stat)
        });
        let listing = listing.chain([packet(Kind::Stat)]);
        let (sender, content) = mpsc::channel(WAITING);
        let packets = tokio_stream::iter(listing).chain(ReceiverStream::new(content));
        let mut requests = self.take::<Packet>(output, packets).await?;
        let mut bytes = 0;
        while let Some(request) = requests.message().await? {
            match request.kind() {
                Kind::Request => {
                    let file = usize::try_from(request.id).ok().and_then(|place| files.get(place));
                    let file =
                        file.filter(|file| file.kind == FileKind::Regular).ok_or_else(|| {
                            SessionError::Protocol(format!("a request for file {}", request.id))
                        })?;
                    bytes += send_content(&sender, request.id, read(file), &file.path).await?;
                }
                Kind::Finish => {
                    // The client has all that it asked for, and may have left.
                    let _ = sender.send(packet(Kind::Finish)).await;
                    break;
                }
                Kind::Error => {
                    let text = String::from_utf8_lossy(&request.data).into_owned();
                    return Err(SessionError::Receiver(text));
                }
                kind => {
                    return Err(SessionError::Protocol(format!("{kind:?} while receiving files")));
                }
            }
        }
        drop(sender);
        while requests.message().await?.is_some() {}
        Ok(bytes)
    }

    /// Begins the call.
    async fn take<T>(
        &self,
        output: usize,
        messages: impl Stream<Item = T> + Send + 'static,
    ) -> Result<Streaming<T>, SessionError>
    where
        T: Message + Default + 'static,
    {
        if !self.offers(TAKE) {
            return Err(SessionError::Unsupported("an export service"));
        }
        let mut request = tonic::Request::new(messages);
        request.metadata_mut().insert(OUTPUT, MetadataValue::from(output));
        let mut client = Grpc::with_origin(self.caller.clone(), Caller::origin())
            .max_decoding_message_size(MESSAGE_BYTES);
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static(TAKE);
        Ok(client.streaming(request, path, ProstCodec::<T, T>::default()).await?.into_inner())
    }
}

/// Sends what is in a file, and that it ends.
async fn send_content(
    sender: &mpsc::Sender<Packet>,
    id: u32,
    mut content: impl Stream<Item = io::Result<Bytes>> + Unpin,
    path: &str,
) -> Result<u64, SessionError> {
    let mut bytes = 0;
    while let Some(data) = content.next().await {
        let data = data.map_err(|error| SessionError::Unread(path.to_owned(), error))?;
        // Nothing would say that the file ends here.
        if data.is_empty() {
            continue;
        }
        bytes += data.len() as u64;
        if sender.send(Packet { id, data, ..packet(Kind::Data) }).await.is_err() {
            // The next request says why.
            return Ok(bytes);
        }
    }
    // A client that has left ends the call with an error.
    let _ = sender.send(Packet { id, ..packet(Kind::Data) }).await;
    Ok(bytes)
}
