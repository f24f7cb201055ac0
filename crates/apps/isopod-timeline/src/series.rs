//! Adds samples up into the steps of a timeline. No IO.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use isopod_app_api::timeline::{
    DomainSeries, FailedRequests, ServiceSeries, Timeline, TimelineEvent, TimelineEventKind,
    VolumeSeries,
};

use crate::{DAY_S, HOUR_S, MINUTE_S, Sample, Usage};

/// The lengths of a step, in minutes. Each divides a day.
const STEPS: [i64; 11] = [1, 2, 5, 10, 15, 30, 60, 120, 240, 720, 1440];
/// The time for which a volume's last size stands. Sizes are measured more often than that.
const SIZE_LIFE_S: i64 = 6 * HOUR_S;
const EVENTS_MAX: usize = 1000;
const FAILURE_KINDS_PER_STEP_MAX: usize = 5;
/// Each channel notes an alert, and a slow one does so later.
const ALERT_REPEAT_S: i64 = 2 * MINUTE_S;
/// A job that runs again within this time is a frequent one.
const JOB_REPEAT_S: i64 = 20 * 60;

/// The steps of a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    start_s: i64,
    step_s: i64,
    count: usize,
}

/// A timeline that is being added up.
pub(crate) struct Series {
    range: Range,
    is_counted: Vec<bool>,
    domains: BTreeMap<String, Vec<Responses>>,
    services: BTreeMap<String, Vec<Option<Usage>>>,
    /// The sizes by their times.
    volumes: BTreeMap<String, BTreeMap<i64, u64>>,
    /// By the index of their step, and their description.
    failures: BTreeMap<usize, BTreeMap<String, FailedRequests>>,
    events: Vec<TimelineEvent>,
}

#[derive(Clone, Default)]
struct Responses {
    errors: u64,
    client_errors: u64,
    /// The numbers by the upper bounds of their classes, in ascending order.
    latencies: Vec<(u64, u64)>,
}

impl Range {
    /// One step that has every time.
    pub const ALL: Self = Self { start_s: -(1 << 48), step_s: 1 << 49, count: 1 };

    /// Returns its first and its last second.
    #[must_use]
    pub fn bounds_s(self) -> (i64, i64) {
        (self.start_s, self.time_of(self.count) - 1)
    }

    /// Returns the finest steps that cover both times, and of which there are at most `points`.
    #[must_use]
    pub fn fitting(since_s: i64, until_s: i64, points: usize) -> Option<Self> {
        let ranges = STEPS.map(|minutes| Self::new(since_s, until_s, minutes * MINUTE_S));
        ranges.into_iter().find(|range| range.count <= points)
    }

    /// Returns the minutes that cover both times.
    #[must_use]
    pub fn by_minute(since_s: i64, until_s: i64) -> Self {
        Self::new(since_s, until_s, MINUTE_S)
    }

    fn new(since_s: i64, until_s: i64, step_s: i64) -> Self {
        let [first, last] = [since_s, until_s].map(|time_s| time_s.div_euclid(step_s));
        Self { start_s: first * step_s, step_s, count: (last - first + 1).try_into().unwrap_or(0) }
    }

    /// Reports whether a time is in one of the steps.
    #[must_use]
    pub fn contains(self, time_s: i64) -> bool {
        self.index_of(time_s).is_some()
    }

    pub(crate) fn needs_day(self, day: i64) -> bool {
        (day + 1) * DAY_S > self.start_s - SIZE_LIFE_S && day * DAY_S < self.time_of(self.count)
    }

    fn time_of(self, index: usize) -> i64 {
        self.start_s + self.step_s * index as i64
    }

    fn index_of(self, time_s: i64) -> Option<usize> {
        let index = usize::try_from((time_s - self.start_s).div_euclid(self.step_s)).ok()?;
        (index < self.count).then_some(index)
    }
}

