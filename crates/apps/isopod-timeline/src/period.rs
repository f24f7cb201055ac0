//! Finds the bad period around a time, and compares its metrics with the hour before it. No IO.

use std::collections::BTreeSet;
use std::ops::Range as Span;

use isopod_app_api::timeline::{
    Comparison, DomainSeries, Timeline, TimelineEvent, TimelineEventKind,
};
use isopod_base::units::human_size;

use crate::{DAY_S, HOUR_S, MINUTE_S, Range};

/// The distance from the named time within which a bad minute counts, in minutes.
const NEAR: usize = 15;
/// The good minutes that a bad period may contain. A small site has no visitor in many of them.
const PAUSE_MAX: usize = 5;
/// A minute without errors ends a period if the errors' share around it predicts this many.
const MISSING_ERRORS_MIN: f64 = 5.0;
/// The minutes before a period that count as normal.
const BEFORE: usize = 60;
/// The events that are shown of a period. Its first ones are nearest to the cause.
const EVENTS_MAX: usize = 20;

/// A minute is bad if a metric is this many times its usual value,
const FACTOR: f64 = 3.0;
/// and also above these.
const ERROR_SHARE_MIN: f64 = 0.02;
const SLOW_MS_MIN: f64 = 500.0;
/// A few slow responses may be one large download.
const SLOW_REQUESTS_MIN: u64 = 5;
/// Every site has some responses from 400 to 499.
const CLIENT_ERROR_SHARE_MIN: f64 = 0.2;
const CLIENT_ERRORS_MIN: u64 = 5;

/// Returns the minutes that [`compare`] needs for a time.
#[must_use]
pub fn lookback(at_s: i64, now_s: i64) -> Range {
    Range::by_minute(at_s - DAY_S, (at_s + 6 * HOUR_S).min(now_s).max(at_s))
}

/// Compares the bad period at a time, or else the minutes around it. `timeline` has the minutes of
/// [`lookback`]. The result has no lines yet.
#[must_use]
pub fn compare(timeline: &Timeline, at_s: i64) -> Comparison {
    let Some(&start_s) = timeline.times_s.first() else { return Comparison::default() };
    let count = timeline.times_s.len();
    let index_of = |time_s: i64| usize::try_from((time_s - start_s).div_euclid(MINUTE_S)).ok();
    let at = index_of(at_s).unwrap_or(0).min(count - 1);

    let verdicts = Vec::from_iter(timeline.domains.iter().map(Verdict::of));
    let bad = troubled_minutes(timeline);
    let is_bad = Vec::from_iter(timeline.times_s.iter().map(|time_s| bad.contains(time_s)));

    let around = at.saturating_sub(PAUSE_MAX)..(at + PAUSE_MAX + 1).min(count);
    let has_recovered = |earlier, later| verdicts.iter().any(|it| it.has_recovered(earlier, later));
    let period = bad_period(&is_bad, at, has_recovered).unwrap_or(around);
    let [since_s, until_s] = [period.start, period.end].map(|it| start_s + it as i64 * MINUTE_S);

    let mut symptoms = Vec::from_iter(verdicts.iter().flat_map(|it| it.symptoms(&period)));
    let failures = timeline.events.iter().filter(|it| is_symptom(it));
    let mut failed = Vec::from_iter(
        failures.filter(|it| (since_s..until_s).contains(&it.time_s)).flat_map(|it| &it.service),
    );
    failed.sort();
    failed.dedup();
    symptoms.extend(failed.into_iter().map(|service| format!("{service} failed")));

    Comparison {
        since_s,
        until_s,
        symptoms,
        events: events(&timeline.events, since_s..until_s),
        failed_requests: timeline.failed_requests_in(since_s..until_s),
        shifts: shifts(timeline, &period),
        new_lines: Vec::new(),
        gaps: timeline.gaps.clone(),
    }
}

