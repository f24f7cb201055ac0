//! `/healthz`, `/livez`, `/readyz`, `/version` and `/metrics`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use isopod_daemon::metrics::{CONTENT_TYPE, Text};
use serde_json::json;

use crate::encode::{Response, respond, respond_json};
use crate::request::{Query, RequestInfo};
use crate::{ApiError, KUBERNETES_VERSION, Result, Server};

const TEXT: &str = "text/plain; charset=utf-8";
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
const BUCKETS_S: [f64; 9] = [0.005, 0.025, 0.1, 0.4, 1.0, 4.0, 15.0, 60.0, f64::INFINITY];
const LABELS: [&str; 5] = ["verb", "group", "version", "resource", "subresource"];

#[derive(Default)]
pub(crate) struct Metrics {
    /// By the values of [`LABELS`].
    requests: Mutex<BTreeMap<[String; 5], Requests>>,
    pub(crate) watches: AtomicI64,
}

#[derive(Default)]
struct Requests {
    by_code: BTreeMap<u16, u64>,
    /// Cumulative counts for [`BUCKETS_S`].
    buckets: [u64; BUCKETS_S.len()],
    sum_s: f64,
}

impl Server {
    /// Runs all checks of an endpoint, or the one that is named.
    pub(crate) async fn health(
        &self,
        endpoint: &str,
        only: Option<&str>,
        query: &Query,
    ) -> Result<Response> {
        let store = tokio::time::timeout(STORE_TIMEOUT, self.storage.sync()).await;
        let mut checks = vec![("ping", true), ("etcd", matches!(store, Ok(Ok(()))))];
        if endpoint == "readyz" {
            checks.push(("shutdown", !*self.stopping.borrow()));
        }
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

    pub(crate) fn record_request(&self, info: &RequestInfo, code: u16, duration: Duration) {
        let verb = match info.verb {
            "create" => "POST".into(),
            "update" => "PUT".into(),
            verb => verb.to_uppercase(),
        };
        // Only served resources become labels, so that clients cannot create series at will.
        let served = self.registry.find(&info.group, &info.version, &info.resource);
        let is_known = served.is_some_and(|s| {
            info.subresource.is_empty() || s.subresource(&info.subresource).is_some()
        });
        let label = |text: &String| if is_known { text.clone() } else { String::new() };
        let key = [
            verb,
            label(&info.group),
            label(&info.version),
            label(&info.resource),
            label(&info.subresource),
        ];
        let mut all = self.metrics.requests.lock().unwrap_or_else(PoisonError::into_inner);
        let (requests, seconds) = (all.entry(key).or_default(), duration.as_secs_f64());
        *requests.by_code.entry(code).or_default() += 1;
        requests.sum_s += seconds;
        for (count, bound) in requests.buckets.iter_mut().zip(BUCKETS_S) {
            *count += u64::from(seconds <= bound);
        }
    }

    pub(crate) fn metrics_page(&self) -> Response {
        let mut text = Text::default();
        write_requests(
            &mut text,
            &self.metrics.requests.lock().unwrap_or_else(PoisonError::into_inner),
        );
        text.family("apiserver_longrunning_requests", "gauge", "Open watches.");
        text.labelled(
            "apiserver_longrunning_requests",
            &[("verb", "WATCH")],
            self.metrics.watches.load(Ordering::Relaxed),
        );
        text.family("apiserver_storage_objects", "gauge", "Stored objects by resource.");
        for (collection, count) in self.storage.counts() {
            text.labelled("apiserver_storage_objects", &[("resource", &collection)], count);
        }
        text.family("kubernetes_build_info", "gauge", "The served Kubernetes version.");
        text.labelled(
            "kubernetes_build_info",
            &[("major", "1"), ("minor", "34"), ("git_version", KUBERNETES_VERSION)],
            1,
        );
        text.process();
        respond(200, CONTENT_TYPE, text.finish())
    }
}

fn write_requests(text: &mut Text, all: &BTreeMap<[String; 5], Requests>) {
    let sample = |text: &mut Text,
                  name: &str,
                  key: &[String; 5],
                  extra: Option<(&str, &str)>,
                  value: f64| {
        let labels: Vec<_> =
            LABELS.into_iter().zip(key.iter().map(String::as_str)).chain(extra).collect();
        text.labelled(name, &labels, value);
    };
    text.family(
        "apiserver_request_total",
        "counter",
        "Requests by verb, resource and status code.",
    );
    for (key, requests) in all {
        for (code, count) in &requests.by_code {
            sample(
                text,
                "apiserver_request_total",
                key,
                Some(("code", &code.to_string())),
                *count as f64,
            );
        }
    }
    const DURATION: &str = "apiserver_request_duration_seconds";
    text.family(DURATION, "histogram", "Time until the response's head, by verb and resource.");
    for (key, requests) in all {
        for (count, bound) in requests.buckets.iter().zip(BUCKETS_S) {
            let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".into() };
            sample(text, &format!("{DURATION}_bucket"), key, Some(("le", &bound)), *count as f64);
        }
        sample(text, &format!("{DURATION}_sum"), key, None, requests.sum_s);
        sample(
            text,
            &format!("{DURATION}_count"),
            key,
            None,
            requests.by_code.values().sum::<u64>() as f64,
        );
    }
}

pub(crate) fn version() -> Response {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let version = json!({"major": "1", "minor": "34", "emulationMajor": "1", "emulationMinor": "34",
        "minCompatibilityMajor": "1", "minCompatibilityMinor": "33", "gitVersion": KUBERNETES_VERSION,
        "gitCommit": "", "gitTreeState": "", "buildDate": "", "goVersion": "", "compiler": "rustc",
        "platform": format!("linux/{architecture}")});
    respond_json(200, &version)
}
