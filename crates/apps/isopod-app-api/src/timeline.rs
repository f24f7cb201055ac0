//! The questions about an application's past, and their answers. Times are in RFC 3339.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeBounds;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The query of `GET /v1/apps/NAME/ROUTE`.
pub trait Question: Serialize {
    /// The last part of the path.
    const ROUTE: &str;
    /// The answer's document.
    type Answer: DeserializeOwned;
}

/// The period of a timeline.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct TimelineQuery {
    /// Its start. The default is 24 hours before its end.
    pub since: Option<String>,
    /// Its end. The default is the present.
    pub until: Option<String>,
    /// The most steps, from 2 to 1500. The default is 360. A step is at least a minute.
    pub points: Option<usize>,
}

/// An application's metrics and events in a period.
///
/// Each list of numbers has an entry for each of `times_s`. It is `null` where nothing was measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Timeline {
    /// The length of a step, in seconds.
    pub step_s: i64,
    /// The start of each step, in seconds since 1970.
    pub times_s: Vec<i64>,
    /// The domains, by name.
    pub domains: Vec<DomainSeries>,
    /// The services, by name.
    pub services: Vec<ServiceSeries>,
    /// The volumes and writable paths, by name.
    pub volumes: Vec<VolumeSeries>,
    /// The events, the oldest first.
    pub events: Vec<TimelineEvent>,
    /// The five most frequent kinds of failed requests in each step, the oldest first.
    pub failed_requests: Vec<FailedRequests>,
    /// A sentence for each thing that the answer lacks.
    pub gaps: Vec<String>,
}

/// Failed requests of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailedRequests {
    /// The time of the first, in seconds since 1970.
    pub time_s: i64,
    /// Their status, method, domain and path, with `*` for an ID, and any cause that the proxy knows.
    pub text: String,
    /// The number that the proxy has logged, which is less than all under heavy traffic.
    pub count: u64,
}

/// The responses on one domain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DomainSeries {
    /// The domain, or `*` for a route of any.
    pub name: String,
    /// Their number.
    pub requests: Vec<Option<u64>>,
    /// The number of those with a status from 500 on, apart from the maintenance page.
    pub errors: Vec<Option<u64>>,
    /// The number of those to which the application gave a status from 400 to 499.
    pub client_errors: Vec<Option<u64>>,
    /// The median time until a response's head, estimated from a histogram.
    pub p50_ms: Vec<Option<f64>>,
    /// The 95th percentile.
    pub p95_ms: Vec<Option<f64>>,
    /// The 99th percentile.
    pub p99_ms: Vec<Option<f64>>,
}

/// The use of resources by all containers of one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServiceSeries {
    /// The service.
    pub name: String,
    /// The mean number of busy cores.
    pub cpu_cores: Vec<Option<f64>>,
    /// The highest use of memory, without inactive cache.
    pub memory_bytes: Vec<Option<u64>>,
    /// The starts after an exit that nobody asked for.
    pub restarts: Vec<Option<u64>>,
}

/// The size of one volume or path.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VolumeSeries {
    /// The volume's name, or the path in the project.
    pub name: String,
    /// Its last measured size.
    pub size_bytes: Vec<Option<u64>>,
}

/// Something that has happened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TimelineEvent {
    /// Its time, in seconds since 1970.
    pub time_s: i64,
    /// Its kind.
    pub kind: TimelineEventKind,
    /// Its description, in one line.
    pub text: String,
    /// Whether something went wrong.
    pub is_problem: bool,
    /// Whether it concerns the whole server, and not this application alone.
    pub is_site_wide: bool,
    /// The service that it concerns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The number of the release that it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
    /// The ID of the operation that it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

/// The kind of a [`TimelineEvent`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TimelineEventKind {
    /// A release has begun.
    Release,
    /// Someone's command that made no release.
    Action,
    /// A scheduled run has ended.
    Job,
    /// A container has failed.
    Crash,
    /// The kernel has killed a process for lack of memory.
    OutOfMemory,
    /// A health check has begun to fail or has recovered, or the disk is full or no longer.
    Health,
    /// A cluster has lost a node, or has moved a service off it.
    Failover,
    /// The maintenance page was turned on or off.
    Maintenance,
    /// A backup has ended.
    Backup,
    /// An alert was sent.
    Alert,
    /// A kind of a newer server.
    #[default]
    #[serde(other)]
    Other,
}