impl Series {
    pub(crate) fn new(range: Range) -> Self {
        Self {
            range,
            is_counted: vec![false; range.count],
            domains: BTreeMap::new(),
            services: BTreeMap::new(),
            volumes: BTreeMap::new(),
            failures: BTreeMap::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, time_s: i64, sample: Sample<'_>) {
        let count = self.range.count;
        match (sample, self.range.index_of(time_s)) {
            (Sample::Size { volume, bytes }, _) => {
                entry(&mut self.volumes, volume, BTreeMap::new).insert(time_s, bytes);
            }
            (_, None) => {}
            (Sample::Counted, Some(index)) => self.is_counted[index] = true,
            (Sample::Traffic { domain, errors, latencies }, Some(index)) => {
                self.is_counted[index] = true;
                let steps = entry(&mut self.domains, domain, || vec![Responses::default(); count]);
                steps[index].add(errors, &latencies);
            }
            (Sample::ClientErrors(domain, number), Some(index)) => {
                let steps = entry(&mut self.domains, domain, || vec![Responses::default(); count]);
                steps[index].client_errors = steps[index].client_errors.saturating_add(number);
            }
            (Sample::Failures(text, number), Some(index)) => {
                let new = || FailedRequests { time_s, text: text.to_owned(), count: 0 };
                let sum = entry(self.failures.entry(index).or_default(), text, new);
                sum.time_s = sum.time_s.min(time_s);
                sum.count = sum.count.saturating_add(number);
            }
            (Sample::Usage(service, usage), Some(index)) => {
                let steps = entry(&mut self.services, service, || vec![None; count]);
                let sum = steps[index].get_or_insert_default();
                sum.span_ms = sum.span_ms.saturating_add(usage.span_ms);
                sum.cpu_ms = sum.cpu_ms.saturating_add(usage.cpu_ms);
                sum.memory_kib = sum.memory_kib.max(usage.memory_kib);
                sum.restarts = sum.restarts.saturating_add(usage.restarts);
            }
            (Sample::Event(event), Some(_)) => self.events.push(TimelineEvent { time_s, ..event }),
        }
    }

    pub(crate) fn finish(self) -> Timeline {
        let Self { range, is_counted, domains, services, volumes, failures, events } = self;
        let domains = domains.into_iter().map(|(name, steps)| {
            let counted = |value: fn(&Responses) -> u64| {
                steps.iter().zip(&is_counted).map(|(step, is)| is.then(|| value(step))).collect()
            };
            let percentile = |share| steps.iter().map(|step| step.percentile_ms(share)).collect();
            DomainSeries {
                name,
                requests: counted(Responses::count),
                errors: counted(|step| step.errors),
                client_errors: counted(|step| step.client_errors),
                p50_ms: percentile(0.5),
                p95_ms: percentile(0.95),
                p99_ms: percentile(0.99),
            }
        });

        let services = services.into_iter().map(|(name, steps)| {
            let each = |value: fn(Usage) -> u64| steps.iter().map(|step| step.map(value)).collect();
            let cores = |usage: Usage| {
                (usage.span_ms > 0).then(|| round(usage.cpu_ms as f64 / usage.span_ms as f64, 1e4))
            };
            ServiceSeries {
                name,
                cpu_cores: steps.iter().map(|step| step.and_then(cores)).collect(),
                memory_bytes: each(|usage| usage.memory_kib.saturating_mul(1024)),
                restarts: each(|usage| usage.restarts),
            }
        });

        let volumes = volumes.into_iter().map(|(name, sizes)| {
            let last = |index| {
                let times = range.time_of(index) - SIZE_LIFE_S..range.time_of(index + 1);
                sizes.range(times).next_back().map(|(_, bytes)| *bytes)
            };
            VolumeSeries { name, size_bytes: (0..range.count).map(last).collect() }
        });

        let failed_requests = failures.into_values().flat_map(|kinds| {
            let mut kinds = Vec::from_iter(kinds.into_values());
            kinds.sort_by_key(|kind| Reverse(kind.count));
            kinds.into_iter().take(FAILURE_KINDS_PER_STEP_MAX)
        });

        let mut gaps = Vec::new();
        Timeline {
            step_s: range.step_s,
            times_s: (0..range.count).map(|index| range.time_of(index)).collect(),
            domains: domains.collect(),
            services: services.collect(),
            volumes: volumes.filter(|it| it.size_bytes.iter().any(Option::is_some)).collect(),
            events: select(events, &mut gaps),
            failed_requests: failed_requests.collect(),
            gaps,
        }
    }
}

impl Responses {
    fn add(&mut self, errors: u64, latencies: &[(u64, u64)]) {
        self.errors = self.errors.saturating_add(errors);
        for &(bound_ms, count) in latencies {
            match self.latencies.binary_search_by_key(&bound_ms, |class| class.0) {
                Ok(index) => {
                    self.latencies[index].1 = self.latencies[index].1.saturating_add(count)
                }
                Err(index) => self.latencies.insert(index, (bound_ms, count)),
            }
        }
    }

