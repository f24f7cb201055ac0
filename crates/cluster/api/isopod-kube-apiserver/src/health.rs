//! `/healthz`, `/livez`, `/readyz` and `/version`.

use std::sync::Arc;
use std::time::Duration;

use isopod_daemon::metrics::{CONTENT_TYPE, Text};
use isopod_kube_storage::Storage;
use serde_json::json;

use crate::encode::{Response, respond, respond_json};
use crate::request::Query;
use crate::shutdown::Shutdown;
use crate::{ApiError, KUBERNETES_VERSION, Result};

const TEXT: &str = "text/plain; charset=utf-8";
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// The health checks.
pub(crate) struct Health {
    pub(crate) storage: Arc<Storage>,
    pub(crate) shutdown: Shutdown,
}

impl Health {
    /// Returns the name and the result of each check of an endpoint.
    async fn run(&self, endpoint: &str) -> Vec<(&'static str, bool)> {
        let mut checks = vec![("ping", true), ("etcd", self.is_store_healthy().await)];
        if endpoint == "readyz" {
            checks.push(("shutdown", !self.shutdown.has_begun()));
        }

        checks
    }

    /// Logs the cause of a failure, because the endpoints are public and withhold it.
    async fn is_store_healthy(&self) -> bool {
        match tokio::time::timeout(STORE_TIMEOUT, self.storage.sync()).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => tracing::warn!(%error, "the store's health check failed"),
            Err(_) => tracing::warn!("the store's health check timed out"),
        }
        false
    }

    /// Serves `/metrics/slis`: the checks of `/readyz`, as gauges.
    pub(crate) async fn indicators(&self) -> Response {
        let mut text = Text::default();
        text.family("kubernetes_healthcheck", "gauge", "1 for a health check that passes.");
        for (name, passed) in self.run("readyz").await {
            text.labelled(
                "kubernetes_healthcheck",
                &[("name", name), ("type", "readyz")],
                u8::from(passed),
            );
        }
        respond(200, CONTENT_TYPE, text.finish())
    }

    /// Runs all checks of an endpoint, or the one that is named.
    pub(crate) async fn check(
        &self,
        endpoint: &str,
        only: Option<&str>,
        query: &Query,
    ) -> Result<Response> {
        let mut checks = self.run(endpoint).await;
        checks.retain(|(name, _)| {
            only.is_none_or(|only| only == *name) && !query.all("exclude").contains(name)
        });
        if checks.is_empty() && only.is_some() {
            return Err(ApiError::no_route());
        }

        let line = |(name, passed): &(&str, bool)| match passed {
            true => format!("[+]{name} ok\n"),
            false => format!("[-]{name} failed: reason withheld\n"),
        };
        let lines: String = checks.iter().map(line).collect();
        Ok(match checks.iter().all(|(_, passed)| *passed) {
            true if query.all("verbose").is_empty() => respond(200, TEXT, "ok"),
            true => respond(200, TEXT, format!("{lines}{endpoint} check passed\n")),
            false => respond(500, TEXT, format!("{lines}{endpoint} check failed\n")),
        })
    }
}

pub(crate) fn version() -> Response {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let minor = isopod_kube_kinds::release::minor();
    let [minor, previous] = [minor, minor - 1].map(|number| number.to_string());
    let version = json!({
        "major": "1",
        "minor": minor,
        "emulationMajor": "1",
        "emulationMinor": minor,
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": previous,
        "gitVersion": KUBERNETES_VERSION,
        "gitCommit": "",
        "gitTreeState": "",
        "buildDate": "",
        "goVersion": "",
        "compiler": "rustc",
        "platform": format!("linux/{architecture}"),
    });
    respond_json(200, &version)
}