/// A person's command that does not pass through the API. It has no arguments, which may hold secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Action {
    /// `USER@HOST`, as the client reports it.
    pub author: String,
    /// The command and its service, such as `compose exec db`.
    pub command: String,
    /// The application's namespace, if it is on the cluster.
    pub namespace: Option<String>,
}

/// A search in an application's logs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct LogQuery {
    /// A text that a line must contain.
    pub text: Option<String>,
    /// In place of `text`: a regular expression, in the syntax of Rust's `regex`.
    pub regex: Option<String>,
    /// Whether the case of letters is ignored.
    pub ignore_case: Option<bool>,
    /// The services, separated by commas. The default is all.
    pub services: Option<String>,
    /// The only release.
    pub release: Option<u64>,
    /// The earliest time.
    pub since: Option<String>,
    /// The latest time.
    pub until: Option<String>,
    /// The number of newest matches, from 1 to 10000. The default is 1000.
    pub limit: Option<usize>,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLines {
    /// The newest matches, the oldest first.
    pub lines: Vec<LogLine>,
    /// If there are more: the `until` that leads to them.
    pub next_until: Option<String>,
    /// A sentence for each thing that was not searched.
    pub gaps: Vec<String>,
}

/// A line of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// The time at which it was printed.
    pub time: String,
    /// Its service.
    pub service: String,
    /// Its container or pod, which may be gone.
    pub container: String,
    /// The release that printed it, if that is known.
    pub release: Option<u64>,
    /// Whether it went to standard error.
    pub is_stderr: bool,
    /// Its text, with `<stored NAME>` for each stored value. It may have control characters.
    pub text: String,
}

/// The time to explain.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ComparisonQuery {
    /// A time in or near a bad period. Without it, only a period that still lasts is compared.
    pub at: Option<String>,
}

/// The differences between a period and the time before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Comparison {
    /// The period's start, in seconds since 1970.
    pub since_s: i64,
    /// Its end.
    pub until_s: i64,
    /// A sentence for each way in which it was bad. Without any, it is just the minutes around the time.
    pub symptoms: Vec<String>,
    /// The last release before it, and the events from an hour before it to its end.
    pub events: Vec<TimelineEvent>,
    /// Its most frequent kinds of failed requests.
    pub failed_requests: Vec<FailedRequests>,
    /// A sentence for each metric that differs much from the hour before.
    pub shifts: Vec<String>,
    /// The kinds of lines that were not printed before it, with those that look like errors first.
    pub new_lines: Vec<NewLine>,
    /// A sentence for each thing that was not compared.
    pub gaps: Vec<String>,
}

/// Lines that differ only in their numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewLine {
    /// The first of them.
    pub first: LogLine,
    /// Their number.
    pub count: u64,
}

impl Timeline {
    /// Adds up the failed requests of some times, and returns the ten most frequent kinds.
    #[must_use]
    pub fn failed_requests_in(&self, times_s: impl RangeBounds<i64>) -> Vec<FailedRequests> {
        let mut kinds = BTreeMap::<_, FailedRequests>::new();
        for step in self.failed_requests.iter().filter(|it| times_s.contains(&it.time_s)) {
            let sum =
                kinds.entry(&step.text).or_insert(FailedRequests { count: 0, ..step.clone() });
            sum.count = sum.count.saturating_add(step.count);
        }
        let mut kinds = Vec::from_iter(kinds.into_values());
        kinds.sort_by_key(|kind| Reverse(kind.count));
        kinds.truncate(10);
        kinds
    }
}

impl Question for TimelineQuery {
    const ROUTE: &str = "timeline";
    type Answer = Timeline;
}

impl Question for LogQuery {
    const ROUTE: &str = "logs";
    type Answer = LogLines;
}

impl Question for ComparisonQuery {
    const ROUTE: &str = "comparison";
    type Answer = Comparison;
}
