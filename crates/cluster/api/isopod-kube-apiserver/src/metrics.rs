//! `/metrics`, under upstream's names.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use isopod_daemon::metrics::{CONTENT_TYPE, Text};

use crate::encode::{Response, respond};
use crate::request::RequestInfo;
use crate::{KUBERNETES_VERSION, Server};

const BUCKETS_S: [f64; 13] =
    [0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.8, 1.0, 2.0, 5.0, 15.0, 60.0, f64::INFINITY];

/// A metric with labels. It is a histogram if its name ends in `_seconds`, or else a counter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Family {
    name: &'static str,
    /// The names of the labels, separated by spaces.
    labels: &'static str,
    help: &'static str,
}

const fn family(name: &'static str, labels: &'static str, help: &'static str) -> Family {
    Family { name, labels, help }
}

static REQUESTS: Family = family(
    "apiserver_request_total",
    "component dry_run group resource scope subresource verb version code",
    "Requests by verb, resource and status code.",
);
static REQUEST_DURATION: Family = family(
    "apiserver_request_duration_seconds",
    "component dry_run group resource scope subresource verb version",
    "Time until the response's head.",
);
pub(crate) static AUTHENTICATIONS: Family =
    family("authentication_attempts", "result", "Authentications by result.");
pub(crate) static REJECTIONS: Family = family(
    "apiserver_flowcontrol_rejected_requests_total",
    "reason",
    "Requests that were answered with 429.",
);
pub(crate) static STORE_DURATION: Family = family(
    "etcd_request_duration_seconds",
    "group operation resource",
    "Time of writes to the store.",
);
pub(crate) static WEBHOOK_DURATION: Family = family(
    "apiserver_admission_webhook_admission_duration_seconds",
    "name operation rejected",
    "Time of calls to admission webhooks.",
);

#[derive(Default)]
pub(crate) struct Metrics {
    /// The series of each family, by their label values joined with line breaks.
    series: Mutex<BTreeMap<&'static Family, BTreeMap<String, Series>>>,
    pub(crate) watches: AtomicI64,
    /// The running requests: those that read, and those that write.
    inflight: [AtomicI64; 2],
}

#[derive(Default)]
struct Series {
    /// Cumulative counts for [`BUCKETS_S`]. The last is the total.
    buckets: [u64; BUCKETS_S.len()],
    sum_s: f64,
}

/// A running request, which is counted until it is dropped.
pub(crate) struct Inflight<'a>(&'a AtomicI64);

impl Drop for Inflight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Metrics {
    pub(crate) fn count(&self, family: &'static Family, labels: &[&str]) {
        self.observe(family, labels, Duration::ZERO);
    }

    pub(crate) fn observe(&self, family: &'static Family, labels: &[&str], duration: Duration) {
        let (key, seconds) = (labels.join("\n"), duration.as_secs_f64());
        let mut all = self.series.lock().unwrap_or_else(PoisonError::into_inner);
        let series = all.entry(family).or_default().entry(key).or_default();
        series.sum_s += seconds;
        for (count, bound) in series.buckets.iter_mut().zip(BUCKETS_S) {
            *count += u64::from(seconds <= bound);
        }
    }

    pub(crate) fn start_request(&self, verb: &str) -> Inflight<'_> {
        let gauge = &self.inflight[usize::from(!matches!(verb, "get" | "list" | "watch"))];
        gauge.fetch_add(1, Ordering::Relaxed);
        Inflight(gauge)
    }

    fn write(&self, text: &mut Text) {
        for (Family { name, labels, help }, all) in
            self.series.lock().unwrap_or_else(PoisonError::into_inner).iter()
        {
            let is_histogram = name.ends_with("_seconds");
            text.family(name, if is_histogram { "histogram" } else { "counter" }, help);
            for (key, series) in all {
                let labels: Vec<_> = labels.split(' ').zip(key.split('\n')).collect();
                let total = series.buckets[BUCKETS_S.len() - 1];
                if !is_histogram {
                    text.labelled(name, &labels, total);
                    continue;
                }
                for (count, bound) in series.buckets.iter().zip(BUCKETS_S) {
                    let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".into() };
                    text.labelled(
                        &format!("{name}_bucket"),
                        &[&labels[..], &[("le", &bound)]].concat(),
                        count,
                    );
                }
                text.labelled(&format!("{name}_sum"), &labels, series.sum_s);
                text.labelled(&format!("{name}_count"), &labels, total);
            }
        }
        text.family("apiserver_longrunning_requests", "gauge", "Open watches.");
        text.labelled(
            "apiserver_longrunning_requests",
            &[("verb", "WATCH")],
            self.watches.load(Ordering::Relaxed),
        );
        text.family("apiserver_current_inflight_requests", "gauge", "Running requests.");
        for (kind, gauge) in ["readOnly", "mutating"].into_iter().zip(&self.inflight) {
            text.labelled(
                "apiserver_current_inflight_requests",
                &[("request_kind", kind)],
                gauge.load(Ordering::Relaxed),
            );
        }
    }
}

impl Server {
    pub(crate) fn record_request(&self, info: &RequestInfo, code: u16, duration: Duration) {
        let verb = match info.verb {
            "create" => "POST".into(),
            "update" => "PUT".into(),
            verb => verb.to_uppercase(),
        };
        // Only served resources become labels, so that clients cannot create series at will.
        let served = self.registry.find(&info.group, &info.version, &info.resource);
        let is_known = served.is_some_and(|served| {
            info.subresource.is_empty() || served.subresource(&info.subresource).is_some()
        });
        let scope = match () {
            () if !info.name.is_empty() || info.verb == "create" => "resource",
            () if info.namespace.is_empty() => "cluster",
            () => "namespace",
        };
        let dry_run = if info.query.get("dryRun").is_empty() { "" } else { "All" };
        let [group, resource, scope, subresource, version] =
            [&info.group, &info.resource, scope, &info.subresource, &info.version]
                .map(|label| if is_known { label } else { "" });
        let labels = [
            "apiserver",
            dry_run,
            group,
            resource,
            scope,
            subresource,
            &verb,
            version,
            &code.to_string(),
        ];
        self.metrics.count(&REQUESTS, &labels);
        self.metrics.observe(&REQUEST_DURATION, &labels[..labels.len() - 1], duration);
    }

    pub(crate) fn metrics_page(&self) -> Response {
        let mut text = Text::default();
        self.metrics.write(&mut text);
        text.family("apiserver_storage_objects", "gauge", "Stored objects by resource.");
        for (collection, count) in self.storage.counts() {
            text.labelled("apiserver_storage_objects", &[("resource", &collection)], count);
        }
        text.family(
            "aggregator_unavailable_apiservice",
            "gauge",
            "1 for an APIService that is unavailable.",
        );
        for extension in self.extensions.all().iter() {
            let name = format!("{}.{}", extension.version, extension.group);
            text.labelled(
                "aggregator_unavailable_apiservice",
                &[("name", &name)],
                u8::from(!extension.is_available),
            );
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