/// Returns the start of each bad minute.
#[must_use]
pub fn troubled_minutes(timeline: &Timeline) -> BTreeSet<i64> {
    let verdicts = Vec::from_iter(timeline.domains.iter().map(Verdict::of));
    let is_bad = |minute: usize| {
        verdicts
            .iter()
            .any(|it| it.is_failing[minute] || it.is_slow[minute] || it.is_refusing[minute])
    };
    let measured = timeline.times_s.iter().enumerate().filter(|(minute, _)| is_bad(*minute));
    let failures = timeline.events.iter().filter(|event| is_symptom(event));
    let noted = failures.map(|event| event.time_s - event.time_s.rem_euclid(MINUTE_S));
    measured.map(|(_, time_s)| *time_s).chain(noted).collect()
}

fn is_symptom(event: &TimelineEvent) -> bool {
    event.is_problem && event.service.is_some()
}

/// Returns the run of bad minutes that is nearest to a minute.
fn bad_period(
    is_bad: &[bool],
    at: usize,
    has_recovered: impl Fn(usize, usize) -> bool,
) -> Option<Span<usize>> {
    let bad = Vec::from_iter((0..is_bad.len()).filter(|minute| is_bad[*minute]));
    let runs = bad.chunk_by(|&earlier, &later| {
        later - earlier <= PAUSE_MAX + 1 && !has_recovered(earlier, later)
    });
    let periods = runs.map(|run| run[0]..run[run.len() - 1] + 1);
    let distance = |period: &Span<usize>| at.abs_diff(at.clamp(period.start, period.end - 1));
    periods.min_by_key(distance).filter(|period| distance(period) <= NEAR)
}

/// The bad minutes of a domain.
struct Verdict<'a> {
    domain: &'a DomainSeries,
    usual_ms: f64,
    is_failing: Vec<bool>,
    is_slow: Vec<bool>,
    is_refusing: Vec<bool>,
}

impl<'a> Verdict<'a> {
    fn of(domain: &'a DomainSeries) -> Self {
        let share = |(errors, requests): (&Option<u64>, &Option<u64>)| {
            Some((*errors)? as f64 / requests.filter(|count| *count > 0)? as f64)
        };
        let shares = Vec::from_iter(domain.errors.iter().zip(&domain.requests).map(share));
        // A site that has never worked has no usual share to compare with.
        let share_max = (usual(&shares) * FACTOR).clamp(ERROR_SHARE_MIN, 0.25);
        let usual_ms = usual(&domain.p95_ms);

        let refused = Vec::from_iter(domain.client_errors.iter().zip(&domain.requests).map(share));
        let refused_max = (usual(&refused) * FACTOR).max(CLIENT_ERROR_SHARE_MIN);
        let is_refusing = |(share, count): (&Option<f64>, &Option<u64>)| {
            *share >= Some(refused_max) && *count >= Some(CLIENT_ERRORS_MIN)
        };

        let is_slow = |(p95_ms, requests): (&Option<f64>, &Option<u64>)| {
            *p95_ms > Some(SLOW_MS_MIN.max(usual_ms * FACTOR))
                && *requests >= Some(SLOW_REQUESTS_MIN)
        };
        Self {
            domain,
            usual_ms,
            is_failing: shares.iter().map(|share| *share >= Some(share_max)).collect(),
            is_slow: domain.p95_ms.iter().zip(&domain.requests).map(is_slow).collect(),
            is_refusing: refused.iter().zip(&domain.client_errors).map(is_refusing).collect(),
        }
    }

    /// Reports whether the site has clearly worked between two bad minutes, which are then two outages.
    /// A few requests show that if the two are bad in different ways.
    fn has_recovered(&self, earlier: usize, later: usize) -> bool {
        let DomainSeries { requests, errors, client_errors, .. } = self.domain;
        let count = |counts: &[Option<u64>], minute: usize| counts[minute].unwrap_or(0) as f64;
        let clean = (earlier + 1..later).filter(|minute| errors[*minute] == Some(0));
        let served: f64 = clean.map(|minute| count(requests, minute)).sum();

        let symptoms = [&self.is_failing, &self.is_slow, &self.is_refusing];
        let has_any = |minute: usize| symptoms.iter().any(|it| it[minute]);
        let is_alike = symptoms.iter().any(|it| it[earlier] && it[later]);
        if has_any(earlier) && has_any(later) && !is_alike {
            return served >= MISSING_ERRORS_MIN;
        }

        let spoiled = |minute: usize| {
            let refused = if self.is_refusing[minute] { count(client_errors, minute) } else { 0.0 };
            count(errors, minute) + refused
        };
        let all = count(requests, earlier) + count(requests, later);
        served * (spoiled(earlier) + spoiled(later)) / all.max(1.0) >= MISSING_ERRORS_MIN
    }

