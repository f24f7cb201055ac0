//! Content stores of the client: its directories for local caches and OCI layouts.

use crate::proto::content::content_client::ContentClient;
use crate::proto::content::{ReadContentRequest, WriteAction, WriteContentRequest};
use crate::session::{ANSWER, add};
use crate::{Caller, MESSAGE_BYTES, Session, SessionError};
use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Code, Status};

/// The most data in one message.
const PIECE_BYTES: u64 = 1 << 20;

/// A store of blobs in a directory of the client.
#[derive(Clone, Debug)]
pub struct ContentStore {
    caller: Caller,
    id: String,
}

impl Session {
    /// Returns the store that the client calls `local:DIRECTORY`, `oci:NAME` or `export`.
    pub fn content_store(&self, id: &str) -> Result<ContentStore, SessionError> {
        if !self.offers("/containerd.services.content.v1.Content/Read") {
            return Err(SessionError::Unsupported("a content store"));
        }
        Ok(ContentStore { caller: self.caller.clone(), id: id.to_owned() })
    }
}

impl ContentStore {
    /// Reads a blob. The caller checks its digest.
    pub async fn read(
        &self,
        digest: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, SessionError>> + Unpin + use<>, SessionError> {
        let request = self.request(ReadContentRequest { digest: digest.to_owned() });
        let pieces = self.client().read(request).await?.into_inner();
        Ok(pieces.map(|piece| piece.map(|piece| piece.data).map_err(SessionError::from)))
    }

    /// Writes a blob, unless the store has it.
    pub async fn write(
        &self,
        digest: &str,
        size: u64,
        data: impl AsyncRead + Unpin,
    ) -> Result<(), SessionError> {
        match self.write_new(digest, size, data).await {
            Err(SessionError::Refused(status)) if status.code() == Code::AlreadyExists => Ok(()),
            written => written,
        }
    }

    async fn write_new(
        &self,
        digest: &str,
        size: u64,
        mut data: impl AsyncRead + Unpin,
    ) -> Result<(), SessionError> {
        let message = |action: WriteAction, offset: i64, data: Bytes| WriteContentRequest {
            action: action.into(),
            r#ref: digest.to_owned(),
            total: i64::try_from(size).unwrap_or(i64::MAX),
            expected: digest.to_owned(),
            offset,
            data,
        };

        // The client answers the call only after its first message, and each later one in turn.
        // A write at offset 0 discards what an interrupted export left.
        let (sender, messages) = mpsc::channel(1);
        // The channel is new and its receiver is still here.
        let _ = sender.send(message(WriteAction::Stat, 0, Bytes::new())).await;
        let request = self.request(ReceiverStream::new(messages));
        let mut answers = self.client().write(request).await?.into_inner();
        let mut offset = 0;
        let mut is_committed = false;
        loop {
            let answer = tokio::time::timeout(ANSWER, answers.message()).await;
            let answer = answer.map_err(|_| SessionError::Late(ANSWER.as_secs()))??;
            answer.ok_or_else(|| Status::aborted(format!("the client did not store {digest}")))?;
            if is_committed {
                return Ok(());
            }

            let mut piece = Vec::new();
            let read = (&mut data).take(PIECE_BYTES).read_to_end(&mut piece).await;
            let length = read.map_err(|error| SessionError::Unread(digest.to_owned(), error))?;
            is_committed = length == 0;
            let action = if is_committed { WriteAction::Commit } else { WriteAction::Write };
            // If the call has ended, the next answer says why.
            let _ = sender.send(message(action, offset, piece.into())).await;
            offset += i64::try_from(length).expect("at most one piece");
        }
    }

    fn client(&self) -> ContentClient<Caller> {
        ContentClient::with_origin(self.caller.clone(), Caller::origin())
            .max_decoding_message_size(MESSAGE_BYTES)
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        let id = std::slice::from_ref(&self.id);
        add(request.metadata_mut(), "buildkit-attachable-store-id", id);
        request
    }
}
