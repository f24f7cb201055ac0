//! `/isopod/apps`: the records of applications, and the workers that operate on them.
//!
//! Each operation is a process, `isopod release-worker DATA_ROOT RUN_DIR NAME`, which reaches the
//! engine on `RUN_DIR/engine.sock`. Its standard input is the request and ends when the client
//! leaves. Its output is the answer. It never waits for the client, and this module reads neither
//! a client's operation nor the messages. Users' changes go to the [`site`] instead.

pub(crate) mod site;

use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Response, StatusCode};
use isopod_app::{
    Application, Author, DIRECTORY, MOVE_FILE, Operation, PENDING_FILE, PROTOCOL_HEADER,
    RECORD_FILE, Request,
};
use isopod_base::{files, lock};
use isopod_engine::Engine;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin};
use tokio::sync::mpsc;

use crate::api::Api;
use crate::body::{Body, Gone};
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use crate::listen::{Listener, Owner};

/// The lines that may wait for a slow client. A client that falls further behind is cut off, and reads
/// the outcome from the record.
const LINES_MAX: usize = 4096;
/// An idle answer gets a line feed this often. TCP notices a client that is gone only by sending,
/// and that client may hold a lock.
const HEARTBEAT: Duration = Duration::from_secs(15);
const RECOVERY_ATTEMPTS: u32 = 10;
const RECOVERY_PAUSE: Duration = Duration::from_secs(1);

