//! `/metrics`, under upstream's names.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use isopod_daemon::metrics::{CONTENT_TYPE, Family, Registry as Series, Text};
use isopod_kube_storage::Storage;

use crate::KUBERNETES_VERSION;
use crate::aggregation::Extensions;
use crate::encode::{Response, respond};
use crate::registry::Registry;
use crate::request::RequestInfo;

/// Upstream's bounds for the remaining life of a certificate: from none to a year.
const LIFETIME_BUCKETS_S: &[f64] = &[
    0.0,
    1800.0,
    3600.0,
    7200.0,
    21_600.0,
    43_200.0,
    86_400.0,
    172_800.0,
    345_600.0,
    604_800.0,
    2_592_000.0,
    7_776_000.0,
    15_552_000.0,
    31_104_000.0,
    f64::INFINITY,
];

static REQUESTS: Family = Family::new(
    "apiserver_request_total",
    "component dry_run group resource scope subresource verb version code",
    "Requests by verb, resource and status code.",
);
static REQUEST_DURATION: Family = Family::new(
    "apiserver_request_duration_seconds",
    "component dry_run group resource scope subresource verb version",
    "Time until the response's head.",
);
static SLI_DURATION: Family = Family::new(
    "apiserver_request_sli_duration_seconds",
    "component group resource scope subresource verb version",
    "Time of requests other than watches and streams, with that of their webhooks.",
);
static TERMINATIONS: Family = Family::new(
    "apiserver_request_terminations_total",
    "component group resource scope subresource verb version code",
    "Requests that the server ended with 429 or 504.",
);
pub(crate) static CERTIFICATE_LIFETIME: Family = Family::new(
    "apiserver_client_certificate_expiration_seconds",
    "",
    "Remaining life of the certificates that authenticated a request.",
)
.with_buckets(LIFETIME_BUCKETS_S);
pub(crate) static UNAVAILABLE_EXTENSIONS: Family = Family::new(
    "aggregator_unavailable_apiservice_total",
    "name reason",
    "Times that an APIService became unavailable.",
);
pub(crate) static AUTHENTICATIONS: Family =
    Family::new("authentication_attempts", "result", "Authentications by result.");
pub(crate) static REJECTIONS: Family = Family::new(
    "apiserver_flowcontrol_rejected_requests_total",
    "reason",
    "Requests that were answered with 429.",
);
pub(crate) static STORE_DURATION: Family = Family::new(
    "etcd_request_duration_seconds",
    "group operation resource",
    "Time of writes to the store.",
);
pub(crate) static WEBHOOK_DURATION: Family = Family::new(
    "apiserver_admission_webhook_admission_duration_seconds",
    "name operation rejected",
    "Time of calls to admission webhooks.",
);

#[derive(Default)]
pub(crate) struct Metrics {
    series: Series,
    pub(crate) watches: AtomicI64,
    inflight_reads: AtomicI64,
    inflight_writes: AtomicI64,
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
        self.series.count(family, labels);
    }

    pub(crate) fn observe(&self, family: &'static Family, labels: &[&str], duration: Duration) {
        self.series.observe(family, labels, duration);
    }

    pub(crate) fn start_request(&self, verb: &str) -> Inflight<'_> {
        let is_read = matches!(verb, "get" | "list" | "watch");
        let gauge = if is_read { &self.inflight_reads } else { &self.inflight_writes };
        gauge.fetch_add(1, Ordering::Relaxed);
        Inflight(gauge)
    }

    fn write(&self, text: &mut Text) {
        self.series.write(text);
        text.family("apiserver_longrunning_requests", "gauge", "Open watches.");
        text.labelled(
            "apiserver_longrunning_requests",
            &[("verb", "WATCH")],
            self.watches.load(Ordering::Relaxed),
        );
        text.family("apiserver_current_inflight_requests", "gauge", "Running requests.");
        for (kind, gauge) in
            [("readOnly", &self.inflight_reads), ("mutating", &self.inflight_writes)]
        {
            text.labelled(
                "apiserver_current_inflight_requests",
                &[("request_kind", kind)],
                gauge.load(Ordering::Relaxed),
            );
        }
    }

    /// Counts an answered request, and records its duration.
    pub(crate) fn record_request(
        &self,
        registry: &Registry,
        info: &RequestInfo,
        code: u16,
        duration: Duration,
    ) {
        let verb = verb_label(info.verb);
        let code_text = code.to_string();

        // Only served resources become labels, so that clients cannot create series at will.
        let served = registry.find(&info.group, &info.version, &info.resource);
        let is_known = served.is_some_and(|served| {
            info.subresource.is_empty() || served.subresource(&info.subresource).is_some()
        });
        let scope = scope_label(info);
        let dry_run = if info.query.get("dryRun").is_empty() { "" } else { "All" };
        let [group, resource, scope, subresource, version] =
            [&info.group, &info.resource, scope, &info.subresource, &info.version]
                .map(|label| if is_known { label } else { "" });

        let counter_labels =
            ["apiserver", dry_run, group, resource, scope, subresource, &verb, version, &code_text];
        self.count(&REQUESTS, &counter_labels);
        // The histograms have the same labels, without the code.
        self.observe(&REQUEST_DURATION, &counter_labels[..counter_labels.len() - 1], duration);

        // The remaining families have no `dry_run`.
        let labels = ["apiserver", group, resource, scope, subresource, &verb, version, &code_text];
        let is_long_running = info.verb == "watch" || crate::connect::handles(subresource);
        if !is_long_running {
            self.observe(&SLI_DURATION, &labels[..labels.len() - 1], duration);
        }
        if matches!(code, 429 | 504) {
            self.count(&TERMINATIONS, &labels);
        }
    }

    /// Serves `/metrics`.
    pub(crate) fn page(&self, storage: &Storage, extensions: &Extensions) -> Response {
        let mut text = Text::default();
        self.write(&mut text);
        text.family("apiserver_storage_objects", "gauge", "Stored objects by resource.");
        for (collection, count) in storage.counts() {
            text.labelled("apiserver_storage_objects", &[("resource", &collection)], count);
        }

        text.family(
            "aggregator_unavailable_apiservice",
            "gauge",
            "1 for an APIService that is unavailable.",
        );

        for extension in extensions.all().iter() {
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
            &[
                ("major", "1"),
                ("minor", &isopod_kube_kinds::release::minor().to_string()),
                ("git_version", KUBERNETES_VERSION),
            ],
            1,
        );
        text.process();
        respond(200, CONTENT_TYPE, text.finish())
    }
}

/// Returns upstream's label for a verb, which is the HTTP method for a create and an update.
fn verb_label(verb: &str) -> String {
    match verb {
        "create" => "POST".into(),
        "update" => "PUT".into(),
        other => other.to_uppercase(),
    }
}

/// Returns whether a request is for one object, a namespace or the whole cluster, as a label.
fn scope_label(info: &RequestInfo) -> &'static str {
    if !info.name.is_empty() || info.verb == "create" {
        "resource"
    } else if info.namespace.is_empty() {
        "cluster"
    } else {
        "namespace"
    }
}