    fn symptoms(&self, period: &Span<usize>) -> Vec<String> {
        let DomainSeries { name, requests, errors, client_errors, p95_ms, .. } = self.domain;
        let mut symptoms = Vec::new();
        let sum = |counts: &[Option<u64>]| counts[period.clone()].iter().flatten().sum::<u64>();
        for (is_bad, counts, fate) in [
            (&self.is_failing, errors, "failed"),
            (&self.is_refusing, client_errors, "got a status from 400 to 499"),
        ] {
            if is_bad[period.clone()].contains(&true) {
                symptoms.push(format!(
                    "{} of {} requests to {name} {fate}",
                    sum(counts),
                    sum(requests)
                ));
            }
        }
        if self.is_slow[period.clone()].contains(&true) {
            let worst_ms =
                p95_ms[period.clone()].iter().flatten().fold(0.0, |worst, it| it.max(worst));
            let usual_ms = self.usual_ms;
            symptoms.push(format!(
                "{name} was slow: its 95th percentile reached {worst_ms:.0} ms, and is usually {usual_ms:.0} ms"
            ));
        }
        symptoms
    }
}

/// Returns the lower quartile, which a trouble of many hours does not move.
fn usual(values: &[Option<f64>]) -> f64 {
    let mut values = Vec::from_iter(values.iter().flatten().copied());
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 4).copied().unwrap_or(0.0)
}

fn events(all: &[TimelineEvent], period: Span<i64>) -> Vec<TimelineEvent> {
    let before_s = period.start - BEFORE as i64 * MINUTE_S;
    let is_release = |event: &&TimelineEvent| event.kind == TimelineEventKind::Release;
    let within = |times: Span<i64>| all.iter().filter(move |event| times.contains(&event.time_s));

    let mut events = Vec::from_iter(within(before_s..period.start).rev().take(EVENTS_MAX));
    if !events.iter().any(is_release) {
        events.extend(within(i64::MIN..period.start).rfind(is_release));
    }
    events.reverse();
    events.extend(within(period).take(EVENTS_MAX));
    events.into_iter().cloned().collect()
}

/// Describes each metric whose mean has doubled or halved, by an amount that matters.
fn shifts(timeline: &Timeline, period: &Span<usize>) -> Vec<String> {
    let before = period.start.saturating_sub(BEFORE)..period.start;
    let mut shifts = Vec::new();
    let mut check =
        |subject: String, values: &[Option<f64>], least: f64, show: fn(f64) -> String| {
            let mean = |minutes: &Span<usize>| {
                let values = Vec::from_iter(values[minutes.clone()].iter().flatten().copied());
                (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
            };
            if let (Some(old), Some(new)) = (mean(&before), mean(period))
                && old.max(new) >= 2.0 * old.min(new)
                && (new - old).abs() >= least
            {
                shifts.push(format!("{subject} went from {} to {}", show(old), show(new)));
            }
        };
    let real =
        |values: &[Option<u64>]| Vec::from_iter(values.iter().map(|it| it.map(|it| it as f64)));
    let size = |bytes: f64| human_size(bytes as u64);

    for domain in &timeline.domains {
        let subject = format!("the requests to {}", domain.name);
        check(subject, &real(&domain.requests), 30.0, |count| format!("{count:.0} a minute"));
    }
    for service in &timeline.services {
        let name = &service.name;
        check(format!("the CPU of {name}"), &service.cpu_cores, 0.2, |it| format!("{it:.2} cores"));
        check(format!("the memory of {name}"), &real(&service.memory_bytes), 50e6, size);
    }
    for volume in &timeline.volumes {
        check(format!("the size of {}", volume.name), &real(&volume.size_bytes), 10e6, size);
    }
    shifts
}
