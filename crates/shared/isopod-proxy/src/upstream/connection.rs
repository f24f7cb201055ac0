//! An HTTP/1.1 connection to an endpoint. It writes the request while it reads the response, since
//! a server may answer before it has read a body, or echo it.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use http::header::EXPECT;
use http::{Method, Response, StatusCode};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::time::Sleep;

use super::Stream;
use super::body::Framing;
use super::request::{self, Upload};
use super::response::{self, BlockFinder};
use crate::Cause;
use crate::exchange::Exchange;
use crate::interim::Interim;

/// The room for a read of a head. It is also the most that an idle connection keeps.
const HEAD_READ_BYTES: usize = 8 << 10;
/// No more of a body is taken from the client while this much is unwritten.
const UNWRITTEN_BYTES_MAX: usize = 64 << 10;
/// The most interim responses, such as `100 Continue`, before the final one.
const INTERIM_RESPONSES_MAX: usize = 32;
/// The time for the rest of a request that has been accepted before it was read.
const LINGER: Duration = Duration::from_secs(600);
/// The wait for `100 Continue` from a server that may never send it, as in Go and curl.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    /// The bytes that were read and not yet used.
    pub(super) input: BytesMut,
    output: BytesMut,
    /// The rest of the request's body.
    upload: Option<Upload>,
    /// It runs while the body waits for the server's consent. The client gets its own
    /// `100 Continue` when its body is first read (RFC 9110, section 10.1.1).
    continue_timer: Option<Pin<Box<Sleep>>>,
    is_sending: bool,
    is_reusable: bool,
    /// Whether any byte has arrived since the request began.
    pub(super) has_answered: bool,
    /// Dropping it tells the task of a late upload that the response is over.
    late_upload: Option<oneshot::Sender<()>>,
}

impl Connection {
    pub(super) fn new(stream: Box<dyn Stream>) -> Box<Self> {
        Box::new(Self {
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
            upload: None,
            continue_timer: None,
            is_sending: false,
            is_reusable: true,
            has_answered: false,
            late_upload: None,
        })
    }

    /// Queues a request, and takes its body. It is written by the calls that read.
    pub(super) fn begin(&mut self, exchange: &mut Exchange<'_>) {
        self.upload = request::encode(exchange, &mut self.output);
        let expectation = self.upload.as_ref().and_then(|_| exchange.head.headers.get(EXPECT));
        let waits =
            expectation.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        self.continue_timer = waits.then(|| Box::pin(tokio::time::sleep(CONTINUE_TIMEOUT)));
        self.is_sending = true;
        self.has_answered = false;
    }

    /// Returns the head of the final response, and the framing of its body.
    pub(super) async fn read_head(
        &mut self,
        method: &Method,
        interim: Interim<'_>,
    ) -> Result<(Response<()>, Framing), Cause> {
        for _ in 0..=INTERIM_RESPONSES_MAX {
            let mut finder = BlockFinder::default();
            let block = loop {
                if let Some(block) = finder.take(&mut self.input)? {
                    break block;
                }
                if poll_fn(|context| self.poll_fill(context, HEAD_READ_BYTES)).await? == 0 {
                    return Err("the connection ended before a response".into());
                }
                self.has_answered = true;
            };

            let head = response::parse_head(&block, method)?;
            let status = head.response.status();
            let is_hint = status.is_informational() && status.as_u16() > 101;
            if !is_hint && self.continue_timer.take().is_some() && status.as_u16() >= 300 {
                self.upload = None;
                self.is_reusable = false;
            }
            if !status.is_informational() || status == StatusCode::SWITCHING_PROTOCOLS {
                self.is_reusable &= head.keeps_alive;
                return Ok((head.response, head.framing));
            }
            if is_hint {
                Box::pin(interim.send(head.response)).await;
            }
        }
        Err("too many interim responses".into())
    }

