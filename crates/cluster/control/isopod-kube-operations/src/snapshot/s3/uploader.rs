//! A server's own use of S3: the uploads of its schedule, and its routes.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::Method;
use isopod_base::{chain, lock};
use isopod_kube_client::Client;
use isopod_kube_storage::{Key, Storage};
use isopod_kube_types::core::{ConfigMap, Secret};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{NAMESPACE, S3Error, Settings};
use crate::routes::{PREFIX, Refusal, Request, encode, no_route, refusal};
use crate::snapshot::{self, Snapshots, Summary};

/// The first segment of the routes. A server without S3 answers 404 to all of them.
pub const ROUTE: &str = "s3-snapshots";

/// The origin of the settings.
pub enum Source {
    /// The flags.
    Flags(Box<Settings>),
    /// The Secret with this name, which is read again at each use.
    Secret(String),
}

/// The link between a server's snapshots and its bucket.
pub struct Uploader {
    /// The origin of the settings.
    pub source: Source,
    /// The snapshots on the server's disk.
    pub snapshots: Arc<Snapshots>,
    /// The failure of the latest scheduled upload, as a sentence.
    pub failure: Mutex<Option<String>>,
}

/// Returns the failure of the answering server's latest scheduled upload.
pub async fn upload_failure(client: &Client) -> Result<Option<String>, isopod_kube_client::Error> {
    match client.send(Method::GET, &format!("{PREFIX}{ROUTE}/failure"), &Value::Null).await {
        // The server has no S3, or the user may not see snapshots.
        Err(error) if matches!(error.code(), 403 | 404) => Ok(None),
        answer => Ok(answer?.as_str().map(str::to_owned)),
    }
}

impl Uploader {
    /// Uploads a scheduled snapshot, and only then prunes the earlier ones. It records the outcome.
    pub async fn keep(&self, storage: &Storage, saved: Summary, prefix: &str, retention: usize) {
        let work = async {
            let settings = self.settings(storage)?;
            let copy = settings.upload(&saved).await?;
            tracing::info!("uploaded the snapshot {}", copy.path.display());
            settings.prune(prefix, &saved.server, settings.retention.unwrap_or(retention)).await
        };
        let failure = work.await.err().map(|error| {
            format!("the scheduled snapshot of {} failed in S3: {}", saved.server, chain(&error))
        });
        if let Some(failure) = &failure {
            tracing::error!("{failure}");
        }
        *lock(&self.failure) = failure;
    }

    /// Answers a request, unless no route matches it.
    pub async fn respond(
        &self,
        storage: &Storage,
        request: Request<'_>,
    ) -> Option<Result<Bytes, Refusal>> {
        let path: Vec<&str> = request.path.split('/').collect();
        let [ROUTE, rest @ ..] = &path[..] else { return None };
        if request.method == "GET" && rest == ["failure"] {
            return Some(encode(&*lock(&self.failure)));
        }
        Some(self.route(storage, request.method, rest).await)
    }

    async fn route(
        &self,
        storage: &Storage,
        method: &str,
        path: &[&str],
    ) -> Result<Bytes, Refusal> {
        let settings = self.settings(storage)?;
        match (method, path) {
            ("GET", []) => encode(&settings.list("").await?),
            ("POST", [name]) => {
                // A 404 would say that this server has no S3.
                let saved = snapshot::find(self.snapshots.directory(), name)
                    .map_err(|error| refusal(409, chain(&error).to_string()))?;
                encode(&settings.upload(&saved).await?)
            }
            ("DELETE", [name]) => {
                snapshot::check_name(name)?;
                encode(&settings.delete(name).await?)
            }
            _ => Err(no_route()),
        }
    }

    fn settings(&self, storage: &Storage) -> Result<Settings, S3Error> {
        let name = match &self.source {
            Source::Flags(settings) => return Ok(Settings::clone(settings)),
            Source::Secret(name) => name,
        };
        let secret: Secret =
            find(storage, "secrets", name).ok_or_else(|| S3Error::NoSecret(name.clone()))?;
        let config_map: Option<ConfigMap> =
            Settings::config_map_name(&secret).and_then(|name| find(storage, "configmaps", &name));
        Settings::from_secret(&secret, config_map.as_ref())
    }
}

fn find<T: DeserializeOwned>(storage: &Storage, collection: &str, name: &str) -> Option<T> {
    serde_json::from_value(storage.get(&Key::new(collection, NAMESPACE, name))?.parse()).ok()
}

impl From<S3Error> for Refusal {
    fn from(error: S3Error) -> Self {
        let code = if matches!(error, S3Error::NotFound { .. }) { 404 } else { 500 };
        refusal(code, chain(&error).to_string())
    }
}