/// The processes that work on applications, with their run-time directory once the API is served in
/// it. The sockets' paths lead through that.
#[derive(Debug, Default)]
pub(crate) struct Workers {
    directory: Mutex<Option<File>>,
    pub(crate) site: site::Server,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Entry {
    Record(Box<Application>),
    Unreadable { name: String, unreadable: String },
}

/// `GET /isopod/service`, which isopod 0.3 asks before it changes an application. It would take 403
/// and 404 for dockerd, and deploy without a record.
pub(crate) async fn refuse_old_client(_: Call) -> ApiResult<Reply> {
    let message = "this server changes applications only through its API, which your isopod is \
                   too old to use: upgrade isopod on the machine that runs this command";
    Err(ApiError::new(StatusCode::GONE, message))
}

/// `POST /isopod/room`
pub(crate) async fn make_room(call: Call) -> ApiResult<Reply> {
    call.api.engine.make_room().await;
    Reply::no_content()
}

/// `GET /isopod/apps`, with `name` for one application. With `partial`, a record that cannot be
/// read is listed with the reason, and does not fail the request.
pub(crate) async fn list(call: Call) -> ApiResult<Reply> {
    let data_root = call.api.engine.config().data_root.clone();
    let name = call.query.get("name").map(str::to_owned);
    let is_partial = call.query.get("partial").is_some();
    let read = move || -> io::Result<Vec<Entry>> {
        let mut names = names(&data_root)?;
        names.retain(|known| name.as_ref().is_none_or(|name| name == known));

        let mut entries = Vec::new();
        for name in names {
            match record(&data_root, &name) {
                Ok(found) => entries.extend(found.map(|it| Entry::Record(it.into()))),
                Err(error) if is_partial => {
                    entries.push(Entry::Unreadable { name, unreadable: error.to_string() });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    };

    let records = tokio::task::spawn_blocking(read).await.map_err(io::Error::other).flatten();
    Reply::ok(&records.map_err(|error| internal("read the applications", &error))?)
}

/// `POST /isopod/apps/{name}`
pub(crate) async fn operate(mut call: Call) -> ApiResult<Reply> {
    let request = call.bytes().await?;
    if !call.headers.contains_key(PROTOCOL_HEADER) {
        return refuse_old_client(call).await;
    }
    // A worker would wait for the rest of an incomplete document.
    serde_json::from_slice::<&RawValue>(&request)
        .ok()
        .filter(|document| document.get().starts_with('{'))
        .ok_or_else(|| ApiError::bad_request("the request is not a JSON object"))?;

    let started = start(&call.api, &call.name, &request).await;
    let (child, input) = started.map_err(|error| internal("start the release worker", &error))?;
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    tokio::spawn(async move {
        if !follow(child, Some(sender)).await {
            recover(Arc::clone(&call.api), call.name.clone()).await;
        }
    });

    let body = Body::produced(move |output| async move {
        // The worker's standard input closes when the client leaves and this body is dropped.
        let _input = input;
        loop {
            match tokio::time::timeout(HEARTBEAT, lines.recv()).await {
                Ok(Some(line)) => output.send(line).await?,
                Ok(None) => return Ok::<(), Gone>(()),
                Err(_idle) => output.send("\n").await?,
            }
        }
    });
    Ok(Reply::Http(Response::new(body)))
}

/// Continues the releases and moves that the last engine, or the last boot, has left unfinished.
pub(crate) fn resume(api: &Arc<Api>) {
    site::resume(api);

    let data_root = &api.engine.config().data_root;
    let applications = names(data_root).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot list the applications to resume their releases");
        Vec::new()
    });
    for name in applications {
        let is_releasing = match record(data_root, &name) {
            Ok(found) => found.is_some_and(|application| application.transaction.is_some()),
            Err(error) => {
                tracing::warn!(application = name, %error, "cannot read the record");
                false
            }
        };
        let has_file = |file: &str| {
            let path = data_root.join(DIRECTORY).join(&name).join(file);
            path.try_exists().unwrap_or_else(|error| {
                tracing::warn!(path = %path.display(), %error, "cannot check for unfinished work");
                false
            })
        };
        if is_releasing || has_file(MOVE_FILE) || has_file(PENDING_FILE) {
            tokio::spawn(recover(Arc::clone(api), name));
        }
    }
}

/// Encodes a request of the engine itself. Clients that wait for the lock are shown `purpose`.
fn own_request(purpose: &str, operation: Operation) -> Vec<u8> {
    let author =
        Author { name: "the engine".to_owned(), command: purpose.to_owned(), time: String::new() };
    let request = Request { author, operation };
    serde_json::to_vec(&request).expect("a request is plain data")
}

async fn recover(api: Arc<Api>, name: String) {
    let request = own_request("an interrupted release", Operation::Recover);

    for _ in 0..RECOVERY_ATTEMPTS {
        match start(&api, &name, &request).await {
            Ok((child, _input)) => {
                if follow(child, None).await {
                    return;
                }
            }
            Err(error) => tracing::warn!(application = name, %error, "cannot start a worker"),
        }
        tokio::time::sleep(RECOVERY_PAUSE).await;
    }
    tracing::error!(application = name, "a release stays unfinished until the next command");
}

async fn start(api: &Arc<Api>, name: &str, request: &[u8]) -> io::Result<(Child, ChildStdin)> {
    let config = api.engine.config();
    let run_directory = serve_run_directory(api)?;
    site::keep_running(api);
    let mut command =
        Command::new(config.program.as_deref().unwrap_or(Path::new("/proc/self/exe")));
    command.arg0("isopod").arg("release-worker");
    command.args([&config.data_root, &run_directory]).arg(name);
    command.env_remove("NOTIFY_SOCKET").current_dir("/");
    isopod_daemon::log::pass_level_to(&mut command);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    isopod_sys::session::detached(&mut command);

    let mut child = tokio::process::Command::from(command).spawn()?;
    let mut input = child.stdin.take().expect("it was piped");
    // A worker that refuses the request reads no further, and says why in its output.
    input.write_all(request).await.ok();
    Ok((child, input))
}

/// Passes a worker's lines on until it ends. Returns `false` if it has left work undone.
async fn follow(mut child: Child, mut client: Option<mpsc::Sender<String>>) -> bool {
    let output = child.stdout.take().expect("it was piped");
    let mut lines = BufReader::new(output).lines();
    loop {
        let line = match lines.next_line().await {
            Ok(Some(line)) => line,
            Ok(None) => break,
            Err(error) => {
                tracing::warn!(%error, "cannot read a worker's output");
                break;
            }
        };
        // A client that has left, or that is `LINES_MAX` behind, is cut off.
        let is_cut_off = client.as_ref().is_some_and(|it| it.try_send(line + "\n").is_err());
        if is_cut_off {
            client = None;
        }
    }

    match child.wait().await {
        Ok(status) => status.success(),
        Err(error) => {
            tracing::warn!(%error, "cannot wait for a worker");
            false
        }
    }
}

/// Serves the API on the workers' socket, from the first call on. Returns the socket's directory.
fn serve_run_directory(api: &Arc<Api>) -> io::Result<PathBuf> {
    let path = api.engine.config().exec_root.join(DIRECTORY);
    let mut slot = lock(&api.workers.directory);
    if slot.is_none() {
        DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        let directory = File::open(&path)?;
        let socket = format!("/proc/self/fd/{}/engine.sock", directory.as_raw_fd());
        let listener = Listener::bind(socket.as_ref(), Owner::default());
        api.doors.open(api, listener.map_err(io::Error::other)?, None);
        *slot = Some(directory);
    }
    Ok(path)
}

/// Returns the names of the applications' directories, sorted.
pub(crate) fn names(data_root: &Path) -> io::Result<Vec<String>> {
    let mut names = files::names(&data_root.join(DIRECTORY))?;
    // A restore stages a directory under a name that starts with a dot.
    names.retain(|name| !name.starts_with('.'));
    Ok(names)
}

pub(crate) fn record(data_root: &Path, name: &str) -> io::Result<Option<Application>> {
    let path = data_root.join(DIRECTORY).join(name).join(RECORD_FILE);
    let at_path = |error: io::Error| io::Error::other(format!("{}: {error}", path.display()));
    match std::fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        // A stray file among the directories is no application.
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(None),
        bytes => serde_json::from_slice(&bytes.map_err(at_path)?).map_err(|it| at_path(it.into())),
    }
}

/// Returns the directory of an application's files.
pub(crate) fn application_directory(engine: &Engine, name: &str) -> ApiResult<PathBuf> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_allowed) {
        return Err(ApiError::bad_request("that is not the name of a project"));
    }
    Ok(engine.config().data_root.join(DIRECTORY).join(name))
}

pub(crate) fn internal(action: &str, error: &io::Error) -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot {action}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_directory_means_no_applications() {
        let data_root = tempfile::tempdir().expect("temporary directory");
        assert!(names(data_root.path()).expect("an empty list").is_empty());

        std::fs::write(data_root.path().join(DIRECTORY), "").expect("writable");
        assert!(names(data_root.path()).is_err());
    }

    #[test]
    fn the_stage_of_a_restore_is_no_application() {
        let data_root = tempfile::tempdir().expect("temporary directory");
        for name in ["shop", ".isopod-restore-12"] {
            std::fs::create_dir_all(data_root.path().join(DIRECTORY).join(name)).expect("writable");
        }

        assert_eq!(names(data_root.path()).expect("readable"), ["shop"]);
    }

    #[test]
    fn a_stray_file_is_no_application() {
        let data_root = tempfile::tempdir().expect("temporary directory");
        let directory = data_root.path().join(DIRECTORY);
        std::fs::create_dir(&directory).expect("writable");
        std::fs::write(directory.join("shop.tar"), "").expect("writable");

        assert!(matches!(record(data_root.path(), "shop.tar"), Ok(None)));
    }
}
