//! `/isopod/logs/NAME`: the logs of an application's removed containers.

use std::io;
use std::path::PathBuf;

use http::StatusCode;
use isopod_app::RECORD_FILE;
use isopod_base::times::Timestamp;
use isopod_engine::{Engine, ReadLogs, StreamKind};
use isopod_log_archive::{Archive, Log};

use crate::apps::{application_directory, internal};
use crate::body::Body;
use crate::call::{Call, Reply};
use crate::error::ApiResult;

const LOGS: &str = "logs";
const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const NUMBER_LABEL: &str = "com.docker.compose.container-number";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
/// More lines than fit into a stored log. It spares the reading of a huge file.
const LINES_MAX: usize = 100_000;

/// `GET /isopod/logs/{name}`
pub(crate) async fn read(call: Call) -> ApiResult<Reply> {
    let archive = Archive::at(application_directory(&call.api.engine, &call.name)?.join(LOGS));
    let since = call.query.time("since")?;
    let text = tokio::task::spawn_blocking(move || archive.read(since, Timestamp::now())).await;
    let text = text.map_err(io::Error::other).flatten();
    let text = text.map_err(|error| internal("read the stored logs", &error))?;
    let body = Body::produced(async move |output| output.send(text).await);
    Reply::with_body(StatusCode::OK, "application/octet-stream", body)
}

/// The log of a container that is about to be removed.
pub(crate) struct Pending {
    log: Log,
    directory: PathBuf,
}

impl Pending {
    /// Reads the log, if the container is one of an application's services.
    pub(crate) async fn read(engine: &Engine, name: &str) -> Option<Self> {
        let container = engine.inspector.container(name, false).await.ok()?;
        let label = |name: &str| container.config.labels.get(name).map(String::as_str);
        let directory = application_directory(engine, label(PROJECT_LABEL)?).ok()?;
        // The output of `compose run` went to its user, and may be a dump or a secret.
        if label(ONE_OFF_LABEL) == Some("True") || !directory.join(RECORD_FILE).exists() {
            return None;
        }

        let service = label(SERVICE_LABEL)?;
        let mut log = Log::new(service, &format!("{service}-{}", label(NUMBER_LABEL)?));
        let options =
            ReadLogs { stdout: true, stderr: true, tail: Some(LINES_MAX), ..ReadLogs::default() };
        let mut lines = engine.logs.container_logs(&container.id, options).await.ok()?.lines;
        while let Some(Ok(line)) = lines.recv().await {
            let stream = if line.stream == StreamKind::Stderr { "stderr" } else { "stdout" };
            let start = format!("{} {stream} ", line.time.rfc3339_nanos());
            let text = line.data.strip_suffix(b"\n").unwrap_or(&line.data);
            for part in text.split(|byte| *byte == b'\n') {
                log.extend(&[start.as_bytes(), part, b"\n"].concat());
            }
        }
        Some(Self { log, directory: directory.join(LOGS) })
    }

    /// Stores the log. A full disk must not fail the removal that frees it.
    pub(crate) async fn store(self) {
        let store = move || Archive::at(self.directory).store(self.log, Timestamp::now());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(store).await {
            tracing::warn!(%error, "cannot keep the log of a removed container");
        }
    }
}
