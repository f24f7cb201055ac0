//! The clients of the user's engine and cluster, and plain requests through them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use isopod_client::{Endpoint, Payload};
use isopod_kube_client::Config;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::options::Options;
use crate::reply::Failure;

/// Keeps a page full of failing requests from running the credential plugin for each one.
const RELOAD_PAUSE: Duration = Duration::from_secs(10);

/// The engine. The dashboard never starts one: its polling would undo every shutdown.
pub(crate) struct Engine(pub(crate) isopod_client::Client);

impl Engine {
    pub(crate) fn new(options: &Options) -> Self {
        Self(isopod_client::Client::new(Endpoint::Unix(options.socket.clone()), false, None))
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let payload = if body.is_empty() { Payload::Empty } else { Payload::Whole(Some(body)) };
        Ok(self.0.bytes(method, path, payload).await?)
    }
}

/// The cluster. The kubeconfig is read on demand, so a server may start after the dashboard.
pub(crate) struct Cluster {
    kubeconfig: Option<PathBuf>,
    context: Option<String>,
    latest: Mutex<Option<Attempt>>,
}

/// A client, and the namespace of its context.
type Connection = (isopod_kube_client::Client, String);

/// One reading of the kubeconfig.
struct Attempt {
    result: Result<Connection, Failure>,
    time: Instant,
}

impl Attempt {
    fn is_recent(&self) -> bool {
        self.time.elapsed() < RELOAD_PAUSE
    }
}

impl Cluster {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            kubeconfig: options.kubeconfig_path(),
            context: options.context.clone(),
            latest: Mutex::default(),
        }
    }

    /// Returns the server's URL and the context's namespace, or null without a kubeconfig.
    pub(crate) async fn describe(&self) -> Value {
        match self.connect().await {
            Ok((client, namespace)) => json!({"server": client.server(), "namespace": namespace}),
            Err(_) => Value::Null,
        }
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<http::Response<isopod_kube_client::Body>, Failure> {
        let (client, _) = self.connect().await?;
        let result = client.request(method, path, headers, body).await;
        // Credentials expire, and a server that was set up again has a new CA.
        if result.as_ref().is_err_and(|error| matches!(error.code(), 0 | 401)) {
            self.reload(client.server()).await;
        }
        Ok(result?)
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let mut latest = self.latest.lock().await;
        match &*latest {
            Some(attempt) if attempt.result.is_ok() || attempt.is_recent() => {
                attempt.result.clone()
            }
            _ => {
                let result = self.load().await;
                latest.insert(Attempt { result, time: Instant::now() }).result.clone()
            }
        }
    }

    /// Takes new credentials, but never another server: `kubectl config use-context` must not
    /// redirect the actions of an open page.
    async fn reload(&self, server: &str) {
        let mut latest = self.latest.lock().await;
        let Some(attempt) = latest.as_mut().filter(|attempt| !attempt.is_recent()) else { return };
        let result = self.load().await;
        attempt.time = Instant::now();
        if result.as_ref().is_ok_and(|(client, _)| client.server() == server) {
            attempt.result = result;
        }
    }

    /// Checks that the kubeconfig, which commands read again, still names the page's server.
    pub(crate) async fn check_unchanged(&self) -> Result<(), Failure> {
        let (shown, current) = (self.connect().await?.0, self.load().await?.0);
        if shown.server() == current.server() {
            return Ok(());
        }
        let message = format!(
            "the kubeconfig now points to {}, not {}: restart the dashboard, or give it --context",
            current.server(),
            shown.server()
        );
        Err(Failure::new(StatusCode::CONFLICT, message))
    }

    async fn load(&self) -> Result<Connection, Failure> {
        let (path, context) = (self.kubeconfig.clone(), self.context.clone());
        // A credential plugin may run for a long time.
        let loading = tokio::task::spawn_blocking(move || {
            let config = Config::load(path.as_deref(), context.as_deref())?;
            Ok((isopod_kube_client::Client::new(&config, "isopod-dashboard")?, config.namespace))
        });
        let loaded = loading.await.map_err(|error| Failure::unavailable(&error))?;
        loaded.map_err(|error: isopod_kube_client::ConfigError| Failure::unavailable(&error))
    }
}
