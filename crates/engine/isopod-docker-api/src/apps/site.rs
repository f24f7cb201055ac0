//! `/v1`: the site's API, which a process of its own serves. The engine starts it on first use,
//! keeps it running while there are applications, and passes requests on without reading them.
//!
//! The process is `isopod site-server DATA_ROOT [--system]`, in the applications' run-time directory.
//! It prints a line once it listens, and ends with its standard input.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use isopod_app::{
    CHECKPOINT_DIRECTORY, DIRECTORY, OPERATIONS_DIRECTORY, RECORD_FILE, RESTORES_DIRECTORY,
    SITE_SOCKET, TRASH_DIRECTORY,
};
use isopod_base::lock;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::Child;

use crate::api::Api;
use crate::call::Reply;
use crate::error::{ApiError, ApiResult};
use crate::listen::Listener;
use crate::upgrade::Upgrade;

const SYSTEM_SOCKET: &str = "/run/isopod.sock";
/// The longest gap in the timeline after the server was killed.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The variables that the engine may have inherited from the client that started it. They must not
/// choose the engine or the cluster for other clients.
const CLIENT_VARIABLES: [&str; 4] = ["DOCKER_CONTEXT", "DOCKER_HOST", "ISOPOD_HOST", "KUBECONFIG"];

/// The site's server.
#[derive(Debug, Default)]
pub(crate) struct Server {
    process: tokio::sync::Mutex<Option<Child>>,
    /// Whether the engine listens on the system's socket, as the engine of a cluster's node does.
    is_system: AtomicBool,
    /// Whether a task of [`keep_running`] exists.
    is_kept: AtomicBool,
}

impl Server {
    /// Notes the engine's sockets. Call it before the first request.
    pub(crate) fn note_listeners(&self, listeners: &[Listener]) {
        let is_system = listeners.iter().any(|it| it.is_bound_to(SYSTEM_SOCKET.as_ref()));
        self.is_system.store(is_system, Ordering::Relaxed);
    }
}

/// Reports whether a path is the site's. Docker's versions all have a dot.
pub(crate) fn has_path(path: &str) -> bool {
    path == "/v1" || path.starts_with("/v1/")
}

/// Passes a request on.
pub(crate) fn forward(
    api: &Arc<Api>,
    request: Request<Incoming>,
) -> Pin<Box<dyn Future<Output = ApiResult<Reply>> + Send + '_>> {
    // Unboxed, this future would nest the connection's too deeply for the compiler.
    Box::pin(pass_on(api, request))
}

async fn pass_on(api: &Arc<Api>, request: Request<Incoming>) -> ApiResult<Reply> {
    let answer = async { crate::delegate::forward(connect(api).await?, request).await };
    let reply = |answer: Response<_>| match answer.status() {
        StatusCode::SWITCHING_PROTOCOLS => Reply::Upgrade(Upgrade::tunnel(answer)),
        _ => Reply::Http(answer),
    };
    answer.await.map(reply).map_err(|error| {
        let message = format!("the site's server has failed: {}", isopod_base::chain(&error));
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    })
}

/// Starts the server if an earlier engine had one, since that may have left operations unfinished, or if
/// it has work of its own: a restore to finish, entries of the trash to erase, hourly checkpoints to take,
/// or a timeline to keep.
pub(super) fn resume(api: &Arc<Api>) {
    let config = api.engine.config();
    let operations = config.exec_root.join(DIRECTORY).join(OPERATIONS_DIRECTORY);
    let has_entries =
        |name| config.data_root.join(name).read_dir().is_ok_and(|mut all| all.next().is_some());
    let is_absent = |path: &Path| matches!(path.try_exists(), Ok(false));
    if !has_entries(TRASH_DIRECTORY)
        && !has_entries(RESTORES_DIRECTORY)
        && !has_applications(api)
        && is_absent(&operations)
        && is_absent(&config.data_root.join(CHECKPOINT_DIRECTORY))
    {
        return;
    }
    let api = Arc::clone(api);
    tokio::spawn(async move {
        if let Err(error) = connect(&api).await {
            tracing::warn!(%error, "cannot start the site's server");
        }
    });
}

/// Starts the server whenever it is missing, for as long as the engine has applications.
pub(super) fn keep_running(api: &Arc<Api>) {
    if api.workers.site.is_kept.swap(true, Ordering::Relaxed) {
        return;
    }
    let api = Arc::downgrade(api);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let Some(api) = api.upgrade() else { return };
            if !has_applications(&api) {
                return api.workers.site.is_kept.store(false, Ordering::Relaxed);
            }
            if let Err(error) = reach(&api).await {
                tracing::warn!(%error, "cannot start the site's server");
            }
        }
    });
}

/// Applications that cannot be listed count as present.
fn has_applications(api: &Api) -> bool {
    let data_root = &api.engine.config().data_root;
    let has_record =
        |name: &String| data_root.join(DIRECTORY).join(name).join(RECORD_FILE).exists();
    super::names(data_root).map_or(true, |names| names.iter().any(has_record))
}

async fn connect(api: &Arc<Api>) -> io::Result<UnixStream> {
    keep_running(api);
    reach(api).await
}

async fn reach(api: &Arc<Api>) -> io::Result<UnixStream> {
    let run_directory = super::serve_run_directory(api)?;
    let descriptor = lock(&api.workers.directory).as_ref().map(AsRawFd::as_raw_fd);
    let socket = format!("/proc/self/fd/{}/{SITE_SOCKET}", descriptor.expect("it is served"));

    let mut process = api.workers.site.process.lock().await;
    if process.is_some()
        && let Ok(stream) = UnixStream::connect(&socket).await
    {
        return Ok(stream);
    }
    // Dropping an earlier server closes its standard input, in case it still runs.
    *process = Some(start(api, &run_directory).await?);
    UnixStream::connect(&socket).await
}

/// Starts the server, and waits until it listens.
async fn start(api: &Api, run_directory: &Path) -> io::Result<Child> {
    let config = api.engine.config();
    let mut command =
        Command::new(config.program.as_deref().unwrap_or(Path::new("/proc/self/exe")));
    command.arg0("isopod").arg("site-server").arg(&config.data_root);
    command.args(api.workers.site.is_system.load(Ordering::Relaxed).then_some("--system"));
    for name in CLIENT_VARIABLES.into_iter().chain(["NOTIFY_SOCKET"]) {
        command.env_remove(name);
    }
    isopod_daemon::log::pass_level_to(&mut command);
    command.current_dir(run_directory).stdin(Stdio::piped()).stdout(Stdio::piped());
    isopod_sys::session::detached(&mut command);

    let mut child = tokio::process::Command::from(command).spawn()?;
    let ready = child.stdout.take().expect("it was piped").read_u8().await;
    ready.map_err(|_| io::Error::other("it has ended at once; see the engine's log"))?;
    Ok(child)
}
