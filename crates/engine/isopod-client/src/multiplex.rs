//! Many connections to an engine over one SSH login.
//!
//! OpenSSH's defaults drop logins once ten are under way, and allow ten sessions in each, so neither
//! a login for each connection nor `ControlMaster` serves a large project. The client's first
//! request asks `system dial-stdio` for an upgrade to HTTP/2, where each `CONNECT` stream is one
//! connection. Docker's and earlier relays pass that request to the engine, which answers 404.

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use isopod_http::http1::SendRequest;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, split};

use crate::{Client, Payload, Transport};

const PATH: &str = "/isopod/multiplex";
const REQUEST_START: &[u8] = b"GET /isopod/multiplex ";
const ACCEPTANCE: &[u8] =
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: isopod-multiplex\r\n\r\n";
const HEAD_MAX_BYTES: usize = 8 << 10;
/// The header that says why the relay cannot reach the engine.
const REASON: &str = "isopod-reason";

const STREAMS_MAX: u32 = 500;
/// Twice the window of an SSH channel, which thus stays the limit on a slow link.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// All streams fit, so one that nobody reads blocks no other.
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX * STREAM_WINDOW_BYTES;

/// The client's end.
#[derive(Clone)]
pub(crate) struct Multiplexer(http2::SendRequest<Empty<Bytes>>);

/// The answer to the request for an upgrade.
pub(crate) enum Negotiated {
    Multiplexer(Multiplexer),
    /// The connection leads straight to the engine, and is ready for the next request.
    Plain(SendRequest<Payload>),
}

impl Multiplexer {
    pub(crate) async fn negotiate(
        mut connection: SendRequest<Payload>,
    ) -> hyper::Result<Negotiated> {
        let request = Request::get(PATH)
            .header(header::HOST, "isopod")
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "isopod-multiplex")
            .body(Payload::Empty)
            .expect("the request is constant");
        let response = connection.send_request(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            // A connection that this leaves unusable is replaced when it is next needed.
            Limited::new(response.into_body(), HEAD_MAX_BYTES).collect().await.ok();
            return Ok(Negotiated::Plain(connection));
        }

        let (sender, task) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(hyper::upgrade::on(response).await?)
            .await?;
        // Its errors also reach the streams that they concern.
        tokio::spawn(task);
        Ok(Negotiated::Multiplexer(Self(sender)))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Opens a connection to the engine.
    pub(crate) async fn open(mut self) -> io::Result<Box<dyn Transport>> {
        let request = Request::connect("engine:0").body(Empty::new()).expect("it is constant");
        let response = self.0.send_request(request).await.map_err(io::Error::other)?;
        if !response.status().is_success() {
            let reason = response.headers().get(REASON).map_or(&b"refused"[..], |it| it.as_bytes());
            return Err(io::Error::other(String::from_utf8_lossy(reason).into_owned()));
        }

        let stream = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
        Ok(Box::new(TokioIo::new(stream)))
    }
}

/// The server's end: connects a client's `input` and `output` to the engine, with one connection
/// or with as many as the client asks for. `first` is an unused connection to the engine.
pub async fn relay(
    engine: Client,
    first: Box<dyn Transport>,
    mut input: impl AsyncRead + Unpin + Send + 'static,
    mut output: impl AsyncWrite + Unpin + Send + 'static,
) -> io::Result<()> {
    let mut head = Vec::new();
    while may_ask_for_upgrade(&head) && !head.ends_with(b"\r\n\r\n") {
        if input.read_buf(&mut head).await? == 0 {
            break;
        }
    }
    if !(head.starts_with(REQUEST_START) && head.ends_with(b"\r\n\r\n")) {
        return splice(AsyncReadExt::chain(Cursor::new(head), input), output, first).await;
    }

    drop(first);
    output.write_all(ACCEPTANCE).await?;
    output.flush().await?;

    let engine = Arc::new(engine);
    let served = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .serve_connection(
            TokioIo::new(tokio::io::join(input, output)),
            service_fn(move |request| connect(Arc::clone(&engine), request)),
        );
    // A client ends by dropping its `ssh`, which looks like a failure here.
    served.await.ok();
    Ok(())
}

