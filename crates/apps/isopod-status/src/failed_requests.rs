//! The requests that the proxy's log shows to have failed on a route.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::ProxyRoute;
use isopod_client::api::proxy::{ProxyAction, ProxyCall};
use isopod_engine_diagnosis::Failures;
use isopod_proxy::parent::LogLine;

use crate::parts::TIMEOUT;

/// The lines that are read from the end of the log.
const LOG_LINES: usize = 10_000;
/// Failures that are further apart belong to different troubles. The proxy remembers a path as long.
const GAP_S_MAX: i64 = 15 * 60;
/// The failures at whose times the containers' logs are searched. Older ones may have another cause.
const SEARCHED_MAX: usize = 3;
/// The time that a program may take to log a request. Its time in the proxy's log is rounded down too.
const LOG_DELAY_S: i64 = 3;
const PATHS_SHOWN_MAX: usize = 8;

/// The failures of one route's present trouble, oldest first.
#[derive(Debug)]
pub(crate) struct FailedRequests(Vec<Failed>);

#[derive(Debug)]
struct Failed {
    time_s: i64,
    duration_s: i64,
    /// The status, the method and the path's pattern.
    kind: String,
}

/// Returns the failed requests at the end of the proxy's log.
pub(crate) async fn read_log(client: &Client) -> Result<Vec<LogLine>> {
    let action = Some(ProxyAction::Logs { after: None, tail: LOG_LINES });
    let call = ProxyCall { action, ..ProxyCall::default() };
    let answer = tokio::time::timeout(TIMEOUT, client.proxy().call(&call)).await;
    let lines = answer.context("the proxy does not answer")??.log.lines;
    Ok(LogLine::select(&lines, true, &[]).into_iter().map(|(line, _)| line).collect())
}

impl FailedRequests {
    /// Selects a route's failures, back to the last long pause between them.
    pub(crate) fn of(route: &ProxyRoute, log: &[LogLine], now: Timestamp) -> Self {
        let is_own = |line: &&LogLine| {
            let is_any_host = route.host.is_empty() || route.host.starts_with('*');
            line.is_of(&route.service) && (is_any_host || line.is_of(&route.host))
        };
        let mut all = Vec::from_iter(log.iter().filter(is_own).filter_map(Failed::new));
        all.sort_by_key(|failed| failed.time_s);

        let mut later_s = now.seconds();
        let before_pause = all.iter().rposition(|failed| {
            std::mem::replace(&mut later_s, failed.time_s) - failed.time_s > GAP_S_MAX
        });
        all.drain(..before_pause.map_or(0, |position| position + 1));
        Self(all)
    }

    /// Returns a line for each status and path, the most frequent first.
    pub(crate) fn by_path(&self) -> Vec<String> {
        let mut times = BTreeMap::<&str, Vec<Timestamp>>::new();
        for failed in &self.0 {
            let second = Timestamp::from_nanos(i128::from(failed.time_s) * 1_000_000_000);
            times.entry(&failed.kind).or_default().push(second);
        }
        let mut kinds = Vec::from_iter(times);
        kinds.sort_by_key(|(_, times)| Reverse(times.len()));

        let describe = |(kind, times): &(&str, Vec<Timestamp>)| {
            let [first, last] = [0, times.len() - 1].map(|position| times[position].rfc3339());
            let when = if first == last {
                format!("at {last}")
            } else {
                format!("from {first} to {last}")
            };
            format!("{} × {kind}, {when}", times.len())
        };
        let mut lines = Vec::from_iter(kinds.iter().take(PATHS_SHOWN_MAX).map(describe));
        if kinds.len() > PATHS_SHOWN_MAX {
            lines.push(format!("and {} more", kinds.len() - PATHS_SHOWN_MAX));
        }
        lines
    }

    /// Returns the times of the latest failures.
    pub(crate) fn latest(&self) -> Failures {
        let latest = self.0.iter().rev().take(SEARCHED_MAX);
        let periods = latest.map(|it| it.start_s()..it.time_s + it.duration_s + LOG_DELAY_S);
        Failures { periods: periods.collect(), began_s: self.0.first().map(Failed::start_s) }
    }

    /// Returns the time of a request of ours that has just failed, with the start of the trouble.
    pub(crate) fn with_request(&self, sent_at: Timestamp) -> Failures {
        let began_s = self.0.first().map_or(sent_at.seconds(), Failed::start_s);
        Failures { began_s: Some(began_s), ..Failures::of_request(sent_at) }
    }
}

impl Failed {
    fn new(line: &LogLine) -> Option<Self> {
        let pattern = isopod_proxy::path_pattern(&line.path);
        Some(Self {
            time_s: Timestamp::parse(&line.time).ok()?.seconds(),
            duration_s: u32::try_from(line.duration_ms.div_ceil(1000)).ok()?.into(),
            kind: format!("{} {} {pattern}", line.status, line.method),
        })
    }

    /// The log has a request's start if it records all requests, and otherwise the time of its failure.
    fn start_s(&self) -> i64 {
        self.time_s - self.duration_s
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_present_trouble_is_grouped_by_path() {
        let log = [
            ("00:01:00", "shop/web", "a.test", "/old"),
            ("01:00:00", "shop/web", "a.test", "/orders/17"),
            ("01:10:00", "shop/web", "a.test:80", "/checkout"),
            ("01:11:00", "shop/web", "b.test", "/other-domain"),
            ("01:12:00", "blog/web", "a.test", "/other-service"),
            ("01:20:00", "shop/web", "a.test", "/orders/18"),
        ]
        .map(|(time, route, host, path)| {
            let line = json!({"time": format!("1970-01-01T{time}Z"), "route": route, "host": host,
                "method": "GET", "path": path, "status": 500, "duration_ms": 20});
            serde_json::from_value(line).expect("a line")
        });
        let route = ProxyRoute {
            service: "shop/web".into(),
            host: "a.test".into(),
            ..ProxyRoute::default()
        };
        let at = |time| Timestamp::parse(&format!("1970-01-01T{time}Z")).expect("a time");

        let failed = FailedRequests::of(&route, &log, at("01:21:00"));
        assert_eq!(
            failed.by_path(),
            [
                "2 × 500 GET /orders/*, from 1970-01-01T01:00:00Z to 1970-01-01T01:20:00Z",
                "1 × 500 GET /checkout, at 1970-01-01T01:10:00Z",
            ]
        );
        assert_eq!(failed.latest().began_s, Some(3599));
        assert_eq!(failed.latest().periods[0], 4799..4804);

        assert!(FailedRequests::of(&route, &log, at("02:00:00")).by_path().is_empty());
    }
}
