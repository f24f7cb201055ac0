//! The proxy's counters, and their page for Prometheus.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use isopod_daemon::metrics::Text;

use crate::health::{Limit, LimitHits};
use crate::table::{ActiveRoute, Table};

const BOUNDS_MS: [u64; 8] = [5, 25, 100, 300, 1200, 5000, 15_000, 60_000];
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// The number of responses in each class of status.
#[derive(Debug, Default)]
pub(crate) struct Responses([AtomicU64; CLASSES.len()]);

/// The counters that belong to no route.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) unrouted: Responses,
    pub(crate) limits: LimitHits,
    /// The last one has no upper bound.
    durations: [AtomicU64; BOUNDS_MS.len() + 1],
    total_us: AtomicU64,
}

impl Responses {
    pub(crate) fn count(&self, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).clamp(1, CLASSES.len());
        self.0[class - 1].fetch_add(1, Ordering::Relaxed);
    }
}

impl Metrics {
    pub(crate) fn observe(&self, duration: Duration) {
        let bucket = BOUNDS_MS.partition_point(|&bound| Duration::from_millis(bound) < duration);
        self.durations[bucket].fetch_add(1, Ordering::Relaxed);
        self.total_us.fetch_add(duration.as_micros() as u64, Ordering::Relaxed);
    }

    pub(crate) fn render(&self, table: &Table, connections: usize) -> String {
        let mut text = Text::default();
        text.gauge("isopod_proxy_open_connections", "Connections of clients.", connections);

        let name = "isopod_proxy_requests_total";
        text.family(name, "counter", "Responses by route and class of status.");
        let routed = table.responses.iter().map(|(route, counts)| (route.as_str(), &**counts));
        for (route, counts) in routed.chain([("", &self.unrouted)]) {
            for (class, count) in CLASSES.into_iter().zip(&counts.0) {
                let labels = [("route", route), ("code", class)];
                text.labelled(name, &labels, count.load(Ordering::Relaxed));
            }
        }

        render_routes(&mut text, table);
        let name = "isopod_proxy_limit_hits_total";
        text.family(name, "counter", "Times that a limit of the proxy was reached.");
        for limit in Limit::ALL {
            text.labelled(name, &[("limit", limit.label())], self.limits.count(limit));
        }

        let mut count = 0;
        let cumulative = self.durations.each_ref().map(|bucket| {
            count += bucket.load(Ordering::Relaxed);
            count
        });
        text.histogram(
            "isopod_proxy_request_duration_seconds",
            "Time from a request's head to its response's head.",
            &Vec::from_iter(BOUNDS_MS.map(Duration::from_millis).into_iter().zip(cumulative)),
            count,
            Duration::from_micros(self.total_us.load(Ordering::Relaxed)),
        );

        let name = "isopod_proxy_certificate_expiry_timestamp_seconds";
        text.family(name, "gauge", "End of the validity of a host's certificate.");
        for (host, loaded) in &table.certificates.hosts {
            text.labelled(name, &[("host", host)], loaded.description.not_after.seconds());
        }
        text.finish()
    }
}

fn render_routes(text: &mut Text, table: &Table) {
    let mut gauge = |name: &str, help: &str, value: fn(&ActiveRoute) -> usize| {
        text.family(name, "gauge", help);
        // Routes that differ only in their port would repeat a series.
        let mut seen = std::collections::HashSet::new();
        for active in &table.routes {
            let route = &active.route;
            let labels =
                [("route", &*route.name), ("host", &*route.host), ("path", route.path.text())];
            if seen.insert(labels) {
                text.labelled(name, &labels, value(active));
            }
        }
    };
    gauge("isopod_proxy_backends", "Backends that are ready.", |it| it.route.endpoints.len());
    gauge("isopod_proxy_open_requests", "Requests and tunnels in progress.", |it| {
        it.state.open_requests.load(Ordering::Relaxed)
    });
    gauge("isopod_proxy_held_requests", "Requests that wait for a backend.", |it| {
        it.state.held_requests.load(Ordering::Relaxed)
    });
}
