//! The shared accept loop, its connections, and the exchange over a stream.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use isopod_http::http1;
use isopod_http::listener::{self, Listener};
use isopod_http::server::{self, Accept, Http};
use isopod_testkit::HANG;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::timeout;

type Body = BoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

async fn hello(_: Request<Incoming>) -> Response<Body> {
    Response::new(Full::from("hello").map_err(|never| match never {}).boxed())
}

fn get() -> Request<Empty<Bytes>> {
    Request::default()
}

async fn text(response: Response<Incoming>) -> Bytes {
    response.into_body().collect().await.unwrap().to_bytes()
}

async fn bind() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Waits until the server hangs up, with an end or a reset.
async fn assert_closed(mut client: TcpStream) {
    timeout(HANG, client.read_to_end(&mut Vec::new())).await.expect("the server hangs up").ok();
}

#[tokio::test]
async fn a_silent_client_is_dropped_and_frees_its_place() {
    for with_http2 in [false, true] {
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), None).unwrap();
        let address = listener.address();
        let connection = move |incoming: listener::Incoming| async move {
            let stream = incoming.establish().await.unwrap();
            let http = Http::new().header_timeout(Duration::from_millis(20));
            match with_http2 {
                true => http.serve_with_http2(stream, hello).await,
                false => http.serve(stream, hello).await,
            }
        };
        tokio::spawn(server::serve_forever(listener, 1, connection));

        for sent in ["", "GET / HTTP/1.1\r\nHost:", "PRI * HTTP/2"] {
            let mut client = TcpStream::connect(address).await.unwrap();
            // The server may be first.
            client.write_all(sent.as_bytes()).await.ok();
            assert_closed(client).await;
        }
    }
}

#[tokio::test]
async fn both_versions_are_served_on_one_port() {
    let connect = || {
        let (client, stream) = duplex(1 << 16);
        tokio::spawn(Http::new().header_timeout(HANG).serve_with_http2(stream, hello));
        client
    };
    assert_eq!(text(http1::exchange(connect(), get()).await.unwrap()).await, "hello");

    let stream = TokioIo::new(connect());
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let request = Request::get("http://server/").body(Empty::<Bytes>::new()).unwrap();
    assert_eq!(text(sender.send_request(request).await.unwrap()).await, "hello");
}

#[tokio::test]
async fn a_shutdown_closes_idle_connections_and_answers_running_requests() {
    let (listener, address) = bind().await;
    let (stop, stopped) = oneshot::channel::<()>();
    let started = Arc::new(Notify::new());
    let proceed = Arc::new(Notify::new());
    let signals = (Arc::clone(&started), Arc::clone(&proceed));
    let connection = move |stream, shutdown| {
        let signals = signals.clone();
        Http::new().header_timeout(HANG * 2).until(shutdown).serve(stream, move |request| {
            let (started, proceed) = signals.clone();
            async move {
                started.notify_one();
                proceed.notified().await;
                hello(request).await
            }
        })
    };
    let stopped = async { stopped.await.unwrap() };
    let serving = tokio::spawn(server::serve_until(listener, 8, stopped, connection));

    // Clients are accepted in order, so the idle one is in before the other's request starts.
    let idle = TcpStream::connect(address).await.unwrap();
    let busy = tokio::spawn(http1::exchange(TcpStream::connect(address).await.unwrap(), get()));
    started.notified().await;
    stop.send(()).unwrap();
    let draining = serving.await.unwrap();
    assert_closed(idle).await;

    proceed.notify_one();
    assert_eq!(text(busy.await.unwrap().unwrap()).await, "hello");
    assert!(draining.finish(HANG).await);
}

#[tokio::test]
async fn several_sockets_share_a_limit_and_close_with_the_loop() {
    let (first, first_address) = bind().await;
    let (second, second_address) = bind().await;
    let open = Arc::new(AtomicUsize::new(0));
    let (report, mut reports) = mpsc::unbounded_channel();
    let connection = move |mut stream: TcpStream| {
        report.send(open.fetch_add(1, Ordering::SeqCst) + 1).unwrap();
        let open = Arc::clone(&open);
        async move {
            stream.read_u8().await.ok();
            open.fetch_sub(1, Ordering::SeqCst);
        }
    };
    let serving = tokio::spawn(server::serve_forever(vec![first, second], 1, connection));

    let served = TcpStream::connect(second_address).await.unwrap();
    assert_eq!(reports.recv().await, Some(1));
    let waiting = TcpStream::connect(first_address).await.unwrap();
    // Gives a loop without a limit the time to go wrong.
    assert!(timeout(Duration::from_millis(50), reports.recv()).await.is_err());
    drop(served);
    assert_eq!(reports.recv().await, Some(1));

    serving.abort();
    assert_closed(waiting).await;
}

#[tokio::test]
async fn accepting_goes_on_after_errors() {
    struct Failing(AtomicUsize);

    impl Accept for Failing {
        type Client = usize;

        async fn accept(&self) -> io::Result<usize> {
            match self.0.fetch_add(1, Ordering::SeqCst) {
                0..3 => Err(io::Error::other("too many open files")),
                attempt => Ok(attempt),
            }
        }
    }

    assert_eq!(server::next_client(&Failing(AtomicUsize::new(0))).await, 3);
}

#[tokio::test]
async fn an_upgrade_hands_the_stream_to_both_sides() {
    let (client, stream) = duplex(1024);
    tokio::spawn(Http::new().header_timeout(HANG).serve(stream, |request| async {
        tokio::spawn(async {
            let upgraded = hyper::upgrade::on(request).await.unwrap();
            TokioIo::new(upgraded).write_all(b"raw").await.unwrap();
        });
        let response = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
        response.header("upgrade", "tcp").body(String::new()).unwrap()
    }));

    let mut request = get();
    request.headers_mut().insert("upgrade", "tcp".parse().unwrap());
    let response = http1::exchange(client, request).await.unwrap();
    let mut upgraded = TokioIo::new(hyper::upgrade::on(response).await.unwrap());
    let mut raw = String::new();
    upgraded.read_to_string(&mut raw).await.unwrap();
    assert_eq!(raw, "raw");
}
