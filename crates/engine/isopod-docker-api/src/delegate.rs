//! Hands a part of the API to another process, which runs only while it has state.
//!
//! The engine starts `isopod PART DATA_ROOT EXEC_ROOT` for a lifecycle request, and keeps it running
//! while `DATA_ROOT/NAME` exists. The process listens on `EXEC_ROOT/NAME/api.sock`, and ends when its
//! standard input does. It reaches the engine's own answers on `EXEC_ROOT/NAME/engine.sock`, with the
//! header `Isopod-Undelegated`. Limited sockets and rootless engines never delegate.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use isopod_base::Backoff;
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinHandle;

use crate::api::Api;
use crate::body::Body;
use crate::error::{ApiError, ApiResult};
use crate::listen::{Listener, Owner};

const UNDELEGATED: &str = "isopod-undelegated";
/// The time that a process may take to listen. After it, the engine answers by itself.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const RESTART_MIN: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(10);

/// A process that serves some of the API's routes.
#[derive(Debug, Clone, Copy)]
pub struct Delegate {
    /// The name of its directories in the data root and the exec root.
    pub name: &'static str,
    /// The part of this binary to run.
    pub part: &'static str,
    /// Classifies a request by its method and its path without the version.
    pub claim: fn(&Method, &str) -> Claim,
}

/// The delegate's interest in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// The engine answers it.
    Never,
    /// The delegate answers it if it has state.
    WhileActive,
    /// It may create or remove the delegate's state, so the delegate is started for it.
    Lifecycle,
}

/// A delegate and its process.
#[derive(Debug)]
pub(crate) struct Delegation {
    delegate: Delegate,
    is_active: AtomicBool,
    /// The open runtime directory. Socket paths lead through it, since they end at 107 bytes.
    directory: OnceLock<File>,
    /// Locked for the whole of a lifecycle request.
    supervisor: Mutex<Option<(oneshot::Sender<()>, JoinHandle<()>)>>,
}

impl Delegation {
    pub(crate) fn new(delegate: Delegate) -> Self {
        let (is_active, directory, supervisor) = Default::default();
        Self { delegate, is_active, directory, supervisor }
    }

    /// Starts the process if it has state, and stops it otherwise.
    pub(crate) async fn resume(&self, api: &Arc<Api>) {
        self.settle(api, &mut *self.supervisor.lock().await).await;
    }

    /// Returns the delegate's response, or gives the request back.
    pub(crate) async fn offer(
        self: &Arc<Self>,
        api: &Arc<Api>,
        path: &str,
        request: Request<Incoming>,
    ) -> Result<ApiResult<Response<Body>>, Request<Incoming>> {
        if request.headers().contains_key(UNDELEGATED) {
            return Err(request);
        }
        match (self.delegate.claim)(request.method(), path) {
            Claim::WhileActive if self.is_active.load(Ordering::Acquire) => {
                match self.connect().await {
                    Ok(stream) => Ok(forward(stream, request).await.map_err(|e| self.failed(e))),
                    Err(_) => Err(request),
                }
            }
            Claim::Lifecycle => {
                // It runs to its end even if the client leaves.
                let this = Arc::clone(self);
                let api = Arc::clone(api);
                let task = tokio::spawn(async move { this.change(&api, request).await });
                let outcome = task.await.unwrap_or_else(|error| Err(io::Error::other(error)));
                Ok(outcome.map_err(|error| self.failed(error)))
            }
            Claim::Never | Claim::WhileActive => Err(request),
        }
    }

    async fn change(
        &self,
        api: &Arc<Api>,
        request: Request<Incoming>,
    ) -> io::Result<Response<Body>> {
        let mut supervisor = self.supervisor.lock().await;
        if supervisor.is_none() {
            *supervisor = Some(self.start(api)?);
        }
        let response = async { forward(self.connect().await?, request).await }.await;
        self.settle(api, &mut supervisor).await;
        response
    }

