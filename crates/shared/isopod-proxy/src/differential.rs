//! Compares the two HTTP/1 parsers of this crate with hyper's, for the fuzz targets and the tests.
//! Each function panics if they disagree.

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::lenient::Lenient;
use crate::{lock, upstream};

/// A peer that sends its bytes in pieces, and discards what it gets.
struct Script {
    input: Cursor<Vec<u8>>,
    piece_bytes: usize,
    /// Whether it sends nothing before it has got something, as a server.
    waits: bool,
}

/// Checks that repairing heads moves no border between requests: those that hyper reads whole in
/// the bytes themselves must be the first that it reads in the repaired stream.
pub fn compare_requests(bytes: &[u8], piece_bytes: usize) {
    let script = || Script::new(bytes, piece_bytes, false);
    let plain = block_on(read_requests(script()));
    let repaired = block_on(read_requests(Lenient::new(script())));
    assert!(
        repaired.starts_with(&plain),
        "hyper reads {plain:?}, and after the repair {repaired:?}"
    );
}

/// Checks that a response which both parsers accept has one status and one body.
pub fn compare_responses(bytes: &[u8], piece_bytes: usize) {
    let own = block_on(upstream::read_response(Script::new(bytes, piece_bytes, true)));
    let hypers = block_on(read_response(Script::new(bytes, piece_bytes, true)));
    if let (Some(own), Some(hypers)) = (own, hypers) {
        assert_eq!(own, hypers);
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime without IO").block_on(future)
}

/// Describes each complete request. The target is left out, since the repair escapes it.
async fn read_requests(stream: impl AsyncRead + AsyncWrite + Unpin) -> Vec<String> {
    let seen = &Mutex::new(Vec::new());
    let service = service_fn(|request: Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        if let Ok(body) = body.collect().await {
            lock(seen).push(format!("{} {:?} {:?}", head.method, head.headers, body.to_bytes()));
        }
        Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new()))
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    // A stream that the server refuses still counts, with the requests before that.
    server.half_close(true).serve_connection(TokioIo::new(stream), service).await.ok();
    std::mem::take(&mut *lock(seen))
}

async fn read_response(stream: Script) -> Option<(StatusCode, Bytes)> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
    let response = sender.send_request(Request::new(Empty::<Bytes>::new()));
    tokio::spawn(connection);
    let (head, body) = response.await.ok()?.into_parts();
    Some((head.status, body.collect().await.ok()?.to_bytes()))
}

impl Script {
    fn new(bytes: &[u8], piece_bytes: usize, waits: bool) -> Self {
        Self { input: Cursor::new(bytes.to_vec()), piece_bytes: piece_bytes.max(1), waits }
    }
}

impl AsyncRead for Script {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.waits {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let room = buffer.initialize_unfilled_to(self.piece_bytes.min(buffer.remaining()));
        let count = io::Read::read(&mut self.input, room)?;
        buffer.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Script {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.waits = false;
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUESTS: &str = "POST /a HTTP/1.1|Content-Length: 2||hiPUT /b HTTP/1.1|\
                            Transfer-Encoding: chunked||3;x|a\"c|0|T: 1||GET /c HTTP/1.1|A: b||";
    const RESPONSES: [&str; 2] = [
        "HTTP/1.1 100 Go||HTTP/1.1 200 OK|Content-Length: 2|A: b||hi!",
        "HTTP/1.1 200 OK|Transfer-Encoding: chunked||2;x|hi|1|!|0|T: 1||",
    ];

    /// Returns a text, and all in which one byte is missing or is one that matters to framing.
    fn mutations(text: &str) -> Vec<Vec<u8>> {
        let bytes = text.replace('|', "\r\n").into_bytes();
        let mut all = vec![bytes.clone()];
        for at in 0..bytes.len() {
            for new in ["", "\n", "\r", " ", "0", "\""] {
                all.push([&bytes[..at], new.as_bytes(), &bytes[at + 1..]].concat());
            }
        }
        all
    }

    #[test]
    fn both_parsers_agree_with_hyper_on_damaged_messages() {
        let requests = mutations(REQUESTS);
        assert_eq!(block_on(read_requests(Script::new(&requests[0], 1, false))).len(), 3);
        for (index, bytes) in requests.iter().enumerate() {
            compare_requests(bytes, [1, 7, 999][index % 3]);
        }

        for responses in RESPONSES.map(mutations) {
            let script = || Script::new(&responses[0], 1, true);
            assert!(block_on(read_response(script())).is_some());
            assert!(block_on(upstream::read_response(script())).is_some());
            for (index, bytes) in responses.iter().enumerate() {
                compare_responses(bytes, [1, 7, 999][index % 3]);
            }
        }
    }
}
