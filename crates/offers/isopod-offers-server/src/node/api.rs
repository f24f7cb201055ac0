//! An agent's port: the executor API, the read-only operator API, `/state` and `/files`.
//!
//! The node only says who calls. The master decides what that caller sees, and has all the state.

use std::io;
use std::sync::Arc;

use http::StatusCode;
use isopod_offers_master::{AgentQuery, Sandbox};
use isopod_offers_wire::{AgentMessage, VERSION, encode_bytes};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::files::{FileInfo, Location, PodDirectories};
use super::relay::{EXECUTOR_PATH, Relay};
use crate::auth::{Caller, Origin};
use crate::frontend::NodeQuery;
use crate::web::{self, Exchange, Failure, Response};

/// The most that one read returns: 16 pages, as in Mesos.
const READ_BYTES_MAX: u64 = 64 << 10;
const DOWNLOAD_BYTES_MAX: u64 = 64 << 20;
/// Reading `stdout` holds the whole log in memory.
const READERS_MAX: usize = 2;

pub(super) struct AgentApi {
    relay: Arc<Relay>,
    directories: PodDirectories,
    readers: Arc<Semaphore>,
}

#[derive(Deserialize)]
struct Call {
    r#type: String,
    #[serde(alias = "list_files")]
    read_file: Option<FileRange>,
}

#[derive(Deserialize)]
struct FileRange {
    path: String,
    #[serde(default)]
    offset: u64,
    length: Option<u64>,
}

impl AgentApi {
    pub(super) fn new(relay: Arc<Relay>, directories: PodDirectories) -> Self {
        Self { relay, directories, readers: Arc::new(Semaphore::new(READERS_MAX)) }
    }

    pub(super) async fn respond(self: Arc<Self>, exchange: Exchange) -> Response {
        self.route(exchange).await.unwrap_or_else(Failure::response)
    }

    async fn route(&self, exchange: Exchange) -> Result<Response, Failure> {
        let path = exchange.endpoint(&["/slave(1)"]);
        let query = match path.as_str() {
            EXECUTOR_PATH => return self.relay.clone().route(exchange).await,
            "/api/v1" => return self.call(exchange).await,
            "/health" => return Ok(web::empty(StatusCode::OK)),
            "/version" => return Ok(web::json(&json!({"version": VERSION}))),
            "/state" => AgentQuery::State,
            "/flags" => AgentQuery::Flags,
            "/metrics/snapshot" => AgentQuery::Metrics,
            "/files/debug" | "/files/browse" | "/files/read" | "/files/download" => {
                return self.files(&path, &exchange).await;
            }
            _ => {
                let text = "an agent serves /api/v1, /api/v1/executor, /state, /files and /metrics/snapshot";
                return Err(Failure::new(StatusCode::NOT_FOUND, text));
            }
        };
        Ok(web::json(&self.ask(self.caller(&exchange), query).await?))
    }

    fn caller(&self, exchange: &Exchange) -> Caller {
        let mut caller = Caller::of(exchange);
        // Without pod ranges, any address may be a pod's. The master shows a stranger no framework.
        let may_be_pod = self
            .relay
            .is_own_pod(exchange.peer)
            .unwrap_or(exchange.header("authorization").is_none());
        if matches!(caller.origin, Origin::Remote(_)) && may_be_pod && exchange.local_uid.is_none()
        {
            caller.origin = Origin::Pod(exchange.peer);
        }
        caller
    }

    async fn ask(&self, caller: Caller, query: AgentQuery) -> Result<Value, Failure> {
        self.relay.ask(&NodeQuery { caller, query }).await
    }