    async fn settle(
        &self,
        api: &Arc<Api>,
        supervisor: &mut Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    ) {
        let has_state = api.engine.config().data_root.join(self.delegate.name).exists();
        if has_state && supervisor.is_none() {
            *supervisor = self.start(api).map_err(|e| tracing::error!("{}", self.failed(e))).ok();
        }
        self.is_active.store(has_state && supervisor.is_some(), Ordering::Release);
        if !has_state && let Some((stop, task)) = supervisor.take() {
            drop(stop);
            if let Err(error) = task.await {
                tracing::warn!(part = self.delegate.part, %error, "its supervision failed");
            }
        }
    }

    fn start(&self, api: &Arc<Api>) -> io::Result<(oneshot::Sender<()>, JoinHandle<()>)> {
        let config = api.engine.config();
        if self.directory.get().is_none() {
            let path = config.exec_root.join(self.delegate.name);
            DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
            let directory = File::open(path)?;
            let listener =
                Listener::bind(&socket_path(&directory, "engine.sock"), Owner::default());
            api.doors.open(api, listener.map_err(io::Error::other)?, None);
            self.directory.get_or_init(|| directory);
        }
        let mut command = Command::new("/proc/self/exe");
        command.arg0("isopod").arg(self.delegate.part).args([&config.data_root, &config.exec_root]);
        command.env_remove("NOTIFY_SOCKET").stdin(Stdio::piped()).stdout(Stdio::null());
        command.current_dir("/").process_group(0);
        let (stop, stopped) = oneshot::channel();
        Ok((stop, tokio::spawn(keep_running(self.delegate.part, command, stopped))))
    }

    async fn connect(&self) -> io::Result<UnixStream> {
        let directory = self.directory.get().ok_or(io::ErrorKind::NotConnected)?;
        let path = socket_path(directory, "api.sock");
        let began = Instant::now();
        loop {
            match UnixStream::connect(&path).await {
                Err(_) if began.elapsed() < START_TIMEOUT => {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                outcome => return outcome,
            }
        }
    }

    fn failed(&self, error: io::Error) -> ApiError {
        let part = self.delegate.part;
        let error = isopod_base::chain(&error).to_string();
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, format!("isopod {part} failed: {error}"))
    }
}

fn socket_path(directory: &File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()).into()
}

async fn keep_running(part: &str, mut command: Command, mut stopped: oneshot::Receiver<()>) {
    let mut backoff = Backoff::new(RESTART_MIN, RESTART_MAX, 0);
    loop {
        match command.spawn() {
            Ok(mut child) => {
                let input = child.stdin.take();
                tokio::select! {
                    status = child.wait() => tracing::warn!(?status, "{part} ended; restarting it"),
                    _ = &mut stopped => {
                        drop(input);
                        // It was asked to end, so its status means nothing.
                        child.wait().await.ok();
                        return;
                    }
                }
            }
            Err(error) => tracing::error!(%error, "cannot start {part}"),
        }
        if tokio::time::timeout(backoff.next_wait(), &mut stopped).await.is_ok() {
            return;
        }
    }
}

/// Sends a request on. A response of known length is read whole, since its sender may end next.
pub(crate) async fn forward(
    stream: UnixStream,
    request: Request<Incoming>,
) -> io::Result<Response<Body>> {
    let response = isopod_http::http1::exchange(stream, request).await.map_err(io::Error::other)?;
    let (mut head, mut incoming) = response.into_parts();
    head.headers.remove(http::header::TRANSFER_ENCODING);
    let body = if incoming.size_hint().exact().is_some() {
        Body::Full(incoming.collect().await.map_err(io::Error::other)?.to_bytes())
    } else {
        Body::produced(|output| async move {
            while let Some(frame) = incoming.frame().await {
                match frame.map(hyper::body::Frame::into_data) {
                    Ok(data) => output.send(data.unwrap_or_default()).await?,
                    Err(error) => output.fail(io::Error::other(error)).await,
                }
            }
            Ok(())
        })
    };
    Ok(Response::from_parts(head, body))
}