    fn count(&self) -> u64 {
        self.latencies.iter().fold(0, |sum, class| sum.saturating_add(class.1))
    }

    /// Interpolates within a class, as Prometheus does. Empty classes are not stored, so a class is taken
    /// to begin at 60 % of its bound, as the proxy's roughly do.
    fn percentile_ms(&self, share: f64) -> Option<f64> {
        let mut rank = self.count() as f64 * share;
        let mut previous_ms = 0.0_f64;
        for &(bound_ms, count) in &self.latencies {
            let (bound_ms, count) = (bound_ms as f64, count as f64);
            if rank <= count && count > 0.0 {
                let start_ms = previous_ms.max(bound_ms * 0.6);
                return Some(round(start_ms + (bound_ms - start_ms) * rank / count, 10.0));
            }
            rank -= count;
            previous_ms = bound_ms;
        }
        None
    }
}

/// Sorts events, and drops repetitions and what is past the limit.
fn select(mut events: Vec<TimelineEvent>, gaps: &mut Vec<String>) -> Vec<TimelineEvent> {
    events.sort_by_key(|event| event.time_s);
    // A server that starts notes the last backup and the engine's recent events again.
    let mut last_times = BTreeMap::new();
    events.retain(|event| {
        let window_s = if event.kind == TimelineEventKind::Alert { ALERT_REPEAT_S } else { 0 };
        let key = (event.text.clone(), event.operation.clone());
        last_times.insert(key, event.time_s).is_none_or(|last_s| event.time_s - last_s > window_s)
    });
    let mut events = fold_frequent_jobs(events);

    if events.len() > EVENTS_MAX {
        let surplus = events.len() - EVENTS_MAX;
        gaps.push(format!("{surplus} events are left out: choose a shorter period"));
        // A job of every minute and a crash loop must not hide what people did.
        let weight = |event: &TimelineEvent| match event.kind {
            TimelineEventKind::Job if !event.is_problem => 0,
            _ if event.service.is_some() => 1,
            _ => 2,
        };
        events.sort_by_key(weight);
        events.drain(..surplus);
        events.sort_by_key(|event| event.time_s);
    }
    events
}

/// Replaces the successes of a frequent job by the first one and their number. Any other event of its
/// service starts a new count.
fn fold_frequent_jobs(events: Vec<TimelineEvent>) -> Vec<TimelineEvent> {
    let mut counted = Vec::<(TimelineEvent, usize)>::new();
    let mut series = BTreeMap::new();
    for event in events {
        if let Some(service) = event.service.clone() {
            let last: Option<(usize, i64)> = series.remove(&service);
            if event.kind == TimelineEventKind::Job && !event.is_problem {
                let recent = last.filter(|(_, last_s)| event.time_s - last_s <= JOB_REPEAT_S);
                let first = recent.map_or(counted.len(), |(index, _)| index);
                series.insert(service, (first, event.time_s));
                if let Some((_, repetitions)) = counted.get_mut(first) {
                    *repetitions += 1;
                    continue;
                }
            }
        }
        counted.push((event, 0));
    }

    let describe = |(event, repetitions): (TimelineEvent, usize)| match repetitions {
        0 => event,
        _ => TimelineEvent {
            text: format!("{}; later runs that succeeded: {repetitions}", event.text),
            ..event
        },
    };
    counted.into_iter().map(describe).collect()
}

/// Unlike [`BTreeMap::entry`], it copies a name only once.
fn entry<'a, T>(
    map: &'a mut BTreeMap<String, T>,
    name: &str,
    new: impl FnOnce() -> T,
) -> &'a mut T {
    if !map.contains_key(name) {
        map.insert(name.to_owned(), new());
    }
    map.get_mut(name).expect("it was just added")
}

fn round(value: f64, factor: f64) -> f64 {
    (value * factor).round() / factor
}
