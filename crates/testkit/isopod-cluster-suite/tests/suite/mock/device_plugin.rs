//! A device plugin for `example.com/disk`, which runs while a case has written [`DEVICES`].

use std::convert::Infallible;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use prost::encoding::bytes::encode;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Holds a word for each device: its ID, or `ID!` for one that is unhealthy.
const DEVICES: &str = "/run/devices";
const CALLS: &str = "/run/device-calls";
const SOCKET: &str = "/var/lib/kubelet/device-plugins/mock.sock";
const KUBELET_SOCKET: &str = "/var/lib/kubelet/device-plugins/kubelet.sock";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Message)]
struct Ids {
    #[prost(string, repeated, tag = "1")]
    ids: Vec<String>,
}

#[derive(Message)]
struct IdsByContainer {
    #[prost(message, repeated, tag = "1")]
    containers: Vec<Ids>,
}

pub(super) async fn run() {
    loop {
        if Path::new(DEVICES).exists() {
            serve().await.ok();
            fs::remove_file(SOCKET).ok();
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Serves until the case stops the plugin, or a new agent removes its socket.
async fn serve() -> Result<()> {
    let listener = UnixListener::bind(SOCKET)?;
    let _registration = register().await?;
    let mut connections = JoinSet::new();
    while Path::new(DEVICES).exists() && Path::new(SOCKET).exists() {
        if let Ok(accepted) = timeout(POLL_INTERVAL, listener.accept()).await {
            let service = hyper::service::service_fn(answer);
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            connections.spawn(server.serve_connection(TokioIo::new(accepted?.0), service));
        }
    }
    Ok(())
}

/// Registers with the socket's path as `:authority`, as Go's gRPC does and hyper cannot.
async fn register() -> Result<UnixStream> {
    let mut headers = b"\x83\x86\x04\x1e/v1beta1.Registration/Register\x01".to_vec();
    headers.push(KUBELET_SOCKET.len().try_into()?);
    headers.extend(KUBELET_SOCKET.bytes());
    let request = message(&[(1, b"v1beta1"), (2, b"mock.sock"), (3, b"example.com/disk")]);

    let mut stream = UnixStream::connect(KUBELET_SOCKET).await?;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
    // SETTINGS, HEADERS with END_HEADERS, and DATA with END_STREAM.
    let frames = [(4, 0, 0, Vec::new()), (1, 4, 1, headers), (0, 1, 1, framed(&request))];
    for (kind, flags, id, payload) in frames {
        stream.write_all(&[0, 0, payload.len().try_into()?, kind, flags, 0, 0, 0, id]).await?;
        stream.write_all(&payload).await?;
    }
    Ok(stream)
}

type Frames = BoxStream<'static, Result<Frame<Bytes>, Infallible>>;

async fn answer(request: http::Request<Incoming>) -> Result<http::Response<StreamBody<Frames>>> {
    let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    let body = request.into_body().collect().await?.to_bytes();
    let data = |message: &[u8]| Frame::data(Bytes::from(framed(message)));

    let frames = if method == "ListAndWatch" {
        let changes = stream::unfold(String::new(), move |old| async move {
            loop {
                match fs::read_to_string(DEVICES) {
                    Ok(new) if new != old && !new.is_empty() => {
                        return Some((data(&device_list(&new)), new));
                    }
                    _ => sleep(POLL_INTERVAL).await,
                }
            }
        });
        changes.boxed()
    } else {
        let trailers = http::HeaderMap::from_iter([("grpc-status".parse()?, 0.into())]);
        stream::iter([data(&unary(&method, &body[5..])?), Frame::trailers(trailers)]).boxed()
    };
    let response = http::Response::builder().header("content-type", "application/grpc");
    Ok(response.body(StreamBody::new(frames.map(Ok).boxed()))?)
}

fn device_list(words: &str) -> Vec<u8> {
    let device = |word: &str| {
        let health: &[u8] = if word.ends_with('!') { b"Unhealthy" } else { b"Healthy" };
        message(&[(1, &message(&[(1, word.trim_end_matches('!').as_bytes()), (2, health)]))])
    };
    words.split_whitespace().flat_map(device).collect()
}

fn unary(method: &str, request: &[u8]) -> Result<Vec<u8>> {
    let log = |ids: &str| {
        writeln!(fs::File::options().create(true).append(true).open(CALLS)?, "{method} {ids}")
    };
    match method {
        // It wants PreStartContainer and GetPreferredAllocation.
        "GetDevicePluginOptions" => Ok(vec![0x08, 1, 0x10, 1]),
        // It prefers the last device.
        "GetPreferredAllocation" => {
            let mut offered = IdsByContainer::decode(request)?;
            offered.containers[0].ids.reverse();
            Ok(offered.encode_to_vec())
        }
        "Allocate" => {
            let ids = IdsByContainer::decode(request)?.containers[0].ids.join(",");
            log(&ids)?;
            let edits = message(&[
                (1, &message(&[(1, b"DISKS"), (2, ids.as_bytes())])),
                (2, &message(&[(1, b"/calls"), (2, CALLS.as_bytes())])),
                (3, &message(&[(1, b"/dev/disk"), (2, b"/dev/zero"), (3, b"r")])),
                (5, &message(&[(1, b"example.com/disk=all")])),
            ]);
            Ok(message(&[(1, &edits)]))
        }
        _ => {
            log(&Ids::decode(request)?.ids.join(","))?;
            Ok(Vec::new())
        }
    }
}

/// Encodes a message whose fields are all strings or messages.
fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (tag, value) in fields {
        encode(*tag, &value.to_vec(), &mut bytes);
    }
    bytes
}

/// Puts gRPC's prefix before a message.
fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a short message");
    [&[0][..], &length.to_be_bytes(), message].concat()
}
