//! The grace period and the preStop hook of a pod's container, when the host shuts down.
//!
//! The node agent has stopped by then. Like the kubelet, it leaves both in the container's
//! annotations.

use std::sync::Arc;
use std::time::Duration;

use http::header::{HeaderName, HeaderValue};
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use super::TaskService;
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::trace::without_queries;
use crate::{CreateExec, StartExec};

const GRACE_PERIOD: &str = "io.kubernetes.pod.terminationGracePeriod";
const PRE_STOP: &str = "io.kubernetes.container.preStopHandler";
/// The time that the kubelet leaves between SIGTERM and SIGKILL after a hook took the whole period.
const SIGNAL_GRACE: Duration = Duration::from_secs(2);

/// Kubernetes' `LifecycleHandler`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Hook {
    Exec { command: Vec<String> },
    HttpGet(HttpGet),
    Sleep { seconds: u64 },
}

/// Kubernetes' `HTTPGetAction`, in which isopod's agent has resolved the host and the port.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HttpGet {
    scheme: String,
    host: String,
    port: u16,
    #[serde(default)]
    path: String,
    #[serde(default)]
    http_headers: Vec<Header>,
}

#[derive(Deserialize)]
struct Header {
    name: String,
    value: String,
}

impl TaskService {
    /// Runs a container's preStop hook, and returns the rest of its pod's grace period, if it has
    /// one.
    pub(super) async fn begin_grace_period(self: &Arc<Self>, record: &Record) -> Option<Duration> {
        let annotations = &record.pod.as_ref()?.annotations;
        let period = Duration::from_secs(annotations.get(GRACE_PERIOD)?.parse().ok()?);
        let began = Instant::now();

        if let Some(hook) = annotations.get(PRE_STOP).filter(|_| !period.is_zero())
            && let Ok(Err(error)) = timeout(period, self.run_hook(&record.id, hook)).await
        {
            tracing::warn!(container = %record.id, error = %without_queries(&error.full_message()), "the preStop hook failed");
        }
        Some(period.saturating_sub(began.elapsed()).max(period.min(SIGNAL_GRACE)))
    }

    async fn run_hook(self: &Arc<Self>, id: &str, hook: &str) -> Result<()> {
        match serde_json::from_str(hook).map_err(Error::invalid)? {
            Hook::Exec { command } => {
                let request = CreateExec {
                    cmd: command,
                    attach_stdout: true,
                    attach_stderr: true,
                    ..CreateExec::default()
                };
                let session = self.execs.create_exec(id, request).await?;
                if let Some(mut attached) =
                    self.execs.start_exec(&session, StartExec::default()).await?
                {
                    while let Some(Ok(_)) = attached.output.next().await {}
                }
            }
            Hook::HttpGet(action) => action.send().await?,
            Hook::Sleep { seconds } => sleep(Duration::from_secs(seconds)).await,
        }
        Ok(())
    }
}

impl HttpGet {
    /// Sends the request. Any response will do.
    async fn send(self) -> Result<()> {
        let Self { scheme, host, port, path, http_headers } = self;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let path = path.strip_prefix('/').unwrap_or(&path);
        let url = format!("{}://{host}:{port}/{path}", scheme.to_ascii_lowercase());

        let mut request = isopod_http::Request::get(&url).map_err(Error::invalid)?.insecure(true);
        for Header { name, value } in http_headers {
            let name = HeaderName::try_from(name).map_err(Error::invalid)?;
            request.headers.append(name, HeaderValue::try_from(value).map_err(Error::invalid)?);
        }

        let client = isopod_http::Client::new(&isopod_http::Options::default());
        let response = client.map_err(Error::invalid)?.send(&request).await;
        response
            .map(drop)
            .map_err(|error| Error::internal(format_args!("GET {url}")).because(error))
    }
}