    /// Answers a call of the operator API.
    async fn call(&self, mut exchange: Exchange) -> Result<Response, Failure> {
        let caller = self.caller(&exchange);
        let (call, encoding) =
            exchange.read_call(|it, bytes| it.decode_agent(AgentMessage::Call, bytes)).await?;
        let Call { r#type: kind, read_file: range } =
            Call::deserialize(&call).map_err(|error| bad_request(error.to_string()))?;
        let field = kind.to_lowercase();
        let range = range.ok_or_else(|| bad_request(format!("{field}: this field is required")));

        let answer = match kind.as_str() {
            "GET_HEALTH" => json!({"healthy": true}),
            "GET_VERSION" => json!({"version_info": {"version": VERSION}}),
            "GET_LOGGING_LEVEL" => json!({"level": 0}),
            "LIST_FILES" => {
                let entries = self.with_file(caller, &range?.path, |it| it.list()).await?;
                json!({"file_infos": entries.iter().map(file_message).collect::<Value>()})
            }
            "READ_FILE" => {
                let FileRange { path, offset, length } = range?;
                let length = length.unwrap_or(u64::MAX).min(READ_BYTES_MAX);
                let content =
                    self.with_file(caller, &path, move |it| it.read(offset, length)).await?;
                json!({"size": content.size, "data": encode_bytes(content.data)})
            }
            _ => {
                let query = AgentQuery::deserialize(&json!(kind)).map_err(|_| {
                    let text = format!("{kind} is not supported; an agent's API is read-only");
                    Failure::new(StatusCode::NOT_IMPLEMENTED, text)
                })?;
                self.ask(caller, query).await?
            }
        };
        let body =
            encoding.encode_agent(AgentMessage::Response, &json!({"type": kind, field: answer}));
        Ok(web::whole(StatusCode::OK, encoding.media_type(), body))
    }

    /// Answers one of the endpoints below `/files`.
    async fn files(&self, endpoint: &str, exchange: &Exchange) -> Result<Response, Failure> {
        let caller = self.caller(exchange);
        if endpoint == "/files/debug" {
            let sandboxes = self.sandboxes(caller).await?;
            // Of the pods that share an alias, the newest has it.
            let paths = sandboxes
                .iter()
                .rev()
                .flat_map(|it| it.paths.iter().map(|own| (own, &*it.paths[0])));
            return Ok(web::json(&paths.collect()));
        }

        let parameters = exchange.parameters();
        let path = parameters
            .get("path")
            .ok_or_else(|| bad_request("path: this parameter is required"))?;
        // -1 stands for the end of the file.
        let number = |name: &str| match parameters.get(name).map(String::as_str) {
            None | Some("-1") => Ok(u64::MAX),
            Some(text) => {
                text.parse().map_err(|_| bad_request(format!("{name}: expected a number from -1")))
            }
        };
        match endpoint {
            "/files/browse" => {
                let entries = self.with_file(caller, path, |it| it.list()).await?;
                Ok(web::json(&entries.iter().map(file_model).collect()))
            }
            "/files/read" => {
                let offset = number("offset")?;
                let length = number("length")?.min(READ_BYTES_MAX);
                let content =
                    self.with_file(caller, path, move |it| it.read(offset, length)).await?;
                let data = String::from_utf8_lossy(&content.data);
                Ok(web::json(&json!({"offset": offset.min(content.size), "data": data})))
            }
            _ => {
                let content =
                    self.with_file(caller, path, |it| it.read(0, DOWNLOAD_BYTES_MAX)).await?;
                if content.size > DOWNLOAD_BYTES_MAX {
                    return Err(bad_request(
                        "the file exceeds 64 MiB; read it in parts, with READ_FILE",
                    ));
                }
                Ok(web::whole(StatusCode::OK, "application/octet-stream", content.data))
            }
        }
    }

    async fn sandboxes(&self, caller: Caller) -> Result<Vec<Sandbox>, Failure> {
        let list = self.ask(caller, AgentQuery::Sandboxes).await?;
        Vec::deserialize(list)
            .map_err(|error| Failure::new(StatusCode::BAD_GATEWAY, error.to_string()))
    }

    /// Runs an action on a path in one of the sandboxes that the caller sees.
    async fn with_file<T: Send + 'static>(
        &self,
        caller: Caller,
        path: &str,
        action: impl FnOnce(Location) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let sandboxes = self.sandboxes(caller).await?;
        let location = self.directories.locate(&sandboxes, path);
        let location = location.ok_or_else(|| {
            Failure::new(
                StatusCode::NOT_FOUND,
                format!("{path} is in no sandbox; /files/debug lists them"),
            )
        })?;

        let turn = self.readers.clone().acquire_owned().await;
        let result = tokio::task::spawn_blocking(|| {
            let _turn = turn;
            action(location)
        })
        .await;
        result.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            let code = if is_missing { StatusCode::NOT_FOUND } else { StatusCode::BAD_REQUEST };
            Failure::new(code, format!("cannot read {path}: {error}"))
        })
    }
}

fn bad_request(text: impl Into<String>) -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, text)
}

/// Returns the FileInfo message.
fn file_message(file: &FileInfo) -> Value {
    json!({
        "path": file.path,
        "size": file.size,
        "nlink": file.nlink,
        "mode": file.mode,
        "uid": file.uid.to_string(),
        "gid": file.gid.to_string(),
        "mtime": {"nanoseconds": file.mtime_seconds.saturating_mul(1_000_000_000)},
    })
}

/// Returns the form of `/files/browse`, which has the mode as `ls -l` shows it.
fn file_model(file: &FileInfo) -> Value {
    let kind = b"?pc?d?b?-?l?s???"[(file.mode >> 12 & 0xf) as usize];
    let letter = |(index, own): (usize, char)| {
        if file.mode >> (8 - index) & 1 == 1 { own } else { '-' }
    };
    let permissions: String = "rwxrwxrwx".char_indices().map(letter).collect();
    json!({
        "path": file.path,
        "size": file.size,
        "nlink": file.nlink,
        "mode": format!("{}{permissions}", char::from(kind)),
        "uid": file.uid.to_string(),
        "gid": file.gid.to_string(),
        "mtime": file.mtime_seconds as f64,
    })
}
