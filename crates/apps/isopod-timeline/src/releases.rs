//! The releases of a record on a timeline, and the judgement of their errors. No IO.

use std::ops::Range as Span;

use isopod_app::{Application, Commit, Origin, Outcome, Release};
use isopod_app_api::timeline::{Timeline, TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;

use crate::{DAY_S, HOUR_S, MINUTE_S};

/// The start of a `late_failure` that [`error_rise`] has worded.
const RISE: &str = "its errors rose";
/// The words that [`error_end`] puts before those.
const ENDED: &str = "for a while, ";
/// Later errors more likely have another cause.
const JUDGED_S: i64 = HOUR_S;
/// The time in which the predecessor may have had the same trouble already.
const RECENT_S: i64 = 10 * MINUTE_S;
const ERRORS_MIN: u64 = 10;
/// The switch may come minutes after the release's start, and its own errors may fall into two minutes.
const BAD_MINUTES_MIN: usize = 3;
const EARLIER_REQUESTS_MIN: u64 = 20;
/// The new share must be this many times the old one, and this much higher.
const FACTOR: f64 = 3.0;
const SHARE_RISE_MIN: f64 = 0.02;

/// Adds the releases up to a timeline's end. The record has their final outcome, so they are not stored
/// twice. The last one before the timeline's start is added too, since it is the one that ran.
pub fn add_releases(timeline: &mut Timeline, application: &Application) {
    let (Some(&start_s), Some(last_s)) = (timeline.times_s.first(), timeline.times_s.last()) else {
        return;
    };
    let end_s = last_s + timeline.step_s;
    let running = release_at(application, start_s);

    for release in &application.releases {
        let (first_id, first_commit) = first_request(release);
        timeline.events.retain(|event| event.operation.as_deref() != Some(first_id));
        if let Some(commit) = release.commit.as_ref().filter(|it| Some(*it) != first_commit) {
            let is_last =
                |it: &&mut TimelineEvent| it.operation.as_ref() == Some(&release.request_id);
            for event in timeline.events.iter_mut().filter(is_last) {
                event.text += &format!(": {}, still release {}", title(commit), release.number);
            }
        }

        if let Some(time_s) = time_of(release)
            && ((start_s..end_s).contains(&time_s) || running == Some(release.number))
        {
            timeline.events.push(describe(application, release, time_s));
        }
    }
    // A release precedes whatever else its second has.
    timeline.events.sort_by_key(|event| (event.time_s, event.release.is_none()));
}

/// Returns the last release that had begun at a time, and has not been undone as failed.
#[must_use]
pub fn release_at(application: &Application, time_s: i64) -> Option<u64> {
    let has_run = |release: &&Release| {
        (release.outcome != Outcome::Failed || release.has_stayed)
            && time_of(release).is_some_and(|began_s| began_s <= time_s)
    };
    application.releases.iter().rfind(has_run).map(|release| release.number)
}

/// Reports whether [`judge`] can find anything, which spares the reading of a timeline.
#[must_use]
pub fn needs_judgement(application: &Application, now_s: i64) -> bool {
    is_judged(application, now_s) || lasting_error_rise(application, now_s).is_some()
}

/// Returns a new `late_failure` for the current release, if its errors have risen or have stopped again.
/// `timeline` has the minutes of the last day.
#[must_use]
pub fn judge(application: &Application, timeline: &Timeline, now_s: i64) -> Option<String> {
    match lasting_error_rise(application, now_s) {
        Some(_) => error_end(application, timeline),
        None => error_rise(application, timeline),
    }
}

pub(crate) fn is_judged(application: &Application, now_s: i64) -> bool {
    let is_unmarked =
        |it: &&Release| it.late_failure.is_empty() || it.late_failure.starts_with(ENDED);
    let release = application.current_release().filter(is_unmarked);
    application.transaction.is_none()
        && release.and_then(time_of).is_some_and(|time_s| (0..JUDGED_S).contains(&(now_s - time_s)))
}

/// Returns the `late_failure` of the current release, if its share of errors is well above that of the
/// release before it.
pub(crate) fn error_rise(application: &Application, timeline: &Timeline) -> Option<String> {
    let began_s = time_of(application.current_release()?)?;
    let previous = application.release(release_at(application, began_s - 1)?)?;
    // The minute of the switch belongs to both, and so counts for neither.
    let switch_s = began_s - began_s.rem_euclid(MINUTE_S);

    let new = Counts::of(timeline, switch_s + MINUTE_S..began_s + JUDGED_S);
    let previous_s = time_of(previous)?;
    let old = Counts::of(timeline, previous_s..switch_s);
    let recent = Counts::of(timeline, previous_s.max(switch_s - RECENT_S)..switch_s);
    let old_share = old.share().max(recent.share());

    let has_risen = new.errors >= ERRORS_MIN
        && new.bad_minutes >= BAD_MINUTES_MIN
        && old.requests >= EARLIER_REQUESTS_MIN
        && new.share() >= (old_share * FACTOR).max(old_share + SHARE_RISE_MIN)
        && !have_errors_stopped(timeline, began_s);
    has_risen.then(|| {
        let [new, old] = [new, old].map(|counts| counts.share() * 100.0);
        format!(
            "{RISE} to {new:.1} % of the requests, from {old:.1} % in release {}",
            previous.number
        )
    })
}

/// Returns the `late_failure` that replaces the one of [`error_rise`], if the errors have stopped. The
/// history keeps it, but it is no longer a flaw.
pub(crate) fn error_end(application: &Application, timeline: &Timeline) -> Option<String> {
    let marked = application.current_release().filter(|it| it.late_failure.starts_with(RISE))?;
    let have_stopped = have_errors_stopped(timeline, time_of(marked)?);
    have_stopped.then(|| format!("{ENDED}{}", marked.late_failure))
}

/// Reports whether a release's last minutes were good. A lack of requests proves nothing.
fn have_errors_stopped(timeline: &Timeline, began_s: i64) -> bool {
    let Some(&last_s) = timeline.times_s.last() else { return false };
    let recent = Counts::of(timeline, (last_s - RECENT_S).max(began_s + 1)..last_s + 1);
    recent.requests >= EARLIER_REQUESTS_MIN && recent.share() < SHARE_RISE_MIN
}

/// Returns the current release, if it is marked for its errors and is less than a day old. By then
/// the team has decided to keep it.
#[must_use]
pub fn lasting_error_rise(application: &Application, now_s: i64) -> Option<&Release> {
    let marked = application.current_release().filter(|it| it.late_failure.starts_with(RISE))?;
    (now_s - time_of(marked)? < DAY_S).then_some(marked)
}

/// The responses on all domains in some minutes.
#[derive(Default)]
struct Counts {
    requests: u64,
    errors: u64,
    bad_minutes: usize,
}

impl Counts {
    fn of(timeline: &Timeline, times: Span<i64>) -> Self {
        let mut counts = Self::default();
        for (index, _) in timeline.times_s.iter().enumerate().filter(|(_, it)| times.contains(it)) {
            let errors: u64 = timeline.domains.iter().flat_map(|it| it.errors[index]).sum();
            counts.requests +=
                timeline.domains.iter().flat_map(|it| it.requests[index]).sum::<u64>();
            counts.errors += errors;
            counts.bad_minutes += usize::from(errors > 0);
        }
        counts
    }

    fn share(&self) -> f64 {
        self.errors as f64 / self.requests.max(1) as f64
    }
}

pub(crate) fn time_of(release: &Release) -> Option<i64> {
    Timestamp::parse(&release.author.time).ok().map(Timestamp::seconds)
}

/// Returns the ID and the commit of the request at a release's time.
fn first_request(release: &Release) -> (&str, Option<&Commit>) {
    match &release.first {
        Some(first) => (&first.id, first.commit.as_ref()),
        None => (&release.request_id, release.commit.as_ref()),
    }
}

fn title(commit: &Commit) -> String {
    format!("{:.7} {}", commit.id, commit.subject)
}

fn describe(application: &Application, release: &Release, time_s: i64) -> TimelineEvent {
    let Release { number, author, origin, outcome, cause, late_failure, .. } = release;
    let mut text = format!("release {number}");
    if !author.name.is_empty() {
        text += &format!(" by {} ({})", author.name, author.command);
    }

    let mut details = Vec::new();
    if let Origin::Rollback(target) = origin {
        details.push(format!("back to release {target}"));
    }
    details.extend(first_request(release).1.map(title));
    details.extend(differences(application, release));
    if !details.is_empty() {
        text += &format!(": {}", details.join(", "));
    }

    let has_failed = *outcome == Outcome::Failed;
    if has_failed {
        text += &format!("; it failed: {cause}");
    } else if !late_failure.is_empty() {
        text += &format!("; {late_failure}");
    }
    TimelineEvent {
        time_s,
        kind: TimelineEventKind::Release,
        text,
        is_problem: has_failed || !late_failure.is_empty(),
        release: Some(*number),
        ..TimelineEvent::default()
    }
}

/// Describes how a release differs from the last one before it that has not failed.
#[must_use]
pub fn differences(application: &Application, new: &Release) -> Vec<String> {
    let is_baseline = |it: &&Release| it.number < new.number && it.outcome != Outcome::Failed;
    let Some(old) = application.releases.iter().rfind(is_baseline) else { return Vec::new() };

    let changed = new.services.iter().filter_map(|(name, now)| match old.services.get(name) {
        None => Some(format!("added {name}")),
        Some(before) if before.image_id != now.image_id => Some(format!("a new image for {name}")),
        Some(before) if before.config_hash != now.config_hash => {
            Some(format!("new settings for {name}"))
        }
        Some(_) => None,
    });
    let removed = old.services.keys().filter(|name| !new.services.contains_key(*name));

    changed.chain(removed.map(|name| format!("removed {name}"))).collect()
}
