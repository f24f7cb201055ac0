//! Runs the reverse proxy while containers ask for it, and relays `/isopod/proxy` to it.
//!
//! The proxy is `isopod proxy serve DATA_DIR RUN_DIR`, with the directories `proxy` of the data root
//! and the exec root. It outlives the engine, as containers do, and ends once it has no routes. It
//! reaches the engine on `RUN_DIR/engine.sock`, and answers one JSON request for each connection to
//! `RUN_DIR/api.sock`. It removes that socket only when it ends for lack of work, so a socket that is
//! left asks for a new proxy. One that is started beside another takes that one's ports over.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::StatusCode;
use isopod_base::Backoff;
use isopod_engine::{Config, ListContainers};
use rustix::process::{Pid, Signal};
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use crate::api::Api;
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use crate::listen::{Listener, Owner};

const NAME: &str = "proxy";
const SOCKET: &str = "api.sock";
/// The time that the proxy may take to start, or to answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(90);
const RESTART_MIN: Duration = Duration::from_millis(10);
const RESTART_MAX: Duration = Duration::from_secs(60);

/// The engine's handle on the proxy.
#[derive(Debug, Default)]
pub(crate) struct Launcher {
    /// The open run-time directory. Socket paths lead through it, since they end at 107 bytes. It is
    /// locked while the proxy starts.
    directory: Mutex<Option<File>>,
    /// Wakes [`supervise`].
    demand: Notify,
}

/// The proxy's answer to a request.
#[derive(Deserialize)]
enum Answer {
    Status(Value),
    Invalid(String),
    Conflict(String),
}

/// `GET /isopod/proxy`: the state of a proxy that runs. `names` is a JSON list that selects routes,
/// and `health` adds their health.
pub(crate) async fn status(call: Call) -> ApiResult<Reply> {
    let mut request = Map::new();
    if let Some(names) = call.query.get("names") {
        let names: Vec<String> = serde_json::from_str(names).map_err(|error| {
            ApiError::bad_request(format!("invalid names: expected a JSON list: {error}"))
        })?;
        request.insert("Names".to_owned(), names.into());
    }
    if call.query.switch("health") {
        request.insert("Action".to_owned(), "Health".into());
    }

    if !has_socket(call.api.engine.config()) {
        return Reply::ok(&Map::new());
    }
    relay(&call.api, Value::Object(request).to_string().as_bytes()).await
}

/// `POST /isopod/proxy`: starts the proxy, changes its settings, and brings its routes up to date.
pub(crate) async fn update(mut call: Call) -> ApiResult<Reply> {
    let request = call.bytes().await?;
    relay(&call.api, if request.is_empty() { b"{}" } else { &request }).await
}

/// `POST /isopod/proxy/traffic`: takes the counts of a proxy that runs.
pub(crate) async fn take_traffic(call: Call) -> ApiResult<Reply> {
    if !has_socket(call.api.engine.config()) {
        return Reply::ok(&Map::new());
    }
    relay(&call.api, br#"{"Action": "TakeTraffic"}"#).await
}

/// Starts the proxy if a new container asks for it.
pub(crate) async fn notice(api: &Api, id: &str) {
    let created = api.engine.inspector.container(id, false).await;
    if created.is_ok_and(|it| asks_for_proxy(api.engine.config(), &it.config.labels)) {
        api.proxy.demand.notify_one();
    }
}

/// Keeps the proxy running for as long as it is needed.
pub(crate) async fn supervise(api: Arc<Api>) {
    let config = api.engine.config();
    let new_backoff = || Backoff::new(RESTART_MIN, RESTART_MAX, 0);
    let mut backoff = new_backoff();
    loop {
        let mut is_needed = has_socket(config) || has_customers(&api).await;
        while is_needed {
            let began = Instant::now();
            let result = watch(&api).await;
            if let Err(error) = &result {
                tracing::error!("cannot start the proxy: {}", isopod_base::chain(error));
            }
            if began.elapsed() > RESTART_MAX {
                backoff = new_backoff();
            }

            is_needed = has_socket(config) || result.is_err() && has_customers(&api).await;
            if is_needed {
                // Either new demand or the end of the wait leads to the next try.
                timeout(backoff.next_wait(), api.proxy.demand.notified()).await.ok();
            }
        }
        api.proxy.demand.notified().await;
    }
}

/// Starts the proxy unless it runs, and waits for its end. One of another binary is replaced,
/// so that an upgrade of the engine is one of the proxy too.
async fn watch(api: &Arc<Api>) -> io::Result<()> {
    let mut stream = connect(api).await?;
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));

    if let Some(pid) = stream.peer_cred()?.pid().and_then(Pid::from_raw)
        && let Some(running) = identity(format!("/proc/{}/exe", pid.as_raw_nonzero()).as_ref())
        && identity(program(api.engine.config())).is_some_and(|own| own != running)
    {
        tracing::info!("replacing the proxy of another version");
        if let Err(error) = start_successor(api).await {
            tracing::warn!("the proxy's ports close for a moment: {error}");
            // It may have ended meanwhile.
            rustix::process::kill_process(pid, Signal::TERM).ok();
        }
    }

    // The proxy sends nothing before it has a request.
    stream.read_u8().await.ok();
    Ok(())
}

