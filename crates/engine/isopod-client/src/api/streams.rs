//! Streamed responses: typed documents, progress, and the output of processes.

use std::marker::PhantomData;

use bytes::{Bytes, BytesMut};
use hyper::body::Incoming;
use isopod_docker_types::JsonMessage;
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt;

use crate::{ApiError, ClientError, Frames, Hijacked, JsonLines, Result, next_piece};

/// A stream of JSON documents of one type.
pub struct Documents<T> {
    lines: JsonLines,
    document: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Documents<T> {
    pub(super) fn new(body: Incoming) -> Self {
        Self { lines: JsonLines::new(body), document: PhantomData }
    }

    /// Returns the next document, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<T>> {
        let text = self.lines.next().await?;
        text.map(|text| serde_json::from_str(text.get()).map_err(ClientError::NotJson)).transpose()
    }
}

/// The progress of a pull, push or build. Dropping it cancels the operation.
#[must_use = "the operation's result is at the end of its progress"]
pub struct Progress(Documents<JsonMessage>);

impl Progress {
    pub(super) fn new(body: Incoming) -> Self {
        Self(Documents::new(body))
    }

    /// Returns the next message, `None` after success, or the operation's failure.
    pub async fn next(&mut self) -> Result<Option<JsonMessage>> {
        let Some(message) = self.0.next().await? else { return Ok(None) };
        let detail = message.error_detail.iter().map(|detail| &detail.message);
        let failure = detail.chain([&message.error]).find(|text| !text.is_empty()).cloned();
        match failure {
            Some(message) => Err(ApiError { status: 500, message }.into()),
            None => Ok(Some(message)),
        }
    }

    /// Waits for the end of the operation.
    pub async fn finish(mut self) -> Result<()> {
        while self.next().await?.is_some() {}
        Ok(())
    }
}

/// The stream that output was written to. A terminal has only stdout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputStream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The output of a container or an exec session.
pub struct Output {
    source: Source,
    /// Absent for a terminal, whose output is not multiplexed.
    frames: Option<Frames>,
}

enum Source {
    Body(Incoming),
    Connection(Hijacked),
}

impl Output {
    pub(super) fn from_body(body: Incoming, tty: bool) -> Self {
        Self { source: Source::Body(body), frames: (!tty).then(Frames::default) }
    }

    pub(super) fn from_connection(connection: Hijacked, tty: bool) -> Self {
        Self { source: Source::Connection(connection), frames: (!tty).then(Frames::default) }
    }

    /// Returns the next chunk, or `None` at the end. Chunks need not end at line breaks.
    pub async fn next(&mut self) -> Result<Option<(OutputStream, Bytes)>> {
        let Some(frames) = &mut self.frames else {
            return Ok(self.source.read().await?.map(|bytes| (OutputStream::Stdout, bytes)));
        };
        loop {
            match frames.next_frame().map_err(|error| ClientError::Broken(error.into()))? {
                Some((0 | 1, bytes)) => return Ok(Some((OutputStream::Stdout, bytes))),
                Some((2, bytes)) => return Ok(Some((OutputStream::Stderr, bytes))),
                Some((_, message)) => return Err(ApiError::from_body(500, &message).into()),
                None => match self.source.read().await? {
                    Some(bytes) => frames.push(&bytes),
                    None if frames.is_whole() => return Ok(None),
                    None => return Err(ClientError::Cut),
                },
            }
        }
    }
}

impl Source {
    async fn read(&mut self) -> Result<Option<Bytes>> {
        match self {
            Self::Body(body) => next_piece(body).await,
            Self::Connection(connection) => {
                let mut buffer = BytesMut::with_capacity(16 << 10);
                let count = connection
                    .read_buf(&mut buffer)
                    .await
                    .map_err(|error| ClientError::Broken(error.into()))?;
                Ok((count > 0).then(|| buffer.freeze()))
            }
        }
    }
}