fn may_ask_for_upgrade(head: &[u8]) -> bool {
    head.len() < HEAD_MAX_BYTES && head.iter().zip(REQUEST_START).all(|(got, wanted)| got == wanted)
}

async fn connect(
    engine: Arc<Client>,
    request: Request<Incoming>,
) -> Result<Response<Empty<Bytes>>, Infallible> {
    let mut response = Response::new(Empty::new());
    match engine.dial_directly().await {
        Ok(connection) => {
            tokio::spawn(async move {
                let stream = hyper::upgrade::on(request).await.map_err(io::Error::other)?;
                let (input, output) = split(TokioIo::new(stream));
                splice(input, output, connection).await
            });
        }
        Err(error) => {
            *response.status_mut() = StatusCode::BAD_GATEWAY;
            let reason = isopod_base::chain(&error).to_string().replace(char::is_control, " ");
            if let Ok(reason) = HeaderValue::from_bytes(reason.as_bytes()) {
                response.headers_mut().insert(REASON, reason);
            }
        }
    }
    Ok(response)
}

/// Copies in both directions until the engine closes its side.
async fn splice(
    mut input: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin,
    engine: Box<dyn Transport>,
) -> io::Result<()> {
    let (mut from_engine, mut to_engine) = split(engine);
    let send = async {
        // The engine may close its end early and still have an answer, so a failure ends nothing.
        copy(&mut input, &mut to_engine).await.ok();
        // A container's output goes on after its input has ended.
        to_engine.shutdown().await.ok();
        std::future::pending().await
    };
    tokio::select! {
        received = copy(&mut from_engine, &mut output) => received?,
        never = send => never,
    };
    output.shutdown().await
}

#[cfg(test)]
mod tests {
    use isopod_http::http1;
    use tokio::net::UnixListener;

    use super::*;
    use crate::Endpoint;

    /// Returns the client's end of a relay to an engine that answers with its whole input.
    async fn relay_to_echo(directory: &std::path::Path) -> tokio::io::DuplexStream {
        let path = directory.join("engine.sock");
        let listener = UnixListener::bind(&path).expect("a socket");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let mut input = Vec::new();
                    stream.read_to_end(&mut input).await?;
                    stream.write_all(&input).await
                });
            }
        });

        let engine = Client::new(Endpoint::Unix(path), false, None);
        let first = engine.dial().await.expect("a connection");
        let (near, far) = tokio::io::duplex(4096);
        let (input, output) = split(far);
        tokio::spawn(relay(engine, first, input, output));
        near
    }

    async fn echo(mut stream: impl Transport, input: Vec<u8>) -> bool {
        stream.write_all(&input).await.expect("written");
        stream.shutdown().await.expect("closed");
        let mut output = Vec::new();
        stream.read_to_end(&mut output).await.expect("read");
        output == input
    }

    #[tokio::test]
    async fn one_login_carries_many_connections_with_half_close() {
        let directory = tempfile::tempdir().expect("a directory");
        let connection = http1::handshake(relay_to_echo(directory.path()).await).await;
        let negotiated = Multiplexer::negotiate(connection.expect("a connection")).await;
        let Ok(Negotiated::Multiplexer(multiplexer)) = negotiated else { panic!("no upgrade") };

        let mut echoes = Vec::new();
        for index in 0..40_u8 {
            let stream = multiplexer.clone().open().await.expect("a stream");
            echoes.push(echo(stream, vec![index; usize::from(index) << 12]));
        }
        for echoed in echoes.into_iter().rev() {
            assert!(echoed.await);
        }

        std::fs::remove_file(directory.path().join("engine.sock")).expect("removed");
        let error = multiplexer.open().await.err().expect("no engine");
        assert!(error.to_string().contains("Cannot connect to the engine"), "{error}");
    }

    #[tokio::test]
    async fn any_other_client_gets_one_connection() {
        for request in ["GET /_ping HTTP/1.1\r\n\r\n", "GET /isopod/multi", ""] {
            let directory = tempfile::tempdir().expect("a directory");
            assert!(echo(relay_to_echo(directory.path()).await, request.into()).await, "{request}");
        }
    }
}
