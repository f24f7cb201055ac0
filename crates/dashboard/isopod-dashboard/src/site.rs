//! Relays the page's calls of the site's API.
//!
//! The engine's own server answers for its applications. The page's cluster may be any Kubernetes, and
//! the engine may be Docker's. For those the dashboard starts the same server with its user's rights.

use std::process::Stdio;

use anyhow::Context;
use bytes::Bytes;
use http::{HeaderMap, Method, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use isopod_app_api::VERSION_HEADER;
use isopod_client::api::apps::SITE_SOCKET;
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::sync::Mutex;

use crate::commands;
use crate::reply::{self, Failure, Response};
use crate::server::Dashboard;

/// The dashboard's own server, once it has been needed.
#[derive(Default)]
pub(crate) struct PrivateServer(Mutex<Option<Running>>);

struct Running {
    /// The server ends with its standard input. Its workers go on.
    _process: Child,
    directory: TempDir,
}

/// Sends a request, and returns its whole answer.
pub(crate) async fn call(
    dashboard: &Dashboard,
    method: Method,
    route: &str,
    body: Bytes,
) -> Result<Response, Failure> {
    Ok(reply::opaque(read(send(dashboard, method, route, HeaderMap::new(), body).await?).await?))
}

/// Reads a document of the engine's server.
pub(crate) async fn get<T: DeserializeOwned>(
    dashboard: &Dashboard,
    path: &str,
) -> Result<T, Failure> {
    let route = format!("/engine{path}");
    let answer = send(dashboard, Method::GET, &route, HeaderMap::new(), Bytes::new()).await?;
    serde_json::from_slice(&read(answer).await?).map_err(|error| Failure::unavailable(&error))
}

/// Sends a request. `route` is `/engine` or `/cluster`, followed by a path of the API.
pub(crate) async fn send(
    dashboard: &Dashboard,
    method: Method,
    route: &str,
    headers: HeaderMap,
    body: Bytes,
) -> Result<http::Response<Incoming>, Failure> {
    let (place, path) = route.split_at(route.find("/v1").unwrap_or(0));
    let request = http::Request::builder().method(method).uri(path).header(header::HOST, "site");
    let mut request = request.body(Full::new(body)).map_err(Failure::bad_request)?;
    request.headers_mut().extend(headers);

    match place {
        "/engine" => {
            let stream = UnixStream::connect(&dashboard.options.socket).await;
            let stream = stream.map_err(|error| Failure::unavailable(&error))?;
            let answer = exchange(stream, request.clone()).await?;
            // An engine whose server has failed must not be changed behind that server's back.
            if answer.headers().contains_key(VERSION_HEADER) || answer.status().is_server_error() {
                return checked(answer).await;
            }
        }
        "/cluster" => dashboard.cluster.check_unchanged().await?,
        _ => return Err(Failure::bad_request("expected /engine/v1 or /cluster/v1")),
    }

    let stream = dashboard.private_server.connect(dashboard).await;
    let stream = stream.map_err(|error| Failure::unavailable(error.as_ref()))?;
    checked(exchange(stream, request).await?).await
}

impl PrivateServer {
    async fn connect(&self, dashboard: &Dashboard) -> anyhow::Result<UnixStream> {
        let mut running = self.0.lock().await;
        if let Some(running) = &*running
            && let Ok(stream) = running.connect().await
        {
            return Ok(stream);
        }
        let started = Running::start(dashboard).await.context("cannot start the site's server")?;
        Ok(running.insert(started).connect().await?)
    }
}

impl Running {
    async fn start(dashboard: &Dashboard) -> anyhow::Result<Self> {
        // Whoever reaches the socket has the user's rights.
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let directory = tempfile::Builder::new().permissions(private).tempdir()?;
        std::os::unix::fs::symlink(
            &dashboard.options.socket,
            directory.path().join("engine.sock"),
        )?;

        let mut command = commands::isopod(dashboard);
        command.args(["site-server", "--private"]).current_dir(&directory).process_group(0);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;

        // It writes a line once it listens.
        process.stdout.take().context("it has no output")?.read_u8().await?;
        Ok(Self { _process: process, directory })
    }

    async fn connect(&self) -> std::io::Result<UnixStream> {
        UnixStream::connect(self.directory.path().join(SITE_SOCKET)).await
    }
}

async fn exchange(
    stream: UnixStream,
    request: http::Request<Full<Bytes>>,
) -> Result<http::Response<Incoming>, Failure> {
    isopod_http::http1::exchange(stream, request)
        .await
        .map_err(|error| Failure::unavailable(&error))
}

/// Turns a refusal into a failure.
async fn checked(answer: http::Response<Incoming>) -> Result<http::Response<Incoming>, Failure> {
    #[derive(serde::Deserialize)]
    struct Refusal {
        message: String,
    }

    let status = answer.status();
    if status.is_success() || status.is_informational() {
        return Ok(answer);
    }
    let refusal = serde_json::from_slice::<Refusal>(&read(answer).await?);
    let message = refusal.map_or_else(|_| status.to_string(), |it| it.message);
    Err(Failure::refusal(status.as_u16(), message))
}

async fn read(answer: http::Response<Incoming>) -> Result<Bytes, Failure> {
    let body = answer.into_body().collect().await;
    Ok(body.map_err(|error| Failure::unavailable(&error))?.to_bytes())
}