    /// Moves the rest of the request to a task, if the response has overtaken it. A client that
    /// writes before it reads would otherwise wait for ever.
    pub(super) fn detach_upload(&mut self, status: StatusCode) {
        if !self.is_sending {
            return;
        }
        let whole = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        let (reader, writer) = tokio::io::split(whole);
        self.stream = Box::new(tokio::io::join(reader, tokio::io::sink()));
        self.is_sending = false;
        self.is_reusable = false;

        let mut sender = Self::new(Box::new(tokio::io::join(tokio::io::empty(), writer)));
        sender.output = std::mem::take(&mut self.output);
        sender.upload = self.upload.take();
        sender.is_sending = true;

        let (guard, response_end) = oneshot::channel();
        self.late_upload = Some(guard);
        let patience = async move {
            // The guard sends nothing: it is dropped at the end of the response.
            response_end.await.ok();
            if status.is_success() {
                tokio::time::sleep(LINGER).await;
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                // The server must learn that the body was cut off, unless it has gone itself.
                result = sender.send_rest() => if result.is_err() {
                    sender.stream.shutdown().await.ok();
                },
                () = patience => {}
            }
        });
    }

    /// Writes what is left of the request.
    pub(crate) async fn send_rest(&mut self) -> Result<(), Cause> {
        match std::mem::take(&mut self.is_sending) {
            true => poll_fn(|context| self.poll_send(context)).await,
            false => Ok(()),
        }
    }

    /// Sends what can be sent, and reads up to about `room` bytes. Zero is the end of the stream.
    pub(super) fn poll_fill(
        &mut self,
        context: &mut Context<'_>,
        room: usize,
    ) -> Poll<Result<usize, Cause>> {
        if self.is_sending
            && let Poll::Ready(result) = self.poll_send(context)
        {
            self.is_sending = false;
            result?;
        }
        if self.input.capacity() - self.input.len() < room / 4 {
            self.input.reserve(room);
        }
        pin!(self.stream.read_buf(&mut self.input)).poll(context).map_err(Into::into)
    }

    /// Writes the request. An error is one of the client's body: after a failed write, the server
    /// may still have sent a response that says why.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Cause>> {
        self.continue_timer.take_if(|timer| timer.as_mut().poll(context).is_ready());
        loop {
            while self.output.len() < UNWRITTEN_BYTES_MAX
                && self.continue_timer.is_none()
                && let Some(upload) = &mut self.upload
                && let Poll::Ready(result) = upload.poll_encode(context, &mut self.output)
            {
                if result?.is_break() {
                    self.upload = None;
                }
            }

            let stream = Pin::new(&mut self.stream);
            if self.output.is_empty() {
                self.is_reusable &= ready!(stream.poll_flush(context)).is_ok();
                return if self.upload.is_some() { Poll::Pending } else { Poll::Ready(Ok(())) };
            }
            match ready!(stream.poll_write(context, &self.output)) {
                Ok(count @ 1..) => self.output.advance(count),
                Ok(0) | Err(_) => {
                    self.is_reusable = false;
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }

    /// Ends an exchange, and returns whether the connection can take another. It cannot if the
    /// server has sent more than its response, or has not got the whole request.
    pub(super) fn finish(&mut self) -> bool {
        let is_clean = self.is_reusable && self.input.is_empty();
        for buffer in [&mut self.input, &mut self.output] {
            if buffer.capacity() > HEAD_READ_BYTES {
                *buffer = BytesMut::new();
            }
        }
        is_clean
    }

    /// Returns whether an idle connection has been neither closed nor written to. It costs no
    /// system call unless the runtime has seen an event.
    pub(super) fn is_quiet(&mut self) -> bool {
        pin!(self.stream.read_u8()).poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    /// Copies in both directions after an upgrade.
    pub(crate) async fn join(
        mut self,
        mut client: impl AsyncRead + AsyncWrite + Unpin,
    ) -> io::Result<()> {
        client.write_all(&std::mem::take(&mut self.input)).await?;
        client.flush().await?;
        tokio::io::copy_bidirectional(&mut client, &mut self.stream).await.map(drop)
    }
}