/// Starts a proxy beside the one that runs, which loses its open ports to it and ends.
async fn start_successor(api: &Api) -> io::Result<()> {
    let _starting = api.proxy.directory.lock().await;
    timeout(REPLY_TIMEOUT, start(api.engine.config())).await?
}

async fn relay(api: &Arc<Api>, request: &[u8]) -> ApiResult<Reply> {
    let mut answer = exchange(api, request).await;
    // An idle proxy may have ended just then.
    if answer.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::TimedOut) {
        answer = exchange(api, request).await;
    }
    api.proxy.demand.notify_one();

    match answer {
        Ok(Answer::Status(mut status)) => {
            let data_root = api.engine.config().data_root.clone();
            let conceal = move || {
                crate::masks::conceal_paths(&data_root, &mut status);
                status
            };
            Reply::ok(&tokio::task::spawn_blocking(conceal).await.expect("masking does not panic"))
        }
        Ok(Answer::Invalid(message)) => Err(ApiError::bad_request(message)),
        Ok(Answer::Conflict(message)) => Err(ApiError::conflict(message)),
        Err(error) => {
            let message = format!("the proxy failed: {}", isopod_base::chain(&error));
            Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message))
        }
    }
}

async fn exchange(api: &Arc<Api>, request: &[u8]) -> io::Result<Answer> {
    let mut stream = connect(api).await?;
    let mut answer = Vec::new();
    let talk = async {
        stream.write_all(request).await?;
        stream.shutdown().await?;
        stream.read_to_end(&mut answer).await
    };
    timeout(REPLY_TIMEOUT, talk).await??;
    Ok(serde_json::from_slice(&answer)?)
}

/// Connects to the proxy, and starts it if nobody answers.
async fn connect(api: &Arc<Api>) -> io::Result<UnixStream> {
    let mut slot = api.proxy.directory.lock().await;
    let directory = match &*slot {
        Some(directory) => directory,
        None => slot.insert(open_directory(api)?),
    };

    let path = socket_path(directory, SOCKET);
    if let Ok(stream) = UnixStream::connect(&path).await {
        return Ok(stream);
    }
    timeout(REPLY_TIMEOUT, start(api.engine.config())).await??;
    UnixStream::connect(&path).await
}

/// Creates the run-time directory, and serves the API in it.
fn open_directory(api: &Arc<Api>) -> io::Result<File> {
    let path = api.engine.config().exec_root.join(NAME);
    DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    let directory = File::open(path)?;

    let listener = Listener::bind(&socket_path(&directory, "engine.sock"), Owner::default());
    api.doors.open(api, listener.map_err(io::Error::other)?, None);
    Ok(directory)
}

/// Starts the proxy. It prints one line: an empty one once it listens, or else its error.
async fn start(config: &Config) -> io::Result<()> {
    let mut command = Command::new(program(config));
    command.arg0("isopod").args([NAME, "serve"]);
    command.args([config.data_root.join(NAME), config.exec_root.join(NAME)]);
    command.args(config.rootless.then_some("rootless"));
    command.env_remove("NOTIFY_SOCKET").current_dir("/");
    isopod_daemon::log::pass_level_to(&mut command);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    isopod_sys::session::detached(&mut command);

    let mut child = tokio::process::Command::from(command).spawn()?;
    let output = child.stdout.take().expect("it was piped");
    tokio::spawn(async move { child.wait().await });

    match BufReader::new(output).lines().next_line().await? {
        Some(line) if line.is_empty() => Ok(()),
        Some(error) => Err(io::Error::other(error)),
        None => Err(io::Error::other("it ended at its start; see the engine's log")),
    }
}

async fn has_customers(api: &Api) -> bool {
    let options = ListContainers { all: true, ..ListContainers::default() };
    let all = api.engine.inspector.containers(options).await.unwrap_or_default();
    let config = api.engine.config();
    all.iter().any(|it| asks_for_proxy(config, &it.config.labels))
        || config.data_root.join(NAME).join(isopod_app::SITE_DOMAIN_FILE).exists()
}

/// Returns whether labels may give a route. Traefik's count only after a setting, which is a file.
fn asks_for_proxy(config: &Config, labels: &BTreeMap<String, String>) -> bool {
    let has = |wanted: &str| labels.keys().any(|name| name.eq_ignore_ascii_case(wanted));
    has("isopod.proxy.domain")
        || has("traefik.enable") && config.data_root.join(NAME).join("settings.json").exists()
}

fn has_socket(config: &Config) -> bool {
    config.exec_root.join(NAME).join(SOCKET).exists()
}

fn program(config: &Config) -> &Path {
    config.program.as_deref().unwrap_or(Path::new("/proc/self/exe"))
}

fn socket_path(directory: &File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()).into()
}
