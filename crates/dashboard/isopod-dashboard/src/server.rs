//! The listener and the routes.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anyhow::Context;
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use isopod_command::output::{stderr, stdout};
use isopod_http::server::{self, Http};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};

use crate::access::{Access, check_origin};
use crate::assets::Assets;
use crate::jobs::Jobs;
use crate::options::Options;
use crate::reply::{self, Failure, Request, Response};
use crate::services::{Cluster, Engine};
use crate::site::{self, PrivateServer};
use crate::streams::{self, Source};
use crate::{commands, deploy, files};

const MAX_CONNECTIONS: usize = 512;
const MAX_COMMANDS: usize = 8;
const MAX_BODY_BYTES: usize = 1 << 20;

/// The state that all connections share.
pub(crate) struct Dashboard {
    pub(crate) options: Options,
    pub(crate) engine: Engine,
    pub(crate) cluster: Cluster,
    pub(crate) private_server: PrivateServer,
    pub(crate) command_slots: Semaphore,
    /// Held while an application is previewed or deployed.
    pub(crate) deployment: Mutex<()>,
    pub(crate) jobs: Jobs,
    pub(crate) imports: deploy::import::Imports,
    access: Access,
    assets: Assets,
    address: SocketAddr,
}

/// Serves until SIGINT or SIGTERM, and then waits for the running jobs.
pub(crate) async fn serve(options: Options) -> anyhow::Result<()> {
    let assets = options.assets.clone().map_or(Assets::Embedded, Assets::Directory);
    assets.check()?;
    let port = options.port;
    let listener = (TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await)
        .with_context(|| format!("cannot listen on 127.0.0.1:{port} (choose another --port)"))?;
    let dashboard = Arc::new(Dashboard {
        engine: Engine::new(&options),
        cluster: Cluster::new(&options),
        private_server: PrivateServer::default(),
        command_slots: Semaphore::new(MAX_COMMANDS),
        deployment: Mutex::default(),
        jobs: Jobs::default(),
        imports: Default::default(),
        access: Access::new(),
        address: listener.local_addr()?,
        assets,
        options,
    });
    isopod_app_client::links::redirect_to(dashboard.address.port());
    let stop = isopod_daemon::signals::stop()?;
    dashboard.print_link("Open this link in a browser. It works once. Ctrl-C stops the dashboard.");
    let stop = async {
        stop.await;
    };
    let connection = |stream, _| serve_connection(stream, Arc::clone(&dashboard));
    // Open pages go on showing the jobs until those end.
    let _connections = server::serve_until(listener, MAX_CONNECTIONS, stop, connection).await;
    dashboard.jobs.finish().await;
    Ok(())
}

async fn serve_connection(stream: TcpStream, dashboard: Arc<Dashboard>) {
    let handler = move |request| {
        let routed = route(Arc::clone(&dashboard), request);
        async { routed.await.unwrap_or_else(Failure::into_response) }
    };
    Http::new().serve(stream, handler).await;
}

async fn route(dashboard: Arc<Dashboard>, request: Request) -> Result<Response, Failure> {
    check_origin(request.headers())?;
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let not_found = || Failure::new(StatusCode::NOT_FOUND, "no such route");
    let Some(route) = uri.path_and_query().and_then(|path| path.as_str().strip_prefix("/api/"))
    else {
        let (media_type, body) = dashboard.assets.get(uri.path()).ok_or_else(not_found)?;
        return Ok(reply::content(media_type, body));
    };
    if route == "login" && method == Method::POST {
        let key = dashboard.access.redeem(request.headers())?;
        dashboard.print_link("A browser signed in. To sign in another one:");
        return Ok(reply::json(&json!({"key": key})));
    }
    dashboard.access.authenticate(request.headers())?;

    let (name, path) = route.split_at(route.find('/').unwrap_or(route.len()));
    match name {
        "session" => Ok(reply::json(&dashboard.describe().await)),
        "site" => site::call(&dashboard, method, path, read_body(request).await?).await,
        "engine" => {
            let body = read_body(request).await?;
            Ok(reply::opaque(dashboard.engine.send(method, path, body).await?))
        }
        "cluster" => {
            let mut headers = HeaderMap::new();
            let media_type = request.headers().get(header::CONTENT_TYPE);
            headers.extend(media_type.map(|value| (header::CONTENT_TYPE, value.clone())));
            let body = read_body(request).await?;
            let response = dashboard.cluster.send(method, path, headers, body).await?;
            Ok(reply::opaque(response.into_body().bytes().await?.into()))
        }
        "command" if method == Method::POST => {
            Ok(reply::opaque(commands::run(dashboard, read_json(request).await?).await?))
        }
        "applications" => Ok(reply::json(&deploy::list(&dashboard).await?)),
        "preview" if method == Method::POST => {
            Ok(reply::json(&deploy::preview(&dashboard, read_json(request).await?).await?))
        }
        "template" if method == Method::POST => {
            Ok(reply::json(&deploy::template::load(&dashboard, read_json(request).await?).await?))
        }
        "deploy" if method == Method::POST => {
            let draft = read_json(request).await?;
            let jobs = dashboard.jobs.clone();
            let work = jobs.run(async move { deploy::apply(&dashboard, draft).await });
            Ok(reply::json(&work.await?))
        }
        "files" if method == Method::POST => {
            files::read(&dashboard, read_json(request).await?).await
        }
        "site-stream" => streams::follow(dashboard, Source::Site(path.into()), request),
        "site-terminal" => streams::site_terminal(&dashboard, path, request).await,
        "engine-stream" => streams::follow(dashboard, Source::Engine(path.into()), request),
        "engine-exec" => streams::follow(dashboard, Source::EngineExec(path.into()), request),
        "cluster-stream" => streams::follow(dashboard, Source::Cluster(path.into()), request),
        "cluster-exec" => streams::pod_exec(&dashboard, path, request).await,
        _ => Err(not_found()),
    }
}

async fn read_body(request: Request) -> Result<Bytes, Failure> {
    let body = Limited::new(request.into_body(), MAX_BODY_BYTES).collect().await;
    Ok(body.map_err(Failure::bad_request)?.to_bytes())
}

async fn read_json<T: serde::de::DeserializeOwned>(request: Request) -> Result<T, Failure> {
    serde_json::from_slice(&read_body(request).await?).map_err(Failure::bad_request)
}

impl Dashboard {
    /// Prints a link with the current token. As a fragment, the token appears in no request line.
    /// No browser is started, because other users could read the token in its arguments.
    fn print_link(&self, explanation: &str) {
        // A closed terminal must not stop the server.
        writeln!(stderr(), "{explanation}").ok();
        writeln!(stdout(), "http://{}/#token={}", self.address, self.access.token()).ok();
    }

    /// Describes the services that the page talks to.
    async fn describe(&self) -> Value {
        let plan = self.options.plan.as_ref().map(|path| {
            let modified = path.metadata().and_then(|metadata| metadata.modified()).ok();
            let since_epoch = modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            let modified_ms = since_epoch.map(|time| time.as_secs_f64() * 1000.0);
            json!({"path": path.to_string_lossy(), "modified": modified_ms})
        });
        json!({
            "version": isopod_base::version::current(),
            "engine": self.engine.0.endpoint.to_string(),
            "cluster": self.cluster.describe().await,
            "context": self.options.context,
            "plan": plan,
        })
    }
}
