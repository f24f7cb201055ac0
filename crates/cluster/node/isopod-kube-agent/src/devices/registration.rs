//! `device-plugins/kubelet.sock`, at which plugins register, and the watch of each plugin.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};

use super::messages::{DeviceList, RegisterRequest};
use super::plugin::Plugin;
use super::record::is_extended_resource;
use crate::agent::Agent;
use crate::describe;

const VERSION: &str = "v1beta1";
/// A plugin needs its connection for one call.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(60);
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// RFC 9113's sizes, frame types and flags.
const PREFACE_BYTES: usize = 24;
const FRAME_MAX_BYTES: usize = 16_384;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
/// `:method: POST`, `:scheme: http` and `:path: /`, from HPACK's static table.
const FIXED_HEADERS: [u8; 3] = [0x83, 0x86, 0x84];

fn directory(agent: &Agent) -> PathBuf {
    agent.options.root_directory.join("device-plugins")
}

/// Accepts the registrations of plugins.
pub(crate) async fn serve(agent: Arc<Agent>) {
    let directory = directory(&agent);
    let listener = match listen(&directory) {
        Ok(listener) => listener,
        Err(error) => {
            let directory = directory.display();
            return tracing::warn!("no device plugins: cannot listen in {directory}: {error}");
        }
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                tokio::spawn(timeout(CONNECTION_LIFETIME, answer(agent.clone(), stream)));
            }
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

fn listen(directory: &Path) -> io::Result<UnixListener> {
    fs::DirBuilder::new().recursive(true).mode(0o750).create(directory)?;
    // A plugin registers again when its socket disappears.
    for entry in fs::read_dir(directory)?.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_socket()) {
            crate::remove_file(&entry.path());
        }
    }
    UnixListener::bind(directory.join("kubelet.sock"))
}

async fn answer(agent: Arc<Agent>, stream: UnixStream) {
    let service =
        hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let registration = Registration(agent.clone());
            async move {
                let codec = tonic_prost::ProstCodec::<(), RegisterRequest>::default();
                Ok::<_, Infallible>(
                    tonic::server::Grpc::new(codec).unary(registration, request).await,
                )
            }
        });

    let (from_plugin, to_plugin) = stream.into_split();
    let (filtered, filter) = tokio::io::simplex(FRAME_MAX_BYTES);
    let connection = TokioIo::new(tokio::io::join(filtered, to_plugin));
    let served = http2::Builder::new(TokioExecutor::new()).serve_connection(connection, service);
    tokio::select! {
        _ = served => {}
        _ = replace_headers(from_plugin, filter) => {}
    }
}

/// Copies a client's HTTP/2 frames, and gives each request the same headers.
///
/// Plugins send the socket's path as `:authority`, which the `h2` crate refuses. The service has
/// one method, so no header matters.
async fn replace_headers(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut buffer = vec![0; FRAME_MAX_BYTES];
    from.read_exact(&mut buffer[..PREFACE_BYTES]).await?;
    to.write_all(&buffer[..PREFACE_BYTES]).await?;
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let payload = buffer.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
        from.read_exact(payload).await?;

        let payload = match kind {
            CONTINUATION => continue,
            HEADERS => {
                let flags = (flags & END_STREAM) | END_HEADERS;
                head[..5].copy_from_slice(&[0, 0, FIXED_HEADERS.len() as u8, HEADERS, flags]);
                &FIXED_HEADERS[..]
            }
            _ => payload,
        };
        to.write_all(&head).await?;
        to.write_all(payload).await?;
    }
}

struct Registration(Arc<Agent>);

impl tonic::codegen::Service<Request<RegisterRequest>> for Registration {
    type Response = Response<()>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<()>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<RegisterRequest>) -> Self::Future {
        let agent = self.0.clone();
        Box::pin(async move {
            let result = register(agent, request.into_inner()).await;
            result.map(Response::new).map_err(|problem| {
                tracing::warn!("cannot register a device plugin: {problem}");
                Status::unknown(problem)
            })
        })
    }
}

async fn register(agent: Arc<Agent>, request: RegisterRequest) -> Result<(), String> {
    let RegisterRequest { version, endpoint, resource_name } = request;
    if version != VERSION {
        return Err(format!("the API version {version:?} is not supported; use {VERSION}"));
    }
    if !is_extended_resource(&resource_name) {
        return Err(format!("{resource_name:?} is not an extended resource; use DOMAIN/NAME"));
    }

    let socket = directory(&agent).join(endpoint.trim_start_matches('/'));
    let plugin = Plugin::connect(&resource_name, &socket).await.map_err(|it| describe(&it))?;
    tokio::spawn(async move {
        if let Err(error) = watch(&agent, Arc::new(plugin)).await {
            tracing::warn!("cannot list devices: {}", describe(&error));
        }
    });
    Ok(())
}

/// Follows a plugin's devices until it ends, or another takes its resource.
async fn watch(agent: &Agent, plugin: Arc<Plugin>) -> Result<(), super::Error> {
    let mut lists = plugin.list_and_watch().await?;
    let mut next = async || lists.message().await.ok().flatten().map(healthy);

    let first = next().await.ok_or_else(|| super::Error::NoPlugin(plugin.resource.clone()))?;
    agent.devices.connect(&plugin, first)?;
    tracing::info!(resource = plugin.resource, "registered a device plugin");
    agent.all_workers().iter().for_each(|worker| worker.refresh_inputs());

    while let Some(healthy) = next().await {
        if !agent.devices.update(&plugin, Some(healthy)) {
            return Ok(());
        }
    }
    if agent.devices.update(&plugin, None) {
        tracing::info!(resource = plugin.resource, "a device plugin has disconnected");
    }
    Ok(())
}

fn healthy(list: DeviceList) -> BTreeSet<String> {
    list.devices.into_iter().filter(|it| it.health == "Healthy").map(|it| it.id).collect()
}
